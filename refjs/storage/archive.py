"""The archive of a stream's backup: a row of records, each with a name, a time, a sequence, headers and data.

First comes the state, then the consumers, then the messages, whose names are their subjects (STR-SNAP-005).  A record
of zeros ends it.
"""

from __future__ import annotations

from typing import Final, final

from refjs.storage.codec import CorruptData, varint, zigzag
from refjs.types.units import Nanos, Seq

MAGIC: Final = b"NATSARC1"
END: Final = bytes(5)

_INVALID: Final = "archive: invalid archive stream"
_RECORD_MAX: Final = 128 << 20
_NUMBER_MAX: Final = 10
"""How many bytes a number may take."""


@final
class ArchiveRecord:
    """One record; ``seq`` 0 marks what is no message."""

    __slots__ = ("data", "headers", "name", "seq", "ts")

    def __init__(self, name: bytes, ts: Nanos, seq: Seq, headers: bytes, data: bytes) -> None:
        self.name = name
        self.ts = ts
        self.seq = seq
        self.headers = headers
        self.data = data


def write_record(name: bytes, ts: Nanos, seq: Seq, header_size: int, body: bytes) -> bytes:
    """Return a record; ``body`` is its headers, of ``header_size`` bytes, and its data."""
    numbers = (varint(len(name)), varint(zigzag(ts)), varint(seq), varint(header_size), varint(len(body) - header_size))
    return b"%b%b%b%b%b%b%b" % (*numbers, name, body)


@final
class ArchiveReader:
    """Reads an archive that comes in pieces; raises ``CorruptData`` where it is none."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self._began = False
        self.ended = False
        """Whether the end was read; what follows it means nothing."""

    def feed(self, data: bytes) -> list[ArchiveRecord]:
        """Return the records that are complete now."""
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
            record, end = self._record(at)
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
        """Demand that the archive is complete."""
        if not self.ended:
            raise CorruptData(_INVALID if self._rest else "EOF")

    def _record(self, at: int) -> tuple[ArchiveRecord | None, int]:
        """Return the record at ``at``, None for that of the end, and where it ends; 0 where that is still to come."""
        numbers: list[int] = []
        while len(numbers) < len(END):
            number, at = self._number(at)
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

    def _number(self, at: int) -> tuple[int, int]:
        """Return the number at ``at`` and where it ends; 0 where that is still to come."""
        number = shift = 0
        for index in range(at, min(at + _NUMBER_MAX, len(self._rest))):
            byte = self._rest[index]
            number |= (byte & 0x7F) << shift
            if byte < 0x80:  # noqa: PLR2004 - the last of a number
                return number, index + 1
            shift += 7
        if len(self._rest) - at >= _NUMBER_MAX:
            raise CorruptData(_INVALID)
        return 0, 0
