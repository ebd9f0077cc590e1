"""A guard of a long stretch of bytes: a little more to keep, by which a damaged part of it is made good.

The stretch is seen as rows of equal width, each of several blocks.  The guard holds a checksum of every block, which
tells the damaged ones, and the sum (exclusive or) of all rows, from which a block is found again if the others of its
column are whole.  So whatever run of bytes is damaged is restored where it is shorter than a row by a block: at least
4 KiB, which a drive loses as one, and one part in 64 of a long stretch.  The guard ends with a gap, lest such a loss
hit it and the stretch behind it at once.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

_BLOCK: Final = 4096
_ROWS_MAX: Final = 64
_CHECK_SIZE: Final = 4


def guard(data: bytes) -> bytes:
    """Return the guard of ``data``, of ``guard_size(len(data))`` bytes."""
    width = _width(len(data))
    return b"".join(_checks(data)) + _sum(data, width).to_bytes(width, "little") + bytes(_BLOCK)


def guard_size(size: int) -> int:
    """Return the size of the guard of ``size`` bytes."""
    return _CHECK_SIZE * _blocks(size) + _width(size) + _BLOCK


def repair(data: bytes, guarded: bytes) -> bytes:
    """Return ``data`` with what is damaged restored by its guard, as far as that goes: the caller checks the whole."""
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
    """Return how many bytes of ``data`` are certainly whole, from its beginning on."""
    damaged = _damaged(data, guarded)
    return damaged[0] if damaged else len(data)


def _damaged(data: bytes, guarded: bytes) -> list[int]:
    """Return where the blocks begin that do not check."""
    known = [guarded[at : at + _CHECK_SIZE] for at in range(0, _CHECK_SIZE * _blocks(len(data)), _CHECK_SIZE)]
    return [number * _BLOCK for number, check in enumerate(_checks(data)) if check != known[number]]


def _checks(data: bytes) -> list[bytes]:
    return [crc32(data[at : at + _BLOCK]).to_bytes(_CHECK_SIZE, "little") for at in range(0, len(data), _BLOCK)]


def _blocks(size: int) -> int:
    return -(-size // _BLOCK)


def _width(size: int) -> int:
    """Return how long a row is; a stretch that is shorter than the shortest one is a row itself."""
    return min(size, _BLOCK * max(2, -(-_blocks(size) // _ROWS_MAX)))


def _sum(data: bytes | bytearray, width: int) -> int:
    total = 0
    for at in range(0, len(data), width):
        total ^= int.from_bytes(data[at : at + width], "little")
    return total
