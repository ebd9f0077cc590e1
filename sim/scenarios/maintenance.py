"""Servers that are replaced and configured anew: streams are taken from them, scaled, and left with little room."""

from __future__ import annotations

from typing import Final

from refjs.types.rng import Rng
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.faults import LEADER, Decommission, Fault, HandOver, Kill, LostDisk, Move, Partition, Reconfigure, Replace
from sim.plans.actions import (
    Action,
    AddConsumer,
    AddStream,
    Contend,
    Inspect,
    KeyValue,
    Publish,
    RemovePeer,
    Scale,
    Work,
)
from sim.plans.plan import Plan
from sim.scenarios.drawn_fields import one
from sim.scenarios.scenario import Scenario
from sim.world.setup import Setup, server_name

_HEAL_MS: Final = 45_000
_END_MS: Final = 80_000
_SERVERS: Final = 5

_CLIENTS: Final[tuple[Action, ...]] = (
    AddStream(0),
    AddConsumer(0, config={"ack_wait": 4_000_000_000}),
    AddStream(0, "KEYS", config={"max_msgs_per_subject": 5, "allow_rollup_hdrs": True, "discard": "new"}),
    Publish(0, "p1", 1_000, 200, padding=500),
    Work(0, "c1", work_ms=20, nak_one_in=9),
    Contend(0, "k1", 1_000, stream="KEYS"),
    KeyValue(0, "k2", 1_000, stream="KEYS"),
    Inspect(0, "i1"),
)


def maintenance() -> Scenario:
    """Return the scenario."""
    question = "Streams move off servers that are replaced, and others get little room: is anything lost on the way?"
    return Scenario("maintenance", question, JetStreamCluster, _plan, _CLIENTS, setup=Setup(servers=_SERVERS))


def replacement() -> Scenario:
    """Return the scenario of machines that go for good, and of others that come under new names."""
    question = "Machines die or are retired, and others join under new names: do streams get their replicas back?"
    return Scenario("replacement", question, JetStreamCluster, _replacing, _CLIENTS)


def _replacing(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Replace one machine that has died, or all as planned; meanwhile leaders change, and the first new one fails."""
    at, new = rng.between(12_000, 16_000), server_name(len(servers) + 1)
    faults: list[Fault] = [Replace(at, rng.between(500, 12_000), one(rng, (LEADER, *servers)), rng.below(12_000))]
    if rng.below(3) == 0:
        faults = [Decommission(at + 8_000 * number, 20_000, name) for number, name in enumerate(servers)]
    for _ in range(rng.below(5)):
        when, lasting, server = at + rng.below(16_000), rng.between(500, 6_000), one(rng, (LEADER, new, *servers))
        kinds: tuple[Fault, ...] = (
            Kill(when, lasting, server),
            Partition(when, lasting, (server,)),
            HandOver(when, 0),
            Move(when, rng.below(50), one(rng, ("ORDERS", "KEYS")), server, cancel=rng.below(2) == 0),
        )
        faults.append(one(rng, kinds))
    return Plan(_HEAL_MS, _END_MS, tuple(faults))


def _plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Take the stream from one server after the other; each is down or emptied soon afterwards, or has little room."""
    faults: list[Fault] = []
    orders: list[Action] = []
    at = 14_000
    while at < _HEAL_MS - 8_000:
        server = servers[rng.below(len(servers))]
        orders.append(RemovePeer(at, server, ("ORDERS", "KEYS")[rng.below(2)]))
        after, lasting = at + rng.between(0, 5_000), rng.between(1_000, 6_000)
        kinds: tuple[Fault, ...] = (
            Kill(after, lasting, server),
            Partition(after, lasting, (LEADER,)),
            Reconfigure(after, 2 * lasting, servers, 30_000),
            LostDisk(after, lasting, servers[0]),
        )
        faults.append(kinds[rng.below(len(kinds))])
        at += rng.between(4_000, 9_000)
    orders.append(Scale(rng.between(20_000, 40_000), 3 + 2 * rng.below(2)))
    return Plan(_HEAL_MS, _END_MS, tuple(faults), clients=(*_CLIENTS, *orders))
