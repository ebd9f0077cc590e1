"""Shrinks a failing plan to a shorter run with fewer faults and publishes that still fails in the same way.

A smaller plan is accepted if its run has the same verdict and violates the same property as the original run. The
shrinker first ends the run just after the violation, which makes later attempts cheap. The shrinker then removes whole
faults and client actions. If a trace fails, the shrinker keeps only that trace and then removes its steps and its
restarts, as long as the same field of the same response stays wrong.

Removing a fault or action changes the simulated network's later random choices. If a removal makes the failure
disappear, the shrinker retries the smaller plan with a few other seeds. Message counts and durations are reduced last,
because a plan with minimal counts and durations rarely still fails when the seed changes.
"""

from collections.abc import Callable, Collection, Generator, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Final, final

import msgspec
from msgspec.structs import replace

from refjs.search.shrinking import Pace, remove_parts
from refjs.support.bad_input import BadInputError
from sim.checkers.verdict import CheckResult, Kind
from sim.faults import Ambush
from sim.histories.records import Invoked, VectorPlayed
from sim.plans.actions import (
    Action,
    AddConsumer,
    AddStream,
    Burst,
    Contend,
    Converse,
    KeyValue,
    Play,
    Publish,
    client_names,
)
from sim.plans.plan import BadPlanError, Plan, with_small_sizes
from sim.scenarios.scenario import Run
from sim.world.setup import SizeGroup

SEEDS_TRIED: Final = 3
"""The number of seeds with which a smaller plan is tried before it is rejected."""
SHORTEST_MS: Final = 100
"""The minimum to which the shrinker reduces a duration."""
QUIET_MS: Final = 25_000
"""The recovery time that a shrunk plan keeps after its faults are healed.

The checkers cannot declare data lost until the servers have restarted and converged.
"""
AT_ONCE: Final = frozenset(
    {"core", "P1", "P2", "P5", "P6", "P7", "P8", "P9", "P10", "P13", "P14", "P15", "C1", "C2", "C3", "C5"}
    | {"C6", "C7", "C8", "C9", "C10", "C11", "W1", "W2", "M2", "M3", *(f"R{number}" for number in range(1, 11))}
)
"""The properties whose violations are detectable as soon as they occur, so that a run can end at the violation."""
_CUTS: Final = (1 / 16, 1 / 8, 1 / 4, 1 / 2, 3 / 4, 7 / 8)
"""The fractions of a run's length at which the shrinker tries to end the run, starting with the cheapest."""
_NEEDED_ON_NATS_SERVER: Final = ("ack_wait", "allow_atomic", "allow_rollup_hdrs", "deliver_subject", "deliver_group")
"""Without these settings, a plan's clients would be refused or would wait longer than the plan lasts."""

Runner = Callable[[Plan], Run]
Steps = Generator[Plan, Run | None]
"""A generator of smaller plans.

After yielding a plan, the generator receives the plan's run if the run reproduced the failure, and None otherwise.
"""
Part = tuple[str, int]
"""A removable part of a plan: ``fault``, ``action`` or the name of an action's setting, and its index."""
Writing = Publish | Contend | KeyValue | Burst


@final
@dataclass(frozen=True, slots=True)
class Failure:
    """The verdict and the violated property that shrinking must preserve."""

    kind: Kind
    property_id: str

    def is_reproduced_by(self, result: CheckResult) -> bool:
        """Return whether a check result has the same verdict and violates the same property."""
        violated = {verdict.property_id for verdict in result.verdicts if verdict.kind is self.kind}
        return result.kind is self.kind and self.property_id in violated

    @property
    def required_time_after_heal_ms(self) -> int:
        """How long a run must continue after faults are healed for the checkers to detect the failure."""
        return 1 if self.property_id in AT_ONCE else QUIET_MS


@final
@dataclass(frozen=True, slots=True)
class Progress:
    """The smallest failing run found so far, and the number of runs tried."""

    best: Run
    runs: int


class NothingToShrinkError(BadInputError):
    """The plan does not fail, so it cannot be shrunk. The error message is one sentence."""


def failure_to_preserve(result: CheckResult, prefer: str = "P3") -> Failure:
    """Return the failure to preserve while shrinking.

    If several properties are violated, the property named by ``prefer`` is chosen. The preferred property defaults to
    P3 (no lost messages), because data loss matters most to users.
    """
    kind = result.kind
    if kind is Kind.OK:
        raise NothingToShrinkError("the run has no violations, so there is nothing to shrink")
    violated = [verdict.property_id for verdict in result.verdicts if verdict.kind is kind]
    return Failure(kind, prefer if prefer in violated else violated[0])


