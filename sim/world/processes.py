"""Runs SimPy processes, timeouts and events on the simulator's own event queue.

A SimPy process is the most readable way to write a client that alternates between acting and waiting. High-frequency
events (packets, fsyncs and server steps) use plain callbacks, which cost a tenth as much as SimPy events.
"""

from __future__ import annotations

from functools import partial
from typing import final

import simpy
from simpy.events import NORMAL, EventPriority

from refjs.core.types.units import Nanos
from sim.world.world import World


@final
class Environment(simpy.Environment):
    """A SimPy environment whose clock is the simulator's nanosecond clock, which ``World`` advances."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world

    @property
    def now(self) -> Nanos:
        """The simulated time since the start of the run, in nanoseconds."""
        return self._world.now

    def schedule(self, event: simpy.Event, priority: EventPriority = NORMAL, delay: float = 0) -> None:
        """Trigger ``event`` after ``delay`` nanoseconds.

        SimPy events that are due at the same time run in the order in which they were scheduled, and before any plain
        callbacks.
        """
        self._world.after(int(delay), partial(self._trigger_event, event, priority), first=True)

    def _trigger_event(self, event: simpy.Event, priority: EventPriority) -> None:
        super().schedule(event, priority)
        self.step()
