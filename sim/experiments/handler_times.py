"""The distributions of the time that a built-in worker needs for a message."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from random import Random
from typing import Final, final

from msgspec.structs import replace

from refjs.support.durations import Duration
from sim.experiments.inputs import convert_to_ms
from sim.plans.actions import Work

_SAMPLES: Final = 2_000
"""The number of values that stand for a user's own distribution in a plan."""


@final
@dataclass(frozen=True, slots=True)
class LogNormal:
    """Handler times with a long tail, given by their median and their 99th percentile."""

    median: Duration
    p99: Duration


type HandlerTimes = Duration | LogNormal | Iterable[Duration] | Callable[[Random], Duration]


def set_handler_times(work: Work, times: HandlerTimes) -> Work:
    """Return a worker with a fixed time, a ``LogNormal``, measured times, or a function that draws a time."""
    if isinstance(times, LogNormal):
        median, p99 = convert_to_ms("the median", times.median), convert_to_ms("p99", times.p99)
        if not 0 < median <= p99:
            raise ValueError(f"the median must be above zero and at most p99, but it is {times.median!r}")
        return replace(work, work_ms=median, work_p99_ms=p99)
    if callable(times):
        rng = Random(0)
        times = [times(rng) for _ in range(_SAMPLES)]
    if isinstance(times, str) or not isinstance(times, Iterable):
        return replace(work, work_ms=convert_to_ms("handler", times))
    samples = sorted(convert_to_ms("a handler time", each) for each in times)
    if not samples:
        raise ValueError("the list of handler times is empty; give at least one")
    return replace(work, work_ms_samples=tuple(samples))
