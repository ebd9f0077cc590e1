"""The messages of a stream: sequences, subjects, bytes.

Young messages are in memory.  Where there is a body store, the older ones are on it: ``settle_down`` puts them there,
their index stays in pages (``stream.message_index``), and a message is made anew whenever it is asked for
(docs/decisions/0020).  Which messages are where is no state: digests, answers and outcomes do not show it.

Knows nothing of limits, policies or time; every operation on one message costs the same with ten or a million stored.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from itertools import accumulate, islice, pairwise
from typing import Final, TypeAlias, final

from refjs.storage.body_store import BodyStore, LostBodyError
from refjs.storage.codec import CorruptData, Reader, Writer
from refjs.stream.message_index import ROWS, IndexRow, MessageIndex
from refjs.stream.removals import Removals
from refjs.stream.tally import Tally
from refjs.subject.index import SubjectTree
from refjs.types.config import StorageKind
from refjs.types.message import Home, LostMessage, StoredMessage
from refjs.types.units import Nanos, Seq, Subject

_MEMORY_OVERHEAD: Final = 16
_FILE_OVERHEAD: Final = 30
_FILE_HEADER_OVERHEAD: Final = 4


def stored_size(storage: StorageKind, subject: Subject, header_size: int, body: bytes) -> int:
    """Return how many bytes a message counts against limits (STR-INF-007)."""
    return size_of(storage, subject, header_size, len(body))


def size_of(storage: StorageKind, subject: Subject, header_size: int, size: int) -> int:
    """Return how many bytes a message with a body of ``size`` bytes counts against limits (STR-INF-007)."""
    if storage is StorageKind.MEMORY:
        return _MEMORY_OVERHEAD + len(subject) + size
    return _FILE_OVERHEAD + len(subject) + size + (_FILE_HEADER_OVERHEAD if header_size else 0)


_YOUNG_MAX: Final = 4096
"""How many messages stay in memory at most where there is a body store."""
_YOUNG_BYTES_MAX: Final = 4 << 20
_KEPT: Final = 3072
"""How many of them stay when others go, so that few go at once."""


_SETTLED: Final = 1024
"""How many leave memory before others have their turn, where all are to."""

LONG: Final = 1024
"""How many missing sequences are worth remembering."""

_FEW: Final = 64

_LOOK: Final = 16
"""To look for the messages of a segment in a page costs as much as to move so many of them."""

_COUNTED_PAGES: Final = 8
"""How many times ``ROWS`` sequences are counted before others have their turn."""


@final
class SequenceGaps:
    """Rows of missing sequences, each by its first one and the first one behind it; added in their order."""

    def __init__(self) -> None:
        self._from: list[Seq] = []
        self._to: list[Seq] = []
        self._looked_at = _FEW

    def __len__(self) -> int:
        return len(self._from)

    def add(self, first: Seq, behind: Seq, first_stored: Seq) -> None:
        """Note that there is nothing from ``first`` up to ``behind``; rows before ``first_stored`` are forgotten."""
        if len(self._from) >= self._looked_at:
            gone = bisect_right(self._to, first_stored)
            self._from, self._to = self._from[gone:], self._to[gone:]
            self._looked_at = max(_FEW, 2 * len(self._from))
        self._from.append(first)
        self._to.append(behind)

    def land(self, seq: Seq) -> Seq:
        """Return ``seq``, or the first sequence behind the row that it is in."""
        if not self._from:
            return seq
        at = bisect_right(self._from, seq) - 1
        return self._to[at] if at >= 0 and seq < self._to[at] else seq


@final
class SubjectChain:
    """The messages of one subject, oldest to newest; ``number`` stands for the subject in the index on disk."""

    __slots__ = ("_store", "count", "newest_seq", "number", "oldest_seq", "subject")

    def __init__(self, store: MessageStore, subject: Subject, number: int, seq: Seq) -> None:
        self._store = store
        self.subject = subject
        self.number = number
        self.oldest_seq = seq
        self.newest_seq = seq
        self.count = 1

    @property
    def oldest(self) -> StoredMessage:
        """The oldest message."""
        return self._store.must_get(self.oldest_seq)

    @property
    def newest(self) -> StoredMessage:
        """The newest message."""
        return self._store.must_get(self.newest_seq)


_FREED_AT_ONCE: Final = 4096
_SUBJECT_COST: Final = 4
"""To free a subject costs as much as to free so many messages."""


@final
class Discarded:
    """What a purge has left.  To free a million messages takes a tenth of a second, so it is done in parts."""

    def __init__(self) -> None:
        self._messages: list[dict[Seq, StoredMessage]] = []
        self._subjects: list[SubjectTree[SubjectChain]] = []

    def clear(self) -> None:
        """Free everything at once."""
        self._messages, self._subjects = [], []

    def is_empty(self) -> bool:
        """Tell whether there is nothing to be freed."""
        return not self._messages and not self._subjects

    def add(self, messages: dict[Seq, StoredMessage], subjects: SubjectTree[SubjectChain]) -> None:
        """Take over what nothing else refers to; what is little goes at once."""
        if len(messages) > _FREED_AT_ONCE:
            self._messages.append(messages)
        if len(subjects) * _SUBJECT_COST > _FREED_AT_ONCE:
            self._subjects.append(subjects)

    def free(self, count: int) -> None:
        """Free about ``count`` messages, or subjects that cost as much; the table of all is a part of its own."""
        if self._messages and self._messages[-1]:
            messages = self._messages[-1]
            for _ in range(min(count, len(messages))):
                messages.popitem()
        elif self._messages:
            self._messages.pop()
        elif self._subjects:
            self._subjects[-1].take_apart(max(count // _SUBJECT_COST, 1))
            if not self._subjects[-1]:
                self._subjects.pop()


@final
class MessageStore(Home):
    """Messages by sequence and by subject; sequences are dense and never reused (STR-SEQ-001)."""

    def __init__(self, storage: StorageKind, first_seq: Seq = 0, body_store: BodyStore | None = None) -> None:
        self.storage = storage
        self.first_seq: Seq = first_seq
        self.last_seq: Seq = max(first_seq - 1, 0)
        self.first_ts: Nanos | None = None
        self.last_ts: Nanos | None = None
        self.is_gone = False
        self.is_crowded = False
        """Whether it may be time to ``make_room``."""
        self.bytes = 0
        self.subjects: SubjectTree[SubjectChain] = SubjectTree()
        self.body_store = body_store
        self._pages: MessageIndex | None = None if body_store is None else MessageIndex(body_store)
        self._young: dict[Seq, StoredMessage] = {}
        self._newest: StoredMessage | None = None
        """The message that came last, if it is in memory: the next one is often on its subject."""
        self.discarded = Discarded()
        """To be freed by the server, in parts."""
        self.lost: list[Seq] = []
        """Where the index had rows that the body store has lost when it was read: ``pages.ROWS`` sequences from each
        on."""
        self.tallies: list[Tally] = []
        """Counts that are under way, or not read yet."""
        self.removals: list[Removals] = []
        """Kept for what tells in parts what was here."""
        self._jumps = SequenceGaps()
        self._young_bytes = 0
        """How large the bodies of all messages are that came since messages were last put in the body store."""
        self._chains: list[SubjectChain | None] = [None]  # by number; 0 is that of no subject
        self._free_numbers: list[int] = []

    @property
    def num_deleted(self) -> int:
        """How many sequences between the first and the last message have none."""
        return self.last_seq - self.first_seq + 1 - len(self) if len(self) else 0

    def __len__(self) -> int:
        return len(self._young) if self._pages is None else len(self._young) + self._pages.count

    def __contains__(self, seq: Seq) -> bool:
        return seq in self._young or (self._pages is not None and seq in self._pages)

    # -- changing -----------------------------------------------------------------------------------------------

    def append(self, subject: Subject, header_size: int, body: bytes, ts: Nanos, place: int = 0) -> StoredMessage:
        """Store a message at the next sequence and return it; ``place`` is that of its body, if it is on disk."""
        message = StoredMessage(self.last_seq + 1, ts, subject, header_size, body)
        message.place = place
        self.add(message)
        return message

    def add(self, message: StoredMessage) -> None:
        """Store a message at the sequence that it has, behind all others."""
        seq = message.seq
        assert seq > self.last_seq
        if not self._young and len(self) == 0:
            self.first_seq = seq
            self.first_ts = message.ts
        self.last_seq = seq
        self.last_ts = message.ts
        self._young[seq] = message
        self._young_bytes += message.size
        if self._pages is not None and (len(self._young) > _YOUNG_MAX or self._young_bytes > _YOUNG_BYTES_MAX):
            self.is_crowded = True
        self.bytes += size_of(self.storage, message.subject, message.header_size, message.size)
        chain = self.subjects.values.get(message.subject)
        if chain is None:
            self._begin_chain(message.subject, seq)
        else:
            newest = self._newest
            message.older_seq = chain.newest_seq
            if newest is not None and newest.seq == chain.newest_seq:
                newest.newer_seq = seq
            else:
                self._link(chain.newest_seq, newer=seq)
            chain.newest_seq = seq
            chain.count += 1
        self._newest = message

    def _begin_chain(self, subject: Subject, seq: Seq) -> None:
        number = self._free_numbers.pop() if self._free_numbers else len(self._chains)
        chain = SubjectChain(self, subject, number, seq)
        if number == len(self._chains):
            self._chains.append(chain)
        else:
            self._chains[number] = chain
        self.subjects.set(subject, chain)

    def _link(self, seq: Seq, *, older: Seq | None = None, newer: Seq | None = None) -> None:
        """Change who comes before or after ``seq`` on its subject."""
        message = self._young.get(seq)
        if message is None:
            assert self._pages is not None, "who is not young is on the shelf"
            self._pages.link(seq, older=older, newer=newer)
            return
        if older is not None:
            message.older_seq = older
        if newer is not None:
            message.newer_seq = newer

    def load(self, messages: Iterator[StoredMessage], first_seq: Seq, last_seq: Seq, last_ts: Nanos | None) -> None:
        """Fill an empty store from a snapshot."""
        assert len(self) == 0
        self.last_seq = 0
        for message in messages:
            self.pass_over(message.seq)
            self.add(message)
            self.make_room()
        self.pass_over(last_seq + 1)
        self.first_seq, self.last_ts = first_seq, last_ts

    def skip(self, ts: Nanos) -> Seq:
        """Consume a sequence without storing anything (STR-SEQ-002); return it."""
        self.last_seq += 1
        self.last_ts = ts
        if len(self) == 0:
            self.first_seq = self.last_seq + 1
        return self.last_seq

    def pass_over(self, seq: Seq) -> None:
        """Let the next message be the one at ``seq``, which is beyond the last: gaps of an origin stay gaps."""
        if seq - self.last_seq > LONG and len(self):
            self._jumps.add(self.last_seq + 1, seq, self.first_seq)
        self.last_seq = seq - 1
        if not len(self):
            self.first_seq = seq

    def remove(self, message: StoredMessage, *, more: bool = False) -> None:
        """Remove a stored message; the first sequence moves on, but where ``more`` go and ``find_first`` follows."""
        seq = message.seq
        young = self._young.pop(seq, None)
        if young is not None:
            self._unlink(message.subject, young.older_seq, young.newer_seq)
        else:
            assert self._pages is not None, "who is not young is on the shelf"
            row = self._pages.get(seq)
            assert row is not None, "only what is stored can be removed"
            self._pages.remove(seq)
            self._release(row.place, row.size)
            self._unlink(message.subject, row.older, row.newer)
        self.bytes -= size_of(self.storage, message.subject, message.header_size, message.size)
        for tally in self.tallies:
            tally.removed(seq, message.subject)
        for removals in self.removals:
            removals.add(seq)
        if seq == self.first_seq and not more:
            self.find_first()

    def _unlink(self, subject: Subject, older: Seq, newer: Seq) -> None:
        chain = self.subjects.get(subject)
        assert chain is not None
        chain.count -= 1
        if chain.count == 0:
            self._end_chain(chain)
            return
        if older:
            self._link(older, newer=newer)
        else:
            chain.oldest_seq = newer
        if newer:
            self._link(newer, older=older)
        else:
            chain.newest_seq = older

    def _end_chain(self, chain: SubjectChain) -> None:
        self.subjects.delete(chain.subject)
        self._chains[chain.number] = None
        self._free_numbers.append(chain.number)

    def _release(self, place: int, size: int) -> None:
        if size and self.body_store is not None:
            self.body_store.release(place, size)

    def find_first(self) -> None:
        """Let the first sequence be that of the oldest message."""
        first = self.next_from(self.first_seq)
        self.first_seq = self.last_seq + 1 if first is None else first.seq
        self.first_ts = None if first is None else first.ts

    def clear(self, next_seq: Seq = 0) -> int:
        """Remove all messages; ``next_seq`` beyond the last moves the sequence on (STR-PRG-005).

        Return how many there were; the cost does not depend on it.
        """
        self.finish_removals()
        count, self.tallies = len(self), []
        if self._pages is not None and self.body_store is not None:
            self._pages.clear()
            self.body_store.release_all()
        self._discard()
        self.bytes = 0
        self.last_seq = max(self.last_seq, next_seq - 1)
        self.first_seq, self.first_ts = self.last_seq + 1, None
        return count

    def _discard(self) -> None:
        self.discarded.add(self._young, self.subjects)
        self._young, self._newest, self.subjects = {}, None, SubjectTree()
        self._chains, self._free_numbers = [None], []

    def let_go(self) -> None:
        """Keep nothing in memory: nothing is asked any more, and garbage is collected seldom."""
        self.is_gone = True
        self._discard()

    def finish_removals(self) -> None:
        """Have all found at once that is still to be told of what was here: it is about to go."""
        for removals in self.removals:
            removals.finish()

    # -- the body store ----------------------------------------------------------------------------------------------

    def make_room(self) -> None:
        """Put older messages in the body store where there are more in memory than should be."""
        self.is_crowded = False
        if len(self._young) > _YOUNG_MAX or self._young_bytes > _YOUNG_BYTES_MAX:
            self.settle_down(0 if self._young_bytes > _YOUNG_BYTES_MAX else _KEPT)

    def settle_down(self, keep: int = 0) -> None:
        """Put all but the newest ``keep`` messages in the body store."""
        pages, body_store, young = self._pages, self.body_store, self._young
        self._young_bytes = 0
        if pages is None or body_store is None or len(young) <= keep:
            return
        leaving = list(islice(young.values(), len(young) - keep))
        _put_down(body_store, leaving)
        chain: SubjectChain | None = None
        numbers: list[int] = []
        for message in leaving:
            if chain is None or chain.subject != message.subject:  # else as that of the one before
                chain = self.subjects.get(message.subject)
                assert chain is not None
            numbers.append(chain.number)
        pages.add_all(leaving, numbers)
        self._young, self._newest = dict(islice(young.items(), len(leaving), None)), None

    def _revive(self, seq: Seq, row: IndexRow) -> StoredMessage:
        """Return the message of ``row`` as if it had never left; its body is read when it is asked for."""
        chain = self._chains[row.chain]
        assert chain is not None, "a chain lives as long as its messages"
        message = StoredMessage(seq, row.ts, chain.subject, row.header_size, self if row.size else b"")
        message.size, message.place = row.size, row.place
        return message

    def read_body(self, message: StoredMessage) -> bytes:
        assert self.body_store is not None
        place, pages = message.place, self._pages
        if pages is not None and pages.has_moved:  # perhaps since the message was asked for
            row = pages.get(message.seq)
            place = place if row is None else row.place
        try:
            return self.body_store.read(place)
        except LostBodyError as error:
            if self.body_store.is_strict:
                raise
            raise LostMessage(message.seq, str(error)) from error

    def inside(self, segment: int) -> list[Seq]:
        """Return the messages whose bodies are in a ``segment`` of the body store."""
        pages = self._pages
        if pages is None:
            return []
        return [seq for number in pages.around(segment) for seq in pages.inside(segment, number)]

    def empty_segment(self, segment: int, start: Seq = 0, most: int = 1 << 60) -> Seq:
        """Put what is in use of a ``segment`` of the body store somewhere else; what cannot be read stays there.

        It may be done in parts: then return the ``start`` of the next one, 0 at the end.
        """
        pages, body_store = self._pages, self.body_store
        assert pages is not None
        assert body_store is not None
        for number in pages.around(segment, start):
            if most <= 0:
                return max(number * ROWS, 1)
            most -= _LOOK
            for seq in pages.inside(segment, number):
                if seq < start:
                    continue
                if most <= 0:
                    return seq
                most, row = most - 1, pages.get(seq)
                assert row is not None, "a message that is moved stays"
                try:
                    data = body_store.read(row.place)
                except LostBodyError:
                    continue
                body_store.release(row.place, row.size)
                pages.move(seq, body_store.put(data))
        return 0 if pages.forget_segment(segment, max(most // _LOOK, 1)) else max(pages.end, 1)

    def save_index(self, most: int) -> bool:
        """Write a part of what ``write_index`` would have to; tell whether much is left."""
        if self._pages is not None and len(self._young) > _SETTLED:
            self.settle_down(len(self._young) - _SETTLED)
            return True
        return self._pages is not None and self._pages.save(most)

    def write_index(self, writer: Writer) -> None:
        """Put everything in the body store, and append what finds it again there (``read_index``)."""
        self.settle_down()
        pages = self._pages
        assert pages is not None, "an index points to a shelf"
        writer.u64(self.first_seq)
        writer.u64(self.last_seq)
        writer.flag(self.first_ts is not None)
        writer.i64(self.first_ts or 0)
        writer.flag(self.last_ts is not None)
        writer.i64(self.last_ts or 0)
        writer.u64(self.bytes)
        pages.write(writer)
        chains = [chain for chain in self._chains if chain is not None]  # there may be a million
        writer.u64(len(chains))
        writer.column([len(chain.subject) for chain in chains])
        writer.blob(b"".join([chain.subject for chain in chains]))
        writer.column([chain.number for chain in chains])
        writer.column([chain.count for chain in chains])
        writer.column([chain.oldest_seq for chain in chains])
        writer.column([chain.newest_seq for chain in chains])

    def read_index(self, reader: Reader, *, has_columns: bool) -> None:
        """Fill an empty store with what ``write_index`` wrote; before version 2 of an index it ``has_columns`` not."""
        assert self._pages is not None, "an index points to a shelf"
        self.first_seq, self.last_seq = reader.u64(), reader.u64()
        has_first, first_ts, has_last, last_ts = reader.flag(), reader.i64(), reader.flag(), reader.i64()
        self.first_ts, self.last_ts = first_ts if has_first else None, last_ts if has_last else None
        self.bytes = reader.u64()
        self._pages.read(reader, has_columns=has_columns)
        if self._pages.count and self.last_seq - self._pages.end > LONG:
            self._jumps.add(self._pages.end, self.last_seq + 1, self.first_seq)
        chains: dict[int, SubjectChain] = {}
        for subject, number, count, oldest_seq, newest_seq in (
            _read_chains(reader) if has_columns else _old_chains(reader)
        ):
            chains[number] = chain = SubjectChain(self, subject, number, oldest_seq)
            chain.count, chain.newest_seq = count, newest_seq
            self.subjects.set(subject, chain)
        self._chains = [chains.get(number) for number in range(max(chains, default=0) + 1)]
        self._free_numbers = [number for number, chain in enumerate(self._chains) if chain is None and number]
        self.lost = self._pages.drop_lost()
        if self.lost:
            self._count_anew(self._pages)

    def _count_anew(self, pages: MessageIndex) -> None:
        """Link, count and weigh what is left, where a part of the index is lost."""
        chains, ahead, self.bytes = self._chains, dict[SubjectChain, Seq](), 0
        for chain in chains:
            if chain is not None:
                chain.count = chain.oldest_seq = chain.newest_seq = 0
        for seq, row in pages.all():
            chain = chains[row.chain]
            assert chain is not None, "a chain lives as long as its messages"
            if row.older != chain.newest_seq:
                pages.link(seq, older=chain.newest_seq)
                if chain.count:
                    pages.link(chain.newest_seq, newer=seq)
            chain.oldest_seq = chain.oldest_seq or seq
            chain.newest_seq, ahead[chain] = seq, row.newer
            chain.count += 1
            self.bytes += size_of(self.storage, chain.subject, row.header_size, row.size)
        for chain, newer in ahead.items():
            if newer:
                pages.link(chain.newest_seq, newer=0)
        for chain in chains:
            if chain is not None and chain.count == 0:
                self._end_chain(chain)
        self.find_first()

    # -- looking ------------------------------------------------------------------------------------------------

    def get(self, seq: Seq) -> StoredMessage | None:
        """Return the message at ``seq``."""
        message = self._young.get(seq)
        if message is None and self._pages is not None and self._pages.count:
            row = self._pages.get(seq)
            return None if row is None else self._revive(seq, row)
        return message

    def must_get(self, seq: Seq) -> StoredMessage:
        """Return the message at ``seq``, which is there."""
        message = self.get(seq)
        assert message is not None, f"message {seq} is not stored"
        return message

    def older_than(self, message: StoredMessage) -> StoredMessage | None:
        """Return the message before ``message`` on the same subject."""
        seq = self._neighbour(message, newer=False)
        return self.get(seq) if seq else None

    def newer_than(self, message: StoredMessage) -> StoredMessage | None:
        """Return the message after ``message`` on the same subject."""
        seq = self._neighbour(message, newer=True)
        return self.get(seq) if seq else None

    def _neighbour(self, message: StoredMessage, *, newer: bool) -> Seq:
        """Return the sequence before or behind a message now; 0 where there is none, or it is gone itself."""
        young = self._young.get(message.seq)
        if young is not None:
            return young.newer_seq if newer else young.older_seq
        row = None if self._pages is None else self._pages.get(message.seq)
        if row is None:
            return 0
        return row.newer if newer else row.older

    def first(self) -> StoredMessage | None:
        """Return the oldest message."""
        return self.get(self.first_seq)

    def places(self) -> list[tuple[int, int]]:
        """Return all that is in use of the body store: where it is, and its size."""
        return [] if self._pages is None else self._pages.places()

    def messages(self) -> Iterator[StoredMessage]:
        """Yield the messages, oldest first."""
        if self._pages is not None and self._pages.count:
            for seq, row in self._pages.all():
                yield self._revive(seq, row)
        yield from self._young.values()

    def stored_in(self, number: int) -> list[Seq]:
        """Return the sequences of all messages among the ``ROWS`` that begin with ``number`` times as many."""
        start, pages = number * ROWS, self._pages
        found = [] if pages is None else pages.stored_in(number)
        if pages is None or start + ROWS > pages.end:
            found += filter(self._young.__contains__, range(start, start + ROWS))
        return found

    def next_from(self, seq: Seq) -> StoredMessage | None:
        """Return the first message at or after ``seq``."""
        seq = max(seq, self.first_seq)
        pages, young = self._pages, self._young
        if pages is not None and seq < pages.end:
            found = pages.next_from(seq) if pages.count else 0
            if found:
                return self.get(found)
            seq = pages.end
        while seq <= self.last_seq:
            message = young.get(seq)
            if message is not None:
                return message
            seq = self._jumps.land(seq + 1)
        return None

    def next_wanted(self, seq: Seq, is_wanted: Callable[[Subject], bool]) -> StoredMessage | None:
        """Return the first message at or after ``seq`` whose subject is wanted; each subject is asked about once."""
        if self._pages is not None and seq < self._pages.end:
            known, wanted = {0}, set[int]()
            for first, numbers in self._pages.chains_from(seq):
                new = set(numbers) - known
                known |= new
                wanted |= {each for each in new if (chain := self._chains[each]) and is_wanted(chain.subject)}
                if not wanted.isdisjoint(numbers):
                    return self.must_get(first + [each in wanted for each in numbers].index(True))
            seq = self._pages.end
        answers: dict[Subject, bool] = {}
        while seq <= self.last_seq:
            end = min(seq + ROWS, self.last_seq + 1)
            for message in map(self._young.get, range(seq, end)):
                if message is not None:
                    if message.subject not in answers:
                        answers[message.subject] = is_wanted(message.subject)
                    if answers[message.subject]:
                        return message
            seq = self._jumps.land(end)
        return None

    def between(self, start: Seq, end: Seq, is_wanted: Callable[[Subject], bool]) -> list[StoredMessage]:
        """Return the messages from ``start`` up to ``end`` whose subject is wanted."""
        found: list[StoredMessage] = []
        if self._pages is not None and start < self._pages.end:
            for seq, number in self._pages.chains_between(start, min(end, self._pages.end)):
                chain = self._chains[number]
                if chain is not None and is_wanted(chain.subject):
                    found.append(self.must_get(seq))
            start = self._pages.end
        message = self.next_from(start)
        while message is not None and message.seq < end:
            if is_wanted(message.subject):
                found.append(message)
            message = self.next_from(message.seq + 1)
        return found

    def chains_of(self, start: Seq, end: Seq) -> list[SubjectChain]:
        """Return the subject of each message from ``start`` up to ``end``, in their order."""
        found: list[SubjectChain] = []
        if self._pages is not None and start < self._pages.end:
            numbers = self._pages.chains_between(start, min(end, self._pages.end))
            found = [chain for _, number in numbers if (chain := self._chains[number]) is not None]
            start = self._pages.end
        message = self.next_from(start)
        while message is not None and message.seq < end:
            found.append(self.subjects.values[message.subject])
            message = self.next_from(message.seq + 1)
        return found

    def behind(self, start: Seq, count: int) -> Seq:
        """Return a sequence such that about ``count`` messages are from ``start`` on and before it, never more."""
        if self.num_deleted == 0:
            return start + count
        message = self.next_from(start)
        if message is not None and self._pages is not None and message.seq < self._pages.end:  # one page is read
            return min((message.seq // ROWS + 1) * ROWS, message.seq + count)
        while message is not None and count > 1:
            message = self.next_from(message.seq + 1)
            count -= 1
        return self.last_seq + 1 if message is None else message.seq + 1

    def count_from(self, seq: Seq, chains: list[SubjectChain] | None = None) -> int:
        """Return how many messages at or after ``seq`` there are, of all or of ``chains``, which none is twice in."""
        if seq > self.last_seq or seq <= self.first_seq:
            everything = len(self) if chains is None else sum([chain.count for chain in chains])
            return 0 if seq > self.last_seq else everything
        if chains is None:
            if self.num_deleted == 0:
                return self.last_seq - seq + 1
            count = 0 if self._pages is None else self._pages.count_all_from(seq)
            return count + len(self._young) - bisect_left(list(self._young), seq)
        count, parted = 0, list[SubjectChain]()
        for chain in chains:
            if chain.oldest_seq >= seq:
                count += chain.count
            elif chain.newest_seq >= seq:
                parted.append(chain)
        return count + self._count_parted(seq, parted)

    def count_on(self, tally: Tally) -> bool:
        """Count a part of what ``tally`` is for; tell whether there is more."""
        first, pages = self.next_from(tally.next), self._pages
        start = tally.end if first is None else min(first.seq, tally.end)
        end = min((start // ROWS + _COUNTED_PAGES) * ROWS, tally.end)
        if pages is not None and start < pages.end:
            end = min(end, pages.end)
            tally.count += pages.count_between(start, end, tally.numbers)
        else:
            subjects = [each.subject for each in map(self._young.get, range(start, end)) if each is not None]
            tally.count += sum(map(tally.subjects.__contains__, subjects))
        tally.next = end
        return end < tally.end

    def take_tally(self, patterns: list[Subject], seq: Seq) -> Tally | None:
        """Return, once, the count of what matches ``patterns`` from ``seq`` on, if there is one."""
        for tally in self.tallies:
            if tally.seq == seq and tally.patterns == patterns:
                self.tallies = [other for other in self.tallies if other is not tally]
                return tally
        return None

    def _count_parted(self, seq: Seq, chains: list[SubjectChain]) -> int:
        """Return how many messages of ``chains``, some of which are before ``seq``, are not."""
        pages, young, count = self._pages, self._young, 0
        if pages is not None and pages.count and seq < pages.end and chains:
            count = pages.count_between(seq, pages.end, {chain.number for chain in chains})
            seq = pages.end
        if sum([chain.count for chain in chains]) > 2 * (self.last_seq - seq):  # to follow each subject costs more
            subjects = {chain.subject for chain in chains}
            last = [young.get(each) for each in range(seq, self.last_seq + 1)]
            return count + sum([each is not None and each.subject in subjects for each in last])
        for chain in chains:
            count += self._count_back(seq, chain)
        return count

    def _count_back(self, seq: Seq, chain: SubjectChain) -> int:
        """Return how many young messages of ``chain`` are at or after ``seq``, from the end that is closer."""
        count, young = 0, self._young
        if self._pages is None and seq - chain.oldest_seq < chain.newest_seq - seq:
            message = young.get(chain.oldest_seq)
            while message is not None and message.seq < seq:
                count += 1
                message = young.get(message.newer_seq)
            return chain.count - count
        message = young.get(chain.newest_seq)
        while message is not None and message.seq >= seq:
            count += 1
            message = young.get(message.older_seq)
        return count

    def check_invariants(self) -> None:
        """Assert every invariant."""
        messages = list(self.messages())
        assert len(messages) == len(self)
        assert [m.seq for m in messages] == sorted(m.seq for m in messages)
        assert self.bytes == sum(size_of(self.storage, m.subject, m.header_size, m.size) for m in messages)
        assert all(self.first_seq <= m.seq <= self.last_seq for m in messages)
        assert not messages or messages[0].seq == self.first_seq
        assert messages or self.first_seq == self.last_seq + 1 or self.last_seq == 0
        assert sum(chain.count for _, chain in self.subjects.items_matching(b">")) == len(messages)
        assert self._pages is None or self.is_crowded or len(self._young) <= _YOUNG_MAX


_Chain: TypeAlias = tuple[Subject, int, int, Seq, Seq]
"""What an index says of a subject: itself, its number, how many messages it has, and the oldest and newest of them."""


def _read_chains(reader: Reader) -> Iterator[_Chain]:
    count = reader.count()
    ends, subjects = list(accumulate(reader.column(count), initial=0)), reader.blob()
    if ends[-1] != len(subjects):
        raise CorruptData(f"subjects of {ends[-1]} bytes are announced, and have {len(subjects)}")
    names = [subjects[begin:end] for begin, end in pairwise(ends)]
    columns = [reader.column(count) for _ in range(4)]
    return zip(names, *columns, strict=True)


def _old_chains(reader: Reader) -> Iterator[_Chain]:
    for _ in range(reader.count()):
        yield reader.blob(), reader.u64(), reader.u64(), reader.u64(), reader.u64()


def _put_down(body_store: BodyStore, messages: list[StoredMessage]) -> None:
    """Have the bodies of ``messages`` in the body store: many are there with their entries, others come together."""
    anew: list[StoredMessage] = []
    for message in messages:
        if message.size == 0:
            message.place = 0
        elif message.place > 0:
            body_store.claim(message.place, message.size)
        elif message.place:
            message.place = body_store.put(message.body, -message.place)
        else:
            anew.append(message)
    places = body_store.put_all([message.body for message in anew])
    for message, place in zip(anew, places, strict=True):
        message.place = place
