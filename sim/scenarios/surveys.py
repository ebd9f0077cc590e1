"""The ``surveys`` scenario, with bursts of publishes during handovers and a ``survey`` after the faults."""

from typing import Final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.faults import HandOver
from sim.plans.actions import AddStream, Burst, Survey
from sim.plans.plan import Plan
from sim.scenarios.plan_generator import BEGIN_MS, QUIET_MS, SNAPSHOTS, with_random_fault
from sim.scenarios.scenario import Scenario
from sim.world.choices import pick_one
from sim.world.setup import Setup

_HEAL_MS: Final = BEGIN_MS + 3_000
_SURVEY_MS: Final = 9_000
"""The time for a survey, and for the end of the run in which the clients are stopped."""
_LEAD_MS: Final = 10
"""How long the bursts run before a handover. They go on until it has ended."""


def surveys() -> Scenario:
    """Return the scenario that checks the order of publishes, stream lists, core deliveries and counters."""
    question = "Leaders hand over during bursts. Are publishes in order, and are lists, deliveries and counters right?"
    return Scenario("surveys", question, JetStreamCluster, _generate_plan, clients=())


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    del servers
    entries, routes_end = pick_one(rng, SNAPSHOTS), rng.below(2) == 0
    setup = Setup(pick_one(rng, (3, 3, 3, 5)), quicker=8, snapshot_entries=entries, routes_end=routes_end)
    at = rng.between(BEGIN_MS + 600, _HEAL_MS - 500)
    # Each client connects to another server, because the old leader and the others delay their input separately.
    bursts = (
        Burst(at - _LEAD_MS, f"b{number}", 15, rng.between(1, 3), rng.between(1, 3), stream="S1", together=together)
        for number, together in enumerate((False, True, rng.below(2) == 0), 1)
    )
    handover = HandOver(at, 0, "S1", to=pick_one(rng, ("", *setup.server_names)))
    plan = Plan(_HEAL_MS, _HEAL_MS + QUIET_MS, (handover,), (AddStream(BEGIN_MS, "S1"), *bursts), setup)
    for _ in range(rng.below(3)):
        plan = with_random_fault(rng, plan)
    survey = Survey(plan.end_ms - QUIET_MS // 4, "x1", rng.below(1 << 32))
    return replace(plan, clients=(*(plan.clients or ()), survey), end_ms=survey.at_ms + _SURVEY_MS)
