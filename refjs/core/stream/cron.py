"""Cron patterns with six fields: second, minute, hour, day, month and weekday (STR-SCH-001).

A cron field is a list of numbers and ranges, each with an optional step. Months and weekdays can also be given by name.
If a cron pattern restricts both the day of the month and the weekday, a date needs to match only one of the two fields.

A cron pattern is matched against the local time in the schedule's time zone. A cron pattern never matches a local time
that is skipped when daylight saving time begins. A cron pattern matches twice if its local time is repeated when
daylight saving time ends.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.types.time_text import civil_from_days
from refjs.core.types.units import SECOND, Nanos

type Offset = Callable[[Nanos], int]
"""A function that returns a time zone's offset from UTC, in seconds, at a given time."""

_DAY: Final = 86_400
_YEARS: Final = 5
_FIELDS: Final = 6
_WEEK: Final = 7
_THURSDAY: Final = 4  # 1 January 1970 was a Thursday.
_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS: Final = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_PREDEFINED: Final = {
    "@yearly": "0 0 0 1 1 *",
    "@annually": "0 0 0 1 1 *",
    "@monthly": "0 0 0 1 * *",
    "@weekly": "0 0 0 * * 0",
    "@daily": "0 0 0 * * *",
    "@midnight": "0 0 0 * * *",
    "@hourly": "0 0 * * * *",
}


def utc_offset(_time: Nanos) -> int:
    """Return the offset of the UTC time zone, which is always 0."""
    return 0


@final
class Cron:
    """A parsed cron pattern, which stores the allowed values of each field in ascending order."""

    __slots__ = ("_any_day", "_any_weekday", "_days", "_hours", "_minutes", "_months", "_seconds", "_weekdays")

    def __init__(self, fields: list[list[int]], *, any_day: bool, any_weekday: bool) -> None:
        self._seconds, self._minutes, self._hours, self._days, self._months, self._weekdays = fields
        self._any_day = any_day
        self._any_weekday = any_weekday

    def next_after(self, time: Nanos, offset: Offset) -> Nanos | None:
        """Return the first matching time after ``time``, or None if there is no match within five years."""
        at = time // SECOND + 1
        end = at + _YEARS * 366 * _DAY
        while at < end:
            ahead = offset(at * SECOND)
            change = _find_utc_offset_change(at, ahead, offset)
            found = self._next_matching_local_time(at + ahead, change + ahead)
            if found is not None:
                return (found - ahead) * SECOND
            at = change
            at = max(at, self._next_matching_day(at + offset(at * SECOND)) - _DAY)
        return None

    def _next_matching_local_time(self, at: int, end: int) -> int | None:
        """Return the first matching local time in ``[at, end)``, in seconds, or None."""
        day = at // _DAY
        within = at % _DAY
        while day * _DAY < end:
            if self._is_matching_day(day):
                second = self._next_matching_time_of_day(within)
                if second is not None:
                    found = day * _DAY + second
                    return found if found < end else None
            day += 1
            within = 0
        return None

    def _next_matching_time_of_day(self, at: int) -> int | None:
        """Return the first time of day, in seconds, at or after ``at`` whose hour, minute and second match."""
        for hour in self._hours:
            if (hour + 1) * 3600 <= at:
                continue
            for minute in self._minutes:
                begin = hour * 3600 + minute * 60
                if begin + 60 <= at:
                    continue
                for second in self._seconds:
                    if begin + second >= at:
                        return begin + second
        return None

    def _next_matching_day(self, at: int) -> int:
        """Return the start of the first matching day on or after the day of ``at``.

        If no day matches within five years, return the time five years after ``at``.
        """
        first = at // _DAY
        for day in range(first, first + _YEARS * 366):
            if self._is_matching_day(day):
                return day * _DAY
        return at + _YEARS * 366 * _DAY

    def _is_matching_day(self, day: int) -> bool:
        _, month, number = civil_from_days(day)
        if month not in self._months:
            return False
        by_number = number in self._days
        by_weekday = (day + _THURSDAY) % _WEEK in self._weekdays
        if self._any_day or self._any_weekday:
            return by_number and by_weekday
        return by_number or by_weekday


def _find_utc_offset_change(at: int, ahead: int, offset: Offset) -> int:
    """Return the time at which the UTC offset changes within the 24 hours after ``at``.

    If the UTC offset stays the same, return the time 24 hours after ``at``.
    """
    low, high = at, at + _DAY
    if offset(high * SECOND) == ahead:
        return high
    while high - low > 1:
        middle = (low + high) // 2
        if offset(middle * SECOND) == ahead:
            low = middle
        else:
            high = middle
    return high


def parse_cron(text: str) -> Cron | None:
    """Parse ``text`` as a cron pattern, or return None if the pattern is invalid."""
    words = _PREDEFINED.get(text, text).split()
    if len(words) != _FIELDS:
        return None
    bounds = ((0, 59, ()), (0, 59, ()), (0, 23, ()), (1, 31, ()), (1, 12, _MONTHS), (0, 6, _WEEKDAYS))
    fields: list[list[int]] = []
    stars: list[bool] = []
    for word, (low, high, names) in zip(words, bounds, strict=True):
        numbers: set[int] = set()
        starred = False
        for part in word.split(","):
            found = _parse_field_element(part, low, high, names) if part else ([], False)
            if found is None:
                return None
            numbers.update(found[0])
            starred = starred or found[1]
        if not numbers:
            return None
        fields.append(sorted(numbers))
        stars.append(starred)
    return Cron(fields, any_day=stars[3], any_weekday=stars[5])


def _parse_field_element(text: str, low: int, high: int, names: tuple[str, ...]) -> tuple[list[int], bool] | None:
    """Return the values of one list element in a cron field, and whether the element is a plain wildcard."""
    span, slash, step_text = text.partition("/")
    first_text, dash, last_text = span.partition("-")
    step = _parse_number(step_text) if slash else 1
    if step is None or step < 1:
        return None
    if first_text in ("*", "?"):
        return list(range(low, high + 1, step)), step == 1
    first = _parse_name_or_number(first_text, low, names)
    last = _parse_name_or_number(last_text, low, names) if dash else (high if slash else first)
    if first is None or last is None or not low <= first <= last <= high:
        return None
    return list(range(first, last + 1, step)), False


def _parse_name_or_number(text: str, low: int, names: tuple[str, ...]) -> int | None:
    name = text.lower()
    return names.index(name) + low if name in names else _parse_number(text)


def _parse_number(text: str) -> int | None:
    digits = text.removeprefix("+")
    return int(digits) if digits.isascii() and digits.isdigit() and len(digits) <= 9 else None  # noqa: PLR2004
