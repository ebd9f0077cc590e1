"""The scenario in which leaf nodes move between the servers of a hub cluster."""

from typing import Final

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.deployments.leafnodes.deliveries import leaf_deliveries
from sim.deployments.leafnodes.deployment import CLUSTER_SIZE, RECOVERY_NS, LeafDeployment
from sim.faults import Clog, Fault, Kill, Partition, Pause, PowerFailure, SlowLinks
from sim.plans.plan import Plan
from sim.scenarios.scenario import DRAIN_NS, Scenario
from sim.world.setup import Setup

_HEAL_MS: Final = 30_000
_END_MS: Final = _HEAL_MS + (RECOVERY_NS + DRAIN_NS) // MILLISECOND + 1_000


def leaf_clusters() -> Scenario:
    """Return the scenario with a hub cluster, a leaf cluster and a standalone leaf node."""
    return Scenario(
        name="leaf_clusters",
        question="Leaf nodes lose their hub servers while subscriptions change. Is any message duplicated?",
        deploy=LeafDeployment,
        plan=_generate_plan,
        clients=(),
        setup=Setup(servers=2 * CLUSTER_SIZE + 1),
        properties=(),
        checkers=(leaf_deliveries,),
    )


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate overlapping faults. Some are long enough to make a leaf node connection stale."""
    faults: list[Fault] = []
    at = 2_000
    while at < _HEAL_MS:
        one, lasting = servers[rng.below(len(servers))], rng.between(50, 9_000 if rng.below(2) else 1_000)
        choices: tuple[Fault, ...] = (
            Kill(at, lasting, one),
            PowerFailure(at, lasting, (one,)),
            Pause(at, lasting, one),
            Partition(at, lasting, (one,), hears=rng.below(3) == 0),
            Clog(at, lasting, (one,)),
            SlowLinks(at, lasting, (one,), rng.below(800)),
        )
        faults.append(choices[rng.below(len(choices))])
        at += rng.between(200, 3_000)
    return Plan(_HEAL_MS, _END_MS, tuple(faults))
