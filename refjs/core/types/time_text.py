"""Parsing and formatting of RFC 3339 timestamps and Go durations (``1h2m3.5s``), using only integer arithmetic.

A time is a possibly negative number of nanoseconds since the Unix epoch. The year in a timestamp has four digits. Dates
use the proleptic Gregorian calendar. The date calculations use 400-year cycles of years that start on 1 March, so that
a leap day is the last day of its year.
"""

import re
from functools import lru_cache
from typing import Final, final

from refjs.core.types.digits import parse_u64
from refjs.core.types.units import HOUR, MICROSECOND, MILLISECOND, MINUTE, SECOND, Nanos

_LAYOUT: Final = "2006-01-02T15:04:05Z07:00"
_DAYS_BEFORE_EPOCH: Final = 719_468
"""The number of days from 0000-03-01 to 1970-01-01."""
_DAYS_OF_ERA: Final = 146_097
_DAYS_OF_MONTH: Final = (31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)

_UNITS: Final[dict[str, Nanos]] = {
    "ns": 1,
    "us": MICROSECOND,
    "\u00b5s": MICROSECOND,
    "\u03bcs": MICROSECOND,
    "ms": MILLISECOND,
    "s": SECOND,
    "m": MINUTE,
    "h": HOUR,
}
_DURATION_PART: Final = re.compile("([0-9]*)(?:\\.([0-9]*))?(ns|us|\u00b5s|\u03bcs|ms|s|m|h)")
_DURATION_MAX: Final = (1 << 63) - 1
_FRACTION_DIGITS_MAX: Final = 18
"""The number of decimal places that are parsed in a duration. Further decimal places are ignored.

Even in a duration given in hours, the 18th decimal place is worth only 3.6e-6 ns.
"""


class TimeTextError(ValueError):
    """A string is not a valid timestamp. ``str(error)`` is nats-server's error message (STR-API-029)."""


def days_from_civil(year: int, month: int, day: int) -> int:
    """Return the number of days from 1970-01-01 to a date. ``month`` and ``day`` start at 1."""
    year -= month <= 2  # noqa: PLR2004 - January and February belong to the year that began in March
    era, year_of_era = divmod(year, 400)
    day_of_year = (153 * ((month + 9) % 12) + 2) // 5 + day - 1
    day_of_era = year_of_era * 365 + year_of_era // 4 - year_of_era // 100 + day_of_year
    return era * _DAYS_OF_ERA + day_of_era - _DAYS_BEFORE_EPOCH


