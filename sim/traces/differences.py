"""Finds the earliest wrong response to a trace, and the time from which its responses depend on exact timing."""

import re
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from refjs.conform.traces.builder import has_message_or_id_expiry
from refjs.conform.traces.compare import (
    ANY_TIME,
    UNORDERED,
    Mismatch,
    Observations,
    arrival_time_ms,
    compare_observations,
    serialize_without_times,
)
from refjs.conform.traces.differences import find_unmatched_messages, first_mismatch_per_lane
from refjs.conform.traces.run import TOLERANCE, refjs_replies_or_error, with_jitter
from refjs.conform.traces.trace import Request, Restart, Trace, decode
from refjs.core.types.release_behaviour import DEFAULT
from sim.traces.adaptation import STEP_DOWN, has_subsecond_timeouts, has_timers, override_stream_configs
from sim.traces.recorded_digests import strip_cluster_details

_SHIFTS: Final = 4
_SLIGHT: Final = (12, 12)
_WIDE: Final = (40, 60)
"""How many ms early and late a step may be sent to test whether its timing matters."""
_SHORT_INACTIVITY: Final = re.compile(rb'"inactive_threshold":[1-9]\d{0,9}\b')
"""Matches an ``inactive_threshold`` of less than ten seconds."""


class Difference(NamedTuple):
    """A mismatch, and the time in ms since the trace began at which it first shows."""

    at: int
    mismatch: Mismatch


def first_difference(trace: Trace, expected: Observations, actual: Observations, tolerance: int) -> Difference | None:
    """Return the earliest difference between two sets of responses to ``trace``, or None if they match."""
    expected, actual = _sort_equal_messages(expected), _sort_equal_messages(actual)
    found = [
        Difference(_find_mismatch_time(trace, each, expected, actual, tolerance), each)
        for each in first_mismatch_per_lane(trace, DEFAULT, expected, actual, tolerance, strict=True)
    ]
    return min(found, key=lambda each: each.at, default=None)


def _sort_equal_messages(lanes: Observations) -> Observations:
    """Sort equal messages of an unordered lane by time. The members of a queue group get them in any combination."""
    return {
        lane: sorted(heard, key=lambda each: (serialize_without_times(each), arrival_time_ms(each) or 0))
        if lane.startswith(UNORDERED)
        else heard
        for lane, heard in lanes.items()
    }


def _find_mismatch_time(
    trace: Trace, mismatch: Mismatch, expected: Observations, actual: Observations, tolerance: int
) -> int:
    ours, theirs = expected.get(mismatch.lane, []), actual.get(mismatch.lane, [])
    if mismatch.lane.startswith(UNORDERED):
        odd = find_unmatched_messages(ours, theirs)
    else:
        lengths = range(max(len(ours), len(theirs)))
        index = next(
            n for n in lengths if compare_observations({"": ours[n : n + 1]}, {"": theirs[n : n + 1]}, tolerance)
        )
        # A heartbeat has no time, so the message before it stands in.
        odd = [each for heard in (ours, theirs) for each in heard[index : index + 1]]
        odd += ours[:index][-1:] if None in map(arrival_time_ms, odd) else []
    times = [at for at in map(arrival_time_ms, odd) if at is not None]
    began = next((step.at for step in trace.steps if getattr(step, "lane", None) == mismatch.lane), 0)
    return min(times, default=began)


def first_timing_sensitive_time(trace: Trace, expected: Observations, *, restarts: bool, has_exact_clocks: bool) -> int:
    """Return the time from which the reference server's responses change if the steps are slightly early or late.

    Simulated networks and disks cause such delays, so later responses cannot be compared. Return ``ANY_TIME`` if there
    is no such time.
    """
    if not has_timers(trace):
        return ANY_TIME
    early, late = _WIDE if has_subsecond_timeouts(trace) and not has_exact_clocks else _SLIGHT
    others = (
        strip_cluster_details(refjs_replies_or_error(with_jitter(trace, n, early, late)), restarts=restarts)
        for n in range(_SHIFTS)
    )
    differences = (first_difference(trace, expected, each, TOLERANCE) for each in others)
    return min((each.at - late for each in differences if each is not None), default=ANY_TIME)


def first_expiry_timer_shift_time(baseline: Trace, faulted: Trace, tolerance: int) -> int:
    """Return the time from which the faults may change responses by restarting the timer that expires messages.

    A running server removes expired messages at intervals, but a new process or leader removes them at once. Return
    ``ANY_TIME`` if restarts at the times of the faults change nothing on the reference server.
    """
    if not has_message_or_id_expiry(baseline) and b"TTL" not in msgspec.json.encode(baseline):
        return ANY_TIME
    return _find_first_effect_of_restarts(baseline, faulted, tolerance)


def first_inactivity_timer_shift_time(baseline: Trace, faulted: Trace, tolerance: int) -> int:
    """Return the time from which the faults change responses by restarting a consumer's inactivity timer (CON-POS-013).

    Return ``ANY_TIME`` if the restarts change no response. Also return ``ANY_TIME`` if a response still changes with
    a much longer ``inactive_threshold``, because that difference has another cause.
    """
    if not _SHORT_INACTIVITY.search(msgspec.json.encode(baseline)):
        return ANY_TIME
    if (
        _find_first_effect_of_restarts(
            _extend_inactive_thresholds(baseline), _extend_inactive_thresholds(faulted), tolerance
        )
        != ANY_TIME
    ):
        return ANY_TIME
    return _find_first_effect_of_restarts(baseline, faulted, tolerance)


def _extend_inactive_thresholds(trace: Trace) -> Trace:
    """Return a copy of the trace in which each short ``inactive_threshold`` is a thousand times as long."""
    return decode(_SHORT_INACTIVITY.sub(rb"\g<0>000", msgspec.json.encode(trace)))


def _find_first_effect_of_restarts(baseline: Trace, faulted: Trace, tolerance: int) -> int:
    """Return when restarts at the times of the faults first change the reference server's responses."""
    steps = [
        Restart(at=step.at) if isinstance(step, Request) and step.lane.startswith(STEP_DOWN) else step
        for step in faulted.steps
    ]
    versions = (
        override_stream_configs(each, {"storage": "file"}) for each in (baseline, replace(faulted, steps=steps))
    )
    running, restarted = (strip_cluster_details(refjs_replies_or_error(each), restarts=True) for each in versions)
    found = first_difference(baseline, running, restarted, tolerance)
    return ANY_TIME if found is None else found.at - TOLERANCE
