"""Implements ``refjs conform trace``, which gives each trace a verdict and does not group differences by cause."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from typing import Final

from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.scheduler import FAST, SLOWER, SLOWEST, Task, confirm_difference
from refjs.conform.hunting.shrink import shrink_deviation_trace
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace
from refjs.search.budget import Budget

_SPEEDS: Final = (FAST, SLOWER, SLOWEST, SLOWEST)
"""A difference from refjs is reported only if it appears in four runs of the trace.

A nondeterministic result usually changes in at least one of four runs.
"""


def check[Key](
    target: Target,
    traces: Mapping[Key, Trace],
    report: Callable[[Key, TraceDeviation | None], None] = lambda _key, _deviation: None,
    budget: Budget | None = None,
) -> dict[Key, TraceDeviation]:
    """Play each trace up to four times, and return a deviation for each trace that differs from refjs every time.

    A returned deviation is marked inconclusive if the difference could not be confirmed. ``report`` is called with each
    trace's result as soon as the result is known. No trace starts after ``budget`` is spent. Raises ``TargetError`` if
    the server is unreachable.
    """
    deviations: dict[Key, TraceDeviation] = {}

    def task(key: Key) -> Task[None]:
        deviation = yield from confirm_difference(traces[key], _SPEEDS)
        if deviation is not None:
            deviations[key] = deviation
        report(key, deviation)

    run_tasks_by_need(target, ((trace, task(key)) for key, trace in traces.items()), budget)
    return deviations


def shrink_deviations(target: Target, deviations: Sequence[TraceDeviation]) -> list[TraceDeviation]:
    """Reduce the trace of each difference to the smallest trace that still reproduces the difference."""
    results = list(deviations)

    def task(index: int) -> Task[None]:
        results[index] = (yield from shrink_deviation_trace(deviations[index])) or deviations[index]

    run_tasks_by_need(target, ((deviation.trace, task(index)) for index, deviation in enumerate(deviations)))
    return results


def run_tasks_by_need(target: Target, tasks: Iterable[tuple[Trace, Task[None]]], budget: Budget | None = None) -> None:
    """Run each task with the kind of play that its trace needs."""
    groups: dict[Need, list[Task[None]]] = {}
    for trace, task in tasks:
        groups.setdefault(restart_or_timing_requirement(trace), []).append(task)
    for need, group in groups.items():
        with closing(target.make_scheduler(need)) as scheduler:
            scheduler.run((budget or Budget()).limit(group))
