"""Runs work that visits many streams or consumers, over as many turns as it needs (docs/decisions/0030).

Unlike the job of a paused stream, such a job has nothing to itself. Anything can change at each ``yield``, so the job
looks up each item when it reaches it, and keeps no decision from one step to the next.
"""

from collections import deque
from collections.abc import Iterator
from typing import final

from refjs.core.engine.timers import Timer, Timers
from refjs.core.engine.turn import Turn
from refjs.core.types.steps import Steps
from refjs.core.types.units import Nanos


def walk_values[K, V](items: dict[K, V]) -> Iterator[V]:
    """Yield the current value of each key that ``items`` has at the start. ``items`` may change meanwhile."""
    for key in list(items):
        value = items.get(key)
        if value is not None:
            yield value


@final
class JobQueue:
    """Jobs that run one after the other. If none is waiting, a small job has ended when ``run`` returns."""

    def __init__(self, timers: Timers, turn: Turn) -> None:
        self._timers = timers
        self._turn = turn
        self._jobs: deque[Steps[None]] = deque()
        self._timer = Timer(self._continue_jobs)

    def __len__(self) -> int:
        return len(self._jobs)

    def run(self, job: Steps[None]) -> None:
        """Start ``job`` now, or after the unfinished jobs."""
        self._jobs.append(job)
        if len(self._jobs) == 1:
            self._continue_jobs(0)

    def _continue_jobs(self, _now: Nanos) -> None:
        try:
            self._turn.advance(self._chain_jobs())
        finally:  # A job that has raised is over, and the others continue.
            if self._jobs:
                self._timers.set_for_next_turn(self._timer)

    def _chain_jobs(self) -> Iterator[int]:
        while self._jobs:
            work = next(self._jobs[0], -1)  # ``yield from`` would close the job when this generator is dropped.
            if work < 0:
                self._jobs.popleft()
            yield abs(work)
