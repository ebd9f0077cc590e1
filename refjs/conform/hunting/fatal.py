"""Finds the trace that crashed a server, by bisecting the traces that were running."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from typing import Final

from msgspec.structs import replace

from refjs.conform.hunting.comparisons import UNSTRETCHED, Target, check_alive, play_on_schedule
from refjs.conform.hunting.scheduler import Batch, Scheduler, Task
from refjs.conform.hunting.scripts import Need, need_of
from refjs.conform.hunting.shrink import shrink_while
from refjs.conform.link import TargetError
from refjs.conform.owned import OwnedServer
from refjs.conform.traces.trace import Restart, Trace, configures

_PACE: Final = 3
_SETTLE: Final = 40
"""The ms between the steps of a hurried trace, and after its last step."""
_HURRIED_TRIES: Final = 3
"""A race, such as a deadlock of the server's API, can keep the fatal request from being served in one try."""


def find_fatal(server: OwnedServer, suspects: Sequence[Trace], is_over: Callable[[], bool]) -> Trace | None:
    """Return the smallest trace that crashes or hangs ``server``, or None if no such trace is found.

    The traces are first tried without their pauses and restarts, because most crashes need neither. The server is
    running again when this function returns.
    """
    server.reset()
    hurried = [_hurried(each) for each in suspects]
    play = partial(play_on_schedule, timeouts=0)
    for _ in range(_HURRIED_TRIES if hurried else 0):
        if not is_over() and _crashes(server, hurried, play):
            found = _bisect(hurried, lambda traces: not is_over() and _crashes(server, traces, play))
            if found is not None:
                return found
        server.reset()
    return _bisect(suspects, lambda traces: not is_over() and _crashes(server, traces, play_together))


def _hurried(trace: Trace) -> Trace:
    kept = [step for step in trace.steps if configures(step) or not isinstance(step, Restart)]
    steps = [replace(step, at=_PACE * position) for position, step in enumerate(kept)]
    return Trace(steps=steps, end=_PACE * len(steps) + _SETTLE)


def _bisect(suspects: Sequence[Trace], crashes: Callable[[Sequence[Trace]], bool]) -> Trace | None:
    """Return the shrunk form of a suspect that crashes the server on its own."""
    while len(suspects) > 1:
        half = len(suspects) // 2
        suspects = suspects[:half] if crashes(suspects[:half]) else suspects[half:]
    if not suspects or not crashes(suspects):
        return None
    return shrink_while(suspects[0], lambda trace: crashes([trace]))


def play_together(target: Target, traces: Sequence[Trace]) -> None:
    """Play ``traces`` concurrently and ignore any differences. Raise ``TargetError`` if the server fails meanwhile."""

    def play_once() -> Task[None]:
        yield Batch(traces)

    target = target._replace(factors=UNSTRETCHED, at_first=len(traces))
    with closing(Scheduler(target.comparison(max(map(need_of, traces), key=list(Need).index)))) as scheduler:
        scheduler.run(iter([play_once()]))


def _crashes(server: OwnedServer, traces: Sequence[Trace], play: Callable[[Target, Sequence[Trace]], object]) -> bool:
    """Play ``traces`` and return whether the server crashed or hung. A failed server starts again empty."""
    try:
        play(Target(server.target).owning(server), traces)
        check_alive(server.target)
    except TargetError:
        server.reset()
        return True
    return False
