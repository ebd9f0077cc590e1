"""Finds the records of a file whose header, and therefore whose salt, may be lost (``storage.records``)."""

from re import compile as compile_pattern
from struct import Struct
from typing import Final, NamedTuple, final
from zlib import crc32

from refjs.core.storage.records import FRAME_SIZE, OVERHEAD, encode_record

_FRAME: Final = Struct("<IQI")  # data length, number, data checksum
_CLOSE: Final = encode_record(0, b"")[-1:]
_FRAME_START: Final = compile_pattern(rb"(?s)(?=(?!\0{4}).{10}\0\0)")
"""Matches where a record with data can start, because a record's number is below 2^48."""


@final
class Salvaged(NamedTuple):
    """A record whose data is intact. It occupies the bytes from ``at`` to ``end`` of its file."""

    at: int
    end: int
    number: int
    data: bytes


def find_intact_records(data: bytes) -> list[Salvaged]:
    """Return the records in ``data`` that are not empty and whose data passes its checksum.

    The checksum of a record's frame is not verified, so the record may have been written for another file.
    """
    records: list[Salvaged] = []
    at = 0
    while (start := _FRAME_START.search(data, at)) is not None and start.start() + OVERHEAD < len(data):
        at = start.start()
        size, number, checksum = _FRAME.unpack_from(data, at)
        end = at + size + OVERHEAD
        if data[end - 1 : end] == _CLOSE and crc32(data[at + FRAME_SIZE : end - 1]) == checksum:
            records.append(Salvaged(at, end, number, data[at + FRAME_SIZE : end - 1]))
            at = end
        else:
            at += 1
    return records
