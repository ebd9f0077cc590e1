"""Human-readable formatting of byte sizes."""

from typing import Final

_UNITS: Final = ("B", "KB", "MB", "GB", "TB", "PB")


def format_size(size: int) -> str:
    """Format a size with two decimals in the largest unit that keeps the value at least 1. Bytes have no decimals."""
    power = 0
    while size >> 10 * (power + 1) and power + 1 < len(_UNITS):
        power += 1
    if power == 0:
        return f"{size} B"
    hundredths = (size * 100 + (1 << (10 * power - 1))) >> 10 * power
    return f"{hundredths // 100}.{hundredths % 100:02d} {_UNITS[power]}"
