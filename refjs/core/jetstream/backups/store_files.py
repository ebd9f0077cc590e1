"""Decodes the files of nats-server's file store that a backup held before 2.15 (STR-SNAP-006).

Invalid input raises ``CorruptData``. The HighwayHash checksums in these files are not verified, because no maintained
library computes them. The checksums of the S2 stream cover the files from the moment that the backup was made.
"""

from struct import Struct
from typing import Final, final

from refjs.core.api_json.backup import ConsumerBackup
from refjs.core.jetstream.backups.seq_set import PAGE, SeqSet
from refjs.core.storage.codec import CorruptData, Reader
from refjs.core.types.digits import U64_MAX
from refjs.core.types.message import StoredMessage
from refjs.core.types.records import SequenceInfo
from refjs.core.types.units import SECOND, Seq

_RECORD_HEAD: Final = Struct("<IQqH")  # the size of the record, the sequence, the time and the size of the subject
_HEAD_SIZE: Final = _RECORD_HEAD.size
_HASH_SIZE: Final = 8
_RECORD_MAX: Final = 128 << 20
_HAS_HEADERS: Final = 1 << 31
_TOMBSTONE: Final = 1 << 62
"""A flag in the sequence of a record that deletes an earlier message. The bit above it marks an erased message."""

_INDEX_MAGIC: Final = 11
_INDEX_VERSIONS: Final = (1, 2, 3, 4)
_ALWAYS_TWO_BLOCKS: Final = 4
"""From this version of the index, a subject with one message also names both its first and its last block."""
_SUBJECT_ROW_MAX: Final = (1 << 16) + 64
_BLOCK_TABLE_MAX: Final = 128 << 20
_BITMAPS: Final = b"\x16\x02"
_BITMAP_SIZE: Final = 8 + PAGE // 8 + 2  # the base, the bits, and a height that only nats-server's tree needs
_CONSUMER_STATE: Final = b"\x16\x02"


@final
class MessageBlocks:
    """Parses the files ``msgs/<number>.blk``, which also hold the messages that were removed but not compacted."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self._last_before_block: Seq = 0
        self._last_message: Seq = 0
        self.last_seq: Seq = 0
        """The highest sequence of any record, including those of erased messages and tombstones."""
        self.found = SeqSet()
        self.tombstones = SeqSet()

    def feed(self, piece: bytes) -> list[StoredMessage]:
        """Add a piece of the current block, and return the messages that it completes."""
        self._rest += piece
        messages: list[StoredMessage] = []
        if len(self._rest) < _HEAD_SIZE or len(self._rest) < self._size_of_first_record():
            return messages
        data, at = bytes(self._rest), 0
        while at + _HEAD_SIZE <= len(data):
            size, seq, ts, subject_size = _RECORD_HEAD.unpack_from(data, at)
            end = at + (size & ~_HAS_HEADERS)
            if end > len(data):
                break
            begin = at + _HEAD_SIZE + subject_size
            subject, header_size = data[at + _HEAD_SIZE : begin], 0
            if size >= _HAS_HEADERS:
                header_size = int.from_bytes(data[begin : begin + 4], "little")
                begin += 4
            if begin + header_size + _HASH_SIZE > end:
                raise CorruptData(f"invalid record after message {self._last_message}")
            if self._note_record(seq):
                messages.append(StoredMessage(seq, ts, subject, header_size, data[begin : end - _HASH_SIZE]))
            at = end
        del self._rest[:at]
        return messages

    def _size_of_first_record(self) -> int:
        size = int.from_bytes(self._rest[:4], "little") & ~_HAS_HEADERS
        if size > _RECORD_MAX:
            raise CorruptData(f"invalid record after message {self._last_message}")
        return size

    def _note_record(self, seq: int) -> bool:
        """Record a sequence with its flags, and return whether its record holds a message."""
        if seq >= _TOMBSTONE:
            number = seq % _TOMBSTONE
            self.last_seq = max(self.last_seq, number)
            if seq & _TOMBSTONE and number <= self._last_message:
                self.tombstones.add(number)
            return False
        if seq <= self._last_message:  # nats-server also skips a repeated sequence within a block.
            if 0 < seq <= self._last_before_block:
                raise CorruptData(f"message sequence {seq} out of order")
            return False
        self._last_message = seq
        self.last_seq = max(self.last_seq, seq)
        self.found.add(seq)
        return True

    def end_block(self) -> None:
        """Finish the current block, which must not end inside a record."""
        if self._rest:
            raise CorruptData(f"invalid record after message {self._last_message}")
        self._last_before_block = self._last_message


@final
class IndexedBlock:
    """What the index says about one block: it has the messages in ``[start, end)``, except for ``deleted``."""

    def __init__(self, number: int, start: Seq, end: Seq, deleted: SeqSet) -> None:
        self.number = number
        self.start = start
        self.end = end
        self.deleted = deleted

    def has_messages_after(self, seq: Seq) -> bool:
        """Return whether the block has a message above ``seq``."""
        start = max(self.start, seq + 1)
        return start < self.end and self.end - start > self.deleted.count_between(start, self.end)


@final
class StoreIndex:
    """Parses the file ``msgs/index.db``. Its table of subjects can be large, and is dropped as it arrives."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self._version = 0
        self._subjects_left = -1
        self.last_seq: Seq = 0
        self.blocks: list[IndexedBlock] = []
        """The blocks that have messages, in the order of their sequences."""

    def feed(self, piece: bytes) -> None:
        """Add a piece of the file."""
        self._rest += piece
        if self._subjects_left:
            del self._rest[: self._skip_to_block_table(bytes(self._rest))]
        if len(self._rest) > (_SUBJECT_ROW_MAX if self._subjects_left else _BLOCK_TABLE_MAX):
            raise CorruptData("invalid index")

    def _skip_to_block_table(self, data: bytes) -> int:
        """Read the complete items before the table of blocks, and return their size."""
        at = 0
        try:
            if self._subjects_left < 0:
                at = self._read_head(data)
            while self._subjects_left:
                reader = Reader(data, at)
                size = reader.u64()
                reader = Reader(data, reader.offset + size)
                count, _first_block = reader.u64(), reader.u64()
                if count > 1 or self._version >= _ALWAYS_TWO_BLOCKS:
                    reader.u64()
                at = reader.offset
                self._subjects_left -= 1
        except CorruptData:  # The item is incomplete. If it is invalid instead, it never becomes complete.
            return at
        return at

    def _read_head(self, data: bytes) -> int:
        reader = Reader(data)
        magic, self._version, _messages, _bytes, first, _, last, _, subjects = [reader.u64() for _ in range(9)]
        if magic != _INDEX_MAGIC or self._version not in _INDEX_VERSIONS:
            raise CorruptData("invalid index")
        self.last_seq, self._subjects_left = max(last, first - 1), subjects
        return reader.offset

    def end(self) -> None:
        """Read the table of blocks, after the whole file has arrived."""
        if self._subjects_left:
            raise CorruptData("invalid index")
        data, self._rest = bytes(self._rest), bytearray()
        reader = Reader(data)
        for _ in range(reader.u64()):
            # Version 2 added the number of messages with a TTL, and version 3 that of schedules.
            number, _, first, _, last, _, deleted = [reader.u64() for _ in range(6 + min(self._version, 3))][:7]
            block = IndexedBlock(number, first, last + 1, SeqSet())
            if deleted:
                reader = Reader(data, _read_bitmaps(data, reader.offset, block.deleted))
            if block.has_messages_after(0):
                if self.blocks and first < self.blocks[-1].end:
                    raise CorruptData("invalid index")
                self.blocks.append(block)


