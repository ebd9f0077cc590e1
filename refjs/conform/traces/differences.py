"""Finds every request and subscription to which two servers replied differently, in the order of the trace."""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from functools import partial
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
from refjs.core.types.release_behaviour import ReleaseBehaviour

UNSETTLED: Final = "unsettled"
"""The name prefix that marks a request whose response may show a consumer, mirror or source before it has caught up.

The info requests that follow compare those values.
"""
CHANGING: Final = f"{UNSETTLED}_state"
"""The same for a request whose response may show the stored messages before or after a timer or a source has acted."""
AFTER_START: Final = f"{CHANGING}_after_start"
"""The prefix for a request that creates an existing consumer after a restart. nats-server may return stale info."""
_PAGES: Final = ("streams", "consumers")
_PROGRESS: Final = ("mirror", "sources", "delivered", "ack_floor")
_STATE: Final = (*_PROGRESS, "state", "num_ack_pending", "num_redelivered", "num_pending", "config", "created", "ts")
"""nats-server may answer the first update of a consumer with an earlier configuration."""
_UNSETTLED_FIELDS: Final = {
    AFTER_START: (*_STATE, "num_waiting", "push_bound", "priority_groups", "paused", "pause_remaining"),
    CHANGING: _STATE,
    UNSETTLED: _PROGRESS,
}
"""The response fields to ignore, by the prefix of the request's lane. The first match wins, so the order matters."""
_INDEX: Final = re.compile(r"\[(\d+)\]")
_SIDE_EFFECT_MS: Final = 5
"""Added to the time of an advisory or a republished message, so that the reply to its request is reported first."""
_PULL: Final = "$JS.API.CONSUMER.MSG.NEXT."


def first_mismatch_per_lane(  # noqa: PLR0913 (independent options)
    trace: Trace,
    profile: ReleaseBehaviour,
    ours: Observations,
    theirs: Observations,
    tolerance: int,
    *,
    strict: bool,
    passed: Collection[str] = (),
) -> list[Mismatch]:
    """Return the first difference in each lane. The earliest comes first, because it may have caused the others.

    Differences in the details ``passed`` are returned only if nothing else differs.
    """
    compare = partial(compare_for_profile, profile, tolerance=tolerance, strict=strict)
    if compare(ours, theirs) is None:
        return []
    ours, theirs = _drop_unsettled_values(ours), _drop_unsettled_values(theirs)
    lanes = [({lane: ours.get(lane, [])}, {lane: theirs.get(lane, [])}) for lane in dict.fromkeys([*ours, *theirs])]
    differing = [(pair, mismatch) for pair in lanes if (mismatch := compare(*pair))]
    others = [compare(*pair, passed=passed) if mismatch.is_among(passed) else mismatch for pair, mismatch in differing]
    return sorted(
        [*filter(None, others)] or [mismatch for _, mismatch in differing],
        key=lambda each: (is_creation_time_mismatch(each), estimate_mismatch_time_ms(trace, ours, theirs, each)),
    )


def _drop_unsettled_values(lanes: Observations) -> Observations:
    """Remove the values that a server may still be changing from the responses in ``UNSETTLED`` lanes."""

    def strip(lane: str, heard: list[Json]) -> list[Json]:
        dropped = next((fields for prefix, fields in _UNSETTLED_FIELDS.items() if lane.startswith(prefix)), ())
        return _strip_progress_fields(heard, dropped) if dropped else heard

    return {lane: strip(lane, heard) for lane, heard in lanes.items()}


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


def estimate_mismatch_time_ms(trace: Trace, ours: Observations, theirs: Observations, mismatch: Mismatch) -> int:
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
