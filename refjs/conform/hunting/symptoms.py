"""Classifies a trace's difference and lists its features, so that shrinking can tell if the difference is the same.

A signature is finer than the symptom in ``reports.identity``. That symptom cannot be refined, because the IDs in
users' baselines depend on it.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple, TypeGuard

from refjs.conform.language.endpoint import PUBLISH, api_endpoint_of_subject
from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import json_body_of
from refjs.conform.traces.player import is_answered_immediately
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import REST, Ack, Connect, Disrupt, Operate, Request, Restart, Step, Subscribe, Trace

_ANSWERED: Final = 300
"""The time in milliseconds within which a server is assumed to answer a non-blocking request on any machine."""
_DIRECT_GET: Final = "DIRECT.GET"
_READS: Final = ("INFO", "GET", "NAMES", "LIST")
_STATE: Final = re.compile(r"\.json\.(state|delivered|ack_floor|num_|config|mirror|sources)")
"""Matches the parts of a response that show the state of a stream or a consumer."""
_NUMBER: Final = re.compile(r"\[\d+\]")
_STATUS: Final = re.compile(r"NATS/1\.0 (\d{3})")
_ACK_NUMBERS: Final = re.compile(
    r"\$JS\.ACK\..+\.(?P<deliveries>\d+)\.(?P<stream_seq>\d+)\.(?P<consumer_seq>\d+)\.[^.]+\.(?P<pending>\d+)"
)
_NAMING: Final = frozenset({"name", "subjects", "stream_name", "durable_name", "storage", "ack_policy"})
"""JSON fields that appear in nearly every request."""


class Signature(NamedTuple):
    """The signature of a difference, which consists of the request, the response field and the kind of change."""

    request: str
    location: str
    change: str


def difference_signature(deviation: TraceDeviation) -> Signature:
    """Return the signature of a difference, which does not depend on specific names or numbers."""
    mismatch = deviation.mismatch
    step = find_step_by_lane(deviation.trace, mismatch.lane)
    request = "-ERR" if step is None else short_step_name(step)
    location = _NUMBER.sub("", mismatch.place)
    if isinstance(step, Operate) and step.action == "compare":  # The sentence names the fields, and has no numbers.
        return Signature(request, location, str(mismatch.theirs))
    if ".json.error." in location:  # Many checks share an HTTP status, and each wrong check is another bug.
        return Signature(request, location, f"code {_find_error_code(deviation)}")
    # Ignore the exact endpoint, because many different responses include the same configuration object.
    if ".config" in location:
        request, location = request.partition(".")[0], location[location.index(".config") :]
    return Signature(request, location, _describe_diff_without_numbers(mismatch.ours, mismatch.theirs))


def drop_replies(deviation: TraceDeviation) -> TraceDeviation:
    """Return a short copy of a deviation that has the same signature."""
    error: Json = {"json": {"error": {"err_code": _find_error_code(deviation)}}}
    return deviation._replace(ours={}, theirs={deviation.mismatch.lane: [error]}, later=())


def _find_error_code(deviation: TraceDeviation) -> Json:
    errors = (json_body_of(each).get("error") for each in deviation.theirs.get(deviation.mismatch.lane, []))
    return next((each.get("err_code") for each in errors if isinstance(each, dict)), None)


def has_symptom(deviation: TraceDeviation | None, symptom: Signature) -> TypeGuard[TraceDeviation]:
    """Return whether ``deviation`` is a conclusive difference with the signature ``symptom``."""
    return deviation is not None and not deviation.inconclusive and difference_signature(deviation) == symptom


def truncate_after_difference(deviation: TraceDeviation) -> TraceDeviation:
    """Truncate a deviation's trace after the request that differed, if that request gets an immediate response."""
    steps, step = deviation.trace.steps, find_step_by_lane(deviation.trace, deviation.mismatch.lane)
    if isinstance(step, Operate | Disrupt):
        return deviation._replace(trace=Trace(steps=steps[: steps.index(step) + 1], end=step.at + _ANSWERED))
    if not isinstance(step, Request) or not (
        is_answered_immediately(step.subject) or short_step_name(step) in {PUBLISH, _DIRECT_GET}
    ):
        return deviation
    if step.lane.endswith("$FI"):  # The replies to a fast batch can go to an earlier message of the batch.
        return deviation
    steps = steps[: steps.index(step) + 1]
    return deviation._replace(trace=Trace(steps=steps, end=min(deviation.trace.end, step.at + _ANSWERED)))


def split_into_differences(deviation: TraceDeviation) -> Iterator[TraceDeviation]:
    """Yield a deviation's first difference, and each later one for as long as the servers' states must still agree.

    The trace of a later difference lacks the steps that differed before it. Those steps changed nothing.
    """
    yield deviation
    steps, symptoms = list(deviation.trace.steps), {difference_signature(deviation)}
    for earlier, mismatch in pairwise((deviation.mismatch, *deviation.later)):
        step = find_step_by_lane(deviation.trace, earlier.lane)
        # If a step that waits for the server to settle differs, the two servers are no longer in the same state.
        is_of_state = _STATE.search(earlier.place) or earlier.lane.startswith(REST)
        if step is None or not is_read_only_or_refused(step, deviation) or is_of_state:
            return
        steps.remove(step)
        later = deviation._replace(trace=Trace(steps=list(steps), end=deviation.trace.end), mismatch=mismatch, later=())
        if difference_signature(later) not in symptoms:
            symptoms.add(difference_signature(later))
            yield later


