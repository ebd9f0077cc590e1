"""The archive format of a stream backup: a list of records, each with a name, timestamp, sequence, headers and data.

The archive holds the stream's state, then its consumers, and then its messages (STR-SNAP-005). The name of a message
record is the message's subject. A record of zeros marks the end of the archive.
"""

from __future__ import annotations

from typing import Final, final

from refjs.core.storage.codec import CorruptData, encode_varint, zigzag_encode
from refjs.core.types.units import Nanos, Seq

MAGIC: Final = b"NATSARC1"
END: Final = bytes(5)

_INVALID: Final = "archive: invalid archive stream"
_RECORD_MAX: Final = 128 << 20
_NUMBER_MAX: Final = 10
"""The maximum length of a varint, in bytes."""


@final
class ArchiveRecord:
    """One record of a backup archive. ``seq`` is 0 if the record is not a message."""

    __slots__ = ("data", "headers", "name", "seq", "ts")

    def __init__(self, name: bytes, ts: Nanos, seq: Seq, headers: bytes, data: bytes) -> None:
        self.name = name
        self.ts = ts
        self.seq = seq
        self.headers = headers
        self.data = data


def encode_record(name: bytes, ts: Nanos, seq: Seq, header_size: int, body: bytes) -> bytes:
    """Encode one record. ``body`` holds ``header_size`` bytes of headers, followed by the data."""
    return encode_record_head(name, ts, seq, header_size, len(body)) + body


def encode_record_head(name: bytes, ts: Nanos, seq: Seq, header_size: int, body_size: int) -> bytes:
    """Encode the part of a record that precedes its body."""
    numbers = (
        encode_varint(len(name)),
        encode_varint(zigzag_encode(ts)),
        encode_varint(seq),
        encode_varint(header_size),
        encode_varint(body_size - header_size),
    )
    return b"%b%b%b%b%b%b" % (*numbers, name)


@final
class ArchiveReader:
    """Parses an archive that arrives in chunks. Raises ``CorruptData`` if the archive is invalid."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self._began = False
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
                raise CorruptData("backups of releases before 2.15 are not supported by refjs")
            self._began = True
            at = len(MAGIC)
        records: list[ArchiveRecord] = []
        while not self.ended:
            record, end = self._read_record(at)
            if end == 0:
                break
            at = end
            if record is None:
                self.ended = True
            else:
                records.append(record)
        del self._rest[:at]
        return records

    def end(self) -> None:
        """Raise ``CorruptData`` if the archive is incomplete."""
        if not self.ended:
            raise CorruptData(_INVALID if self._rest else "EOF")

    def _read_record(self, at: int) -> tuple[ArchiveRecord | None, int]:
        """Return the record at offset ``at`` and its end offset.

        At the archive's end marker, None is returned in place of a record. If the record has not arrived completely,
        the returned end offset is 0.
        """
        numbers: list[int] = []
        while len(numbers) < len(END):
            number, at = self._read_varint(at)
            if at == 0:
                return None, 0
            numbers.append(number)
        name_size, ts, seq, header_size, size = numbers
        if not any(numbers):
            return None, at
        if name_size + header_size + size > _RECORD_MAX:
            raise CorruptData(_INVALID)
        body = at + name_size
        data = body + header_size
        end = data + size
        if end > len(self._rest):
            return None, 0
        rest = self._rest
        timestamp = ts >> 1 if ts & 1 == 0 else -((ts + 1) >> 1)
        return ArchiveRecord(bytes(rest[at:body]), timestamp, seq, bytes(rest[body:data]), bytes(rest[data:end])), end

    def _read_varint(self, at: int) -> tuple[int, int]:
        """Return the varint at offset ``at`` and its end offset. The end offset is 0 if the varint is incomplete."""
        number = shift = 0
        for index in range(at, min(at + _NUMBER_MAX, len(self._rest))):
            byte = self._rest[index]
            number |= (byte & 0x7F) << shift
            if byte < 0x80:  # noqa: PLR2004 - the last byte of a varint
                return number, index + 1
            shift += 7
        if len(self._rest) - at >= _NUMBER_MAX:
            raise CorruptData(_INVALID)
        return 0, 0
