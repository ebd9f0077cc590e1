"""Minimises a trace on which a server differs from refjs.

Many smaller versions of the trace are played concurrently on the same server. Each smaller version omits steps, fields
of JSON bodies, headers or pauses.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.hunting.scheduler import (
    SLOWER,
    SLOWEST,
    UNTIMED,
    URGENT,
    Batch,
    Task,
    confirm_difference,
    count_plays,
)
from refjs.conform.hunting.symptoms import Signature, difference_signature, has_symptom, is_read_only_or_refused
from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.differences import estimate_mismatch_time_ms
from refjs.conform.traces.moments import MOMENT
from refjs.conform.traces.replication import add_counterparts, add_replicas
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import (
    AFTER_TIMERS,
    REST,
    SETS_TIMER,
    Connect,
    Disconnect,
    Disrupt,
    Operate,
    Request,
    Restart,
    Send,
    Step,
    Trace,
    encode,
    has_restarts,
    is_server_config_step,
    needs_cluster,
    setups_of,
)
from refjs.search.shrinking import Pace, shrink_failure

_PACE: Final = 15
_SETTLE: Final = 300
_KEPT: Final = ("name", "storage", "stream_name")
"""JSON fields that are never removed, because removing them would change what the trace tests."""
_KEPT_IN_CLUSTERS: Final = ("num_replicas", "durable_name", "ack_wait")
"""Without these, the replies would depend on the placement of a consumer or on the duration of an election."""

_BACKGROUND: Final = re.compile(rb'"(mirror|sources|Nats-Schedule)":|"do":"send"')
"""Matches the steps whose effects a server completes after it has replied."""

_STEP: Final = "step"
_GAP: Final = "gap"
_HEADER: Final = "header"
_KEY: Final = "key"
_SETUPS: Final = "setups"
_SIZE: Final = "size"
_COPIES: Final = "copies"
_CLIENTS: Final = "clients"
_OF_CLIENTS: Final = (Connect, Disconnect, Send)


class _Edit(NamedTuple):
    """An edit that removes step number ``at``, a part of that step, or the pause before that step."""

    at: int
    kind: str
    path: tuple[str, ...] = ()


def shrink_deviation_trace(
    deviation: TraceDeviation, *, slow_pace: Pace = Pace.ALL_AT_ONCE, has_control: bool = False
) -> Task[TraceDeviation | None]:
    """Return the deviation with the smallest trace that still shows the same difference.

    Returns None if the difference cannot be reproduced. Whole steps are removed from the trace first, and then fields,
    headers and pauses are removed from the remaining steps.

    Most differences need neither the restarts nor the timing of their trace, and shrink much faster without them.
    ``slow_pace`` applies to the others, because a round with a restart or an election takes seconds.
    With a control, the result is inconclusive if the machine is too busy.
    """
    trace, symptom = deviation.trace, difference_signature(deviation)
    steps = [step for step in trace.steps if not isinstance(step, Restart) and not step.account]
    if needs_cluster(trace):
        deviation = yield from _remove_cluster_steps(deviation)
    elif steps and restart_or_timing_requirement(trace) is not Need.NOTHING:
        (plain,) = yield from _play_versions([Trace(steps=steps, end=trace.end)], UNTIMED, symptom)
        if has_symptom(plain, symptom):
            small = yield from _shrink_at_speed(plain, UNTIMED, Pace.SIZE_BY_SIZE)
            if found := (yield from _confirm_symptom(small, symptom, has_control=has_control)):
                return found
    is_slow = has_restarts(deviation.trace) or needs_cluster(deviation.trace)
    small = yield from _shrink_at_speed(deviation, URGENT, slow_pace if is_slow else Pace.SIZE_BY_SIZE)
    return (yield from _confirm_symptom(small, symptom, has_control=has_control)) or (
        yield from _confirm_symptom(trace, symptom, has_control=has_control)
    )


def _remove_cluster_steps(deviation: TraceDeviation) -> Task[TraceDeviation]:
    """Try a trace without its slowest steps, and without those after the last cluster step before the difference."""
    trace, symptom = deviation.trace, difference_signature(deviation)
    lanes = [getattr(step, "lane", "") for step in trace.steps]
    shown = lanes.index(deviation.mismatch.lane) if deviation.mismatch.lane in lanes else len(lanes)
    operating = [index for index, step in enumerate(trace.steps) if isinstance(step, Operate | Disrupt)]
    cut = next((index for index in operating if index > shown), len(lanes))
    short = Trace(steps=trace.steps[:cut], end=trace.steps[cut - 1].at + _SETTLE)
    versions = [
        _apply_edits(short, [_Edit(index, _STEP) for index, step in enumerate(short.steps) if isinstance(step, kinds)])
        for kinds in ((Operate, Disrupt), (Disrupt,), ())
    ]
    for at, version in enumerate(versions):
        if version.steps != trace.steps and version not in versions[:at]:
            (found,) = yield from _play_versions([version], URGENT, symptom)
            if has_symptom(found, symptom):
                return found
    return deviation


def _confirm_symptom(trace: Trace, symptom: Signature, *, has_control: bool) -> Task[TraceDeviation | None]:
    if has_control:
        return (yield from count_plays(trace, symptom, SLOWER))
    found = yield from confirm_difference(trace, (SLOWER, SLOWEST))
    return found if has_symptom(found, symptom) else None


def _play_versions(
    traces: Sequence[Trace], speed: int, symptom: Signature, *, needs_control: bool = True
) -> Task[Sequence[TraceDeviation | None]]:
    """Play versions of a trace. A difference from a control must repeat, or shrinking would drift towards a race.

    Without ``needs_control``, the control plays only in the repetition.
    """
    deviations = list((yield Batch(traces, speed, needs_control=None if needs_control else _never)))
    shown = [at for at, each in enumerate(deviations) if has_symptom(each, symptom) and each.counts is not None]
    if shown:
        for at, again in zip(shown, (yield Batch([traces[at] for at in shown], speed)), strict=True):
            deviations[at] = again
    return deviations


def _never(_: TraceDeviation) -> bool:
    return False


def _shrink_at_speed(deviation: TraceDeviation, speed: int, pace: Pace) -> Task[Trace]:
    """Shrink a trace at ``speed``."""
    small, symptom, needs_control = deviation, difference_signature(deviation), True
    if deviation.counts is not None and pace is Pace.SIZE_BY_SIZE:  # Often, refjs can stand in for the control.
        (alone,) = yield Batch([deviation.trace], speed, needs_control=_never)
        needs_control = not has_symptom(alone, symptom)

    def play_without(failing: TraceDeviation, removals: list[list[_Edit]]) -> Task[list[TraceDeviation | None]]:
        size, versions = _measure_trace(failing.trace), [_apply_edits(failing.trace, each) for each in removals]
        smaller = {at: each for at, each in enumerate(versions) if _measure_trace(each) < size}
        played = yield from _play_versions([*smaller.values()], speed, symptom, needs_control=needs_control)
        found = dict(zip(smaller, played, strict=True))
        return [found[at] if has_symptom(found.get(at), symptom) else None for at in range(len(versions))]

    # These guesses usually remove most of a trace, including the slow steps of its ending.
    guesses = [each for each in _guess_needless_steps(deviation) if len(each) > 1]
    if guesses:
        small = next(filter(None, (yield from play_without(deviation, guesses))), small)
    for list_edits in (_list_step_removals, _list_simplifying_edits):
        small = yield from shrink_failure(small, list_edits, play_without, pace)
    return small.trace


def _guess_needless_steps(deviation: TraceDeviation) -> list[list[_Edit]]:
    """Return the removals of the reads, of the steps after the difference, and of both. The largest comes first."""
    steps, mismatch = deviation.trace.steps, deviation.mismatch
    shown = estimate_mismatch_time_ms(deviation.trace, deviation.ours, deviation.theirs, mismatch)
    others = {at: step for at, step in enumerate(steps) if getattr(step, "lane", "") != mismatch.lane}
    idle = {at for at, step in others.items() if is_read_only_or_refused(step, deviation)}
    later = {at for at, step in others.items() if step.at > shown >= 0 and not is_server_config_step(step)}
    removals = dict.fromkeys(map(frozenset, (idle | later, later, idle)))
    return [[_Edit(at, _STEP) for at in sorted(each)] for each in removals]


def shrink_while_failing(trace: Trace, fails: Callable[[Trace], bool]) -> Trace:
    """Return the smallest version of ``trace`` for which ``fails`` is true.

    A version that has failed is not tried again, so ``fails`` can end the search early by returning False from then on.
    """
    failing: list[Trace] = []

    def deviation(candidate: Trace) -> TraceDeviation:
        return TraceDeviation(candidate, Mismatch("-ERR", "", None, None), {}, {})

    def play(candidate: Trace) -> TraceDeviation | None:
        if candidate not in failing and candidate.steps and fails(candidate):
            failing.append(candidate)
        return deviation(candidate) if candidate in failing else None

    task = shrink_deviation_trace(deviation(trace), slow_pace=Pace.SIZE_BY_SIZE)
    try:
        batch = next(task)
        while True:
            batch = task.send([play(each) for each in batch.traces])
    except StopIteration as stop:
        found: TraceDeviation | None = stop.value
        return trace if found is None else found.trace


def _measure_trace(trace: Trace) -> tuple[int, int, int]:
    return len(trace.steps), sum(len(msgspec.json.encode(step)) for step in trace.steps), trace.end


def _list_step_removals(deviation: TraceDeviation) -> list[_Edit]:
    """Return the removal of each step. Set-ups are removed only all together, because each depends on the last."""
    steps = deviation.trace.steps
    edits = [_Edit(index, _STEP) for index in reversed(range(len(steps))) if not is_server_config_step(steps[index])]
    has_spare_setups = setups_of(deviation.trace) and not any(step.account for step in steps)
    return [*edits, _Edit(-1, _SETUPS)] if has_spare_setups else edits


def _list_simplifying_edits(deviation: TraceDeviation) -> list[_Edit]:
    return list(_generate_simplifying_edits(deviation.trace))


def _generate_simplifying_edits(trace: Trace) -> Iterator[_Edit]:
    kept = _KEPT_IN_CLUSTERS if needs_cluster(trace) else ()
    for index, step in enumerate(trace.steps):
        before = trace.steps[index - 1].at if index else 0
        is_for_timers = isinstance(step, Request) and step.lane.startswith(AFTER_TIMERS)
        if step.at - before > _PACE and not needs_cluster(trace) and not is_for_timers:
            yield _Edit(index, _GAP)
        if isinstance(step, Request):
            if step.repeat > 1:
                yield _Edit(index, _SIZE)
            if step.copies > 1:
                yield _Edit(index, _COPIES)
            yield from (_Edit(index, _HEADER, (name,)) for name in step.headers)
            paths = (path for path in _removable_json_paths(step.json) if path[-1] not in kept)
            yield from (_Edit(index, _KEY, path) for path in paths)
    if any(step.client for step in trace.steps) and not any(isinstance(step, _OF_CLIENTS) for step in trace.steps):
        yield _Edit(-1, _CLIENTS)
    if trace.steps and trace.end > trace.steps[-1].at + _SETTLE:
        yield _Edit(len(trace.steps), _GAP)


def _removable_json_paths(value: Json) -> Iterator[tuple[str, ...]]:
    if isinstance(value, dict):
        for key, inner in value.items():
            if key not in _KEPT:
                yield (key,)
            yield from ((key, *path) for path in _removable_json_paths(inner))


def _apply_edits(trace: Trace, edits: Sequence[_Edit]) -> Trace:
    dropped = _exclude_needed_waits_from_drops(trace, {edit.at for edit in edits if edit.kind == _STEP})
    dropped = add_counterparts(trace.steps, dropped)
    gaps = {edit.at for edit in edits if edit.kind == _GAP}
    if needs_cluster(trace) and not MOMENT.search(encode(trace)):  # A cluster plays a trace without its pauses.
        gaps = {index for index, step in enumerate(trace.steps) if not getattr(step, "lane", "").startswith(REST)}
    steps: list[Step] = []
    earlier = last = 0
    is_plain = any(edit.kind == _SETUPS for edit in edits)
    is_alone = any(edit.kind == _CLIENTS for edit in edits)
    for index, step in enumerate(trace.steps):
        if index in gaps:
            earlier += max(step.at - last - _PACE, 0)
        if index in dropped and index in gaps and needs_cluster(trace):
            earlier += min(step.at - last, _PACE)
        last = step.at
        if index not in dropped:
            parts = [edit for edit in edits if edit.at == index]
            kept = Restart(at=0, kill=step.kill) if is_plain and isinstance(step, Restart) else step
            kept = msgspec.structs.replace(kept, at=step.at - earlier, client="" if is_alone else step.client)
            steps.append(_apply_edits_to_step(kept, parts))
    if len(trace.steps) in gaps:
        earlier += trace.end - last - _SETTLE
    edited = Trace(steps=steps, end=trace.end - earlier)
    return add_replicas(edited) if needs_cluster(edited) else edited


def _exclude_needed_waits_from_drops(trace: Trace, dropped: set[int]) -> set[int]:
    """Do not drop a step that waits for the server to settle. Without it, a race would look like a difference."""
    has_timer = False
    for index, lane in enumerate(getattr(step, "lane", "") for step in trace.steps):
        if has_timer and lane.startswith(AFTER_TIMERS):
            dropped, has_timer = dropped - {index}, False
        has_timer |= SETS_TIMER in lane and index not in dropped
    left = [step for index, step in enumerate(trace.steps) if index not in dropped]
    if not _BACKGROUND.search(msgspec.json.encode(left)):
        return dropped
    needed, is_busy = set[int](), False
    for index, step in enumerate(trace.steps):
        if not getattr(step, "lane", "").startswith(REST):
            is_busy = is_busy or index not in dropped
        elif is_busy or index - 1 not in dropped:
            needed.add(index)
            is_busy = False
    return dropped - needed


def _apply_edits_to_step(step: Step, edits: Sequence[_Edit]) -> Step:
    if not isinstance(step, Request):
        return step
    gone = {edit.path[0] for edit in edits if edit.kind == _HEADER}
    body = step.json
    for edit in edits:
        if edit.kind == _KEY:
            body = _remove_json_path(body, edit.path)
    headers = {name: value for name, value in step.headers.items() if name not in gone}
    kinds = {edit.kind for edit in edits}
    repeat, copies = 1 if _SIZE in kinds else step.repeat, 1 if _COPIES in kinds else step.copies
    return msgspec.structs.replace(step, headers=headers, json=body, repeat=repeat, copies=copies)


def _remove_json_path(value: Json, path: tuple[str, ...]) -> Json:
    if not isinstance(value, dict) or path[0] not in value:
        return value
    if len(path) == 1:
        return {key: inner for key, inner in value.items() if key != path[0]}
    return {**value, path[0]: _remove_json_path(value[path[0]], path[1:])}
