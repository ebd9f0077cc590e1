"""Mutators that make small changes to a plan's faults, clients or configuration, or combine two plans."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from sim.faults import Fault
from sim.plans.actions import Action, AddConsumer, AddStream, Backup, Burst, Delete, Play
from sim.plans.plan import BadPlanError, Plan, check
from sim.scenarios.coincidences import with_timed_fault_pattern
from sim.scenarios.drawn_sizes import with_drawn_sizes
from sim.scenarios.field_generator import CannotGenerateError, random_log_uniform, regenerate_one_field
from sim.scenarios.fuzz import plan_with_traces
from sim.scenarios.plan_generator import (
    BEGIN_MS,
    SNAPSHOTS,
    is_feasible_and_survivable,
    plan_names_and_time_range,
    random_consumer_config,
    random_stream_config,
    with_event_triggered_fault,
    with_random_action,
    with_random_fault,
)
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import generate_plan
from sim.world.choices import pick_one
from sim.world.setup import Setup

type Mutator = Callable[[Rng, Plan, Plan], Plan]
"""A function that derives a new plan from an existing plan, optionally combining it with a second plan."""
FUZZ: Final = "fuzz"
CONFIGURATIONS: Final = "configurations"
SHARES: Final = {
    FUZZ: 8,
    CONFIGURATIONS: 40,
    "outages": 4,
    "raft_fuzz": 8,
    "traces": 32,
    "vectors": 1,
    "concurrent_admin": 8,
    "operator_mode": 3,
    "surveys": 3,
    "corruption": 2,
    "replacement": 1,
    "maintenance": 1,
    "workloads": 6,
    "deliveries": 3,
    "deliveries_standalone": 2,
    "long_operations": 3,
    "long_operations_standalone": 3,
}
"""The scenarios to fuzz, each with a weight that determines how often it is chosen.