def plan_size(plan: Plan) -> tuple[int, int, int, int]:
    """Return a plan's size as its numbers of faults, publishes and client actions, and its duration in milliseconds."""
    actions = plan.clients or ()
    lasting = sum(fault.lasting_ms for fault in plan.faults)
    return (
        len(plan.faults),
        sum(map(_max_publish_count, actions)),
        sum(max(1, len(_trace_or_vector_names(a))) for a in actions),
        plan.end_ms + lasting,
    )


def _measure_plan(plan: Plan) -> tuple[int, ...]:
    """Return a plan's size, followed by tie-breakers.

    They count the random restarts in traces, the traces that are played whole, the selected steps and restarts of the
    other traces, the configuration settings and event-triggered faults, and the groups of small sizes.
    """
    plays = [each for each in plan.clients or () if isinstance(each, Play)]
    configured = sum(len(each.config) for each in plan.clients or () if isinstance(each, AddStream | AddConsumer))
    return (
        *plan_size(plan),
        sum(each.restarts for each in plays),
        sum(not each.steps for each in plays),
        sum(len(each.steps) + len(each.restart_before) for each in plays),
        configured + sum(fault.times for fault in plan.faults if isinstance(fault, Ambush)),
        len(_get_small_sizes(plan)),
    )


def _max_publish_count(action: Action) -> int:
    """Return the maximum number of messages that an action publishes."""
    match action:
        case Publish() | Contend() | KeyValue():
            return action.count
        case Burst():
            return action.count * action.size
        case _:
            return 0


def _trace_or_vector_names(action: Action) -> tuple[str, ...]:
    """Return the names of the traces or conformance vectors that an action runs."""
    return action.scripts if isinstance(action, Play) else action.vectors if isinstance(action, Converse) else ()


def shrink(
    failing: Run, run: Runner, failure: Failure | None = None, *, is_over: Callable[[], bool] = lambda: False
) -> Iterator[Progress]:
    """Shrink a failing run, and yield the smallest failing plan after every attempt.

    The last value yielded is the final result. ``failure`` selects the violation to preserve. By default, the shrinker
    preserves data loss if the run lost data, and otherwise the first violation. The search stops early when ``is_over``
    returns true. Raises ``NothingToShrinkError`` if the run has no violation.
    """
    search = _Search(failing, run, failure or failure_to_preserve(failing.result), is_over)
    yield search.progress
    whole_ms = quiet_ms = failing.plan.end_ms - failing.plan.heal_ms
    if not failing.plan.is_real:  # With less time, a slow recovery of nats-server would pass for the failure.
        whole_ms = min(QUIET_MS, whole_ms)
        quiet_ms = min(search.failure.required_time_after_heal_ms, whole_ms)
    for steps, seeds in product((_OF_LINES, _OF_LINES + _OF_NUMBERS), (1, SEEDS_TRIED)):
        before: Plan | None = None
        while before != search.best.plan:
            before = search.best.plan
            for smaller in steps:
                yield from search.try_candidate_plans(smaller(search.best, quiet_ms), seeds)
    yield search.restore_recovery_time(whole_ms)


@final
class _Search:
    """Tracks the smallest failing run and the plans that have already been tried."""

    def __init__(self, failing: Run, run: Runner, failure: Failure, is_over: Callable[[], bool]) -> None:
        self.best: Run = failing
        self.failure: Final = failure
        self._run = run
        self._is_over = is_over
        self._tried: set[bytes] = set()

    @property
    def progress(self) -> Progress:
        return Progress(self.best, len(self._tried))

    def try_candidate_plans(self, steps: Steps, seeds: int) -> Iterator[Progress]:
        """Try each plan that ``steps`` yields, with up to ``seeds`` different seeds."""
        plan = next(steps, None)
        while plan is not None and not self._is_over():
            found: Run | None = None
            for attempt in range(seeds if _measure_plan(plan) < _measure_plan(self.best.plan) else 0):
                found = self._try_to_reproduce_failure(replace(plan, seed=(self.best.plan.seed or 0) + attempt))
                yield self.progress
                if found is not None:
                    break
            try:
                plan = steps.send(found)
            except StopIteration:
                return

    def restore_recovery_time(self, quiet_ms: int) -> Progress:
        """Restore the recovery time at the end of the shrunk plan.

        A plan that gives the servers no time to recover would report spurious violations, even after the bug is fixed.
        """
        plan = self.best.plan
        if plan.end_ms < plan.heal_ms + quiet_ms:
            outcome = self._run(replace(plan, end_ms=plan.heal_ms + quiet_ms))
            self.best = outcome if self.failure.is_reproduced_by(outcome.result) else self.best
        return self.progress

    def _try_to_reproduce_failure(self, plan: Plan) -> Run | None:
        """Run a plan unless it was already tried, and return the run if it reproduces the original failure."""
        key = msgspec.json.encode(plan)
        if key in self._tried:
            return None
        self._tried.add(key)
        try:
            outcome = self._run(plan)
        except BadPlanError:  # A remaining step depends on a step that was removed.
            return None
        if not self.failure.is_reproduced_by(outcome.result):
            return None
        # The steps that remain of a trace could get another wrong response for an unrelated reason.
        is_excerpt = any(isinstance(action, Play) and action.steps for action in plan.clients or ())
        if (
            is_excerpt
            and self.failure.property_id == "M5"
            and _list_wrong_responses(outcome) != _list_wrong_responses(self.best)
        ):
            return None
        self.best = outcome
        return outcome


