"""The ``workloads`` scenario, which runs the fixed workloads of other scenarios with random faults.

Another scenario tests its workload only against the faults that it was written for. A bug that needs the same workload
and a different fault stays hidden there. This scenario therefore draws the workload and the faults independently.

The workloads run eight times as fast as in their own scenarios, like the servers' timeouts. Some plans also get large
atomic batches, or consumers with an ``inactive_threshold``. A change in the order of the draws changes every plan.
"""

import math
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from msgspec.structs import asdict, replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.plans.actions import Action, AddConsumer, AddStream, Burst, Contend, KeyValue, Publish, Pull, Work
from sim.plans.plan import Plan
from sim.scenarios.drawn_sizes import with_drawn_sizes_and_payloads
from sim.scenarios.plan_generator import BEGIN_MS, QUIET_MS, SNAPSHOTS, with_changing_leaders, with_random_fault
from sim.scenarios.scenario import Scenario
from sim.world.choices import pick_one
from sim.world.setup import Setup

_SPEEDUP: Final = 8
"""The factor by which the clients' times and the servers' timeouts shrink, so that a short run has many elections."""
_ACTIVE_MS: Final = 5_000
"""The time for which clients write and faults occur."""
_WRITES_MAX: Final = 150
"""The most messages that one action writes, which keeps a run cheap."""
_SERVERS_MIN: Final = 3
"""The smallest cluster that survives the loss of a server."""
_RANDOM_FAULTS_MAX: Final = 3
_INACTIVE_MS: Final = 25_000
"""An ``inactive_threshold`` that is longer than the faults and the recovery, so no polled consumer may expire."""
_BATCH_COUNT: Final = 3
_BATCH_SIZES: Final = (40, 300)
_MESSAGE_BYTES: Final = 120
"""The approximate stored size of a message in an atomic batch."""

_LARGE_BATCHES_ONE_IN: Final = 3
"""Large batches add up to 900 messages to a run, so most plans have none."""
_SINGLE_WRITE_ONE_IN: Final = 2
"""A server processes a batch in one step if it arrives in a single write. Otherwise, a fault can interrupt it."""
_ROUTES_END_ONE_IN: Final = 2
"""Peers detect a terminated server either at once, because its routes close, or after a timeout. Both need testing."""
_RANDOM_FAULTS_ONLY_ONE_IN: Final = 2
"""Repeated leader changes expose stale state in a former leader, but they leave no leader in office for long."""
_INACTIVE_THRESHOLDS_ONE_IN: Final = 4
"""Waiting for the threshold lengthens a run by ``_INACTIVE_MS``, so few plans do it."""


def workloads(scenarios: Iterable[Scenario]) -> Scenario:
    """Return the scenario that draws the workload of any of ``scenarios`` that has a fixed JetStream workload."""
    choices: list[tuple[Action, ...]] = []
    for each in scenarios:
        if each.clients not in choices and any(isinstance(action, AddStream) for action in each.clients):
            choices.append(each.clients)
    return Scenario(
        "workloads",
        "The workload of another scenario meets random faults and large batches. Do all properties hold?",
        JetStreamCluster,
        partial(_generate_plan, choices),
        clients=(),
        draw_sizes=with_drawn_sizes_and_payloads,
    )


def _generate_plan(choices: Sequence[tuple[Action, ...]], rng: Rng, servers: tuple[str, ...]) -> Plan:
    del servers  # The workload decides how many servers the plan needs.
    clients = _generate_clients(rng, choices)
    heal_ms = BEGIN_MS + _ACTIVE_MS
    plan = Plan(heal_ms, heal_ms + QUIET_MS, (), clients, _generate_setup(rng, clients))
    plan = _add_faults(rng, plan)
    if _draw_one_in(rng, _INACTIVE_THRESHOLDS_ONE_IN):
        plan = _add_inactive_thresholds(plan)
    return plan


def _draw_one_in(rng: Rng, outcomes: int) -> bool:
    """Return True with the probability ``1 / outcomes``."""
    return rng.below(outcomes) == 0


