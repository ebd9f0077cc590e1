"""A scenario with one stream for each retention policy: work queue, interest and limits.

Each stream has its own publisher and workers. While servers are killed and partitioned, one consumer is paused and the
limits stream is purged.
"""

from typing import Final

from refjs.core.types.rng import Rng
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.faults import Fault, Kill, Partition
from sim.plans.actions import Action, AddConsumer, AddStream, Ask, Publish, Pull
from sim.plans.plan import Plan
from sim.scenarios.scenario import Scenario

_FIRST_MS: Final = 12_000
_HEAL_MS: Final = 45_000
_END_MS: Final = 80_000
_WAIT: Final[dict[str, object]] = {"ack_wait": 5_000_000_000}

_CLIENTS: Final[tuple[Action, ...]] = (
    AddStream(0, "JOBS", config={"retention": "workqueue"}),
    AddConsumer(0, "JOBS", "worker", _WAIT),
    AddStream(0, "NEWS", config={"retention": "interest"}),
    AddConsumer(0, "NEWS", "reader", _WAIT),
    AddConsumer(0, "NEWS", "clerk", _WAIT | {"max_ack_pending": 5}),
    AddStream(0, "RECENT", config={"max_msgs": 40}),
    AddConsumer(10_000, "RECENT", "late", _WAIT | {"deliver_policy": "new"}),
    Publish(0, "p1", 1_000, 300, stream="JOBS"),
    Publish(0, "p2", 1_000, 300, stream="NEWS"),
    Publish(0, "p3", 1_000, 300, stream="RECENT"),
    Pull(0, "c1", stream="JOBS", consumer="worker"),
    Pull(0, "c2", stream="JOBS", consumer="worker"),
    Pull(0, "c3", stream="NEWS", consumer="reader"),
    Pull(0, "c4", work_ms=30, stream="NEWS", consumer="clerk"),
    Pull(0, "c5", stream="RECENT", consumer="late"),
    Ask(20_000, "CONSUMER.PAUSE.NEWS.reader", {"pause_until": "2026-01-01T00:00:50Z"}),
    Ask(30_000, "STREAM.PURGE.RECENT"),
    Ask(70_000, "STREAM.PURGE.RECENT"),
    Ask(40_000, "CONSUMER.PAUSE.NEWS.reader"),
)


def retention() -> Scenario:
    """Return the scenario that tests the three retention policies under server faults."""
    question = "Do work queue, interest and limits retention remove exactly the right messages on every replica?"
    return Scenario("retention", question, JetStreamCluster, _generate_plan, _CLIENTS)


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    faults: list[Fault] = []
    at = _FIRST_MS
    while at < _HEAL_MS:
        server, lasting = servers[rng.below(len(servers))], rng.between(1_000, 8_000)
        faults.append(Kill(at, lasting, server) if rng.below(2) else Partition(at, lasting, (server,)))
        at += rng.between(5_000, 12_000)
    return Plan(_HEAL_MS, _END_MS, tuple(faults))
