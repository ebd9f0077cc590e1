"""Scenarios that repeatedly cut the power in the middle of a write, on a standalone server or a three-server cluster.

Each run of a power failure scenario is short, so ten thousand runs take an hour or less.
"""

from functools import partial
from typing import Final

from refjs.core.types.rng import Rng
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.standalone_server import StandaloneServer
from sim.faults import LEADER, Fault, PowerFailure
from sim.plans.actions import Action, AddConsumer, AddStream, Burst, Publish, Pull
from sim.plans.plan import Plan
from sim.scenarios.exemptions import SHORT_RUN, STANDALONE, properties_except
from sim.scenarios.scenario import Scenario
from sim.world.disk import Fate
from sim.world.setup import Setup

_FIRST_MS: Final = 500
_HEAL_MS: Final = 3_500
_END_MS: Final = 9_000
_ELECTED_MS: Final = 1_200
"""The time by which a cluster with shortened timeouts has elected a meta leader."""
_QUICKER: Final = 8
_WRITES_MAX: Final = 40


def standalone() -> Scenario:
    """Return the scenario that cuts the power of a standalone server with ``sync_interval: always``."""
    question = "A standalone server with `sync_interval: always` loses power mid-write. Is acknowledged data lost?"
    return Scenario(
        "standalone",
        question,
        StandaloneServer,
        partial(_generate_plan, 0),
        clients=_build_workload(1, 0),
        setup=Setup(servers=1),
        properties=properties_except(STANDALONE),
    )


def power_cuts() -> Scenario:
    """Return the scenario in which the servers of a cluster lose power in the middle of writes."""
    question = "The leader or the whole cluster loses power in the middle of a write. Is acknowledged data lost?"
    return Scenario(
        "power_cuts",
        question,
        partial(JetStreamCluster, quicker=_QUICKER),
        partial(_generate_plan, _ELECTED_MS),
        clients=_build_workload(3, _ELECTED_MS),
        properties=properties_except(SHORT_RUN),
    )


def _generate_plan(after_ms: int, rng: Rng, servers: tuple[str, ...]) -> Plan:
    faults: list[Fault] = []
    at = after_ms + _FIRST_MS
    while at < after_ms + _HEAL_MS:
        lasting, fate = rng.between(300, 900), list(Fate)[rng.below(len(Fate))]
        targets = (LEADER,) if len(servers) > 1 and rng.below(2) else servers
        faults.append(PowerFailure(at, lasting, targets, fate, 1 + rng.below(_WRITES_MAX)))
        at += lasting + rng.between(100, 700)
    return Plan(after_ms + _HEAL_MS, after_ms + _END_MS, tuple(faults))


def _build_workload(replicas: int, begin_ms: int) -> tuple[Action, ...]:
    """Return a workload with two sequential publishers, one burst publisher and one fast worker."""
    adding = AddStream(begin_ms, replicas=replicas), AddConsumer(begin_ms, config={"ack_wait": 2_000_000_000})
    publishing = [Publish(0, f"p{n}", 1_000, every_ms=20 * replicas, again_one_in=10) for n in (1, 2)]
    return (*adding, *publishing, Burst(0, "b1", 1_000, every_ms=100), Pull(0, "c1", batch=50, work_ms=1))
