"""Converts the durations of the public API, which are strings such as ``"30s"``, ``timedelta`` values or numbers.

The deterministic core measures time in integer nanoseconds and is not allowed to import ``datetime``. Code outside the
core uses this module to convert a duration before passing it to the core.
"""

from __future__ import annotations

from datetime import timedelta
from typing import TypeAlias

from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import MICROSECOND, MILLISECOND, Nanos

Duration: TypeAlias = str | timedelta | float
"""A duration, given as a Go-style string such as ``"30s"``, a ``timedelta`` or a number.

Each function that accepts a duration documents the unit of a plain number.
"""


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