Runs that replay a conformance trace are ten times as fast as the others. The scenarios that vary the configuration
therefore get most of the CPU time of generated plans.
"""
_ATTEMPTS: Final = 10
_SHIFT_MS: Final = 50


def generate_random_plan(rng: Rng, scenarios: Sequence[str]) -> Plan:
    """Generate a plan for one of ``scenarios``, weighted by ``SHARES``.

    If the generated plan runs several conformance traces, only one randomly chosen trace is kept.
    """
    name = pick_one(rng, [name for name in scenarios for _ in range(SHARES[name])])
    plan = generate_plan(scenario_named(name), rng.below(1 << 32))
    playing = _find_play_action(plan)
    return plan if playing is None else plan_with_traces(plan, (pick_one(rng, playing.scripts),))


def mutate_plan(rng: Rng, plan: Plan, other: Plan) -> Plan:
    """Return a random variation of ``plan`` for the same scenario."""
    playing = _find_play_action(plan)
    if playing is not None:
        from sim.traces.adaptation import cases_with_same_title  # noqa: PLC0415 - generating all cases takes seconds

        name = pick_one(rng, playing.scripts)
        name = name if rng.below(2) else pick_one(rng, cases_with_same_title(name))
        return plan_with_traces(generate_random_plan(rng, [plan.scenario]), (name,), playing.traces)
    if plan.scenario == FUZZ:
        return apply_mutators(rng, plan, other if other.scenario == FUZZ else plan)
    if plan.scenario == CONFIGURATIONS:
        return apply_mutators(rng, plan, other, _OF_FAULTS)
    plan = replace(plan, seed=rng.below(1 << 32), came_to=None)
    return replace(plan, faults=tuple(_delay_fault(rng, fault, plan.heal_ms) for fault in plan.faults))


def _find_play_action(plan: Plan) -> Play | None:
    return next((action for action in plan.clients or () if isinstance(action, Play)), None)


def _delay_fault(rng: Rng, fault: Fault, heal_ms: int) -> Fault:
    """Return the fault, delayed by a small random time."""
    return replace(fault, at_ms=min(fault.at_ms + random_log_uniform(rng, _SHIFT_MS) - 1, heal_ms))


def apply_mutators(rng: Rng, plan: Plan, other: Plan, mutators: Sequence[Mutator] = ()) -> Plan:
    """Apply up to three mutators to ``plan``, or generate a new plan if no attempt produces a valid plan.

    The mutated plan also gets a new seed, so the same faults run with different timing. By default, any mutator
    can be chosen.
    """
    for _ in range(_ATTEMPTS):
        new = replace(plan, seed=rng.below(1 << 32))
        for _ in range(rng.between(0, 3)):
            new = _drop_invalid_requests(pick_one(rng, mutators or _MUTATORS)(rng, new, other))
        with suppress(BadPlanError):
            check(new)
            if is_feasible_and_survivable(new):
                return new
    return generate_random_plan(rng, [plan.scenario or FUZZ])


def _drop_invalid_requests(plan: Plan) -> Plan:
    """Remove requests that the server would reject, namely disallowed atomic batches and backups of deleted streams."""
    deleted = {each.stream for each in plan.clients or () if isinstance(each, Delete) and not each.consumer}
    actions = [each for each in plan.clients or () if not (isinstance(each, Backup) and each.stream in deleted)]
    allowed = {each.stream for each in actions if isinstance(each, AddStream) and "allow_atomic" in each.config}
    plain = [replace(a, atomic=False) if isinstance(a, Burst) and a.stream not in allowed else a for a in actions]
    return replace(plan, clients=tuple(plain))


def _add_fault(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    return with_random_fault(rng, plan)


def _add_event_triggered_fault(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    return with_event_triggered_fault(rng, plan, BEGIN_MS)


def _add_timed_fault_pattern(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    return with_timed_fault_pattern(rng, plan)


def _remove_fault(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    at = rng.below(len(plan.faults) + 1)
    return replace(plan, faults=plan.faults[:at] + plan.faults[at + 1 :])


def _replace_fault(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    if not plan.faults:
        return with_random_fault(rng, plan)
    at = rng.below(len(plan.faults))
    with suppress(CannotGenerateError):
        return replace(
            plan,
            faults=(
                *plan.faults[:at],
                regenerate_one_field(rng, plan.faults[at], plan_names_and_time_range(plan)),
                *plan.faults[at + 1 :],
            ),
        )
    return plan


def _repeat_fault(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    if not plan.faults:
        return with_random_fault(rng, plan)
    fault = pick_one(rng, plan.faults)
    later = fault.at_ms + fault.lasting_ms + rng.below(1_500)
    return replace(plan, faults=(*plan.faults, replace(fault, at_ms=min(later, plan.heal_ms))))


def _use_faults_of_other_plan(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del rng
    return replace(plan, faults=other.faults)


def _add_action(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    return with_random_action(rng, plan)


def _remove_action(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    actions = plan.clients or ()
    at = rng.below(len(actions))
    if isinstance(actions[at], AddStream | AddConsumer):
        return plan
    return replace(plan, clients=actions[:at] + actions[at + 1 :])


def _mutate_action(rng: Rng, plan: Plan, other: Plan) -> Plan:
    """Mutate one client action, or the configuration of one stream or consumer."""
    del other
    actions = plan.clients or ()
    at = rng.below(len(actions))
    return replace(plan, clients=(*actions[:at], _regenerate_action(rng, actions[at], plan), *actions[at + 1 :]))


def _regenerate_action(rng: Rng, action: Action, plan: Plan) -> Action:
    match action:
        case AddStream():
            kept = {name: value for name, value in action.config.items() if name == "retention"}
            fresh = {name: value for name, value in random_stream_config(rng).items() if name != "retention"}
            return replace(action, config=kept | fresh)
        case AddConsumer():
            streams = [a for a in plan.clients or () if isinstance(a, AddStream) and a.stream == action.stream]
            return replace(action, config=random_consumer_config(rng, streams[0], action.consumer))
        case _:
            with suppress(CannotGenerateError):
                return regenerate_one_field(rng, action, plan_names_and_time_range(plan))
            return action


def _mutate_snapshot_interval(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    return replace(plan, setup=replace(plan.setup or Setup(), snapshot_entries=pick_one(rng, SNAPSHOTS)))


def _mutate_sizes(rng: Rng, plan: Plan, other: Plan) -> Plan:
    del other
    return with_drawn_sizes(rng, plan)


_OF_FAULTS: Final[tuple[Mutator, ...]] = (
    _add_timed_fault_pattern,
    _add_timed_fault_pattern,
    _add_event_triggered_fault,
    _add_fault,
    _remove_fault,
    _replace_fault,
    _mutate_snapshot_interval,
    _mutate_sizes,
)
"""The mutators that keep a plan's configurations, so that a rare configuration meets other faults."""
_MUTATORS: Final[tuple[Mutator, ...]] = (
    _add_fault,
    _add_fault,
    _add_event_triggered_fault,
    _add_event_triggered_fault,
    _add_timed_fault_pattern,
    _add_timed_fault_pattern,
    _remove_fault,
    _replace_fault,
    _replace_fault,
    _repeat_fault,
    _use_faults_of_other_plan,
    _add_action,
    _remove_action,
    _mutate_action,
    _mutate_action,
    _mutate_snapshot_interval,
    _mutate_sizes,
)