def _try_earlier_end(best: Run, quiet_ms: int) -> Steps:
    """Try to end the run after 1/16 of its length, then 1/8, and so on, and start over after each success."""
    at = 0
    while at < len(_CUTS):
        plan = _truncate_plan(best.plan, int(best.plan.end_ms * _CUTS[at]), quiet_ms)
        smaller = (yield plan) if plan.end_ms < best.plan.end_ms else None
        best, at = (best, at + 1) if smaller is None else (smaller, 0)


def _truncate_plan(plan: Plan, at: int, quiet_ms: int) -> Plan:
    """Return a plan that heals by time ``at`` and omits the faults that start later."""
    heal = max(1, min(plan.heal_ms, at))
    return replace(
        plan,
        faults=tuple(
            replace(fault, lasting_ms=min(fault.lasting_ms, max(SHORTEST_MS, heal - fault.at_ms)))
            for fault in plan.faults
            if fault.at_ms < heal
        ),
        heal_ms=heal,
        end_ms=max(at, heal + quiet_ms),
    )


def _drop_unstarted_actions(best: Run, quiet_ms: int) -> Steps:
    """Remove the actions and publishes that had not started when the run ended."""
    del quiet_ms
    begun: dict[str, int] = {}
    for record in best.history.of(Invoked):
        begun[record.client] = begun.get(record.client, 0) + 1
    actions = [
        replace(action, count=max(1, min(action.count, begun.get(action.client, 0))))
        if isinstance(action, Publish)
        else action
        for action in best.plan.clients or ()
        if action.at_ms < best.plan.end_ms
    ]
    plan = replace(best.plan, clients=tuple(actions))
    if plan != best.plan:
        yield plan


def _try_removals(parts: Sequence[Part], without: Callable[[list[Part]], Plan]) -> Steps:
    def play_without(removals: list[list[Part]]) -> Generator[Plan, Run | None, list[Run | None]]:
        (removal,) = removals
        return [(yield without(removal))]

    yield from remove_parts(parts, play_without, Pace.ONE_BY_ONE)


def _try_fewer_faults(best: Run, quiet_ms: int) -> Steps:
    del quiet_ms
    return _try_removals([("fault", at) for at in range(len(best.plan.faults))], partial(without_parts, best.plan))


def _try_fewer_traces(best: Run, quiet_ms: int) -> Steps:
    """Try to keep only the trace or vector that failed, or else the first or second half of the list."""
    del quiet_ms
    wrong = [talk for talk in best.history.of(VectorPlayed) if talk.place][:1]
    for index, action in enumerate(best.plan.clients or ()):
        for less in _yield_variants_with_fewer_traces(action, wrong):
            smaller = yield _replace_action(best.plan, index, less)
            if smaller is not None:
                best = smaller
                break


