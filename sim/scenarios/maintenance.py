"""Scenarios that replace and reconfigure servers, move and scale streams, and lower storage limits.

This module also generates the operator actions of fuzzed plans (``with_operator_actions``).
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.faults import (
    LEADER,
    Decommission,
    Fault,
    Grow,
    HandOver,
    Kill,
    LostDisk,
    Move,
    Partition,
    Quota,
    Reconfigure,
    Replace,
)
from sim.faults.machines import max_added_servers
from sim.faults.targets import Operation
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
    Update,
    Work,
)
from sim.plans.plan import Plan
from sim.scenarios.field_generator import Scope, generate_fault_or_action, random_log_uniform, shuffled
from sim.scenarios.scenario import Scenario
from sim.scenarios.survivable_faults import assess_survivability
from sim.world.choices import pick_one
from sim.world.setup import Setup, server_name

_HEAL_MS: Final = 45_000
_END_MS: Final = 80_000
_SERVERS: Final = 5
_STABLE_MS: Final = 13_000
"""How long a run continues after faults are healed if servers have joined the cluster.

Adding a server to a Raft group takes several steps, so a run with new servers needs extra time.
"""
_EMPTIED_MS: Final = 6_000
"""The time needed to decommission a server if no other fault interferes."""
_JOINING_MAX: Final = 3
_REPLICAS: Final = 3
_KINDS: Final[tuple[type[Fault], ...]] = (
    Replace,
    Replace,
    Decommission,
    Grow,
    Move,
    Move,
    HandOver,
    Quota,
    Reconfigure,
)
_OF_ONE: Final[tuple[type[Fault], ...]] = (Quota, Reconfigure)
"""The operator actions that apply to a standalone server."""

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
    """Return the scenario that moves streams between servers and lowers storage limits."""
    question = "Streams are moved between servers, and storage limits are lowered. Are any messages lost?"
    return Scenario(
        "maintenance", question, JetStreamCluster, _generate_peer_removal_plan, _CLIENTS, setup=Setup(servers=_SERVERS)
    )


def replacement() -> Scenario:
    """Return the scenario that permanently replaces servers with new servers under different names."""
    question = "Servers fail or are decommissioned, and new servers join. Do streams regain all their replicas?"
    return Scenario("replacement", question, JetStreamCluster, _generate_replacement_plan, _CLIENTS)


def _generate_replacement_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate a plan that replaces one failed server or decommissions every server.

    While servers are being replaced, the plan may also change leaders and make the first new server fail.
    """
    at, new = rng.between(12_000, 16_000), server_name(len(servers) + 1)
    faults: list[Fault] = [Replace(at, rng.between(500, 12_000), pick_one(rng, (LEADER, *servers)), rng.below(12_000))]
    if rng.below(3) == 0:
        faults = [Decommission(at + 8_000 * number, 20_000, name) for number, name in enumerate(servers)]
    for _ in range(rng.below(5)):
        when, lasting, server = at + rng.below(16_000), rng.between(500, 6_000), pick_one(rng, (LEADER, new, *servers))
        kinds: tuple[Fault, ...] = (
            Kill(when, lasting, server),
            Partition(when, lasting, (server,)),
            HandOver(when, 0),
            Move(when, rng.below(50), pick_one(rng, ("ORDERS", "KEYS")), server, cancel=rng.below(2) == 0),
        )
        faults.append(pick_one(rng, kinds))
    return Plan(_HEAL_MS, _END_MS, tuple(faults))


def _generate_peer_removal_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate a plan that repeatedly removes a stream's peer and injects a fault soon afterwards."""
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


def with_catch_up_time(plan: Plan) -> Plan:
    """Extend the plan so that newly joined servers have time to receive their streams."""
    return replace(plan, end_ms=max(plan.end_ms, plan.heal_ms + _STABLE_MS)) if max_added_servers(plan.faults) else plan


def can_run_operator_actions(plan: Plan) -> bool:
    """Return whether the plan has enough servers and lasts long enough for its operator actions."""
    if (plan.setup or Setup()).servers == 1:
        return not any(isinstance(fault, Operation) for fault in plan.faults)
    return max_added_servers(plan.faults) <= _JOINING_MAX and with_catch_up_time(plan) == plan


def with_operator_actions(rng: Rng, plan: Plan, scope_of: Callable[[Plan], Scope]) -> Plan:
    """Extend a fault-free plan with operator actions that change servers, stream placement and limits."""
    setup = plan.setup or Setup()
    if setup.servers == 1:
        return _add_fault_and_postpone_healing(
            plan, generate_fault_or_action(rng, pick_one(rng, _OF_ONE), scope_of(plan))
        )
    plan = _make_some_consumers_r1(rng, plan)
    for _ in range(random_log_uniform(rng, 4)):
        more = _add_fault_and_postpone_healing(
            plan, generate_fault_or_action(rng, pick_one(rng, _KINDS), scope_of(plan))
        )
        if can_run_operator_actions(more) and assess_survivability(more, setup).survivable:
            plan = more
    return _add_peer_removals_and_tags(rng, plan, scope_of(plan)) if len(plan.server_names) > _REPLICAS else plan


def _add_fault_and_postpone_healing(plan: Plan, fault: Fault) -> Plan:
    """Add a fault to the plan, and postpone healing if the fault needs more time."""
    if isinstance(fault, Decommission):
        fault = replace(fault, lasting_ms=fault.lasting_ms + _EMPTIED_MS)
    later = max(0, fault.at_ms + _EMPTIED_MS - plan.heal_ms) if max_added_servers([fault]) else 0
    plan = replace(plan, heal_ms=plan.heal_ms + later, end_ms=plan.end_ms + later)
    return with_catch_up_time(replace(plan, faults=(*plan.faults, fault)))


def _make_some_consumers_r1(rng: Rng, plan: Plan) -> Plan:
    """Give some consumers a single replica, which is allowed only on streams with limits retention."""
    actions = list(plan.clients or ())
    keeping = {each.stream for each in actions if isinstance(each, AddStream) and "retention" not in each.config}
    for at, action in enumerate(actions):
        if isinstance(action, AddConsumer) and action.stream in keeping and rng.below(3) == 0:
            actions[at] = replace(action, config=action.config | {"num_replicas": 1})
    return replace(plan, clients=tuple(actions))


def _add_peer_removals_and_tags(rng: Rng, plan: Plan, scope: Scope) -> Plan:
    """Add peer removals to the plan. If the initial cluster is large enough, also place streams by tag."""
    setup, stream = plan.setup or Setup(), pick_one(rng, scope.streams)
    times = sorted(rng.between(scope.from_ms, scope.until_ms) for _ in range(2))
    added = [each for each in plan.clients or () if isinstance(each, AddStream) and each.stream == stream]
    orders: list[Action] = [RemovePeer(at, pick_one(rng, plan.server_names), stream) for at in times if rng.below(2)]
    if setup.servers > _REPLICAS and all(each.replicas <= _REPLICAS for each in added) and rng.below(2):
        first, second, both, *others = shuffled(rng, setup.server_names)
        tags: dict[str, tuple[str, ...]] = {first: ("old",), second: ("old",), both: ("old", "new")}
        tags |= dict.fromkeys(others, ("new",))
        tags |= {server_name(setup.servers + more): ("old", "new") for more in range(1, _JOINING_MAX + 1)}
        setup = replace(setup, tags=tags)
        orders += [
            Update(at, {"placement": {"tags": [tag]}}, stream) for at, tag in zip(times, tags[both], strict=True)
        ]
    return replace(plan, clients=(*(plan.clients or ()), *orders), setup=setup)
