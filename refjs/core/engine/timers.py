"""Timers, implemented as a heap of deadlines.

Each timer has at most one live entry in the heap. If a timer's deadline is postponed, its heap entry stays in place and
is moved only when it reaches the top of the heap. Updating heap entries lazily saves work, because most deadlines are
postponed repeatedly and never reached.
"""

from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Final, final

from refjs.core.engine.turn import Turn
from refjs.core.types.units import Nanos

FAR: Final[Nanos] = (1 << 62) - 1
"""A timestamp in the year 2116 that stands for "never". A timer never fires if its deadline is ``FAR`` or later."""
_SHORT: Final = 16
"""The minimum size that the timer heap must reach before stale entries are removed."""


@final
class Timer:
    """A timer with at most one deadline. ``on_timeout`` is called with the current time at the deadline."""

    __slots__ = ("deadline", "dropped", "heap_deadline", "heap_order", "on_timeout", "order")

    def __init__(self, on_timeout: Callable[[Nanos], None]) -> None:
        self.on_timeout = on_timeout
        self.deadline: Nanos | None = None
        self.dropped = False
        """Whether the timer has been cancelled permanently."""
        self.order = 0
        """A sequence number that orders timers by when their deadlines were set."""
        self.heap_order = 0
        """The sequence number of the timer's live heap entry, or 0 if the timer is not in the heap.

        ``heap_deadline`` is the deadline by which the timer's heap entry is sorted.
        """
        self.heap_deadline: Nanos = 0


@final
class Timers:
    """A collection of timers. Timers with the same deadline fire in the order in which they were set."""

    def __init__(self) -> None:
        self._heap: list[tuple[Nanos, int, Timer]] = []
        self.quiet_until = FAR
        """A lower bound on the earliest deadline of any timer."""
        self._is_sure = True
        """Whether ``quiet_until`` is exactly the earliest timer deadline rather than only a lower bound.

        The earliest deadline is cached because it is read more often than it changes.
        """
        self._count = 0
        self._dropped = 0
        """The number of timers that were permanently cancelled since stale heap entries were last removed."""
        self._longest = _SHORT
        """The size of the timer heap at which stale entries are next removed."""
        self.next_turn: list[Timer] = []
        """The timers that become due when the current turn ends."""
        self._wake_up = Timer(_noop_callback)
        self.turns = 0
        """The number of turns that have ended with such a timer."""

    def set(self, timer: Timer, deadline: Nanos | None) -> None:
        """Set the deadline of ``timer``, or clear the deadline if ``deadline`` is None.

        Setting a deadline has no effect on a timer that was permanently cancelled with ``cancel_and_release``.
        """
        if deadline == timer.deadline or timer.dropped:
            return
        timer.deadline = deadline
        self._invalidate_cached_deadline(timer)
        if deadline is None:
            return
        self._count += 1
        timer.order = self._count
        if not timer.heap_order or deadline < timer.heap_deadline:
            self._push_timer(timer, deadline)

    def set_for_next_turn(self, timer: Timer) -> None:
        """Let ``timer`` fire in the next turn. That turn is due at once, so the clock does not have to advance."""
        self.set(timer, FAR)
        self.next_turn.append(timer)

    def request_next_turn(self) -> None:
        """Make the next turn due at once, although no timer needs it."""
        self.set_for_next_turn(self._wake_up)

    def end_turn(self, now: Nanos) -> None:
        """Make the timers due that have waited for the next turn, unless they were set again meanwhile."""
        timers, self.next_turn = self.next_turn, []
        self.turns += 1
        for timer in timers:
            if timer.deadline == FAR:
                self.set(timer, now)

    def cancel_and_release(self, timer: Timer) -> None:
        """Cancel a timer permanently and release its callback.

        If the callback were not released, the timer's heap entry would keep it in memory until the old deadline.
        """
        self._invalidate_cached_deadline(timer)
        timer.deadline = None
        timer.on_timeout = _noop_callback
        timer.dropped = True
        self._dropped += 1
        if self._dropped * 2 > max(len(self._heap), _SHORT):
            self._remove_stale_entries()

    def _remove_stale_entries(self) -> None:
        """Remove the stale entries from the timer heap.

        A stale heap entry with a distant deadline would otherwise keep its timer's callback in memory for a long time.
        """
        for _, _, timer in self._heap:
            if timer.deadline is None:
                timer.heap_order = 0
        self._heap = [entry for entry in self._heap if entry[1] == entry[2].heap_order]
        heapify(self._heap)
        self._dropped, self._longest = 0, max(_SHORT, 2 * len(self._heap))

    def _invalidate_cached_deadline(self, timer: Timer) -> None:
        """Invalidate the cached earliest deadline if that deadline may belong to ``timer``."""
        if timer.heap_order and timer.heap_deadline <= self.quiet_until:
            self._is_sure = False

    def _push_timer(self, timer: Timer, deadline: Nanos) -> None:
        if len(self._heap) >= self._longest:
            self._remove_stale_entries()
        timer.heap_order = timer.order
        timer.heap_deadline = deadline
        heappush(self._heap, (deadline, timer.order, timer))
        if deadline < self.quiet_until:
            self.quiet_until, self._is_sure = deadline, True

    def next_deadline(self) -> Nanos | None:
        """Return the earliest deadline, or None if no timer is set."""
        soonest = self.earliest_deadline()
        return None if soonest == FAR else soonest

    def earliest_deadline(self) -> Nanos:
        """Return the earliest deadline, or ``FAR`` if no timer is set."""
        if not self._is_sure:
            self.quiet_until, self._is_sure = self._find_earliest_deadline(), True
        return self.quiet_until

    def _find_earliest_deadline(self) -> Nanos:
        while self._heap:
            _deadline, position, timer = self._heap[0]
            if timer.heap_order == position == timer.order and timer.deadline is not None:
                return min(timer.deadline, FAR)
            heappop(self._heap)
            if timer.heap_order == position:
                timer.heap_order = 0
                if timer.deadline is not None:
                    self._push_timer(timer, timer.deadline)
        return FAR

    def fire_due(self, now: Nanos, turn: Turn | None = None) -> None:
        """Fire the timers whose deadline is at or before ``now``, until the budget of ``turn`` is spent."""
        while now >= self.quiet_until and not (turn is not None and turn.is_spent):
            if self.earliest_deadline() > now:
                return
            _, _, timer = heappop(self._heap)
            timer.deadline = None
            timer.heap_order = 0
            self._is_sure = False
            timer.on_timeout(now)
            if turn is not None:
                turn.spend(1)


def _noop_callback(_now: Nanos) -> None:
    """Do nothing. This function also replaces the callback of a dropped timer."""
