"""Scenarios that stop servers between any two steps of a delivery, for every kind of consumer.

No client of these scenarios fails by itself, so a message that never reaches a client was lost by a server (C4).
"""

from functools import partial
from typing import Final

from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.standalone_server import StandaloneServer
from sim.faults import Ambush, Blow, Cue, Fate, Fault, StepDown, Victim
from sim.plans.actions import Action, AddConsumer, AddStream, Follow, Publish, Work
from sim.plans.plan import Plan
from sim.scenarios.drawn_sizes import with_drawn_sizes_and_payloads
from sim.scenarios.exemptions import SHORT_RUN, STANDALONE, properties_except
from sim.scenarios.scenario import Scenario
from sim.world.setup import Setup

_ELECTED_MS: Final = 1_200
_FIRST_MS: Final = 2_000
_HEAL_MS: Final = 6_000
_END_MS: Final = 20_000
_QUICKER: Final = 8
ACK_POLICIES: Final[dict[str, dict[str, object]]] = {
    "none": {"ack_policy": "none"},
    "all": {"ack_policy": "all", "ack_wait": SECOND},
    "once": {"ack_wait": SECOND, "max_deliver": 1},
    "explicit": {"ack_wait": SECOND},
}


def deliveries() -> Scenario:
    """Return the scenario that stops the servers of a cluster while they deliver."""
    question = "A server stops between two steps of a delivery. Does every consumer still deliver every message?"
    return Scenario(
        "deliveries",
        question,
        partial(JetStreamCluster, quicker=_QUICKER),
        _generate_plan,
        setup=Setup(routes_end=True),
        properties=properties_except(SHORT_RUN),
        draw_sizes=with_drawn_sizes_and_payloads,
    )


def deliveries_standalone() -> Scenario:
    """Return the scenario that cuts the power of a standalone server while it delivers."""
    question = "A standalone server stops between two steps of a delivery. Is every message still delivered?"
    return Scenario(
        "deliveries_standalone",
        question,
        StandaloneServer,
        _generate_plan,
        setup=Setup(servers=1),
        properties=properties_except(STANDALONE),
        draw_sizes=with_drawn_sizes_and_payloads,
    )


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    faults: list[Fault] = []
    at = _FIRST_MS
    while at < _HEAL_MS - 1_000:
        lasting = rng.between(700, 1_000)
        faults.append(_generate_stop(rng, at, lasting, is_cluster=len(servers) > 1))
        at += lasting + rng.between(100, 700)
    return Plan(_HEAL_MS, _END_MS, tuple(faults), _generate_clients(rng, len(servers)))


def _generate_stop(rng: Rng, at: int, lasting: int, *, is_cluster: bool) -> Fault:
    """Return a stop that follows one of a server's next commits or fsyncs, or interrupts one of its next writes."""
    if is_cluster and not rng.below(6):
        return StepDown(at, lasting, 300)
    cue = Cue.COMMITS if is_cluster and rng.below(2) else Cue.SYNCS
    victim = (Victim.LEADER, Victim.ITSELF, Victim.ALL)[rng.below(3)]
    blow, fate = Blow.KILL if rng.below(2) else Blow.POWER_FAILURE, list(Fate)[rng.below(len(Fate))]
    return Ambush(at, lasting, cue, blow, victim, down_ms=300, skip=rng.below(20), fate=fate, writes=rng.below(4))


def _generate_clients(rng: Rng, replicas: int) -> tuple[Action, ...]:
    """Return a stream with a publisher, and a push or pull consumer with one client for each ack policy."""
    retention = ("limits", "interest", "workqueue")[rng.below(3)]
    clients: list[Action] = [AddStream(_ELECTED_MS, replicas=replicas, config={"retention": retention})]
    for name in ["once"] if retention == "workqueue" else ACK_POLICIES:
        pushed = {"deliver_subject": f"push.{name}"} if rng.below(2) else {}
        clients.append(AddConsumer(_ELECTED_MS, consumer=name, config=ACK_POLICIES[name] | pushed))
        clients.append(Work(0, name, consumer=name))
    if retention == "limits":
        clients.append(Follow(0, "ordered"))
    return (*clients, Publish(_FIRST_MS - 200, "p1", 300, every_ms=10))
