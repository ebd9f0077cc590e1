"""A realistic workload in which clients nak, terminate and ignore messages, miss pull statuses, and request info.

While the clients work, administrators purge and update streams, delete messages and pause consumers. Servers are also
killed, lose power or are partitioned.
"""

from typing import Final

from refjs.core.types.rng import Rng
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.faults import LEADER, Fault, Kill, Partition, PowerFailure
from sim.plans.actions import (
    Action,
    AddConsumer,
    AddStream,
    DeleteMessages,
    Inspect,
    PauseConsumer,
    Publish,
    Purge,
    Update,
    Work,
)
from sim.plans.plan import Plan
from sim.scenarios.scenario import Scenario

_FIRST_MS: Final = 12_000
_HEAL_MS: Final = 40_000
_END_MS: Final = 75_000
_WAIT: Final[dict[str, object]] = {"ack_wait": 4_000_000_000}
_PUSHED: Final[dict[str, object]] = {"deliver_subject": "out.orders", "deliver_group": "clerks"}

_CLIENTS: Final[tuple[Action, ...]] = (
    AddStream(0),
    AddConsumer(0, config=_WAIT),
    AddConsumer(0, consumer="pushed", config=_WAIT | _PUSHED),
    AddConsumer(0, consumer="idle"),
    AddStream(0, "TASKS", config={"retention": "workqueue"}),
    AddConsumer(0, "TASKS", config=_WAIT | {"max_ack_pending": 8}),
    Publish(0, "p1", 1_000, 250),
    Publish(0, "p2", 1_000, 250, stream="TASKS"),
    Work(0, "c1", work_ms=40, nak_one_in=7, nak_delay_ms=3_000, term_one_in=11, forget_one_in=13),
    Work(0, "c2", work_ms=40, nak_one_in=5, is_deaf=True),
    Work(0, "c3", consumer="pushed", nak_one_in=9, nak_delay_ms=2_000),
    Work(0, "c4", consumer="pushed", forget_one_in=17),
    Work(0, "c5", batch=3, work_ms=2_500, progress_ms=1_000, stream="TASKS"),
    Work(0, "c6", work_ms=20, nak_one_in=6, term_one_in=10, stream="TASKS"),
    Inspect(0, "i1"),
    Inspect(0, "i2", stream="TASKS"),
    DeleteMessages(18_000, 20, 8, 3),
    PauseConsumer(22_000, 6_000),
    Purge(26_000, keep=10),
    Update(30_000, {"max_msgs": 500}),
    DeleteMessages(60_000, 150, 4, 5),
    Purge(62_000, "TASKS"),
)


def mixed_workload() -> Scenario:
    """Return the scenario that mixes client and administrator activity with server faults."""
    question = (
        "Clients nak and terminate messages while administrators purge, update and pause. Do counts stay correct?"
    )
    return Scenario("mixed_workload", question, JetStreamCluster, _generate_plan, _CLIENTS)


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    faults: list[Fault] = []
    at = _FIRST_MS
    while at < _HEAL_MS:
        lasting, server = rng.between(1_000, 9_000), (LEADER, *servers)[rng.below(len(servers) + 1)]
        kinds: tuple[Fault, ...] = (
            Kill(at, lasting, server),
            PowerFailure(at, lasting, (server,)),
            Partition(at, lasting, (server,), clients=rng.below(2) == 0),
        )
        faults.append(kinds[rng.below(len(kinds))])
        at += rng.between(5_000, 11_000)
    return Plan(_HEAL_MS, _END_MS, tuple(faults))
