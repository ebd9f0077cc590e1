"""Converts and checks the values that a user gives to an experiment."""

from datetime import timedelta
from math import isfinite

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.support.durations import Duration, nanoseconds
from sim.limits import YEAR_MS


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


def convert_rate(rate: float, publishers: int) -> int:
    """Return the milliseconds between two messages of each publisher, for a total ``rate`` per second."""
    check_count("publishers", publishers)
    if not _is_number(rate) or rate <= 0:
        raise ValueError(f"the rate must be a positive number of messages per second, not {rate!r}")
    exact = 1_000 * publishers / rate
    if abs(round(exact) - exact) > exact / 20:
        raise ValueError(f"a rate of {rate:g} needs a publish every {exact:.2g} ms from each client; add publishers")
    return round(exact)


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and isfinite(value)
