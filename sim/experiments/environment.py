"""The SimPy environment of a user's process. Its unit of time is the second, like that of the whole experiment."""

from collections.abc import Callable
from math import inf
from typing import Any, final

import simpy
from simpy.events import NORMAL, EventPriority

from refjs.core.types.units import SECOND, Nanos
from refjs.support.durations import Duration, nanoseconds
from sim.world.world import World


@final
class ExperimentEnvironment(simpy.Environment):
    """Schedules its events in the simulator. ``on_error`` gets the exception of a process that nothing waits for."""

    def __init__(self, world: World, origin: Nanos, on_error: Callable[[BaseException], None]) -> None:
        super().__init__()
        self._world = world
        self._origin = origin
        self._on_error = on_error

    @property
    def now(self) -> float:
        """The seconds since the start of the experiment."""
        return (self._world.now - self._origin) / SECOND

    def timeout(self, delay: Duration = 0, value: Any = None) -> simpy.Timeout:  # noqa: ANN401
        """Return an event that occurs after a duration, such as ``0.5`` or ``"500ms"``."""
        seconds = delay if isinstance(delay, int | float) else nanoseconds(delay, unit=SECOND) / SECOND
        return simpy.Timeout(self, seconds, value)

    def schedule(self, event: simpy.Event, priority: EventPriority = NORMAL, delay: float = 0) -> None:
        """Schedule an event, unless its delay is infinite.

        A request can fail after its process has stopped waiting for it, for example after ``request | timeout``. That
        is a result of the experiment, so only a process that fails unnoticed ends the run.
        """
        if not event.ok and event.callbacks is not None:
            event.callbacks.append(self._settle_failure)
        if delay != inf:
            self._world.schedule(event, priority, round(delay * SECOND))

    def _settle_failure(self, event: simpy.Event) -> None:
        if isinstance(event, simpy.Process) and not event.defused and isinstance(event.value, BaseException):
            self._on_error(event.value)
        event.defused = True

    def step(self) -> None:
        """Refuse, because the simulator advances the time."""
        raise RuntimeError("the experiment runs the environment; yield an event instead of calling run or step")
