"""Finds every request and subscription to which two servers replied differently, in the order of the trace."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import (
    ANY_TIME,
    UNORDERED,
    Mismatch,
    Observations,
    arrival_time_ms,
    compare_for_profile,
    is_creation_time_mismatch,
    serialize_without_times,
)
from refjs.conform.traces.trace import Request, Trace
from refjs.core.types.profile import Profile

UNSETTLED: Final = "unsettled"
"""The name prefix that marks a request whose response may show a consumer, mirror or source before it has caught up.

The info requests that follow compare those values.
"""
CHANGING: Final = f"{UNSETTLED}_state"
"""The same for a request whose response may show the stored messages before or after a timer or a source has acted."""
_PAGES: Final = ("streams", "consumers")
_PROGRESS: Final = ("mirror", "sources", "delivered", "ack_floor")
_STATE: Final = (*_PROGRESS, "state", "num_ack_pending", "num_redelivered", "num_pending", "config", "created", "ts")
"""nats-server may answer the first update of a consumer with an earlier configuration."""
_INDEX: Final = re.compile(r"\[(\d+)\]")
_FIELD: Final = re.compile(r"\[\d+\]\.json\.(?!state|delivered|num_|error|seq|purged|total|message)(\w+)")
"""Matches a top-level field of a response, unless it shows which messages are stored or delivered."""
_SIDE_EFFECT_MS: Final = 5
"""Added to the time of an advisory or a republished message, so that the reply to its request is reported first."""
_PULL: Final = "$JS.API.CONSUMER.MSG.NEXT."


def first_mismatch_per_lane(  # noqa: PLR0913 (independent options)
    trace: Trace,
    profile: Profile,
    ours: Observations,
    theirs: Observations,
    tolerance: int,
    *,
    strict: bool,
    passed: Collection[str] = (),
) -> list[Mismatch]:
    """Return the first difference in each lane. The earliest comes first, because it may have caused the others.

    Differences in the response fields ``passed`` are returned only if nothing else differs.
    """
    if compare_for_profile(profile, ours, theirs, tolerance, strict=strict) is None:
        return []
    ours, theirs = _drop_unsettled_values(ours), _drop_unsettled_values(theirs)
    found = (
        compare_for_profile(profile, {lane: ours.get(lane, [])}, {lane: theirs.get(lane, [])}, tolerance, strict=strict)
        for lane in dict.fromkeys([*ours, *theirs])
    )
    ordered = sorted(
        filter(None, found),
        key=lambda each: (is_creation_time_mismatch(each), _estimate_mismatch_time_ms(trace, ours, theirs, each)),
    )
    if ordered and skippable_mismatch_field(ordered[0]) in passed:
        ours, theirs = _drop_response_fields(ours, passed), _drop_response_fields(theirs, passed)
        return first_mismatch_per_lane(trace, profile, ours, theirs, tolerance, strict=strict) or ordered
    return ordered


def skippable_mismatch_field(mismatch: Mismatch) -> str:
    """Return the response field that differs, or an empty string if the later replies probably depend on it."""
    found = _FIELD.match(mismatch.place)
    return found[1] if found else ""


def _drop_response_fields(lanes: Observations, names: Collection[str]) -> Observations:
    def strip(message: Json) -> Json:
        if not isinstance(message, dict) or not isinstance(body := message.get("json"), dict):
            return message
        return {**message, "json": {name: each for name, each in body.items() if name not in names}}

    return {lane: [*map(strip, heard)] for lane, heard in lanes.items()}


def _drop_unsettled_values(lanes: Observations) -> Observations:
    """Remove the values that a server may still be changing from the responses in ``UNSETTLED`` lanes."""
    return {
        lane: _strip_progress_fields(heard, _STATE if lane.startswith(CHANGING) else _PROGRESS)
        if lane.startswith(UNSETTLED)
        else heard
        for lane, heard in lanes.items()
    }


def _strip_progress_fields(heard: list[Json], dropped: Collection[str]) -> list[Json]:
    def strip(body: Json) -> Json:
        if not isinstance(body, dict):
            return body
        pages = {name: [*map(strip, each)] for name, each in body.items() if name in _PAGES and isinstance(each, list)}
        return {name: each for name, each in (body | pages).items() if name not in dropped}

    return [
        {**each, "json": strip(each["json"])} if isinstance(each, dict) and "json" in each else each for each in heard
    ]


def find_unmatched_messages(ours: Sequence[Json], theirs: Sequence[Json]) -> list[Json]:
    """Return the messages that only one list has, ignoring their times. Among equal messages, these are the last."""
    unmatched: list[Json] = []
    for messages, others in ((ours, theirs), (theirs, ours)):
        left = Counter(map(serialize_without_times, others))
        for each in sorted(messages, key=lambda each: arrival_time_ms(each) or 0):
            left[serialize_without_times(each)] -= 1
            if left[serialize_without_times(each)] < 0:
                unmatched.append(each)
    return unmatched


def _estimate_mismatch_time_ms(trace: Trace, ours: Observations, theirs: Observations, mismatch: Mismatch) -> int:
    """Return the time in ms at which a difference shows, or ``ANY_TIME`` if that is unknown."""
    if mismatch.lane == "-ERR":
        return -1  # After the loss of the connection, every other reply is missing.
    index, expected = _INDEX.match(mismatch.place), ours.get(mismatch.lane, [])
    odd = (
        find_unmatched_messages(expected, theirs.get(mismatch.lane, [])) if mismatch.lane.startswith(UNORDERED) else []
    )
    if times := [at for at in map(arrival_time_ms, odd) if at is not None]:
        return min(times) + _SIDE_EFFECT_MS
    message = expected[int(index[1])] if index and int(index[1]) < len(expected) else None
    if isinstance(message, dict) and "at" in message:
        return int(str(message["at"])[1:])
    step = next((each for each in trace.steps if isinstance(each, Request) and each.lane == mismatch.lane), None)
    return ANY_TIME if step is None or step.subject.startswith(_PULL) else step.at
