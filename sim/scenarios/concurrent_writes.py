"""A scenario with competing compare-and-set writers, pipelined publishes, atomic batches and an ordered consumer."""

from typing import Final

from refjs.core.types.rng import Rng
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.faults import LEADER, Fault, Kill, Partition
from sim.plans.actions import Action, AddStream, Burst, Contend, Follow
from sim.plans.plan import Plan
from sim.scenarios.scenario import Scenario

_FIRST_MS: Final = 12_000
_HEAL_MS: Final = 40_000
_END_MS: Final = 70_000

_CLIENTS: Final[tuple[Action, ...]] = (
    AddStream(0, "KEYS", config={"allow_atomic": True}),
    Contend(0, "k1", 1_000, stream="KEYS"),
    Contend(0, "k2", 1_000, stream="KEYS"),
    Burst(0, "b1", 1_000, stream="KEYS"),
    Burst(0, "b2", 1_000, atomic=True, stream="KEYS"),
    Follow(0, "f1", stream="KEYS"),
)


def concurrent_writes() -> Scenario:
    """Return the scenario that runs concurrent writers while the leader is killed or partitioned."""
    question = "Clients write concurrently during leader changes. Do compare-and-set writes and batches stay atomic?"
    return Scenario("concurrent_writes", question, JetStreamCluster, _generate_plan, _CLIENTS)


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    del servers
    faults: list[Fault] = []
    at = _FIRST_MS
    while at < _HEAL_MS:
        lasting = rng.between(1_000, 10_000)
        faults.append(Kill(at, lasting) if rng.below(2) else Partition(at, lasting, (LEADER,)))
        at += rng.between(6_000, 12_000)
    return Plan(_HEAL_MS, _END_MS, tuple(faults))