def civil_from_days(days: int) -> tuple[int, int, int]:
    """Return the year, month and day of the date that is ``days`` days after 1970-01-01."""
    era, day_of_era = divmod(days + _DAYS_BEFORE_EPOCH, _DAYS_OF_ERA)
    year_of_era = (day_of_era - day_of_era // 1_460 + day_of_era // 36_524 - day_of_era // 146_096) // 365
    day_of_year = day_of_era - (365 * year_of_era + year_of_era // 4 - year_of_era // 100)
    shifted_month = (5 * day_of_year + 2) // 153
    month = (shifted_month + 2) % 12 + 1
    day = day_of_year - (153 * shifted_month + 2) // 5 + 1
    return era * 400 + year_of_era + (month <= 2), month, day  # noqa: PLR2004 - January and February


def format_time(time: Nanos) -> str:
    """Format ``time`` as an RFC 3339 timestamp in UTC, without trailing zeros in the fractional seconds."""
    seconds, nanos = divmod(time, SECOND)
    decimals = "." + str(SECOND + nanos)[1:].rstrip("0") if nanos else ""
    return f"{_format_date_time(seconds)}{decimals}Z"


@lru_cache(64)
def _format_date_time(seconds: int) -> str:
    days, second_of_day = divmod(seconds, 86_400)
    year, month, day = civil_from_days(days)
    hour, minute_second = divmod(second_of_day, 3_600)
    minute, second = divmod(minute_second, 60)
    return f"{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}"


def parse_time(text: str) -> Nanos:
    """Parse an RFC 3339 timestamp with any UTC offset. Raise ``TimeTextError`` if ``text`` is invalid."""
    reader = _TimeReader(text)
    year = reader.parse_number(4, "2006")
    reader.expect_literal("-")
    month = reader.parse_number(2, "01", within=(1, 12), name="month")
    reader.expect_literal("-")
    day = reader.parse_number(2, "02")
    reader.expect_literal("T")
    hour = reader.parse_number(2, "15", within=(0, 23), name="hour", shorter=True)
    reader.expect_literal(":")
    minute = reader.parse_number(2, "04", within=(0, 59), name="minute")
    reader.expect_literal(":")
    second = reader.parse_number(2, "05", within=(0, 59), name="second")
    nanos = reader.read_fraction()
    offset = reader.read_utc_offset()
    reader.reject_trailing_text()
    if not 1 <= day <= _days_in_month(year, month):
        raise reader.range_error("day")
    days = days_from_civil(year, month, day)
    return (((days * 24 + hour) * 60 + minute) * 60 + second - offset) * SECOND + nanos


def parse_duration(text: str) -> Nanos | None:
    """Parse a duration in Go's format, or return None if ``text`` is invalid."""
    body = text[1:] if text[:1] in ("-", "+") else text
    if body == "0":
        return 0
    total, position = 0, 0
    while position < len(body) or not body:
        part = _DURATION_PART.match(body, position)
        if part is None or not (part[1] or part[2]):
            return None
        unit = _UNITS[part[3]]
        whole = parse_u64((part[1] or "0").encode())
        if whole is None:
            return None
        fraction = (part[2] or "")[:_FRACTION_DIGITS_MAX]
        total += whole * unit + int(fraction or "0") * unit // 10 ** len(fraction)
        position = part.end()
    if total > _DURATION_MAX:
        return None
    return -total if text[0] == "-" else total


def format_duration(duration: Nanos) -> str:
    """Format ``duration`` as Go does, for example ``1h2m3.5s``, ``300ms`` or ``0s``."""
    if duration < 0:
        return "-" + format_duration(-duration)
    if duration == 0:
        return "0s"
    if duration < MICROSECOND:
        return f"{duration}ns"
    if duration < MILLISECOND:
        return _format_decimal(duration, MICROSECOND) + "\u00b5s"
    if duration < SECOND:
        return _format_decimal(duration, MILLISECOND) + "ms"
    minutes, rest = divmod(duration, MINUTE)
    hours, minutes = divmod(minutes, 60)
    seconds = _format_decimal(rest, SECOND) + "s"
    if hours:
        return f"{hours}h{minutes}m{seconds}"
    return f"{minutes}m{seconds}" if minutes else seconds


def _format_decimal(value: int, unit: int) -> str:
    """Format ``value / unit`` exactly and without trailing zeros. ``unit`` must be a power of ten."""
    whole, rest = divmod(value, unit)
    return f"{whole}.{str(unit + rest)[1:].rstrip('0')}" if rest else str(whole)


def _days_in_month(year: int, month: int) -> int:
    """Return the number of days in a month."""
    leap = year % 4 == 0 and (year % 100 != 0 or year % 400 == 0)
    return 29 if leap and month == 2 else _DAYS_OF_MONTH[month - 1]  # noqa: PLR2004 - February


@final
class _TimeReader:
    """A cursor that parses the elements of a timestamp in order and produces Go's error messages."""

    __slots__ = ("position", "text")

    def __init__(self, text: str) -> None:
        self.text = text
        self.position = 0

    def parse_number(
        self, width: int, element: str, *, within: tuple[int, int] | None = None, name: str = "", shorter: bool = False
    ) -> int:
        """Parse a number of ``width`` digits, or fewer if ``shorter`` is set, and check it is in range ``within``."""
        digits = self._peek_digits(self.position, width)
        if len(digits) < width and not (shorter and digits):
            raise self._make_parse_error(element)
        self.position += len(digits)
        value = int(digits)
        if within is not None and not within[0] <= value <= within[1]:
            raise self.range_error(name)
        return value

    def expect_literal(self, char: str) -> None:
        """Consume the literal character ``char``."""
        if self.text[self.position : self.position + 1] != char:
            raise self._make_parse_error(char)
        self.position += 1

    def read_fraction(self) -> Nanos:
        """Consume the fractional seconds, if present. Digits beyond the ninth are ignored."""
        digits = self._peek_digits(self.position + 1, len(self.text))
        if self.text[self.position : self.position + 1] not in (".", ",") or not digits:
            return 0
        self.position += 1 + len(digits)
        return int(digits[:9].ljust(9, "0"))

    def read_utc_offset(self) -> int:
        """Consume ``Z`` or an offset such as ``+02:00``, and return the offset in seconds east of UTC."""
        start = self.position
        sign = self.text[start : start + 1]
        if sign == "Z":
            self.position += 1
            return 0
        hours, minutes = self._peek_digits(start + 1, 2), self._peek_digits(start + 4, 2)
        if sign not in ("+", "-") or len(hours + minutes) != len("0000") or self.text[start + 3] != ":":
            raise self._make_parse_error("Z07:00")
        if int(hours) > 24:  # noqa: PLR2004 - nats-server accepts up to 24
            raise self.range_error("time zone offset hour")
        if int(minutes) > 60:  # noqa: PLR2004 - nats-server accepts up to 60
            raise self.range_error("time zone offset minute")
        self.position += len("+00:00")
        offset = int(hours) * 3_600 + int(minutes) * 60
        return -offset if sign == "-" else offset

    def reject_trailing_text(self) -> None:
        """Raise ``TimeTextError`` if any text follows the time zone."""
        if self.position < len(self.text):
            raise TimeTextError(f'parsing time "{self.text}": extra text: "{self.text[self.position :]}"')

    def range_error(self, name: str) -> TimeTextError:
        """Return the error for a timestamp element whose value is out of range."""
        return TimeTextError(f'parsing time "{self.text}": {name} out of range')

    def _peek_digits(self, start: int, width: int) -> str:
        end = start
        while end < min(start + width, len(self.text)) and "0" <= self.text[end] <= "9":
            end += 1
        return self.text[start:end]

    def _make_parse_error(self, element: str) -> TimeTextError:
        rest = self.text[self.position :]
        return TimeTextError(f'parsing time "{self.text}" as "{_LAYOUT}": cannot parse "{rest}" as "{element}"')
