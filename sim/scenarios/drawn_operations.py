"""Draws what operators do beside the faults of a run, and tells which plans have the servers and the time for it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from refjs.types.rng import Rng
from sim.faults import Decommission, Fault, Grow, HandOver, Move, Quota, Reconfigure, Replace
from sim.faults.machines import newcomers
from sim.faults.targets import Operation
from sim.plans.actions import Action, AddConsumer, AddStream, RemovePeer, Update
from sim.plans.plan import Plan
from sim.scenarios.drawn_fields import Scope, any_size, drawn, one, shuffled
from sim.scenarios.survivable_faults import survivable
from sim.world.setup import Setup, server_name

SETTLED_MS: Final = 13_000
"""How long after the heal a run goes on in which servers have joined: they are taken in step by step."""
_EMPTIED_MS: Final = 6_000
"""How long it takes until a server that is decommissioned is gone, where nothing is in the way."""
_NEWCOMERS_MAX: Final = 3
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
"""What can be done to a server that is alone."""


def with_time(plan: Plan) -> Plan:
    """Return the plan with an end by which servers that have joined have got their streams."""
    return replace(plan, end_ms=max(plan.end_ms, plan.heal_ms + SETTLED_MS)) if newcomers(plan.faults) else plan


def can_be_operated(plan: Plan) -> bool:
    """Tell whether there is a cluster for what operators do in a plan, and time for it to come to an end."""
    if (plan.setup or Setup()).servers == 1:
        return not any(isinstance(fault, Operation) for fault in plan.faults)
    return newcomers(plan.faults) <= _NEWCOMERS_MAX and with_time(plan) == plan


def with_operator(rng: Rng, plan: Plan, scope_of: Callable[[Plan], Scope]) -> Plan:
    """Return a plan that has no faults yet with an operator who changes machines, places and limits."""
    setup = plan.setup or Setup()
    if setup.servers == 1:
        return _with(plan, drawn(rng, one(rng, _OF_ONE), scope_of(plan)))
    plan = _with_own_replicas(rng, plan)
    for _ in range(any_size(rng, 4)):
        more = _with(plan, drawn(rng, one(rng, _KINDS), scope_of(plan)))
        if can_be_operated(more) and survivable(more, setup).survivable:
            plan = more
    return _with_places(rng, plan, scope_of(plan)) if len(plan.server_names) > _REPLICAS else plan


def _with(plan: Plan, fault: Fault) -> Plan:
    """Return the plan with one more fault, and with the time that it needs before the heal."""
    if isinstance(fault, Decommission):
        fault = replace(fault, lasting_ms=fault.lasting_ms + _EMPTIED_MS)
    later = max(0, fault.at_ms + _EMPTIED_MS - plan.heal_ms) if newcomers([fault]) else 0
    plan = replace(plan, heal_ms=plan.heal_ms + later, end_ms=plan.end_ms + later)
    return with_time(replace(plan, faults=(*plan.faults, fault)))


def _with_own_replicas(rng: Rng, plan: Plan) -> Plan:
    """Let consumers ask for one replica now and then; of streams that forget what is acknowledged they may not."""
    actions = list(plan.clients or ())
    keeping = {each.stream for each in actions if isinstance(each, AddStream) and "retention" not in each.config}
    for at, action in enumerate(actions):
        if isinstance(action, AddConsumer) and action.stream in keeping and rng.below(3) == 0:
            actions[at] = replace(action, config=action.config | {"num_replicas": 1})
    return replace(plan, clients=tuple(actions))


def _with_places(rng: Rng, plan: Plan, scope: Scope) -> Plan:
    """Return the plan with a stream that is taken from a server, or placed by tags where there are enough founders."""
    setup, stream = plan.setup or Setup(), one(rng, scope.streams)
    times = sorted(rng.between(scope.from_ms, scope.until_ms) for _ in range(2))
    added = [each for each in plan.clients or () if isinstance(each, AddStream) and each.stream == stream]
    orders: list[Action] = [RemovePeer(at, one(rng, plan.server_names), stream) for at in times if rng.below(2)]
    if setup.servers > _REPLICAS and all(each.replicas <= _REPLICAS for each in added) and rng.below(2):
        first, second, both, *others = shuffled(rng, setup.server_names)
        tags: dict[str, tuple[str, ...]] = {first: ("old",), second: ("old",), both: ("old", "new")}
        tags |= dict.fromkeys(others, ("new",))
        tags |= {server_name(setup.servers + more): ("old", "new") for more in range(1, _NEWCOMERS_MAX + 1)}
        setup = replace(setup, tags=tags)
        orders += [
            Update(at, {"placement": {"tags": [tag]}}, stream) for at, tag in zip(times, tags[both], strict=True)
        ]
    return replace(plan, clients=(*(plan.clients or ()), *orders), setup=setup)
