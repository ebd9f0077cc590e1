"""Parity data, called a guard, from which a damaged part of a long byte string can be repaired.

The byte string is divided into rows of equal width, and each row is divided into blocks. The guard holds a checksum of
every block, which identifies the damaged blocks. The guard also holds the XOR of all rows. A damaged block can be
reconstructed from that XOR if the other blocks in its column are intact.

Any run of damaged bytes can be repaired if the run is at least one block shorter than a row. This limit is at least 4
KiB, the unit in which a drive loses data, and about 1/64 of a long byte string. The guard ends with padding, so that
one lost block cannot damage both the guard and the data that follows it.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

_BLOCK: Final = 4096
_ROWS_MAX: Final = 64
_CHECK_SIZE: Final = 4


def guard(data: bytes) -> bytes:
    """Return the guard for ``data``. The guard is ``guard_size(len(data))`` bytes long."""
    width = _width(len(data))
    return b"".join(_checks(data)) + _sum(data, width).to_bytes(width, "little") + bytes(_BLOCK)


def guard_size(size: int) -> int:
    """Return the size of the guard for ``size`` bytes of data."""
    return _CHECK_SIZE * _blocks(size) + _width(size) + _BLOCK


def repair(data: bytes, guarded: bytes) -> bytes:
    """Repair ``data`` from its guard as far as possible. The caller must verify the result with a checksum."""
    width = _width(len(data))
    repaired = bytearray(data)
    damaged = _damaged(data, guarded)
    for at in damaged:
        repaired[at : at + _BLOCK] = bytes(min(_BLOCK, len(data) - at))
    total = _sum(repaired, width) ^ int.from_bytes(guarded[-_BLOCK - width : -_BLOCK], "little")
    missing = total.to_bytes(width, "little")
    for at in damaged:
        size = min(_BLOCK, len(data) - at)
        repaired[at : at + size] = missing[at % width : at % width + size]
    return bytes(repaired)


def intact_size(data: bytes, guarded: bytes) -> int:
    """Return the length of the longest prefix of ``data`` that is known to be intact."""
    damaged = _damaged(data, guarded)
    return damaged[0] if damaged else len(data)


def _damaged(data: bytes, guarded: bytes) -> list[int]:
    """Return the offsets of the blocks that fail their checksums."""
    known = [guarded[at : at + _CHECK_SIZE] for at in range(0, _CHECK_SIZE * _blocks(len(data)), _CHECK_SIZE)]
    return [number * _BLOCK for number, check in enumerate(_checks(data)) if check != known[number]]


def _checks(data: bytes) -> list[bytes]:
    return [crc32(data[at : at + _BLOCK]).to_bytes(_CHECK_SIZE, "little") for at in range(0, len(data), _BLOCK)]


def _blocks(size: int) -> int:
    return -(-size // _BLOCK)


def _width(size: int) -> int:
    """Return the row width for ``size`` bytes of data. Data shorter than the minimum width forms a single row."""
    return min(size, _BLOCK * max(2, -(-_blocks(size) // _ROWS_MAX)))


def _sum(data: bytes | bytearray, width: int) -> int:
    total = 0
    for at in range(0, len(data), width):
        total ^= int.from_bytes(data[at : at + width], "little")
    return total