def is_read_only_or_refused(step: Step, deviation: TraceDeviation) -> bool:
    """Return whether a step only reads, or is a request that both servers refused."""
    if not isinstance(step, Request):
        return False
    replies = (lanes.get(step.lane) or [None] for lanes in (deviation.ours, deviation.theirs))
    return short_step_name(step).endswith(_READS) or all("error" in json_body_of(each[0]) for each in replies)


def find_step_by_lane(trace: Trace, lane: str) -> Step | None:
    """Return the step whose ``lane`` attribute has the given name, or None if there is no such step.

    Protocol errors are recorded under a name that belongs to no step.
    """
    return next((step for step in trace.steps if getattr(step, "lane", None) == lane), None)


def short_step_name(step: Step) -> str:
    """Return a short name for a step, such as its API endpoint."""
    match step:
        case Request():
            return api_endpoint_of_subject(step.subject)
        case Ack():
            return f"ack {step.text.partition(' ')[0] or 'empty'}"
        case Restart():
            return "kill" if step.kill else "restart"
        case Operate():
            return "consumer lead" if step.consumer else step.action
        case Disrupt():
            return f"server {step.fault}"
        case _:
            return type(step).__name__.lower()


def features_of_steps(steps: Sequence[Step]) -> frozenset[str]:
    """Return the features that ``steps`` use, such as endpoints, JSON fields, headers, acks and restarts."""
    return frozenset(part for step in steps for part in _extract_step_features(step))


def _extract_step_features(step: Step) -> Iterator[str]:
    name = short_step_name(step)
    yield name
    if step.client:
        yield "client"
    if isinstance(step, Connect):
        yield from (f"{name} {option}={value}" for option, value in step.options.items())
    elif isinstance(step, Request):
        if step.lane.endswith("$FI"):
            yield f"{name} fast batch"
        yield from (f"{name} {header}" for header in step.headers)
        if name != PUBLISH and step.json is None:
            yield f"{name} text"
        yield from (f"{name} {member}" for member in json_field_paths(step.json))
    elif isinstance(step, Subscribe) and step.queue:
        yield f"{name} queue"
    elif isinstance(step, Restart) and step.setup is not None:
        yield from (f"setup {kind}" for kind in step.setup.used_setting_kinds())


def json_field_paths(value: Json, path: str = "") -> Iterator[str]:
    """Yield the field paths in a JSON body.

    The path of an enum field includes the field's value, because each value selects a different behaviour. A
    negative number and null count as further members for the same reason.
    """
    if not isinstance(value, dict):
        return
    for name, given in value.items():
        if isinstance(given, dict):
            yield from json_field_paths(given, f"{path}{name}.")
        elif isinstance(given, str) and name not in _NAMING and given.isidentifier():
            yield f"{path}{name}={given}"
        else:
            yield f"{path}{name}"
            if isinstance(given, int) and given < 0:
                yield f"{path}{name}=negative"
            if given is None or (isinstance(given, list) and None in given):
                yield f"{path}{name}=null"


def _describe_diff_without_numbers(ours: Json, theirs: Json) -> str:
    """Describe how two values differ, without mentioning specific numbers."""
    expected, actual = _classify_value(ours), _classify_value(theirs)
    if isinstance(ours, dict) and isinstance(theirs, dict) and expected == actual:
        missing, further = ours.keys() - theirs.keys(), theirs.keys() - ours.keys()
        return f"without {sorted(missing)}, with {sorted(further)}" if missing or further else "in another order"
    if one := _ACK_NUMBERS.fullmatch(str(ours)):
        other = _ACK_NUMBERS.fullmatch(str(theirs))
        numbers = {name: (int(value), int(other[name])) for name, value in one.groupdict().items()} if other else {}
        if name := next((name for name, (old, new) in numbers.items() if old != new), ""):
            return f"{name} {_describe_diff_without_numbers(*numbers[name])}"
    if isinstance(ours, int) and isinstance(theirs, int) and not isinstance(ours, bool):
        return "more" if theirs > ours else "less"
    return f"{actual} instead of {expected}"


def _classify_value(value: Json) -> str:
    """Classify a value by its error code, its status code, its enum value or else its type."""
    match value:
        case {"json": {"error": {"err_code": code}}} | {"error": {"err_code": code}} | {"err_code": code}:
            return f"error {code}"
        case {"headers": str(headers)} if status := _STATUS.match(headers):
            return f"status {status[1]}"
        case [first, *_]:
            return _classify_value(first)
        case str() if status := _STATUS.match(value):
            return f"status {status[1]}"
        case str() if value.isidentifier():
            return value
        case bool():
            return str(value).lower()
        case [] | None:
            return "nothing"
        case _:
            return type(value).__name__
