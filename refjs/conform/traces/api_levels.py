"""The minimum JetStream API level of a test case, based on its use of features added after nats-server 2.10."""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.stripping import strip_request
from refjs.conform.traces.trace import Request, Step, Trace
from refjs.core.types.release_behaviour import ADDITIONS, ReleaseBehaviour

_AMBIGUOUS: Final = ("batch", "consumer")
"""The new fields whose names nats-server 2.10 already has in other requests."""
_OF_MULTI_LAST: Final = ("up_to_seq", "up_to_time")
"""The fields that qualify ``multi_last``, which gives the request its level."""

_LEVELS: Final[Mapping[str, int]] = {
    **{
        name: each.api_level
        for each in ADDITIONS
        for name in each.stream_settings + each.other_fields
        if name not in _AMBIGUOUS + _OF_MULTI_LAST
    },
    # ``ADDITIONS`` has neither the fields of pull requests nor headers.
    "group": 1,
    "min_pending": 1,
    "min_ack_pending": 1,
    "id": 1,
    "Nats-TTL": 1,
    "Nats-Expected-Last-Subject-Sequence-Subject": 1,
    "priority": 2,
    "Nats-Batch-Id": 2,
    "Nats-Incr": 2,
    "Nats-Schedule": 2,
    "Nats-Required-Api-Level": 2,
    "Nats-Schedule-Source": 4,
    "Nats-Schedule-Rollup": 4,
    "Nats-Schedule-Time-Zone": 4,
    "Nats-Schedule-Next": 4,
    "Nats-Scheduler": 4,
}
"""The API level that introduced each field or header. Unlisted fields and headers exist in nats-server 2.10."""

_SUBJECTS: Final[Mapping[str, int]] = {
    f"$JS.API.{name}.": each.api_level
    for each in ADDITIONS
    for name in each.requests
    if ".PEER." not in name and name != "STREAM.CANCEL_MOVE"
}
"""The API level that introduced each request. The requests that move replicas do not raise a trace's level."""
_VALUES: Final[Mapping[tuple[str, Json], int]] = {
    ("priority_policy", "prioritized"): 2,
    ("ack_policy", "flow_control"): 4,
    ("Nats-Batch-Commit", "eob"): 4,
}
"""The API level that introduced each new value of an existing field or header."""

_ONCE: Final = "@at"
_REPEATED: Final = 4
"""The API level that introduced repeating schedules."""


_CUTS: Final = re.compile(r"\{\{\s*(left|right)\(", re.IGNORECASE)
_CUTTING: Final = 5
"""The API level that introduced the subject transform functions ``left`` and ``right``."""


_NORMALISING: Final = 2
"""The API level since which a negative limit is replaced by its default. No profile imitates the older handling."""
_UNLIMITED_AT_MINUS_ONE: Final = frozenset(
    {"max_msgs", "max_bytes", "max_msgs_per_subject", "max_msg_size", "max_consumers", "max_deliver", "max_ack_pending"}
)
_CONFIGURES: Final = (
    "$JS.API.STREAM.CREATE.",
    "$JS.API.STREAM.UPDATE.",
    "$JS.API.CONSUMER.CREATE.",
    "$JS.API.CONSUMER.DURABLE.",
)
_CONSUMER_LIMITS: Final = frozenset(
    {"max_waiting", "max_batch", "max_bytes", "max_expires", "inactive_threshold", "idle_heartbeat"}
)


def is_trace_applicable(trace: Trace, profile: ReleaseBehaviour) -> bool:
    """Return whether ``profile`` describes how its release is meant to respond to everything in ``trace``."""
    if required_api_level(trace) > profile.api_level:
        return False
    return profile.api_level >= _NORMALISING or not any(map(_has_negative_limit, trace.steps))


def restrict_to_release(trace: Trace, profile: ReleaseBehaviour) -> Trace:
    """Return ``trace`` without the headers, fields and steps that keep it from being applicable."""

    def is_allowed(step: Step) -> bool:
        return is_trace_applicable(Trace(steps=[step], end=0), profile)

    steps = (
        each if is_allowed(each) or not isinstance(each, Request) else strip_request(each, is_allowed)
        for each in trace.steps
    )
    return Trace(steps=[*filter(is_allowed, steps)], end=trace.end)


def _has_negative_limit(step: Step) -> bool:
    if not isinstance(step, Request) or not step.subject.startswith(_CONFIGURES):
        return False
    limits = _CONSUMER_LIMITS if step.subject.startswith("$JS.API.CONSUMER.") else frozenset[str]()
    return any(
        isinstance(value, int) and value < 0 and (name in limits or (name in _UNLIMITED_AT_MINUS_ONE and value != -1))
        for name, value in _iter_fields_recursively(step.json)
    )


def api_level_of_field_or_header(name: str) -> int:
    """Return the API level that introduced a field or a header."""
    return _LEVELS.get(name, 0)


def required_api_level(trace: Trace) -> int:
    """Return the lowest API level that supports every feature that ``trace`` uses."""
    requests = (step for step in trace.steps if isinstance(step, Request))
    return max((level for step in requests for level in _api_levels_required_by_step(step)), default=0)


def _api_levels_required_by_step(step: Request) -> Iterator[int]:
    yield from (_LEVELS.get(name, 0) for name in step.headers)
    yield from (_VALUES.get(pair, 0) for pair in step.headers.items())
    if not step.headers.get("Nats-Schedule", _ONCE).startswith(_ONCE):
        yield _REPEATED
    if step.lane.endswith("$FI"):
        yield _LEVELS["allow_batched"]
    yield from (level for subject, level in _SUBJECTS.items() if step.subject.startswith(subject))
    reads = step.subject.startswith("$JS.API.DIRECT.GET.")
    for name, value in _iter_fields_recursively(step.json):
        yield 1 if name == "batch" and reads else _LEVELS.get(name, 0)
        if isinstance(value, str):
            yield _CUTTING if name == "dest" and _CUTS.search(value) else _VALUES.get((name, value), 0)


def _iter_fields_recursively(body: Json) -> Iterator[tuple[str, Json]]:
    pending = [body]
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            yield from value.items()
            pending += value.values()
        elif isinstance(value, list):
            pending += value
