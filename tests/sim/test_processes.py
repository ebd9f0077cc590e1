"""SimPy processes run in the simulated world, interleaved with its actions."""

from dataclasses import replace

import pytest
from simpy.events import ProcessGenerator

from refjs.core.types.units import SECOND, Nanos
from sim import SCENARIOS, Plan, Setup, run
from sim.faults import Kill
from sim.scenarios.scenario import Cluster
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


def test_process_of_a_scenario_sees_the_servers_and_can_fail_the_run() -> None:
    """The process runs beside the plan's faults, and its assertion is reported with its place."""

    def require_all_running(env: World, cluster: Cluster) -> ProcessGenerator:
        while True:
            yield env.timeout(0.3e9)
            assert [host.life for host in cluster.hosts] == ["running"] * 3

    scenario = replace(SCENARIOS["leader_crash"], processes=(require_all_running,))
    done = run(scenario, 1, Plan(2_000, 3_000, (Kill(1_000, 500, "n1"),), (), Setup()))

    assert (done.result.kind, done.simulated_ns) == ("safety", 1_200_000_000)
    assert "in require_all_running" in str(done.result)


def test_simpy_runs_the_events_of_the_simulator() -> None:
    """SimPy's own loop advances a run, so the simulator has no queue beside it."""
    world, seen = World(1), list[Nanos]()
    world.after(5, lambda: seen.append(world.now))
    world.run(until=SECOND)

    assert (seen, world.now) == ([5], SECOND)
