"""The discrete-event loop of the simulator, with a nanosecond clock and seeded random number generators.

The event queue holds plain callbacks. Server nodes are state machines and need no event objects, which would double the
cost of a simulation. SimPy processes use the same event queue (see ``sim.world.processes``) and run before plain
callbacks that are due in the same nanosecond. Plain callbacks with the same due time run in the order in which they
were scheduled. Although simultaneous callbacks run in a fixed order, races are still explored, because every network
delay is randomised at nanosecond resolution.

A simulation run is fully determined by its scenario and seed. Each subsystem has its own named random number generator,
so consuming an extra random number in one subsystem does not affect any other subsystem.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from typing import Final, TypeAlias, final

from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos
from sim.world.cues import Cues

Action: TypeAlias = Callable[[], None]

EPOCH_NS: Final[Nanos] = 1_767_225_600_000_000_000
"""The true wall-clock time at the start of every simulation: 2026-01-01T00:00:00Z."""

NEVER: Final[Nanos] = (1 << 62) - 1
"""A time later than any simulated event."""

STUCK_AFTER: Final = 100_000
"""The number of consecutive zero-delay actions after which the run is considered to be in an infinite loop."""

_NEAR: Final = 8
"""The number of event queue entries to scan linearly before switching to binary search.

A linear scan is usually enough, because most newly scheduled callbacks belong near the head of the queue.
"""


@final
class _Due:
    """A scheduled callback. Its sort key is twice its due time, minus 1 if it must run before others at that time."""

    __slots__ = ("action", "turn")

    def __init__(self, turn: int, action: Action) -> None:
        self.turn = turn
        self.action = action


class StuckError(Exception):
    """Raised when simulated time stops advancing because actions keep scheduling each other with no delay."""


@final
class World:
    """The simulated clock (in nanoseconds since the start of the run), the event queue, and seeded randomness.

    The event queue is a sorted list whose last element is the next callback to run. Most newly scheduled callbacks are
    due soon, so inserting one into the list moves only a few elements.
    """

    __slots__ = ("_at_once", "_queue", "_until", "actions", "cues", "now", "seed")

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.now: Nanos = 0
        """The simulated time since the start of the run, in nanoseconds."""
        self.actions = 0
        self.cues = Cues()
        self._at_once = 0
        self._queue: list[_Due] = []
        self._until: Nanos = 0

    def stream(self, name: str) -> Rng:
        """Return a random number generator for the subsystem ``name``, determined by the seed and the name."""
        digest = blake2b(f"{self.seed}/{name}".encode(), digest_size=8).digest()
        return Rng(int.from_bytes(digest, "big"))

    def after(self, delay: Nanos, action: Action, *, first: bool = False) -> None:
        """Run ``action`` after ``delay`` nanoseconds.

        A scheduled action cannot be cancelled, so the action must check whether it is still needed. If ``first`` is
        true, the action runs before all ordinary actions with the same due time. Actions with ``first`` set and the
        same due time run in the order in which they were scheduled. Raises ``StuckError`` if too many consecutive
        actions are scheduled with no delay.
        """
        assert delay >= 0, "an action cannot be scheduled in the past"
        self.actions += 1
        self._at_once = 0 if delay else self._at_once + 1
        if self._at_once > STUCK_AFTER:
            raise StuckError(f"simulated time stopped advancing at {self.now} ns")
        turn = (self.now + delay) << 1  # shift, because multiplying large integers allocates under mypyc
        if first:
            turn -= 1
        queue = self._queue
        position = len(queue)
        near = position - _NEAR
        # Actions with the same due time run in the order in which they were scheduled.
        while position > 0 and queue[position - 1].turn <= turn:
            position -= 1
            if position == near:
                position = _find_insert_index(queue, turn, position)
                break
        queue.insert(position, _Due(turn, action))

    def at(self, when: Nanos, action: Action) -> None:
        """Run ``action`` at time ``when``, or immediately if that time has passed."""
        self.after(max(0, when - self.now), action)

    def next_due(self) -> Nanos:
        """Return the time of the next scheduled action, or ``NEVER`` if no action is scheduled."""
        return (self._queue[-1].turn + 1) >> 1 if self._queue else NEVER

    def run_until(self, when: Nanos) -> None:
        """Advance simulated time to ``when``, running all actions that are due strictly before that time."""
        self._until = when
        queue, end = self._queue, (when << 1) - 1
        while queue and queue[-1].turn < end:
            due = queue.pop()
            self.now = (due.turn + 1) >> 1
            due.action()
        self.now = max(self.now, when)

    def wait(self, until: Nanos, unless: Callable[[], bool]) -> bool:
        """Block the current action and run other actions, until time ``until`` or until ``unless()`` is true.

        Return false if the simulation has reached the end time given to ``run_until``. If a second action starts
        waiting while a first action is waiting, the first action cannot resume until the second has finished.
        """
        queue, end = self._queue, (min(until, self._until) << 1) - 1
        while not unless():
            if not queue or queue[-1].turn >= end:
                self.now = max(self.now, min(until, self._until))
                break
            due = queue.pop()
            self.now = (due.turn + 1) >> 1
            due.action()
        return self.now < self._until


def _find_insert_index(queue: list[_Due], turn: int, end: int) -> int:
    """Return the index at which to insert ``turn`` among the first ``end`` entries of the queue."""
    low = 0
    while low < end:
        middle = (low + end) >> 1
        if queue[middle].turn > turn:
            low = middle + 1
        else:
            end = middle
    return low
