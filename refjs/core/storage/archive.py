"""The archive format of a stream backup: a list of records, each with a name, timestamp, sequence, headers and data.

The archive holds the stream's state, then its consumers, and then its messages (STR-SNAP-005). The name of a message
record is the message's subject. A record of zeros marks the end of the archive.
"""

from typing import Final, final

from refjs.core.storage.codec import CorruptData, encode_varint, zigzag_encode
from refjs.core.types.digits import U64_MAX
from refjs.core.types.units import Nanos, Seq

MAGIC: Final = b"NATSARC1"
END: Final = bytes(5)
STATE: Final = b"state.json"
CONSUMERS: Final = b"consumers/"

_INVALID: Final = "archive: invalid archive stream"
_RECORD_MAX: Final = 128 << 20
_MORE: Final = 0x80
_BITS_MAX: Final = 70
_NUMBERS: Final = 5
_HEAD_MAX: Final = 10 * _NUMBERS


@final
class ArchiveRecord:
    """One record of a backup archive. ``seq`` is 0 if the record is not a message."""

    __slots__ = ("body", "header_size", "name", "seq", "ts")

    def __init__(self, name: bytes, ts: Nanos, seq: Seq, header_size: int, body: bytes) -> None:
        self.name = name
        self.ts = ts
        self.seq = seq
        self.header_size = header_size
        self.body = body


def encode_record(name: bytes, ts: Nanos, seq: Seq, header_size: int, body: bytes) -> bytes:
    """Encode one record. ``body`` holds ``header_size`` bytes of headers, followed by the data."""
    return encode_record_head(name, ts, seq, header_size, len(body)) + body


def encode_record_head(name: bytes, ts: Nanos, seq: Seq, header_size: int, body_size: int) -> bytes:
    """Encode the part of a record that precedes its body."""
    return b"%b%b%b%b%b%b" % (
        encode_varint(len(name)),
        encode_varint(zigzag_encode(ts)),
        encode_varint(seq),
        encode_varint(header_size),
        encode_varint(body_size - header_size),
        name,
    )


@final
class ArchiveReader:
    """Parses an archive that arrives in chunks. Raises ``CorruptData`` if the archive is invalid."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self._began = False
        self._needed = 0
        """The size of the incomplete record, or 0 if it is not known yet."""
        self.ended = False
        """Whether the end marker has been read. Any data after the end marker is ignored."""

    def feed(self, data: bytes) -> list[ArchiveRecord]:
        """Add a chunk of the archive, and return the records that the chunk completes."""
        if self.ended:
            return []
        self._rest += data
        at = 0
        if not self._began:
            if len(self._rest) < len(MAGIC):
                return []
            if not self._rest.startswith(MAGIC):
                raise CorruptData(_INVALID)
            self._began = True
            at = len(MAGIC)
        del self._rest[:at]
        records: list[ArchiveRecord] = []
        if len(self._rest) >= self._needed:
            del self._rest[: self._read_records(bytes(self._rest), records)]
        return records

    def end(self) -> None:
        """Raise ``CorruptData`` if the archive is incomplete."""
        if not self.ended:
            raise CorruptData(_INVALID if self._rest else "EOF")

    def _read_records(self, data: bytes, records: list[ArchiveRecord]) -> int:
        """Append the complete records in ``data`` to ``records``, and return their total size."""
        at = self._needed = 0
        while not self.ended:
            numbers, name = _read_head(data, at)
            if not name:
                break
            name_size, ts, seq, header_size, size = numbers
            if name_size + header_size + size > _RECORD_MAX or ts > U64_MAX:
                raise CorruptData(_INVALID)
            body = name + name_size
            end = body + header_size + size
            if end > len(data):
                self._needed = end - at
                break
            at = end
            if seq or any(numbers):
                timestamp = ts >> 1 if ts & 1 == 0 else -((ts + 1) >> 1)
                records.append(ArchiveRecord(data[name:body], timestamp, seq, header_size, data[body:end]))
            else:
                self.ended = True
        return at


def _read_head(data: bytes, at: int) -> tuple[list[int], int]:
    """Return the five varints at offset ``at`` and their end offset. The end offset is 0 if they are incomplete."""
    numbers: list[int] = []
    number = shift = 0
    for byte in data[at : at + _HEAD_MAX]:
        at += 1
        if byte >= _MORE:
            number |= byte - _MORE << shift
            shift += 7
            if shift >= _BITS_MAX:
                raise CorruptData(_INVALID)
        else:
            numbers.append(number | byte << shift)
            if len(numbers) == _NUMBERS:
                return numbers, at
            number = shift = 0
    return numbers, 0
