"""Finds the trace that crashed a server, by bisecting the traces that were running."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing

from refjs.conform.hunting.comparisons import UNSTRETCHED, Target, check_alive
from refjs.conform.hunting.scheduler import Batch, Scheduler, Task
from refjs.conform.hunting.scripts import Need, need_of
from refjs.conform.link import TargetError
from refjs.conform.owned import OwnedServer
from refjs.conform.traces.trace import Trace, configures


def find_fatal(server: OwnedServer, suspects: Sequence[Trace], is_over: Callable[[], bool]) -> Trace | None:
    """Return the smallest trace that crashes or hangs ``server``, or None if no such trace is found.

    The server is running again when this function returns.
    """
    _revive(server)
    while len(suspects) > 1 and not is_over():
        half = len(suspects) // 2
        suspects = suspects[:half] if _crashes(server, suspects[:half]) else suspects[half:]
    if not suspects or is_over() or not _crashes(server, suspects):
        return None
    return _smallest(server, suspects[0], is_over)


def _revive(server: OwnedServer) -> None:
    """Restart ``server``. Use an empty store if a trace has configured it, or if it fails to start with its store."""
    try:
        if not server.configured:
            server.restart(kill=True)
            return
    except TargetError:
        pass
    server.reset()


def _smallest(server: OwnedServer, trace: Trace, is_over: Callable[[], bool]) -> Trace:
    """Remove every step that the crash does not depend on, starting with the last step."""
    steps = list(trace.steps)
    for step in reversed(trace.steps):
        left = [each for each in steps if each is not step]
        if not is_over() and left and not configures(step) and _crashes(server, [Trace(steps=left, end=trace.end)]):
            steps = left
    return Trace(steps=steps, end=trace.end)


def play_together(target: Target, traces: Sequence[Trace]) -> None:
    """Play ``traces`` concurrently and ignore any differences. Raise ``TargetError`` if the server fails meanwhile."""

    def play_once() -> Task[None]:
        yield Batch(traces)

    target = target._replace(factors=UNSTRETCHED, at_first=len(traces))
    with closing(Scheduler(target.comparison(max(map(need_of, traces), key=list(Need).index)))) as scheduler:
        scheduler.run(iter([play_once()]))


def _crashes(server: OwnedServer, traces: Sequence[Trace]) -> bool:
    """Play ``traces`` and return whether the server crashed or hung. A failed server is restarted."""
    try:
        play_together(Target(server.target).owning(server), traces)
        check_alive(server.target)
    except TargetError:
        _revive(server)
        return True
    return False