def _generate_clients(rng: Rng, choices: Sequence[tuple[Action, ...]]) -> tuple[Action, ...]:
    """Draw one of the workloads, accelerate it, and sometimes add large batches."""
    weighted: list[tuple[Action, ...]] = []
    for workload in choices:
        # A workload with more kinds of action is drawn more often, because it has more ways to fail.
        kinds = {type(action) for action in workload}
        weighted += [workload] * len(kinds)
    clients = tuple(_accelerate_action(rng, action) for action in pick_one(rng, weighted))
    if _draw_one_in(rng, _LARGE_BATCHES_ONE_IN):
        clients += _generate_large_batches(rng)
    return clients


def _generate_setup(rng: Rng, clients: Sequence[Action]) -> Setup:
    """Generate a cluster that has enough servers for every stream of ``clients``."""
    replicas = max(action.replicas for action in clients if isinstance(action, AddStream))
    return Setup(
        servers=max(_SERVERS_MIN, replicas),
        quicker=_SPEEDUP,
        snapshot_entries=pick_one(rng, SNAPSHOTS),
        routes_end=_draw_one_in(rng, _ROUTES_END_ONE_IN),
    )


def _add_faults(rng: Rng, plan: Plan) -> Plan:
    """Add random faults, repeated leader changes, or both. No plan stays without faults."""
    for _ in range(rng.between(0, _RANDOM_FAULTS_MAX)):
        plan = with_random_fault(rng, plan)
    if plan.faults and _draw_one_in(rng, _RANDOM_FAULTS_ONLY_ONE_IN):
        return plan
    return with_changing_leaders(rng, plan)


def _accelerate_action(rng: Rng, action: Action) -> Action:
    """Divide the times of an action by ``_SPEEDUP``, and limit the number of its writes."""
    # Rounding up keeps a short interval from becoming zero.
    times = {name: math.ceil(value / _SPEEDUP) for name, value in asdict(action).items() if name.endswith("_ms")}
    times["at_ms"] += BEGIN_MS
    action = replace(action, **times)
    if isinstance(action, AddConsumer) and isinstance(wait := action.config.get("ack_wait"), int):
        return replace(action, config=action.config | {"ack_wait": wait // _SPEEDUP})
    if isinstance(action, Contend | KeyValue):
        # Writers with long pauses drift apart, and then rarely update the same revision.
        return replace(action, count=min(action.count, _WRITES_MAX), every_ms=rng.between(1, action.every_ms // 2 + 1))
    if isinstance(action, Publish | Burst):
        messages_per_write = action.size if isinstance(action, Burst) else 1
        count = min(action.count, _WRITES_MAX // messages_per_write)
        # The remaining writes are spread out, so that late faults also meet traffic.
        return replace(action, count=count, every_ms=max(action.every_ms, _ACTIVE_MS // count))
    return action


def _generate_large_batches(rng: Rng) -> tuple[Action, ...]:
    """Generate a stream and large atomic batches. If the stream has a limit, a batch crosses that limit."""
    size = pick_one(rng, _BATCH_SIZES)
    # The limit lies between the middle of the first batch and the middle of the last.
    room = rng.between(size // 2, _BATCH_COUNT * size - size // 2)
    limits: tuple[dict[str, object], ...] = (
        {},
        {"max_msgs": room},
        {"max_msgs_per_subject": room},
        {"max_msgs": room, "discard": "new"},
        {"max_bytes": room * _MESSAGE_BYTES, "discard": "new"},
    )
    stream = AddStream(BEGIN_MS, "BATCHES", config={"allow_atomic": True} | pick_one(rng, limits))
    every_ms = _ACTIVE_MS // (_BATCH_COUNT + 1)
    together = _draw_one_in(rng, _SINGLE_WRITE_ONE_IN)
    batches = Burst(BEGIN_MS, "large", _BATCH_COUNT, every_ms, size, atomic=True, stream="BATCHES", together=together)
    return stream, batches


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
