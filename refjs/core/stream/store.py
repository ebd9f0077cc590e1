"""The messages of a stream, by sequence and by subject.

The message store does not implement limits, retention or expiry. An operation on one message costs the same whether the
store holds ten messages or a million.

A newly stored message is cached in memory. If the stream has a ``BodyStore``, older messages are moved to disk, and the
index ``pages`` has one row for each message on disk (docs/decisions/0020). Whether a message is in memory or on disk
does not affect state hashes, API responses or the results of log entries.

Four modules work on the store's attributes directly: ``stream.paging`` moves messages to disk and saves the index,
``stream.compaction`` empties sparse segments, ``stream.incremental`` lists the deleted sequences, and ``stream.runs``
reads many messages at once.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import Final, final

from refjs.core.storage.body_store import BodyStore, LostBodyError, UnreadableMessage
from refjs.core.storage.disk import Unreadable
from refjs.core.stream.gaps import SequenceGaps
from refjs.core.stream.incremental_state import Discarded, Removals
from refjs.core.stream.message_index import IndexRow, MessageIndex
from refjs.core.subject.index import SubjectTree
from refjs.core.types.config import StorageKind
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import Home, LostMessage, StoredMessage
from refjs.core.types.units import Nanos, Seq, Subject

_PROBES: Final = 16
_MEMORY_OVERHEAD: Final = 16
_FILE_OVERHEAD: Final = 30
_FILE_HEADER_OVERHEAD: Final = 4
_ERASED: Final = "its record has been erased"


def stored_size(storage: StorageKind, subject: Subject, header_size: int, body: bytes) -> int:
    """Return the number of bytes that a message counts towards the stream's limits (STR-INF-007)."""
    return stored_size_for_length(storage, subject, header_size, len(body))


def stored_size_for_length(storage: StorageKind, subject: Subject, header_size: int, size: int) -> int:
    """Return the number of bytes that a message with a body of ``size`` bytes counts towards limits (STR-INF-007)."""
    if storage is StorageKind.MEMORY:
        return _MEMORY_OVERHEAD + len(subject) + size
    return _FILE_OVERHEAD + len(subject) + size + (_FILE_HEADER_OVERHEAD if header_size else 0)


@final
class SubjectChain:
    """The messages of one subject, as a doubly linked list from oldest to newest.

    ``number`` is the numeric ID that identifies the subject in the on-disk index.
    """

    __slots__ = ("_store", "count", "newest_seq", "number", "oldest_seq", "subject")

    def __init__(
        self, store: MessageStore, subject: Subject, number: int, oldest: Seq, newest: Seq, count: int
    ) -> None:
        self._store = store
        self.subject = subject
        self.number = number
        self.oldest_seq = oldest
        self.newest_seq = newest
        self.count = count

    @property
    def oldest(self) -> StoredMessage:
        """The oldest message on the subject."""
        return self._store.get_existing_message(self.oldest_seq)

    @property
    def newest(self) -> StoredMessage:
        """The newest message on the subject."""
        return self._store.get_existing_message(self.newest_seq)


