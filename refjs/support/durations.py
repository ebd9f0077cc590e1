"""Parses the durations that users pass to the tools."""

from __future__ import annotations

import re
from typing import Final

from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import HOUR, Nanos

_DAYS: Final = re.compile(r"([+-]?)([0-9]{1,6})d(.*)", re.DOTALL)


def parse_duration_with_days(text: str) -> Nanos | None:
    """Parse a duration in Go's format, extended by a leading number of days. Return None if it is invalid."""
    days = _DAYS.fullmatch(text)
    if days is None:
        return parse_duration(text)
    rest = None if days[3].startswith(("+", "-")) else parse_duration(days[3] or "0")
    return None if rest is None else (int(days[2]) * 24 * HOUR + rest) * (-1 if days[1] == "-" else 1)
