"""Timers as deadlines: who wants to be woken when.

An alarm has one place in the heap.  When its deadline moves on it keeps the place that it has, and moves when it comes
to the front: most deadlines move on again and again, and are never reached.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Final, final

from refjs.types.units import Nanos

FAR: Final[Nanos] = (1 << 62) - 1
"""In 2116: what is due then or later is not due at all."""
_SHORT: Final = 16
"""A heap that is no longer is never swept."""


@final
class Timer:
    """Something with at most one deadline at a time; ``ring`` is called with the time once it is reached."""

    __slots__ = ("deadline", "dropped", "heap_deadline", "heap_order", "on_timeout", "order")

    def __init__(self, on_timeout: Callable[[Nanos], None]) -> None:
        self.on_timeout = on_timeout
        self.deadline: Nanos | None = None
        self.dropped = False
        """Whether it never rings again."""
        self.order = 0
        """When the deadline was set, among all that ever were."""
        self.heap_order = 0
        """The number of its place in the heap, which is at ``heap_deadline``; 0 for none."""
        self.heap_deadline: Nanos = 0


@final
class Timers:
    """All alarms of a broker; those due at the same time ring in the order in which they were set."""

    def __init__(self) -> None:
        self._heap: list[tuple[Nanos, int, Timer]] = []
        self.quiet_until = FAR
        """Nothing is due before."""
        self._is_sure = True
        """Whether something is due just then: asked more often than deadlines change."""
        self._count = 0
        self._dropped = 0
        """How many alarms were dropped since the heap was last swept."""
        self._longest = _SHORT
        """How long the heap may grow before it is swept again."""

    def set(self, timer: Timer, deadline: Nanos | None) -> None:
        """Give ``timer`` the deadline ``deadline``, or none; one that was dropped stays so."""
        if deadline == timer.deadline or timer.dropped:
            return
        timer.deadline = deadline
        self._doubt(timer)
        if deadline is None:
            return
        self._count += 1
        timer.order = self._count
        if not timer.heap_order or deadline < timer.heap_deadline:
            self._push(timer, deadline)

    def drop(self, timer: Timer) -> None:
        """Forget an alarm for good, and whom it would have woken: its deadline may lie far in the future."""
        self._doubt(timer)
        timer.deadline = None
        timer.on_timeout = _wake_nobody
        timer.dropped = True
        self._dropped += 1
        if self._dropped * 2 > max(len(self._heap), _SHORT):
            self._sweep()

    def _sweep(self) -> None:
        """Give up the places of alarms without a deadline: far ones never come first, and hold whom they wake."""
        for _, _, timer in self._heap:
            if timer.deadline is None:
                timer.heap_order = 0
        self._heap = [entry for entry in self._heap if entry[1] == entry[2].heap_order]
        heapify(self._heap)
        self._dropped, self._longest = 0, max(_SHORT, 2 * len(self._heap))

    def _doubt(self, timer: Timer) -> None:
        """Look anew for what is due next where that may have been ``timer``."""
        if timer.heap_order and timer.heap_deadline <= self.quiet_until:
            self._is_sure = False

    def _push(self, timer: Timer, deadline: Nanos) -> None:
        if len(self._heap) >= self._longest:
            self._sweep()
        timer.heap_order = timer.order
        timer.heap_deadline = deadline
        heappush(self._heap, (deadline, timer.order, timer))
        if deadline < self.quiet_until:
            self.quiet_until, self._is_sure = deadline, True

    def next_deadline(self) -> Nanos | None:
        """Return the earliest deadline of all."""
        soonest = self.soonest()
        return None if soonest == FAR else soonest

    def soonest(self) -> Nanos:
        """Return the earliest deadline of all, or ``FAR``."""
        if not self._is_sure:
            self.quiet_until, self._is_sure = self._look(), True
        return self.quiet_until

    def _look(self) -> Nanos:
        while self._heap:
            _deadline, position, timer = self._heap[0]
            if timer.heap_order == position == timer.order and timer.deadline is not None:
                return min(timer.deadline, FAR)
            heappop(self._heap)
            if timer.heap_order == position:
                timer.heap_order = 0
                if timer.deadline is not None:
                    self._push(timer, timer.deadline)
        return FAR

    def fire_due(self, now: Nanos) -> None:
        """Ring every alarm due at or before ``now``."""
        while now >= self.quiet_until:
            if self.soonest() > now:
                return
            _, _, timer = heappop(self._heap)
            timer.deadline = None
            timer.heap_order = 0
            self._is_sure = False
            timer.on_timeout(now)


def _wake_nobody(_now: Nanos) -> None:
    """Stand in for what is gone."""
