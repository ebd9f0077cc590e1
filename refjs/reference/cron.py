"""Finds the next time that matches a cron expression with six fields (STR-SCH-001)."""

import re
from datetime import datetime, timedelta, tzinfo  # noqa: TID251 (only for the calendar, not for the clock)
from itertools import product
from typing import Final

from refjs.reference.time_text import datetime_to_unix_nanos, to_datetime

_SHORTHANDS: Final = {
    **dict.fromkeys(("@yearly", "@annually"), "0 0 0 1 1 *"),
    "@monthly": "0 0 0 1 * *",
    "@weekly": "0 0 0 * * 0",
    **dict.fromkeys(("@daily", "@midnight"), "0 0 0 * * *"),
    "@hourly": "0 0 * * * *",
}
_RANGES: Final = ((0, 59), (0, 59), (0, 23), (1, 31), (1, 12), (0, 6))
"""The lowest and highest second, minute, hour, day of the month, month and day of the week."""
_NAMES: Final = (
    *("", "", "", ""),
    "jan feb mar apr may jun jul aug sep oct nov dec",
    "sun mon tue wed thu fri sat",
)
_DAYS_AHEAD: Final = 5 * 366


def find_next(expression: str, after: int, zone: tzinfo) -> int | None:
    """Return the first match after the time ``after``, or None if the expression is invalid or never matches."""
    fields = _SHORTHANDS.get(expression, expression).lower().split()
    if len(fields) != len(_RANGES):
        return None
    values = [_parse_field(text, *limits, names) for text, limits, names in zip(fields, _RANGES, _NAMES, strict=True)]
    if not all(values):
        return None
    seconds, minutes, hours, days, months, weekdays = values
    # If both day fields are restricted, a date needs to match only one of them.
    combine = all if {"*", "?"} & {*fields[3].split(","), *fields[5].split(",")} else any
    for date in (to_datetime(after, zone).date() + timedelta(days=ahead) for ahead in range(_DAYS_AHEAD)):
        if date.month in months and combine((date.day in days, date.isoweekday() % 7 in weekdays)):
            for hour, minute, second in product(hours, minutes, seconds):
                time = datetime_to_unix_nanos(
                    datetime(date.year, date.month, date.day, hour, minute, second, tzinfo=zone)
                )
                if time > after:
                    return time
    return None


def _parse_field(text: str, lowest: int, highest: int, names: str) -> list[int]:
    """Return the values that a field allows in ascending order, or an empty list if the field is invalid."""
    for number, name in enumerate(names.split(), start=lowest):
        text = text.replace(name, str(number))
    values: set[int] = set()
    for part in text.split(","):
        if not (found := re.fullmatch(r"(?:[*?]|([0-9]+)(?:-([0-9]+))?)(?:/([0-9]+))?", part)):
            return []
        first, step = int(found[1] or lowest), int(found[3] or 1)
        last = int(found[2] or (first if found[1] and not found[3] else highest))
        if not (lowest <= first <= last <= highest and step):
            return []
        values.update(range(first, last + 1, step))
    return sorted(values)
