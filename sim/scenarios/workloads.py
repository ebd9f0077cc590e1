"""The ``workloads`` scenario, which runs the fixed workloads of other scenarios with random faults.

The workloads run eight times as fast as in their own scenarios, like the servers' timeouts. Some plans also get large
atomic batches, or consumers with an ``inactive_threshold``.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from msgspec.structs import asdict, replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.plans.actions import Action, AddConsumer, AddStream, Burst, Contend, KeyValue, Publish, Pull, Work
from sim.plans.plan import Plan
from sim.scenarios.field_generator import pick_one
from sim.scenarios.plan_generator import BEGIN_MS, QUIET_MS, SNAPSHOTS, with_changing_leaders, with_random_fault
from sim.scenarios.scenario import Scenario
from sim.world.setup import Setup

_QUICKER: Final = 8
_ACTIVE_MS: Final = 5_000
"""The time for which clients write and faults occur."""
_WRITES_MAX: Final = 150
_INACTIVE_MS: Final = 25_000
"""An ``inactive_threshold`` that is longer than the faults and the recovery, so no polled consumer may expire."""
_BATCH_SIZES: Final = (40, 300)
_MESSAGE_BYTES: Final = 120
"""The approximate stored size of a message in an atomic batch."""


def workloads(scenarios: Iterable[Scenario]) -> Scenario:
    """Return the scenario that draws the workload of any of ``scenarios`` that has a fixed JetStream workload."""
    choices: list[tuple[Action, ...]] = []
    for each in scenarios:
        if each.clients not in choices and any(isinstance(action, AddStream) for action in each.clients):
            choices.append(each.clients)
    return Scenario(
        "workloads",
        "The workload of another scenario meets random faults and large batches. Do all properties hold?",
        partial(JetStreamCluster, as_served=True),
        partial(_generate_plan, choices),
        clients=(),
    )


def _generate_plan(choices: Sequence[tuple[Action, ...]], rng: Rng, servers: tuple[str, ...]) -> Plan:
    del servers
    # A workload with more kinds of action is drawn more often, because it has more ways to fail.
    chosen = pick_one(rng, [each for each in choices for _ in {type(action) for action in each}])
    clients = (
        *(_accelerate_action(rng, each) for each in chosen),
        *(_generate_large_batches(rng) if rng.below(3) == 0 else ()),
    )
    count = max(3, *(action.replicas for action in clients if isinstance(action, AddStream)))
    setup = Setup(count, quicker=_QUICKER, snapshot_entries=pick_one(rng, SNAPSHOTS), routes_end=rng.below(2) == 0)
    plan = Plan(BEGIN_MS + _ACTIVE_MS, BEGIN_MS + _ACTIVE_MS + QUIET_MS, (), clients, setup)
    for _ in range(rng.below(4)):
        plan = with_random_fault(rng, plan)
    if not plan.faults or rng.below(2):
        plan = with_changing_leaders(rng, plan)
    return _add_inactive_thresholds(plan) if rng.below(4) == 0 else plan


def _accelerate_action(rng: Rng, action: Action) -> Action:
    """Divide the times of an action by ``_QUICKER``, and limit the number of its writes."""
    times = {name: -(-value // _QUICKER) for name, value in asdict(action).items() if name.endswith("_ms")}
    action = replace(action, **times | {"at_ms": BEGIN_MS + times["at_ms"]})
    if isinstance(action, AddConsumer) and isinstance(wait := action.config.get("ack_wait"), int):
        return replace(action, config=action.config | {"ack_wait": wait // _QUICKER})
    if isinstance(action, Contend | KeyValue):
        # Writers with long pauses drift apart, and then rarely update the same revision.
        return replace(action, count=min(action.count, _WRITES_MAX), every_ms=rng.between(1, action.every_ms // 2 + 1))
    if isinstance(action, Publish | Burst):
        count = min(action.count, _WRITES_MAX // (action.size if isinstance(action, Burst) else 1))
        return replace(action, count=count, every_ms=max(action.every_ms, _ACTIVE_MS // count))
    return action


def _generate_large_batches(rng: Rng) -> tuple[Action, ...]:
    """Generate a stream and three large atomic batches. If the stream has a limit, a batch crosses that limit."""
    size = pick_one(rng, _BATCH_SIZES)
    room = rng.between(size // 2, 5 * size // 2)
    limits: tuple[dict[str, object], ...] = (
        {},
        {"max_msgs": room},
        {"max_msgs_per_subject": room},
        {"max_msgs": room, "discard": "new"},
        {"max_bytes": room * _MESSAGE_BYTES, "discard": "new"},
    )
    return (
        AddStream(BEGIN_MS, "BATCHES", config={"allow_atomic": True} | pick_one(rng, limits)),
        Burst(BEGIN_MS, "large", 3, _ACTIVE_MS // 4, size, atomic=True, stream="BATCHES", together=rng.below(2) == 0),
    )


def _add_inactive_thresholds(plan: Plan) -> Plan:
    """Give each polled consumer an ``inactive_threshold``, and delay the writes and faults until it has passed once."""
    actions = plan.clients or ()
    polled = {(each.stream, each.consumer) for each in actions if isinstance(each, Pull | Work)}
    if not polled:
        return plan
    clients: list[Action] = []
    for each in actions:
        is_polled = isinstance(each, AddConsumer) and (each.stream, each.consumer) in polled
        if isinstance(each, AddConsumer) and is_polled and "deliver_subject" not in each.config:
            clients.append(replace(each, config=each.config | {"inactive_threshold": _INACTIVE_MS * MILLISECOND}))
        elif isinstance(each, AddStream | AddConsumer | Pull | Work):
            clients.append(each)
        else:
            clients.append(replace(each, at_ms=each.at_ms + _INACTIVE_MS))
    faults = tuple(replace(fault, at_ms=fault.at_ms + _INACTIVE_MS) for fault in plan.faults)
    return Plan(plan.heal_ms + _INACTIVE_MS, plan.end_ms + _INACTIVE_MS, faults, tuple(clients), plan.setup)
