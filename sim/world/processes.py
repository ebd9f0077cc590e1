"""SimPy's processes, timeouts and events in a simulated world: they take their turns among all its other actions.

A client that acts in steps, with waits between them, reads best as a process.  What happens a hundred thousand times in
a run (packets, syncs, a server's steps) is a plain action of the world, which costs a tenth.
"""

from __future__ import annotations

from functools import partial
from typing import final

import simpy
from simpy.events import NORMAL, EventPriority

from refjs.types.units import Nanos
from sim.world.world import World


@final
class Environment(simpy.Environment):
    """SimPy's environment whose time is the world's, in ns: the world lets it pass, not ``run``."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world

    @property
    def now(self) -> Nanos:
        """The simulated time that has passed, in ns."""
        return self._world.now

    def schedule(self, event: simpy.Event, priority: EventPriority = NORMAL, delay: float = 0) -> None:
        """Let ``event`` come true in ``delay`` ns, before all that is no event, and after those asked for sooner."""
        self._world.after(int(delay), partial(self._succeed, event, priority), first=True)

    def _succeed(self, event: simpy.Event, priority: EventPriority) -> None:
        super().schedule(event, priority)
        self.step()
