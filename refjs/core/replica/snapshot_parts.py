"""A stream's snapshot in parts, which a follower applies in order (docs/decisions/0035).

A message never changes, and a removed message never returns. A follower therefore keeps its own messages, and fetches
only three things:

1. For the sequences that it has seen, one bit each that says whether the message still exists.
2. The newer messages.
3. The rest of the state, such as the consumers and the duplicate window.

Both sides read and write the messages on disk, so their memory does not grow with the size of the stream.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, final

from refjs.core.replica.erasure import mark_for_erasure
from refjs.core.replica.replica import Replica, checkpoint_with_index
from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.storage.disk import Unreadable
from refjs.core.stream import compaction, paging
from refjs.core.stream.paging import encode_subjects
from refjs.core.stream.store import MessageStore
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import finish
from refjs.core.types.units import Seq

_PAGES_MAX: Final = 256
"""The number of index pages whose bits fit into one part."""
_MESSAGES_MAX: Final = 4096
"""The number of messages that one part adds or removes, which keeps each event loop turn short."""

type FindBody = Callable[[Seq], bytes | None]
"""Returns the body of a message from another source, or None if that source does not have it."""


@final
class Position(NamedTuple):
    """The next part that a follower needs. ``held`` is the last sequence that it had seen before the transfer."""

    held: Seq
    seq: Seq
    offset: int
    """The number of bytes of the rest of the state that the follower has received."""


@final
class SnapshotSource:
    """A replica's state at one moment. Create it right after a checkpoint, and keep all segments while it is in use."""

    def __init__(self, replica: Replica) -> None:
        store, writer = replica.stream.store, Writer()
        assert store.pages is not None
        assert store.body_store is not None
        self._pages = store.pages.freeze()
        self._body_store = store.body_store
        self._subjects = [b"" if chain is None else chain.subject for chain in store.chains]
        self._first_seq, self._last_seq = store.first_seq, store.last_seq
        writer.u64s([store.first_seq, store.last_seq, len(store), store.bytes])
        writer.write_bool(store.last_ts is not None)
        writer.i64(store.last_ts or 0)
        writer.write_blob_list(list(replica.checkpoint_prefix_and_suffix()))
        self._rest = writer.to_bytes()

    def read_part(self, position: Position, size: int, find_body: FindBody) -> tuple[bytes, Position | None]:
        """Return the part at ``position``, of about ``size`` bytes. Raise ``LostBodyError`` if the index is damaged.

        The position of the next part is returned too, unless there is none or it depends on the follower's messages.
        """
        writer = Writer()
        following: Position | None = None
        writer.u64s([self._first_seq, self._last_seq])
        if position.seq <= position.held:
            pages = self._pages.presence_bitmaps(position.seq, position.held + 1, _PAGES_MAX)
            writer.u64(position.held + 1 if len(pages) < _PAGES_MAX else (max(pages) + 1) * self._pages.page_rows)
            writer.u64s(list(pages))
            writer.write_blob_list([bits.to_bytes((bits.bit_length() + 7) // 8, "little") for bits in pages.values()])
        elif position.seq <= self._last_seq:
            following = Position(position.held, self._write_messages(writer, position.seq, size, find_body), 0)
        else:
            writer.u64(len(self._rest))
            writer.blob(self._rest[position.offset : position.offset + size])
            if position.offset + size < len(self._rest):
                following = Position(position.held, position.seq, position.offset + size)
        return writer.to_bytes(), following

    def _write_messages(self, writer: Writer, seq: Seq, size: int, find_body: FindBody) -> Seq:
        """Write the messages from ``seq`` on, and return the sequence at which the next part begins."""
        messages, count = Writer(), 0
        while (seq := self._pages.next_seq_from(seq)) and size > 0 and count < _MESSAGES_MAX:
            row = self._pages.get(seq)
            assert row is not None
            body: bytes | None
            try:
                body = self._body_store.read(row.location) if row.size else b""
            except LostBodyError, Unreadable:
                body = find_body(seq)
            messages.u64(seq)
            messages.i64(row.ts)
            messages.blob(self._subjects[row.chain])
            messages.u64(row.header_size)
            messages.u64(row.size)
            messages.blob(body or b"")  # A body that is shorter than its size is missing.
            seq, size, count = seq + 1, size - row.size - len(self._subjects[row.chain]), count + 1
        writer.u64(seq or self._last_seq + 1)
        writer.u64(count)
        writer.write_raw_bytes(messages.to_bytes())
        return seq or self._last_seq + 1


@final
class SnapshotBuilder:
    """Turns ``store``, which is empty or a copy of the follower's messages, into the store of the leader's snapshot."""

    def __init__(self, store: MessageStore, bodies: StreamBodies) -> None:
        self.store = store
        self._bodies = bodies
        self.position = Position(0, 1, 0)
        self._rest: list[bytes] = []
        self.is_complete = False
        self.resume_with_newer_snapshot()

    def resume_with_newer_snapshot(self) -> None:
        """Continue with a later snapshot. The messages that have been fetched so far are kept."""
        store = self.store
        self.position = Position(store.last_seq, max(store.first_seq, 1), 0)
        self._rest, self.is_complete = [], False

    def apply_part(self, part: bytes, find_body: FindBody) -> None:
        """Apply the part at ``position``. Raise ``CorruptData`` or ``LostBodyError`` if the store is no usable base."""
        reader, (held, seq, offset) = Reader(part), self.position
        first_seq, last_seq = reader.u64s()
        if held > last_seq:
            raise CorruptData("the follower has newer messages than the snapshot")
        if seq <= held < first_seq:
            self._bodies.segments.usage.mark_checkpoints_stray(1, held)
            self.store.clear()
            self.store.discarded.free_all()
            seq = held + 1
        elif seq <= held:
            seq = self._remove_messages_leader_lacks(reader, seq, min(reader.u64(), held + 1))
        elif seq <= last_seq:
            seq = self._add_messages(reader, find_body)
        else:
            total = reader.u64()
            self._rest.append(reader.blob())
            offset += len(self._rest[-1])
            self.is_complete = offset >= total
        self.position = Position(held, seq, offset)

    def _remove_messages_leader_lacks(self, reader: Reader, start: Seq, end: Seq) -> Seq:
        """Remove the messages in ``[start, end)`` that the leader lacks, and return the sequence to continue from."""
        store, pages, left = self.store, self.store.pages, _MESSAGES_MAX
        assert pages is not None
        theirs = dict(zip(reader.u64s(), reader.read_blob_list(), strict=True))
        paging.spill_to_disk(store)
        for number, mine in pages.presence_bitmaps(start, end, len(store)).items():
            if left <= 0:
                end = number * pages.page_rows
                break
            absent = mine & ~int.from_bytes(theirs.get(number, b""), "little")
            for bit in range(absent.bit_length()):
                if absent >> bit & 1:
                    message, left = store.get_existing_message(number * pages.page_rows + bit), left - 1
                    mark_for_erasure(
                        self._bodies, message
                    )  # The leader does not say which removals were secure deletes.
                    store.remove(message, more=True)
        store.update_first_seq()
        return end

    def _add_messages(self, reader: Reader, find_body: FindBody) -> Seq:
        store, end, missing = self.store, reader.u64(), list[Seq]()
        for _ in range(reader.count()):
            seq, ts, subject, header_size = reader.u64(), reader.i64(), reader.blob(), reader.u64()
            size, body = reader.u64(), reader.blob()
            if seq <= store.last_seq:
                raise CorruptData("the messages of a snapshot are out of order")
            if len(body) != size:
                body = find_body(seq) or b""
            if len(body) != size:
                body = bytes(size)
                missing.append(seq)
            store.pass_over(seq)
            store.add(StoredMessage(seq, ts, subject, header_size, body))
        paging.spill_to_disk(store)
        for seq in missing:
            compaction.replace_unreadable_body(store, seq, None)
        return end

    def finish(self) -> Callable[[], bytes]:
        """Return the function that encodes the checkpoint. Raise ``CorruptData`` if the store was no usable base."""
        store, reader = self.store, Reader(b"".join(self._rest))
        first_seq, last_seq, count, size = reader.u64s()
        if (count, size) != (len(store), store.bytes):
            raise CorruptData(f"the follower has {len(store)} messages, but the snapshot has {count}")
        is_stamped, last_ts = reader.read_bool(), reader.i64()
        store.pass_over(last_seq + 1)
        store.first_seq, store.last_ts = first_seq, last_ts if is_stamped else None
        before, after = reader.read_blob_list()
        return lambda: b"".join(checkpoint_with_index(store, (before, after), finish(encode_subjects(store))))
