"""The compact form in which a page of the message index is stored (docs/decisions/0033).

A page consists of rows of equal width. A *plane* is the sequence of the bytes at one position of every row. Most planes
are constant, for example the high bytes of timestamps and sequences. A stored page therefore holds its first row and
only the planes that vary, which are optionally deflated.

Store formats 1 to 4 stored the rows unchanged. Those pages are recognised because they lack the prefix ``REDUNDANT``,
which is not a valid subject ID.
"""

import zlib
from struct import Struct
from typing import Final

from refjs.core.storage.body_store import REDUNDANT

_HEAD: Final = Struct("<4s?IQ")  # prefix, whether the planes are deflated, number of rows, one bit per varying plane
_LEVEL: Final = 1


def encode_page(rows: bytes, width: int, *, deflate: bool) -> bytes:
    """Encode ``rows``, which holds at least one row of ``width`` bytes. ``width`` must not exceed 64."""
    count, varying, planes = len(rows) // width, 0, list[bytes]()
    for at in range(width):
        plane = rows[at::width]
        if plane != plane[:1] * count:
            varying |= 1 << at
            planes.append(plane)
    data = zlib.compress(b"".join(planes), _LEVEL) if deflate else b"".join(planes)
    return _HEAD.pack(REDUNDANT, deflate, count, varying) + rows[:width] + data


def decode_page(data: bytes, width: int) -> bytearray:
    """Return the rows of a page that ``encode_page`` encoded, or that an earlier format stored."""
    if not data.startswith(REDUNDANT):
        return bytearray(data)
    _, is_deflated, count, varying = _HEAD.unpack_from(data)
    rows, planes = bytearray(data[_HEAD.size : _HEAD.size + width] * count), data[_HEAD.size + width :]
    planes, begin = zlib.decompress(planes) if is_deflated else planes, 0
    for at in range(width):
        if varying >> at & 1:
            rows[at::width] = planes[begin : begin + count]
            begin += count
    return rows
