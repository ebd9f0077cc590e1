"""The SimPy environment of a run. Its clock counts nanoseconds, and its random number generators follow the seed.

Faults are SimPy processes. Servers, links, disks and clients are state machines, so they attach a callback to an event
with ``after`` instead of yielding it. Within a nanosecond, processes run first, and then the callbacks in the order in
which they were scheduled. Races are still explored, because every network delay is random at that resolution.

A run is fully determined by its scenario and seed. Each subsystem has its own named random number generator, so
consuming an extra random number in one subsystem does not affect any other.
"""

from collections.abc import Callable
from hashlib import blake2b
from typing import Final, final

import simpy
from simpy.events import NORMAL, URGENT, EventPriority

from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos
from sim.world.cues import Cues

Action = Callable[[], None]

EPOCH_NS: Final[Nanos] = 1_767_225_600_000_000_000
"""The true wall-clock time at the start of every simulation: 2026-01-01T00:00:00Z."""

NEVER: Final[Nanos] = (1 << 62) - 1
"""A time later than any simulated event."""

STUCK_AFTER: Final = 100_000
"""The number of consecutive events without a delay after which the run is considered to be in an infinite loop."""

_AFTER_PROCESSES: Final = EventPriority(NORMAL + 1)


class StuckError(Exception):
    """Raised when simulated time stops advancing because events keep scheduling each other with no delay."""


@final
class _Due(simpy.Event):
    """An event that has succeeded in advance, as a ``Timeout`` has. Unlike that, it does not schedule itself."""

    def __init__(self, env: World, *callbacks: Callable[[simpy.Event], None]) -> None:
        self.env, self.callbacks, self._ok, self._value = env, [*callbacks], True, None


@final
class World(simpy.Environment):
    """The environment in which everything of one run happens."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.seed = seed
        self.actions = 0
        """The number of events that have been scheduled."""
        self.cues = Cues()
        self._at_once = 0
        self._until = NEVER

    @property
    def now(self) -> Nanos:
        """The simulated time since the start of the run, in nanoseconds."""
        return int(self._now)

    def stream(self, name: str) -> Rng:
        """Return a random number generator for the subsystem ``name``, determined by the seed and the name."""
        digest = blake2b(f"{self.seed}/{name}".encode(), digest_size=8).digest()
        return Rng(int.from_bytes(digest, "big"))

    def schedule(self, event: simpy.Event, priority: EventPriority = NORMAL, delay: float = 0) -> None:
        """Schedule ``event`` in whole nanoseconds. Raise ``StuckError`` after too many events without a delay."""
        delay = int(delay)
        self.actions += 1
        self._at_once = 0 if delay else self._at_once + 1
        if self._at_once > STUCK_AFTER:
            raise StuckError(f"simulated time stopped advancing at {self.now} ns")
        super().schedule(event, priority, delay)

    def after(self, delay: Nanos, action: Action) -> None:
        """Run ``action`` after ``delay``. It cannot be cancelled, so it must check whether it is still needed."""
        assert delay >= 0, "an action cannot be scheduled in the past"
        self.schedule(_Due(self, lambda _event: action()), _AFTER_PROCESSES, delay)

    def at(self, when: Nanos, action: Action) -> None:
        """Run ``action`` at time ``when``, or immediately if that time has passed."""
        self.after(max(0, when - self.now), action)

    def next_due(self) -> Nanos:
        """Return the time of the next event, or ``NEVER`` if there is none."""
        return int(min(self.peek(), NEVER))

    def run_until(self, when: Nanos, *, unless: Callable[[], bool] = bool) -> None:
        """Process the events before ``when``, and advance to that time. Stop early if ``unless()`` is true.

        Unlike ``run``, this also ends every ``wait``.
        """
        self._until = when
        self.wait(when, unless)

    def wait(self, until: Nanos, unless: Callable[[], bool]) -> bool:
        """Block the current action and process other events, until time ``until`` or until ``unless()`` is true.

        This serves the clients that are shared with tools which have no simulator, and therefore cannot yield. If a
        second action starts waiting, the first cannot resume until the second has finished. Return false if the run has
        reached the time given to ``run_until``.
        """
        end = min(until, self._until)
        while not unless():
            if self.peek() >= end:
                self._advance_clock(end)
                break
            self.step()
        return self.now < self._until

    def _advance_clock(self, when: Nanos) -> None:
        if when > self.now:
            super().schedule(_Due(self), EventPriority(URGENT - 1), when - self.now)
            self.step()
