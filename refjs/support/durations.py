"""The durations that users pass to the tools and to the public API. All strings have one grammar.

The core measures time in integer nanoseconds. A server's configuration and the JetStream API have nats-server's
grammar, which lacks days.
"""

import re
from datetime import timedelta
from typing import Final

from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import HOUR, MICROSECOND, MILLISECOND, Nanos

type Duration = str | timedelta | float
"""A duration, given as a Go-style string such as ``"30s"``, a ``timedelta`` or a number.

Each function that accepts a duration documents the unit of a plain number.
"""

_DAYS: Final = re.compile(r"([+-]?)([0-9]{1,6})d(.*)", re.DOTALL)


def parse_duration_with_days(text: str) -> Nanos | None:
    """Parse a duration in Go's format, extended by a leading number of days. Return None if it is invalid."""
    days = _DAYS.fullmatch(text)
    if days is None:
        return parse_duration(text)
    rest = None if days[3].startswith(("+", "-")) else parse_duration(days[3] or "0")
    return None if rest is None else (int(days[2]) * 24 * HOUR + rest) * (-1 if days[1] == "-" else 1)


def nanoseconds(duration: Duration, *, unit: Nanos = 1) -> Nanos:
    """Return ``duration`` in nanoseconds. A plain number is multiplied by ``unit``.

    Raise ``ValueError`` if a string is not a valid duration.
    """
    if isinstance(duration, timedelta):
        return duration // timedelta(microseconds=1) * MICROSECOND
    if not isinstance(duration, str):
        return round(duration * unit)
    parsed = parse_duration_with_days(duration)
    if parsed is None:
        raise ValueError(
            f'{duration!r} is not a duration: write a number with a unit (ns, us, ms, s, m, h or d), such as "30s" or '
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
