"""Measures the simulator's speed for ``python -m benchmarks``."""

from time import process_time
from typing import Final

from msgspec.structs import replace

from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.evidence import Evidence, Publish
from sim.histories.records import Observed, Outcome
from sim.plans.actions import Action, appending, default_workload
from sim.plans.plan import Plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Scenario, collect_garbage, generate_plan, infrequent_gc, run

_OPERATIONS: Final = 100_000
_CHAOS_SEEDS: Final = 5
_CHAOS_ROUNDS: Final = 5
_IDLE: Final = 600_000
_BUSY: Final = 300_000
_BUSIEST: Final = _BUSY // 2
_ENDLESS: Final = 1_000_000
"""A message count that no publisher can reach before the run ends."""
_PROFILE_MS: Final = 120_000


def measure() -> dict[str, float]:
    """Return the speed of each benchmark by name, as simulated seconds, runs or checked operations per second.

    ``10 pub/s`` means one publisher sending ten messages per second to a stream with three replicas. In the benchmark
    with a worker, each message is also delivered and acknowledged with a double ack. Publishing starts after about
    eleven simulated seconds, once the stream has been created. Publishing stops five seconds before the end of the run.
    A run with publishers lasts ``_BUSY`` or ``_BUSIEST`` milliseconds.
    """
    cluster, raft = scenario_named("leader_crash"), scenario_named("raft_group")
    ten = default_workload(publishers=1, workers=0, every_ms=92, count=_ENDLESS)
    worked_on = default_workload(publishers=1, every_ms=92, count=_ENDLESS)
    hundred = default_workload(publishers=10, workers=0, every_ms=92, count=_ENDLESS)
    appends = appending(publishers=1, every_ms=94, count=_ENDLESS)
    return {
        "simulated s/s, 3 servers idle": _measure_simulation_speed(
            cluster, default_workload(publishers=0, workers=0), _IDLE
        ),
        "simulated s/s, 3 servers, 10 pub/s and a worker": _measure_simulation_speed(cluster, worked_on, _BUSY),
        "simulated s/s, 3 servers, 10 pub/s": _measure_simulation_speed(cluster, ten, _BUSY),
        "simulated s/s, 3 servers, 100 pub/s": _measure_simulation_speed(cluster, hundred, _BUSIEST),
        "runs/s, 3 servers, chaos of 120 s, 5 pub/s": _measure_short_chaos_run_rate(),
        "simulated s/s, 3 Raft replicas idle": _measure_simulation_speed(raft, (), _IDLE),
        "simulated s/s, 3 Raft replicas, 10 pub/s": _measure_simulation_speed(raft, appends, _BUSY),
        "runs/s, Raft chaos of 90 s": _measure_runs_per_second(raft),
        "operations/s, P1 linearizable appends": _measure_checker_rate("P1"),
        "operations/s, P3 nothing lost on 3 servers": _measure_checker_rate("P3"),
    }


def _measure_simulation_speed(scenario: Scenario, clients: tuple[Action, ...], end_ms: int) -> float:
    return run(scenario, 1, Plan(heal_ms=1_000, end_ms=end_ms, clients=clients)).speed


def _measure_short_chaos_run_rate() -> float:
    """Return the number of short chaos runs per second, including checking, using the fastest time for each seed."""
    scenario = scenario_named("chaos")
    clients = default_workload(publishers=1, workers=0, every_ms=192)
    taken: list[list[float]] = [[] for _ in range(_CHAOS_SEEDS)]
    with infrequent_gc():
        for _ in range(_CHAOS_ROUNDS):
            for seed, times in enumerate(taken):
                started = process_time()
                run(scenario, seed, replace(generate_plan(scenario, seed), clients=clients, end_ms=_PROFILE_MS))
                collect_garbage()
                times.append(process_time() - started)
    return _CHAOS_SEEDS / sum(map(min, taken))


def _measure_runs_per_second(scenario: Scenario) -> float:
    started = process_time()
    with infrequent_gc():
        for seed in range(_CHAOS_SEEDS):
            run(scenario, seed)
            collect_garbage()
    return _CHAOS_SEEDS / (process_time() - started)


def _measure_checker_rate(property_id: str) -> float:
    publishes = [Publish("p", f"v{n}", 10 * n, f"v{n}") for n in range(_OPERATIONS)]
    for n, publish in enumerate(publishes):
        publish.outcome, publish.effective_by, publish.seq = Outcome.OK, 10 * n + 15, n + 1
    messages = tuple((n + 1, f"v{n}") for n in range(_OPERATIONS))
    observed = [Observed(0, f"n{server}", "S", _OPERATIONS, "", messages) for server in range(3)]
    evidence = Evidence(publishes={"S": publishes}, observed={"S": observed})
    started = process_time()
    with infrequent_gc():
        assert PROPERTY_IDS[property_id](evidence).ok
    return _OPERATIONS / (process_time() - started)
