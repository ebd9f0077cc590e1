"""Replays a trace on refjs at the times at which a server received its steps, and compares the replies.

Because refjs uses the actual send times, a step that the client sent late causes no false difference. Hundreds of
traces can therefore run concurrently, even if the load delays their steps.
"""

from collections.abc import Collection
from functools import partial
from itertools import chain
from typing import Final

import msgspec

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import (
    Mismatch,
    Observations,
    json_body_of,
    normalize_recording,
    without_prefixed_fields,
)
from refjs.conform.traces.differences import first_mismatch_per_lane
from refjs.conform.traces.moments import add_restart_delays, map_timestamps
from refjs.conform.traces.normalize import drop_heartbeats_before_messages, said
from refjs.conform.traces.player import Recording
from refjs.conform.traces.run import TOLERANCE, TraceDeviation, refjs_replies_or_error, with_jitter
from refjs.conform.traces.trace import Restart, Step, Trace
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.units import MILLISECOND

_SHIFTS: Final = 4
_EARLY: Final = 4
_LATE: Final = 24
"""A server may process a step up to ``_EARLY`` ms before and ``_LATE`` ms after its recorded time."""
_LATE_TIMERS: Final = (350, 700, 1100)
"""The rates of nats-server timer drift to simulate, each given as the number of ms after which a timer is 1 ms late."""


def replay_and_find_mismatch(  # noqa: PLR0913 (independent options)
    trace: Trace,
    recording: Recording,
    factor: int,
    profile: ReleaseBehaviour = DEFAULT,
    *,
    jitter: bool,
    strict: bool = True,
    passed: Collection[str] = (),
    masks: bool = True,
) -> TraceDeviation | None:
    """Return the first difference between a server's recorded replies and the replies of refjs, or None.

    ``factor`` is the factor by which the trace was slowed down. With ``jitter``, a difference is ignored if refjs
    matches the server after the steps are shifted by a few milliseconds. ``strict`` and ``passed`` are passed on
    to ``first_mismatch_per_lane``. With ``masks``, a mirror or source may be slow to connect after a restart.
    """
    played = with_recorded_times(trace, recording)
    restarts, tolerance = bool(recording.absences), factor * TOLERANCE
    # A stall of the machine delays a whole batch, which cannot be retried cheaply. It also shows as a late step.
    leeway = tolerance + (2 * TOLERANCE + recording.late // MILLISECOND if restarts else 0)
    theirs = said(drop_heartbeats_before_messages(normalize_recording(recording)), restarts=restarts)

    def differs(played: Trace) -> tuple[Observations, list[Mismatch]]:
        ours = said(drop_heartbeats_before_messages(refjs_replies_or_error(played, profile)), restarts=restarts)
        settled = _accept_unconnected_sources(ours, theirs) if restarts and masks else theirs
        expected, actual = _omit_earlier_program(trace, ours), _omit_earlier_program(trace, settled)
        return ours, first_mismatch_per_lane(played, profile, expected, actual, leeway, strict=strict, passed=passed)

    ours, mismatches = differs(played)
    if not mismatches:
        return None
    others = chain(
        (_shift_steps_from(played, mismatches[0].lane, ms) for ms in (-_LATE, _LATE)),
        (shifted_earlier(played, time) for time in _LATE_TIMERS),
        (with_jitter(played, number, _EARLY, _LATE) for number in range(_SHIFTS)),
    )
    if jitter and any(not differs(each)[1] for each in others):
        return None
    first, *later = mismatches
    expected, actual = _omit_earlier_program(trace, ours), _omit_earlier_program(trace, theirs)
    return TraceDeviation(trace, first, expected, actual, later=later)


def _accept_unconnected_sources(ours: Observations, theirs: Observations) -> Observations:
    """Accept a mirror or source that has not contacted its origin yet. The stream's state shows if it never does."""

    def accept(mine: Json, described: Json) -> Json:
        known, value = json_body_of(mine), json_body_of(described)
        for name in ("mirror", "sources"):
            status = value.get(name)
            origins = status if isinstance(status, list) else [status]
            is_idle = any(isinstance(each, dict) and each.get("active") == -1 for each in origins)
            if is_idle and name in known and isinstance(described, dict):
                described = {**described, "json": {**value, name: known[name]}}
        return described

    paired = [lane for lane, heard in theirs.items() if len(ours.get(lane, ())) == len(heard) > 0]
    return {**theirs, **{lane: list(map(accept, ours[lane], theirs[lane], strict=False)) for lane in paired}}


def _omit_earlier_program(trace: Trace, lanes: Observations) -> Observations:
    """Remove the responses of an earlier program, and the metadata in which that program recorded its release."""
    is_earlier = False
    earlier: set[str] = set()
    for step in trace.steps:
        if isinstance(step, Restart):
            is_earlier = is_earlier if step.setup is None else step.setup.earlier
        elif is_earlier:
            earlier.add(step.lane)
    if not earlier:
        return lanes
    return without_prefixed_fields({lane: heard for lane, heard in lanes.items() if lane not in earlier}, "_nats.")


def _shift_steps_from(trace: Trace, lane: str, ms: int) -> Trace:
    """Move the step ``lane`` and all later ones by ``ms``, in case a timer fires just as that step arrives."""
    steps = list(trace.steps)
    first = next((n for n, step in enumerate(steps) if getattr(step, "lane", None) == lane), 0)
    earliest = steps[first - 1].at if first else 0
    steps[first:] = [msgspec.structs.replace(step, at=max(step.at + ms, earliest)) for step in steps[first:]]
    return Trace(steps=steps, end=trace.end + max(ms, 0))


def shifted_earlier(trace: Trace, time: int) -> Trace:
    """Move each step 1 ms earlier for every ``time`` ms that have elapsed, to simulate timer drift."""
    steps = [msgspec.structs.replace(step, at=step.at - step.at // time) for step in trace.steps]
    return Trace(steps=steps, end=trace.end - trace.end // time)


def with_recorded_times(trace: Trace, recording: Recording) -> Trace:
    """Return ``trace`` with the recorded time of each step and the recorded duration of each restart."""
    steps: list[Step] = []
    absences = iter(recording.absences)
    # The recording has fewer times than the trace has steps if the connection was lost.
    for step, at in zip(trace.steps, recording.times, strict=False):
        known = [each for each in recording.delays if each[0] <= step.at]
        timed = map_timestamps(msgspec.structs.replace(step, at=at), partial(add_restart_delays, known))
        steps.append(msgspec.structs.replace(timed, takes=next(absences)) if isinstance(timed, Restart) else timed)
    return Trace(steps=steps, end=max(recording.ended, steps[-1].at if steps else 0))
