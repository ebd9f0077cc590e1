"""Durations in the public API: a string such as ``"30s"``, a ``timedelta``, or a bare number.

The core works in integer nanoseconds and cannot import ``datetime``, so its callers convert here.
"""

from __future__ import annotations

from datetime import timedelta
from typing import TypeAlias

from refjs.types.time_text import parse_duration
from refjs.types.units import MICROSECOND, MILLISECOND, Nanos

Duration: TypeAlias = str | timedelta | float
"""A string in Go's syntax, a ``timedelta``, or a number in the unit that the receiving function documents."""


def nanoseconds(duration: Duration, *, unit: Nanos = 1) -> Nanos:
    """Return ``duration`` in nanoseconds; a bare number counts multiples of ``unit``.

    Raise ``ValueError`` if a string is not a duration.
    """
    if isinstance(duration, timedelta):
        return duration // timedelta(microseconds=1) * MICROSECOND
    if not isinstance(duration, str):
        return round(duration * unit)
    parsed = parse_duration(duration)
    if parsed is None:
        raise ValueError(
            f'{duration!r} is not a duration: write a number with a unit (ns, us, ms, s, m or h), such as "30s" or '
            '"1h30m", of at most 292 years'
        )
    return parsed


def milliseconds(duration: Duration) -> int:
    """Return ``duration`` in milliseconds, for the fields of a plan; a bare number is already in milliseconds.

    Raise ``ValueError`` if it is not a whole number of milliseconds.
    """
    whole, rest = divmod(nanoseconds(duration, unit=MILLISECOND), MILLISECOND)
    if rest:
        raise ValueError(f"{duration!r} is not a whole number of milliseconds, which a plan needs")
    return whole
