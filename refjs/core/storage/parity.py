"""Parity data, called a guard, from which a damaged part of a long byte string can be repaired.

The protected data is divided into rows of equal width, and each row is divided into 4 KiB blocks. The parity data holds
a checksum of every block, which identifies the damaged blocks. The parity data also holds the XOR of all rows. A
damaged block can be reconstructed from the XOR of all rows if the blocks at the same position in the other rows are
intact.

Any contiguous range of damaged bytes can be repaired if the range is at least one block shorter than a row. The parity
data can always repair 4 KiB, which is the unit in which a drive loses data. For large inputs, the parity data can
repair about 1/64 of the input. The parity data ends with padding, so that one lost disk block cannot damage both the
parity data and the data that it protects.
"""

from typing import Final
from zlib import crc32

_BLOCK: Final = 4096
_ROWS_MAX: Final = 64
_CHECK_SIZE: Final = 4


def compute_parity(data: bytes) -> bytes:
    """Return the parity data for ``data``, which is ``guard_size(len(data))`` bytes long."""
    width = _parity_row_width(len(data))
    return b"".join(_block_checksums(data)) + _xor_rows(data, width).to_bytes(width, "little") + bytes(_BLOCK)


def parity_size(size: int) -> int:
    """Return the size of the parity data that protects ``size`` bytes."""
    return _CHECK_SIZE * _block_count(size) + _parity_row_width(size) + _BLOCK


def repair_from_parity(data: bytes, guarded: bytes) -> bytes:
    """Repair ``data`` from its parity data as far as possible. The caller must verify the result with a checksum."""
    width = _parity_row_width(len(data))
    repaired = bytearray(data)
    damaged = _find_damaged_blocks(data, guarded)
    for at in damaged:
        repaired[at : at + _BLOCK] = bytes(min(_BLOCK, len(data) - at))
    total = _xor_rows(repaired, width) ^ int.from_bytes(guarded[-_BLOCK - width : -_BLOCK], "little")
    missing = total.to_bytes(width, "little")
    for at in damaged:
        size = min(_BLOCK, len(data) - at)
        repaired[at : at + size] = missing[at % width : at % width + size]
    return bytes(repaired)


def intact_prefix_size(data: bytes, guarded: bytes) -> int:
    """Return the length of the longest prefix of ``data`` that is known to be intact."""
    damaged = _find_damaged_blocks(data, guarded)
    return damaged[0] if damaged else len(data)


def _find_damaged_blocks(data: bytes, guarded: bytes) -> list[int]:
    """Return the offsets of the blocks that fail their checksums."""
    known = [guarded[at : at + _CHECK_SIZE] for at in range(0, _CHECK_SIZE * _block_count(len(data)), _CHECK_SIZE)]
    return [number * _BLOCK for number, check in enumerate(_block_checksums(data)) if check != known[number]]


def _block_checksums(data: bytes) -> list[bytes]:
    return [crc32(data[at : at + _BLOCK]).to_bytes(_CHECK_SIZE, "little") for at in range(0, len(data), _BLOCK)]


def _block_count(size: int) -> int:
    return -(-size // _BLOCK)


def _parity_row_width(size: int) -> int:
    """Return the width in bytes of the rows that are XORed to compute the parity of ``size`` bytes.

    Data shorter than the minimum row width forms a single row.
    """
    return min(size, _BLOCK * max(2, -(-_block_count(size) // _ROWS_MAX)))


def _xor_rows(data: bytes | bytearray, width: int) -> int:
    total = 0
    for at in range(0, len(data), width):
        total ^= int.from_bytes(data[at : at + width], "little")
    return total