def _read_bitmaps(data: bytes, at: int, seqs: SeqSet) -> int:
    """Add the set of sequences that is encoded at offset ``at`` to ``seqs``, and return its end offset."""
    begin = at + len(_BITMAPS) + 8  # The numbers of bitmaps and of sequences come first.
    end = begin + int.from_bytes(data[begin - 8 : begin - 4], "little") * _BITMAP_SIZE
    if not data.startswith(_BITMAPS, at) or end > len(data):
        raise CorruptData("invalid index")
    for offset in range(begin, end, _BITMAP_SIZE):
        base = int.from_bytes(data[offset : offset + 8], "little")
        if base % PAGE:
            raise CorruptData("invalid index")
        seqs.pages[base] = int.from_bytes(data[offset + 8 : offset + _BITMAP_SIZE - 2], "little")
    return end


def read_consumer_state(data: bytes, backup: ConsumerBackup) -> None:
    """Fill in the positions, pending messages and redelivery counts of ``backup`` from the file ``o.dat``."""
    if not data.startswith(_CONSUMER_STATE):
        raise CorruptData("corrupt state file")
    reader = Reader(data, len(_CONSUMER_STATE))
    floor = backup.ack_floor = SequenceInfo(reader.u64(), reader.u64())
    backup.delivered = SequenceInfo(reader.u64(), reader.u64())
    # The other sequences are differences from the ack floor, modulo 2**64. Times are seconds before a base time.
    count = reader.u64()
    base_seconds = reader.i64() if count else 0
    for _ in range(count):
        seq, first = floor.stream_seq + reader.u64() & U64_MAX, floor.consumer_seq + reader.u64() & U64_MAX
        backup.pending.append((seq, first, (base_seconds - reader.i64()) * SECOND))
    backup.pending.sort()
    for _ in range(reader.u64()):
        seq = floor.stream_seq + reader.u64() & U64_MAX
        backup.redelivered[seq] = reader.u64()
