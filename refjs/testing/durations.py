"""Converts the durations of the public API, which are strings such as ``"30s"``, ``timedelta`` values or numbers.

The core uses integer nanoseconds and cannot import ``datetime``, so callers convert durations with this module.
"""

from __future__ import annotations

from datetime import timedelta
from typing import TypeAlias

from refjs.types.time_text import parse_duration
from refjs.types.units import MICROSECOND, MILLISECOND, Nanos

Duration: TypeAlias = str | timedelta | float
"""A duration given as a string in Go's syntax, a ``timedelta``, or a number whose unit depends on the function."""


def nanoseconds(duration: Duration, *, unit: Nanos = 1) -> Nanos:
    """Return ``duration`` in nanoseconds. A plain number is multiplied by ``unit``.

    Raise ``ValueError`` if a string is not a valid duration.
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
    """Return ``duration`` in milliseconds, the unit of simulation plans. A plain number means milliseconds.

    Raise ``ValueError`` if the duration is not a whole number of milliseconds.
    """
    whole, rest = divmod(nanoseconds(duration, unit=MILLISECOND), MILLISECOND)
    if rest:
        raise ValueError(f"{duration!r} is not a whole number of milliseconds, which simulation plans require")
    return whole