def _yield_variants_with_fewer_traces(action: Action, wrong: list[VectorPlayed]) -> Iterator[Action]:
    """Yield variants of an action that run fewer traces or vectors, or that fix the positions of random restarts."""
    names = _trace_or_vector_names(action)
    if isinstance(action, Play) and action.restarts:
        for talk in wrong:
            if talk.client == action.client:
                yield replace(action, scripts=(talk.vector,), restarts=0, restart_before=talk.restarts)
    halves = names[: len(names) // 2], names[len(names) // 2 :]
    for fewer in (*((talk.vector,) for talk in wrong), *halves) if len(names) > 1 else ():
        yield replace(action, scripts=fewer) if isinstance(action, Play) else replace(action, vectors=fewer)


def _list_wrong_responses(outcome: Run) -> list[tuple[str, str]]:
    """Return the trace and the location of each wrong response in a run."""
    return [(talk.vector, talk.place) for talk in outcome.history.of(VectorPlayed) if talk.place]


def _try_fewer_steps(best: Run, quiet_ms: int) -> Steps:
    """Try to remove the restarts and the steps of each action that plays one trace, later steps first."""
    del quiet_ms
    actions, parts = list(best.plan.clients or ()), list[Part]()
    for index, action in enumerate(actions):
        if isinstance(action, Play):
            from sim.traces.steps import single_trace_of_action, with_explicit_step_list  # noqa: PLC0415 - the traces are slow to load

            if (named := single_trace_of_action(action)) is not None:
                actions[index] = play = with_explicit_step_list(named, action)
                parts += [(f"restart {number}", index) for number in play.restart_before]
                parts += [(f"step {number}", index) for number in reversed(play.steps)]

    def without(removed: list[Part]) -> Plan:
        less = tuple(
            _without_steps(each, {name for name, at in removed if at == index}) for index, each in enumerate(actions)
        )
        return replace(best.plan, clients=less)

    return _try_removals(parts, without)


def _without_steps(play: Action, removed: set[str]) -> Action:
    """Remove steps and restarts, but keep one step. A restart before a removed step moves to the next that remains."""
    if not removed or not isinstance(play, Play):
        return play
    steps = tuple(number for number in play.steps if f"step {number}" not in removed) or play.steps[:1]
    restarts = (number for number in play.restart_before if f"restart {number}" not in removed)
    moved = {min((step for step in steps if step >= number), default=0) for number in restarts}
    return replace(play, steps=steps, restart_before=tuple(sorted(moved - {0})))


def _try_fewer_publishes(best: Run, quiet_ms: int) -> Steps:
    """Try to reduce each publisher's message count, first by nearly all messages, then by half, and so on."""
    del quiet_ms
    for index in range(len(best.plan.clients or ())):
        part = _write_count(best.plan, index) - 1
        while part > 0:
            for less in _yield_variants_with_fewer_writes((best.plan.clients or ())[index], part):
                smaller = yield _replace_action(best.plan, index, less)
                if smaller is not None:
                    best = smaller
                    break
            part = min(part // 2, _write_count(best.plan, index) - 1)


def _write_count(plan: Plan, index: int) -> int:
    """Return the number of writes that an action performs, or 0 for a reading or administrative action."""
    action = (plan.clients or ())[index]
    return action.count if isinstance(action, Writing) else 0


def _yield_variants_with_fewer_writes(action: Action, part: int) -> Iterator[Action]:
    """Yield variants of an action that omit its last messages, omit its first messages, or halve its rate."""
    if isinstance(action, Writing):
        kept, pace = action.count - part, action.every_ms
        yield replace(action, count=kept)
        yield replace(action, count=kept, at_ms=action.at_ms + part * pace)
        if kept == part:
            yield replace(action, count=kept, every_ms=2 * pace)


def _try_fewer_actions(best: Run, quiet_ms: int) -> Steps:
    """Try later actions first, because earlier actions create the streams and consumers that later actions use."""
    del quiet_ms
    parts = [("action", index) for index in reversed(range(len(best.plan.clients or ())))]
    return _try_removals(parts, partial(without_parts, best.plan))


def list_settings(plan: Plan) -> list[Part]:
    """Return the settings of the streams and consumers that a plan creates."""
    created = (
        (index, each) for index, each in enumerate(plan.clients or ()) if isinstance(each, AddStream | AddConsumer)
    )
    needed = _NEEDED_ON_NATS_SERVER if plan.is_real else ()
    return [(name, index) for index, action in created for name in action.config if name not in needed]


def without_parts(plan: Plan, parts: Collection[Part]) -> Plan:
    """Remove parts of a plan, along with the actions and faults that depend on them."""
    actions = tuple(
        replace(action, config={name: value for name, value in action.config.items() if (name, index) not in parts})
        if isinstance(action, AddStream | AddConsumer)
        else action
        for index, action in enumerate(plan.clients or ())
    )
    faults = (fault for index, fault in enumerate(plan.faults) if ("fault", index) not in parts)
    left = tuple(action for index, action in enumerate(actions) if ("action", index) not in parts)
    while unmet := [
        action
        for action in left
        if _required_resource_names(action) & (_created_resource_names(actions) - _created_resource_names(left))
    ]:
        left = tuple(action for action in left if action not in unmet)
    gone = _created_resource_names(actions) - _created_resource_names(left)
    return replace(plan, clients=left, faults=tuple(each for each in faults if gone.isdisjoint(each.named_clients())))


def _created_resource_names(actions: tuple[Action, ...]) -> set[str]:
    """Return the clients, streams (``stream/``) and consumers (``stream/consumer``) that the actions create."""
    streams = {f"{action.stream}/" for action in actions if isinstance(action, AddStream)}
    consumers = {f"{action.stream}/{action.consumer}" for action in actions if isinstance(action, AddConsumer)}
    return {*client_names(actions), *streams, *consumers}


def _required_resource_names(action: Action) -> set[str]:
    """Return the clients, streams and consumers that an action needs, in the format of ``_created_resource_names``."""
    if isinstance(action, AddStream):
        return {f"{origin}/" for origin in (action.mirror, *action.sources)}
    stream, consumer = getattr(action, "stream", ""), getattr(action, "consumer", "")
    return {getattr(action, "client", ""), f"{stream}/", f"{stream}/{consumer}"}


def _try_simpler_settings(best: Run, quiet_ms: int) -> Steps:
    """Try to make each event-triggered fault fire only once, and to remove stream and consumer settings."""
    del quiet_ms
    for at, fault in enumerate(best.plan.faults):
        if isinstance(fault, Ambush) and fault.times > 1:
            faults = best.plan.faults
            best = (yield replace(best.plan, faults=(*faults[:at], replace(fault, times=1), *faults[at + 1 :]))) or best
    yield from _try_removals(list_settings(best.plan), partial(without_parts, best.plan))


def _try_shorter_durations(best: Run, quiet_ms: int) -> Steps:
    """Try to halve the duration of each fault and each gap between consecutive events."""
    at = 0
    while at < len(best.plan.faults):
        faults, smaller = best.plan.faults, None
        if faults[at].lasting_ms >= 2 * SHORTEST_MS:
            halved = replace(faults[at], lasting_ms=faults[at].lasting_ms // 2)
            smaller = yield replace(best.plan, faults=(*faults[:at], halved, *faults[at + 1 :]))
        best, at = (best, at + 1) if smaller is None else (smaller, at)
    at = 0
    while at + 1 < len(times := _event_times(best.plan)):
        (begin, end), smaller = times[at : at + 2], None
        plan = shift_events_earlier(best.plan, begin, (end - begin) // 2)
        if end - begin >= 2 * SHORTEST_MS and plan.end_ms - plan.heal_ms >= quiet_ms:
            smaller = yield plan
        best, at = (best, at + 1) if smaller is None else (smaller, at)


def _event_times(plan: Plan) -> list[int]:
    """Return the sorted times of the plan's events, in milliseconds."""
    return sorted({0, plan.heal_ms, *(step.at_ms for step in (*plan.faults, *(plan.clients or ())))})


def shift_events_earlier(plan: Plan, since: int, by: int) -> Plan:
    """Return a plan in which every event after ``since`` happens ``by`` milliseconds earlier."""

    def earlier(at: int) -> int:
        return at - by if at > since else at

    return replace(
        plan,
        faults=tuple(replace(fault, at_ms=earlier(fault.at_ms)) for fault in plan.faults),
        clients=tuple(replace(action, at_ms=earlier(action.at_ms)) for action in plan.clients or ()),
        heal_ms=earlier(plan.heal_ms),
        end_ms=earlier(plan.end_ms),
    )


def _try_default_sizes(best: Run, quiet_ms: int) -> Steps:
    """Try the default sizes for all groups at once, and then for each group."""
    del quiet_ms
    small = _get_small_sizes(best.plan)
    if not small or (yield with_small_sizes(best.plan, ())) is not None:
        return
    for group in small:
        others = tuple(each for each in _get_small_sizes(best.plan) if each is not group)
        best = (yield with_small_sizes(best.plan, others)) or best


def _get_small_sizes(plan: Plan) -> tuple[SizeGroup, ...]:
    return () if plan.setup is None else plan.setup.small_sizes


def _replace_action(plan: Plan, index: int, action: Action) -> Plan:
    actions = plan.clients or ()
    return replace(plan, clients=(*actions[:index], action, *actions[index + 1 :]))


_OF_LINES: Final = (
    _try_fewer_traces,
    _try_earlier_end,
    _drop_unstarted_actions,
    _try_fewer_faults,
    _try_fewer_actions,
    _try_fewer_steps,
)
_OF_NUMBERS: Final = (_try_shorter_durations, _try_fewer_publishes, _try_simpler_settings, _try_default_sizes)
