"""Converts and checks the values that a user gives to an experiment."""

from collections.abc import Mapping
from datetime import timedelta
from math import isfinite
from typing import Any

import msgspec

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.support.durations import Duration, nanoseconds
from refjs.support.validation_errors import format_validation_error
from sim.limits import PATTERNS, RATE_MAX, YEAR_MS


def convert_to_ms(name: str, duration: Duration) -> int:
    """Return the argument ``name`` in milliseconds. A bare number is in seconds. Raise ``ValueError`` if it is bad."""
    given: object = duration
    if not isinstance(given, str | timedelta) and not _is_number(given):
        raise ValueError(f'{name} must be a duration, such as "30s" or 30, not {given!r}')
    converted = round(nanoseconds(duration, unit=SECOND) / MILLISECOND)
    if not 0 <= converted <= YEAR_MS:
        raise ValueError(f"{name} must be between zero and a year, not {duration!r}; a bare number is in seconds")
    return converted


def check_count(name: str, count: object, least: int = 1) -> None:
    """Raise ``ValueError`` unless the argument ``name`` is a whole number of at least ``least``."""
    if not isinstance(count, int) or count < least:
        raise ValueError(f"{name} must be a whole number of at least {least}, not {count!r}")


def check_rate(rate: float, publishers: int) -> None:
    """Raise ``ValueError`` unless ``rate`` is a number of messages per second that the publishers can get."""
    check_count("publishers", publishers)
    if not _is_number(rate) or not 0 < rate <= RATE_MAX:
        raise ValueError(f"the rate must be a positive number of messages per second up to {RATE_MAX:,}, not {rate!r}")


def build_step[Step](kind: type[Step], fields: Mapping[str, Any]) -> Step:
    """Return a fault or an action whose fields in milliseconds are given as durations, without ``_ms``."""
    names: tuple[str, ...] = getattr(kind, "__struct_fields__", ())
    known = {name.removesuffix("_ms"): name for name in names}
    for name in fields.keys() - known.keys():
        raise TypeError(f"{kind.__name__} has no field {name!r}; choose from {', '.join(known)}")
    values = {
        known[name]: value if known[name] == name else _convert_field(name, value) for name, value in fields.items()
    }
    try:
        return msgspec.convert(values, kind)
    except msgspec.ValidationError as error:
        problem = format_validation_error(error, patterns=PATTERNS).replace("_ms`", "`")
        raise ValueError(f"the {kind.__name__} is invalid: {problem}") from None


def _convert_field(name: str, value: Duration | list[Duration] | tuple[Duration, ...]) -> object:
    if isinstance(value, list | tuple):
        return [convert_to_ms(name, each) for each in value]
    return round(nanoseconds(value, unit=SECOND) / MILLISECOND) if name == "by" else convert_to_ms(name, value)


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and isfinite(value)
