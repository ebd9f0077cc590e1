"""Converts durations and timestamps to and from the text that headers and error messages use."""

import re
from datetime import UTC, datetime, timedelta, tzinfo  # noqa: TID251 (only for the calendar, not for the clock)
from fractions import Fraction
from typing import Final

from refjs.reference.config import MILLISECOND, MINUTE, SECOND

_UNITS: Final = {"ns": 1, "us": 1_000, "ms": MILLISECOND, "s": SECOND, "m": MINUTE, "h": 60 * MINUTE}
_DURATION_PART: Final = r"([0-9]+(?:\.[0-9]+)?)(ns|us|ms|s|m|h)"
_TIME: Final = r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def parse_duration(text: str) -> int:
    """Return the nanoseconds in a Go duration such as ``1h30m``, or 0 if the text is not a duration."""
    if not re.fullmatch(f"(?:{_DURATION_PART})+", text):
        return 0
    return sum(int(Fraction(number) * _UNITS[unit]) for number, unit in re.findall(_DURATION_PART, text))


def format_duration(duration: int) -> str:
    """Return a positive duration as Go prints it, such as ``250ms`` or ``1h0m0s``."""
    if duration < SECOND:
        unit, size = next(each for each in (("ms", MILLISECOND), ("µs", 1_000), ("ns", 1)) if duration >= each[1])
        return f"{duration // size}{_format_fractional_seconds(duration % size * SECOND // size)}{unit}"
    hours, minutes = divmod(duration // MINUTE, 60)
    larger = f"{hours}h{minutes}m" if hours else f"{minutes}m" if minutes else ""
    return f"{larger}{duration % MINUTE // SECOND}{_format_fractional_seconds(duration % SECOND)}s"


def parse_time(text: str) -> int | None:
    """Return the nanoseconds since 1970 in an RFC 3339 timestamp, or None if the text is not a timestamp."""
    if not (found := re.fullmatch(_TIME, text)):
        return None
    try:
        return datetime_to_unix_nanos(datetime.fromisoformat(found[1] + found[3])) + int(
            (found[2] or "").ljust(9, "0")[:9]
        )
    except ValueError:
        return None


def format_time(time: int, zone: tzinfo = UTC) -> str:
    """Return an RFC 3339 timestamp without trailing zeros in its decimals."""
    text = to_datetime(time, zone).isoformat()
    return f"{text[:-6]}{_format_fractional_seconds(time % SECOND)}{text[-6:].replace('+00:00', 'Z')}"


def to_datetime(time: int, zone: tzinfo) -> datetime:
    """Return the calendar date and the whole second of ``time``."""
    return (_EPOCH + timedelta(seconds=time // SECOND)).astimezone(zone)


def datetime_to_unix_nanos(moment: datetime) -> int:
    """Return the nanoseconds since 1970."""
    return (moment - _EPOCH) // timedelta(seconds=1) * SECOND


def _format_fractional_seconds(nanoseconds: int) -> str:
    return f".{nanoseconds:09}".rstrip("0") if nanoseconds else ""
