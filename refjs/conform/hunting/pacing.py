"""Decides when a slow search may start new traces, so that the searches of a hunt share the machine."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from refjs.conform.hunting.messages import Search

_HEAD_START: Final = 10.0
"""The CPU seconds that do not count towards a search's share. It needs several to start its first batch."""
_CALM: Final = 0.03
"""Slow searches start after the search without timers has had no bug to examine for this fraction of the budget."""
_WAIT_SECONDS_MAX: Final = 600.0
"""The time after which a search no longer gives way. A new server has more simple bugs than a hunt can shrink."""
_SAMPLE_SECONDS: Final = 1.0


def measure_cpu_seconds() -> float:
    """Return the CPU time of this process and its descendants. The servers of a cluster use most of a search's time."""
    import psutil  # noqa: PLC0415 - the other conform commands must start without psutil

    own, total = psutil.Process(), 0.0
    for process in (own, *own.children(recursive=True)):
        with suppress(psutil.Error):
            total += sum(process.cpu_times()[:4])  # This includes the children that have ended.
    return total


@final
class Pacer:
    """Pauses a slow search while simpler bugs are examined, or while it has exceeded its share of the CPU time."""

    def __init__(
        self,
        task: Search,
        clock: Callable[[], float] = time.monotonic,
        measure: Callable[[], float] = measure_cpu_seconds,
    ) -> None:
        self._task, self._clock, self._measure = task, clock, measure
        self._began = self._examined_bug = self._sampled = clock()
        self._is_examining = False
        self._allowed, self._used = _HEAD_START, 0.0

    def note_progress(self, *, is_examining: bool) -> None:
        """Note whether the search without timers is examining a bug."""
        if self._is_examining:
            self._examined_bug = self._clock()
        self._is_examining = is_examining

    def gives_way(self) -> bool:
        """Return whether the search leaves the machine to those without timers."""
        task, now = self._task, self._clock()
        is_calm = not self._is_examining and now >= self._examined_bug + _CALM * task.seconds
        return task.gives_way and not is_calm and now < self._began + _WAIT_SECONDS_MAX

    def must_wait(self, examined: int) -> bool:
        """Return whether no trace may start. The share does not apply until enough traces for a pass are examined."""
        task, now = self._task, self._clock()
        gives_way = self.gives_way()
        if task.cores is not None and now >= self._sampled + _SAMPLE_SECONDS:
            self._allowed += 0 if gives_way else task.cores * (now - self._sampled)
            self._sampled, self._used = now, self._measure()
        return gives_way or (self._used > self._allowed and examined >= task.need.traces_for_a_pass)
