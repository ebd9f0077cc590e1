"""Parsing of unsigned integers from client input, which may contain thousands of digits."""

from typing import Final

U64_MAX: Final = (1 << 64) - 1
_DIGITS_MAX: Final = 20
_DIGITS_SAFE: Final = 18
"""The largest number of decimal digits that is guaranteed to fit in a signed 64-bit integer."""
_ZERO: Final = 48
_NINE: Final = 57
_IS_INTERPRETED: Final = __file__.endswith((".py", ".pyc"))


def parse_u64(digits: bytes) -> int | None:
    """Parse ``digits`` as an unsigned integer. Return None if the input is not numeric or exceeds 64 bits."""
    if len(digits) <= _DIGITS_SAFE:
        if _IS_INTERPRETED:  # The interpreter is much faster with ``int`` than with a loop.
            return int(digits) if digits.isdigit() else None
        return _parse_short_number(digits)
    if not digits.isdigit():
        return None
    short = digits.lstrip(b"0") if len(digits) > _DIGITS_MAX else digits
    if len(short) > _DIGITS_MAX:
        return None
    value = int(short or b"0")
    return value if value <= U64_MAX else None


def parse_u64_text(text: str) -> int | None:
    """Parse arbitrary ``text`` as an unsigned 64-bit integer, or return None if it is not one."""
    return parse_u64(text.encode("utf-8", "replace"))


def _parse_short_number(digits: bytes) -> int | None:
    """Parse a short number digit by digit, which is twenty times as fast as ``int`` in the compiled build."""
    value = 0
    for at in range(len(digits)):
        digit = digits[at]
        if not _ZERO <= digit <= _NINE:
            return None
        value = 10 * value + digit - _ZERO
    return value if digits else None
