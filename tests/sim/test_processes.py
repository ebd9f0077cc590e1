"""SimPy processes run in the simulated world, interleaved with its actions."""

from __future__ import annotations

import pytest
from simpy.events import ProcessGenerator

from refjs.core.types.units import SECOND, Nanos
from sim.world.processes import Environment
from sim.world.world import World


def test_simpy_processes_interleave_with_scheduled_actions() -> None:
    """A process waits in simulated time, and runs before the actions of the same nanosecond."""
    world, seen = World(1), list[tuple[str, Nanos]]()
    environment = Environment(world)

    def operator() -> ProcessGenerator:
        for _ in range(3):
            yield environment.timeout(10)
            seen.append(("process", environment.now))

    for when in (5, 10, 20):
        world.at(when, lambda: seen.append(("action", world.now)))
    done = environment.process(operator())
    world.run_until(SECOND)

    assert seen == [("action", 5), ("process", 10), ("action", 10), ("process", 20), ("action", 20), ("process", 30)]
    assert done.processed


def test_exception_in_a_process_ends_the_run() -> None:
    """An exception in a process ends the run, as one in an action does."""
    world = World(1)
    environment = Environment(world)

    def careless() -> ProcessGenerator:
        yield environment.timeout(7)
        raise LookupError("no such server")

    environment.process(careless())
    with pytest.raises(LookupError, match="no such server"):
        world.run_until(SECOND)
    assert world.now == 7
