"""A fast CRC-32C (Castagnoli) checksum in pure Python.

A CRC is the remainder of the data, read as a polynomial over GF(2), modulo a fixed polynomial. Python shifts and XORs
large integers at memory speed, so this module treats the data as one large integer. The checksum routine repeatedly
shortens the integer by folding its leading bytes into the remaining bytes, which preserves the CRC. The last few bytes
are processed one at a time with a lookup table.
"""

from typing import Final

# All polynomials in this module are bit-reversed: bit 0 is the coefficient of x^31, and bit 31 is the coefficient of
# x^0.
_POLYNOMIAL: Final = 0x82F63B78
_ALL: Final = 0xFFFF_FFFF
_DEGREE: Final = 31
_SIZE_BITS: Final = 32
_SHORT: Final = 32
"""The largest input, in bytes, for which a lookup table computes the CRC faster than big-integer arithmetic."""


def _build_table() -> list[int]:
    table: list[int] = []
    for byte in range(256):
        value = byte
        for _ in range(8):
            value = value >> 1 ^ (_POLYNOMIAL if value & 1 else 0)
        table.append(value)
    return table


def _multiply_polynomials(one: int, other: int) -> int:
    """Multiply two polynomials modulo the CRC-32C polynomial."""
    product = 0
    for bit in range(_DEGREE, -1, -1):
        if one >> bit & 1:
            product ^= other
        other = other >> 1 ^ (_POLYNOMIAL if other & 1 else 0)
    return product


def _build_shift_table() -> list[list[int]]:
    """Return, for each power of two ``n``, the bit shifts that multiply by x^(8n) modulo the CRC polynomial."""
    shifts: list[list[int]] = []
    power = 1 << _DEGREE - 8  # x^8
    for _ in range(_SIZE_BITS):
        shifts.append([shift for shift in range(_DEGREE + 1) if power >> shift & 1])
        power = _multiply_polynomials(power, power)
    return shifts


_TABLE: Final = _build_table()
_SHIFTS: Final = _build_shift_table()


def crc32c(data: bytes) -> int:
    """Return the checksum of ``data``."""
    size = len(data)
    if size <= _SHORT:
        return _update_crc_with_table(data, _ALL) ^ _ALL
    number = int.from_bytes(data, "little") ^ _ALL
    while size > _SHORT:
        back = 1 << (size - 1).bit_length() - 1  # The largest power of two below the size.
        if size - back < size >> 3:
            back >>= 1
        number, size = _shorten_keeping_crc(number, size, back)
    return _update_crc_with_table(number.to_bytes(size, "little"), 0) ^ _ALL


def _shorten_keeping_crc(number: int, size: int, back: int) -> tuple[int, int]:
    """Shorten a ``size``-byte number without changing its CRC, and return the new number and its size.

    The leading bytes of the number are folded into its last ``back`` bytes.
    """
    front_bits = (size - back) * 8
    front = number & (1 << front_bits) - 1
    rest = number >> front_bits
    product = 0
    for shift in _SHIFTS[back.bit_length() - 1]:
        product ^= front << shift
    # ``product`` is 31 bits longer than ``front``. Align ``product`` and ``rest`` at their lowest-order coefficient
    # before adding the two polynomials.
    length = max(front_bits + _DEGREE, back * 8)
    length += -length % 8
    return product << length - front_bits - _DEGREE ^ rest << length - back * 8, length // 8


def _update_crc_with_table(data: bytes, register: int) -> int:
    for byte in data:
        register = _TABLE[(register ^ byte) & 0xFF] ^ register >> 8
    return register