@final
class MessageStore(Home):
    """A stream's messages, by sequence and by subject. Sequences are consecutive and never reused (STR-SEQ-001)."""

    def __init__(
        self,
        storage: StorageKind,
        first_seq: Seq = 0,
        body_store: BodyStore | None = None,
        sizes: Sizes = DEFAULT_SIZES,
    ) -> None:
        """Create an empty store. A ``body_store`` has its own sizes, which take the place of ``sizes``."""
        self.sizes = sizes if body_store is None else body_store.sizes
        self._cached_max = self.sizes.cached_messages
        self._cached_bytes_max = self.sizes.cached_bytes
        self.delivery_run = self.sizes.delivery_run
        self.storage = storage
        self.first_seq: Seq = first_seq
        self.last_seq: Seq = max(first_seq - 1, 0)
        self.first_ts: Nanos | None = None
        self.last_ts: Nanos | None = None
        self.is_gone = False
        self.bytes = 0
        self.subjects: SubjectTree[SubjectChain] = SubjectTree()
        self.chains: list[SubjectChain | None] = [None]
        """The message list of each subject, indexed by numeric subject ID.

        The subject ID 0 is reserved to mark a row without a message in the on-disk index.
        """
        self.free_numbers: list[int] = []
        self.cached: dict[Seq, StoredMessage] = {}
        """The messages in memory, oldest first. Every message in memory is newer than all messages on disk."""
        self.newest: StoredMessage | None = None
        """The most recently added message, if it is still in memory.

        Keeping the last message saves a lookup when the next message has the same subject.
        """
        self.gaps = SequenceGaps(self.sizes)

        # Paging: see ``stream.paging``.
        self.body_store = body_store
        self.pages: MessageIndex | None = None if body_store is None else MessageIndex(body_store)
        self.cached_bytes = 0
        """The total size of the message bodies that were added since messages were last moved to disk."""
        self.must_spill = False
        """Whether the in-memory message cache is too large, so that ``paging.make_room`` should move messages to disk.
        """
        self.lost: list[Seq] = []
        """The messages that were lost with an index page, because their records were not found either."""
        self.rebuilt = 0
        """The number of index pages that had to be rebuilt from the records when the index was loaded."""
        self.failed_reads = 0
        """The number of times that the body of a message has turned out to be lost."""

        # Incremental work: see ``stream.incremental``.
        self.discarded: Discarded[SubjectChain] = Discarded(self.sizes.cached_messages)
        self.removals: list[Removals] = []
        """The messages that were removed during each ongoing scan for deleted sequences."""

    @property
    def num_deleted(self) -> int:
        """The number of sequences between the first and the last sequence that have no message."""
        return self.last_seq - self.first_seq + 1 - len(self) if len(self) else 0

    def __len__(self) -> int:
        return len(self.cached) if self.pages is None else len(self.cached) + self.pages.count

    def __contains__(self, seq: Seq) -> bool:
        return seq in self.cached or (self.pages is not None and seq in self.pages)

    # -- updates -------------------------------------------------------------------------------------------------

    def append(self, subject: Subject, header_size: int, body: bytes, ts: Nanos, location: int = 0) -> StoredMessage:
        """Store a message at the next sequence and return it. ``location`` is set if the body is already on disk."""
        message = StoredMessage(self.last_seq + 1, ts, subject, header_size, body)
        message.location = location
        self.add(message)
        return message

    def add(self, message: StoredMessage) -> None:
        """Store a message under its own sequence, which must be higher than the store's last sequence."""
        seq = message.seq
        assert seq > self.last_seq
        if not self.cached and len(self) == 0:
            self.first_seq = seq
            self.first_ts = message.ts
        self.last_seq = seq
        self.last_ts = message.ts
        self.cached[seq] = message
        self.cached_bytes += message.size
        if self.pages is not None and (
            len(self.cached) > self._cached_max or self.cached_bytes > self._cached_bytes_max
        ):
            self.must_spill = True
        self.bytes += stored_size_for_length(self.storage, message.subject, message.header_size, message.size)
        chain = self.subjects.values.get(message.subject)
        if chain is None:
            self._create_subject_chain(message.subject, seq)
        else:
            newest = self.newest
            message.older_seq = chain.newest_seq
            if newest is not None and newest.seq == chain.newest_seq:
                newest.newer_seq = seq
            else:
                self._set_subject_link(chain.newest_seq, newer=seq)
            chain.newest_seq = seq
            chain.count += 1
        self.newest = message

    def _create_subject_chain(self, subject: Subject, seq: Seq) -> None:
        number = self.free_numbers.pop() if self.free_numbers else len(self.chains)
        chain = SubjectChain(self, subject, number, seq, seq, 1)
        if number == len(self.chains):
            self.chains.append(chain)
        else:
            self.chains[number] = chain
        self.subjects.set(subject, chain)

    def _set_subject_link(self, seq: Seq, *, older: Seq | None = None, newer: Seq | None = None) -> None:
        """Set the sequence of the previous or next message on the same subject as ``seq``."""
        message = self.cached.get(seq)
        if message is None:
            assert self.pages is not None, "a message that is not cached must be in the on-disk index"
            self.pages.link_same_subject(seq, older=older, newer=newer)
            return
        if older is not None:
            message.older_seq = older
        if newer is not None:
            message.newer_seq = newer

    def skip(self, ts: Nanos) -> Seq:
        """Use up the next sequence without storing a message, and return that sequence (STR-SEQ-002)."""
        self.last_seq += 1
        self.last_ts = ts
        if len(self) == 0:
            self.first_seq = self.last_seq + 1
        return self.last_seq

    def pass_over(self, seq: Seq) -> None:
        """Skip ahead so that the next message gets the sequence ``seq``.

        A mirror skips sequences in order to reproduce the sequence gaps of its origin stream.
        """
        if seq - self.last_seq > self.gaps.long_gap and len(self):
            self.gaps.add(self.last_seq + 1, seq, self.first_seq)
        self.last_seq = seq - 1
        if not len(self):
            self.first_seq = seq

    def remove(self, message: StoredMessage, *, more: bool = False) -> None:
        """Remove a stored message, and advance the stream's first sequence if necessary.

        If ``more`` is true, the store's first sequence is not updated, and the caller must call ``update_first_seq``
        after removing the last of its messages.
        """
        seq = message.seq
        cached = self.cached.pop(seq, None)
        if cached is not None:
            self._unlink_from_subject(message.subject, cached.older_seq, cached.newer_seq)
        else:
            assert self.pages is not None, "a message that is not cached must be in the on-disk index"
            row = self.pages.get(seq)
            assert row is not None, "only a stored message can be removed"
            self.pages.remove(seq)
            self._release_body(row.location, row.size)
            self._unlink_from_subject(message.subject, row.older, row.newer)
        self.bytes -= stored_size_for_length(self.storage, message.subject, message.header_size, message.size)
        for removals in self.removals:
            removals.add(seq)
        if seq == self.first_seq and not more:
            self.update_first_seq()

    def _unlink_from_subject(self, subject: Subject, older: Seq, newer: Seq) -> None:
        chain = self.subjects.get(subject)
        assert chain is not None
        chain.count -= 1
        if chain.count == 0:
            self.remove_empty_chain(chain)
            return
        if older:
            self._set_subject_link(older, newer=newer)
        else:
            chain.oldest_seq = newer
        if newer:
            self._set_subject_link(newer, older=older)
        else:
            chain.newest_seq = older

    def remove_empty_chain(self, chain: SubjectChain) -> None:
        """Forget a subject that has no messages left, and make its numeric ID available for reuse."""
        self.subjects.delete(chain.subject)
        self.chains[chain.number] = None
        self.free_numbers.append(chain.number)

    def _release_body(self, location: int, size: int) -> None:
        if location and self.body_store is not None:
            self.body_store.release(location, size)

    def add_stray(self, location: int) -> None:
        """Record that the log entry at ``location`` holds a message that was not stored, or was stored as a copy."""
        if location and self.body_store is not None:
            self.body_store.mark_record_unindexed(abs(location))

    def update_first_seq(self) -> None:
        """Set the store's first sequence and timestamp from its oldest message."""
        first = self.first_at_or_after(self.first_seq)
        self.first_seq = self.last_seq + 1 if first is None else first.seq
        self.first_ts = None if first is None else first.ts

    def clear(self, next_seq: Seq = 0) -> int:
        """Remove all messages in constant time, and return the number of messages removed.

        If ``next_seq`` is beyond the last sequence, the next message gets the sequence ``next_seq`` (STR-PRG-005).
        """
        self.finish_deleted_seq_scans()
        count = len(self)
        if self.pages is not None and self.body_store is not None:
            self.pages.clear()
            self.body_store.mark_all_unused()
        self._discard_all_messages()
        self.bytes = 0
        self.last_seq = max(self.last_seq, next_seq - 1)
        self.first_seq, self.first_ts = self.last_seq + 1, None
        return count

    def _discard_all_messages(self) -> None:
        self.discarded.add(self.cached, self.subjects)
        self.cached, self.newest, self.subjects = {}, None, SubjectTree()
        self.chains, self.free_numbers = [None], []

    def free_memory(self) -> None:
        """Release the messages of a store that is no longer used.

        The messages are released explicitly because the server runs Python's garbage collector only rarely.
        """
        self.is_gone = True
        self._discard_all_messages()

    def finish_deleted_seq_scans(self) -> None:
        """Complete every ongoing scan for deleted sequences, before the store's messages are dropped."""
        for removals in self.removals:
            removals.finish()

    # -- queries -------------------------------------------------------------------------------------------------

    def get(self, seq: Seq) -> StoredMessage | None:
        """Return the message at ``seq``, or None if there is none."""
        message = self.cached.get(seq)
        if message is None and self.pages is not None and self.pages.count:
            row = self.pages.get(seq)
            return None if row is None else self._message_from_row(seq, row)
        return message

    def _message_from_row(self, seq: Seq, row: IndexRow) -> StoredMessage:
        """Build the message for an index row. The message body is read from disk on first access."""
        chain = self.chains[row.chain]
        assert chain is not None, "a subject chain exists as long as it has messages"
        message = StoredMessage(seq, row.ts, chain.subject, row.header_size, self if row.size else b"")
        message.size, message.location = row.size, row.location
        return message

    def read_body(self, message: StoredMessage) -> bytes:
        assert self.body_store is not None
        location, pages = message.location, self.pages
        # Compaction may have moved the body on disk after this message object was created.
        if pages is not None and pages.has_moved:
            row = pages.get(message.seq)
            location = location if row is None else row.location
        try:
            body = self.body_store.read(location)
        except LostBodyError as error:
            if self.body_store.is_strict:
                raise
            self.failed_reads += 1
            raise LostMessage(message.seq, str(error)) from error
        except Unreadable as failure:
            raise UnreadableMessage(f"message {message.seq}: {failure}", self.body_store, message.seq) from failure
        if len(body) != message.size:  # The record of the message's deletion was lost, but its erasure was not.
            if self.body_store.is_strict:
                raise LostBodyError(_ERASED)
            self.failed_reads += 1
            raise LostMessage(message.seq, _ERASED)
        return body

    def holds_all(self, seqs: list[Seq]) -> bool:
        """Return whether each sequence in ``seqs`` has a message."""
        if seqs and self.num_deleted == 0 and len(self) > 0:
            return self.first_seq <= min(seqs) and max(seqs) <= self.last_seq
        return all(seq in self for seq in seqs)

    def get_existing_message(self, seq: Seq) -> StoredMessage:
        """Return the message at ``seq``, which must exist."""
        message = self.get(seq)
        assert message is not None, f"message {seq} is not stored"
        return message

    def previous_on_subject(self, message: StoredMessage) -> StoredMessage | None:
        """Return the message before ``message`` on the same subject."""
        seq = self._adjacent_seq_on_subject(message, newer=False)
        return self.get(seq) if seq else None

    def next_on_subject(self, message: StoredMessage) -> StoredMessage | None:
        """Return the message after ``message`` on the same subject."""
        seq = self._adjacent_seq_on_subject(message, newer=True)
        return self.get(seq) if seq else None

    def _adjacent_seq_on_subject(self, message: StoredMessage, *, newer: bool) -> Seq:
        """Return the sequence of the previous or next message on the same subject.

        Return 0 if there is no such message, or if ``message`` has been removed.
        """
        cached = self.cached.get(message.seq)
        if cached is not None:
            return cached.newer_seq if newer else cached.older_seq
        row = None if self.pages is None else self.pages.get(message.seq)
        if row is None:
            return 0
        return row.newer if newer else row.older

    def first(self) -> StoredMessage | None:
        """Return the oldest message."""
        return self.get(self.first_seq)

    def locations(self) -> list[tuple[int, int]]:
        """Return the disk location and size of every message body and index page of this store."""
        return [] if self.pages is None else self.pages.locations()

    def messages(self) -> Iterator[StoredMessage]:
        """Yield the messages, oldest first."""
        if self.pages is not None and self.pages.count:
            for seq, row in self.pages.all():
                yield self._message_from_row(seq, row)
        yield from self.cached.values()

    def first_at_or_after(self, seq: Seq) -> StoredMessage | None:
        """Return the first message at or after ``seq``."""
        seq = max(seq, self.first_seq)
        pages, cached = self.pages, self.cached
        if pages is not None and seq < pages.end:
            found = pages.next_seq_from(seq) if pages.count else 0
            if found:
                return self.get(found)
            seq = pages.end
        for _ in range(_PROBES):
            if seq > self.last_seq:
                return None
            message = cached.get(seq)
            if message is not None:
                return message
            seq = self.gaps.land(seq + 1)
        return cached.get(self._find_end_of_hole(seq))

    def _find_end_of_hole(self, seq: Seq) -> Seq:
        """Return the first cached sequence from ``seq``, or 0. Removals can leave a hole of any length before it."""
        cached = self.cached
        found = next(filter(cached.__contains__, range(seq, min(seq + len(cached), self.last_seq + 1))), 0)
        if found or not cached or next(reversed(cached)) < seq:
            return found
        seqs = list(cached)
        return seqs[bisect_left(seqs, seq)]

    def messages_between(self, start: Seq, end: Seq, is_wanted: Callable[[Subject], bool]) -> list[StoredMessage]:
        """Return the messages in ``[start, end)`` whose subject satisfies ``is_wanted``."""
        found: list[StoredMessage] = []
        if self.pages is not None and start < self.pages.end:
            for seq, number in self.pages.subject_ids_between(start, min(end, self.pages.end)):
                chain = self.chains[number]
                if chain is not None and is_wanted(chain.subject):
                    found.append(self.get_existing_message(seq))
            start = self.pages.end
        message = self.first_at_or_after(start)
        while message is not None and message.seq < end:
            if is_wanted(message.subject):
                found.append(message)
            message = self.first_at_or_after(message.seq + 1)
        return found

    def subject_chains_between(self, start: Seq, end: Seq) -> list[SubjectChain]:
        """Return, for each message in ``[start, end)`` in sequence order, the message list of its subject."""
        found: list[SubjectChain] = []
        if self.pages is not None and start < self.pages.end:
            numbers = self.pages.subject_ids_between(start, min(end, self.pages.end))
            found = [chain for _, number in numbers if (chain := self.chains[number]) is not None]
            start = self.pages.end
        message = self.first_at_or_after(start)
        while message is not None and message.seq < end:
            found.append(self.subjects.values[message.subject])
            message = self.first_at_or_after(message.seq + 1)
        return found

    def count_messages_from(self, seq: Seq) -> int:
        """Return the number of messages at or after ``seq``."""
        if seq > self.last_seq:
            return 0
        if seq <= self.first_seq:
            return len(self)
        if self.num_deleted == 0:
            return self.last_seq - seq + 1
        count = 0 if self.pages is None else self.pages.count_all_from(seq)
        return count + len(self.cached) - bisect_left(list(self.cached), seq)

    def list_subject_ids(self, seq: Seq) -> list[int]:
        """Return the subject ID, or else 0, of ``seq`` and of the next sequences in its page. ``seq`` must exist."""
        if self.pages is not None and seq < self.pages.end:
            return self.pages.subject_ids_in_page(seq)
        rows = self.sizes.page_rows
        chains, end = self.subjects.values, min((seq // rows + 1) * rows, self.last_seq + 1)
        return [0 if each is None else chains[each.subject].number for each in map(self.cached.get, range(seq, end))]

    def check_invariants(self) -> None:
        """Assert the invariants of the message store."""
        messages = list(self.messages())
        assert len(messages) == len(self)
        assert [m.seq for m in messages] == sorted(m.seq for m in messages)
        assert self.bytes == sum(
            stored_size_for_length(self.storage, m.subject, m.header_size, m.size) for m in messages
        )
        assert all(self.first_seq <= m.seq <= self.last_seq for m in messages)
        assert not messages or messages[0].seq == self.first_seq
        assert messages or self.first_seq == self.last_seq + 1 or self.last_seq == 0
        assert sum(chain.count for _, chain in self.subjects.items_matching(b">")) == len(messages)
        assert self.pages is None or self.must_spill or len(self.cached) <= self._cached_max
