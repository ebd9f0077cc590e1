"""Selects some of a trace's steps, and describes a wrong response in terms of the step that caused it.

Steps are numbered from 1, as in the whole trace, so a step keeps its number while the trace is shrunk.
"""

import json
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from refjs.conform.connections.link import TargetError
from refjs.conform.language.matching import Json
from refjs.conform.reports.steps import describe_connection_step
from refjs.conform.traces.compare import Mismatch, Observations, arrival_time_ms, json_body_of
from refjs.conform.traces.trace import (
    MARK,
    Ack,
    Confirm,
    Disrupt,
    FormCluster,
    Operate,
    Request,
    Restart,
    Step,
    Subscribe,
    Trace,
    Unsubscribe,
    describe_cluster_step,
)
from refjs.core.subject.grammar import matches
from refjs.support.wording import format_count, truncate_for_quote
from sim.plans.actions import Play
from sim.plans.plan import BadPlanError
from sim.traces.adaptation import NamedTrace, is_randomly_generated, traces_matching_name

_READ: Final = re.compile(r"\$JS\.API\.(STREAM\.(INFO|MSG\.GET|NAMES|LIST)|CONSUMER\.(INFO|NAMES|LIST)|DIRECT\.GET)\b")
_AUDIT: Final = b"$JS.EVENT.ADVISORY.API"
"""The subject on which even a read or a rejected request is announced."""
_PLACE: Final = re.compile(r"\[(\d+)\]\.?(?:json\.)?(.*)")
_TIME: Final = re.compile(r"@(-?\d+)")
_FIELDS: Final = {"at": "arrival time", "json": "JSON body", "text": "payload", "reply": "reply subject"}


class WrongResponse(NamedTuple):
    """The first wrong response to a trace. ``at_ms`` is its time since the trace began, if it arrived."""

    place: str
    expected: str
    actual: str
    request: str
    at_ms: int | None = None


def played_step_numbers(named: NamedTrace, action: Play) -> Sequence[int]:
    """Return the numbers of the steps that ``action`` plays. Raise ``BadPlanError`` if it names a missing step.

    A random trace may have been longer when the plan was saved, so its missing steps are ignored.
    """
    count = len(named.trace.steps)
    last = max((*action.steps, *action.restart_before), default=0)
    if last > count and (named.name in action.traces or not is_randomly_generated(named.name)):
        raise BadPlanError(
            f"`play` at {action.at_ms} ms names step {last}, but {named.name} has {format_count(count, 'step')}"
        )
    return [number for number in range(1, count + 1) if number in action.steps or not action.steps]


def single_trace_of_action(action: Play) -> NamedTrace | None:
    """Return the trace that ``action`` plays, or None if it plays several or refjs fails while drawing it."""
    try:
        named_traces = traces_matching_name(action, action.scripts[0]) if len(action.scripts) == 1 else []
    except TargetError:
        return None
    return named_traces[0] if len(named_traces) == 1 else None


def with_explicit_step_list(named: NamedTrace, action: Play) -> Play:
    """Return an action that lists the steps that it plays of its only trace.

    Step numbers refer to one version of a random trace, so the action also gets a copy of such a trace.
    """
    is_copied = is_randomly_generated(named.name) or named.name in action.traces
    traces = {named.name: trace_as_dict(named.trace)} if is_copied else {}
    return msgspec.structs.replace(action, steps=tuple(played_step_numbers(named, action)), traces=traces)


def trace_as_dict(trace: Trace) -> dict[str, object]:
    """Return a trace in the form that it has in a ``play`` action."""
    return msgspec.json.decode(msgspec.json.encode(trace), type=dict[str, object])


def select_steps(trace: Trace, numbers: Sequence[int]) -> Trace:
    """Return a trace with only the given steps, each at its original time."""
    return Trace(steps=[trace.steps[number - 1] for number in numbers], end=trace.end)


def comparable_responses(
    trace: Trace, numbers: Sequence[int], recorded: Observations, heard: Observations
) -> list[Observations]:
    """Return the parts of the responses to a whole trace (``recorded``) and to an excerpt (``heard``) that must agree.

    The recorded responses apply to the excerpt only until the first omitted step that may have changed the server's
    state.
    """
    omitted = [step for number, step in enumerate(trace.steps, 1) if number not in numbers]
    subjects = [step.subject.encode() for step in select_steps(trace, numbers).steps if isinstance(step, Subscribe)]
    is_audited = any(matches(subject, _AUDIT) for subject in subjects)
    changes = [step.at for step in omitted if is_audited or not _is_step_without_effect(step, recorded)]
    end = min(changes, default=trace.end + 1)
    lanes = [_step_lane(step) for step in select_steps(trace, numbers).steps if step.at < end]
    return [{lane: _messages_before(end, each.get(lane, [])) for lane in lanes} for each in (recorded, heard)]


def _is_step_without_effect(step: Step, recorded: Observations) -> bool:
    """Return whether a step is a read, a subscription to advisories, or an API request that the server rejected."""
    if isinstance(step, Subscribe):
        return step.subject.startswith("$JS.EVENT.")
    if not isinstance(step, Request) or not step.subject.startswith("$JS.API."):
        return False
    return _READ.match(step.subject) is not None or any(
        "error" in json_body_of(each) for each in recorded.get(step.lane, ())
    )


def _messages_before(end: int, messages: Sequence[Json]) -> list[Json]:
    """Return the messages that are known to have arrived before the time ``end``. A heartbeat has no time."""
    return [each for each in messages if (at := arrival_time_ms(each)) is not None and at < end]


def _step_lane(step: Step) -> str:
    return "" if isinstance(step, Restart) else step.lane


def describe_wrong_response(trace: Trace, mismatch: Mismatch, heard: Observations, source: str) -> WrongResponse:
    """Describe a mismatch. ``trace`` is the whole trace, and ``source`` says where the expected value comes from."""
    found = _PLACE.fullmatch(mismatch.place)
    index, field = (0, mismatch.place) if found is None else (int(found[1]), found[2])
    expected, actual = _format_difference(mismatch.ours, mismatch.theirs, is_message=not field)
    steps = [(number, step) for number, step in enumerate(trace.steps, 1) if _step_lane(step) == mismatch.lane]
    if not steps:
        return WrongResponse("the connection", f"{expected} {source}", actual, "")
    number, step = steps[0]
    is_only = not index and not isinstance(step, Subscribe)
    place = f"the response to step {number}" if is_only else f"message {index + 1} for step {number}"
    messages = heard.get(mismatch.lane, [])
    return WrongResponse(
        f"{_FIELDS.get(field, normalize_unique_prefix(field))} in {place}" if field else place,
        f"{expected} {source}",
        actual,
        describe_step(step),
        arrival_time_ms(messages[index]) if index < len(messages) else None,
    )


def _format_difference(expected: Json, actual: Json, *, is_message: bool) -> tuple[str, str]:
    """Format two different values without the fields that they share."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        if expected.keys() == actual.keys():
            return f"the field order {', '.join(expected)}", f"the order {', '.join(actual)}"
        only = {name: value for name, value in expected.items() if name not in actual}
        extra = {name: value for name, value in actual.items() if name not in expected}
        return (
            _format_value(only) if only else f"no field {', '.join(extra)}",
            _format_value(extra) if extra else f"no field {', '.join(only)}",
        )
    if isinstance(expected, list) and isinstance(actual, list):
        none = "no such message" if is_message else "no such element"
        return _format_value(expected[0]) if expected else none, _format_value(actual[0]) if actual else none
    return _format_value(expected), _format_value(actual)


def normalize_unique_prefix(text: str) -> str:
    """Replace a trace's unique prefix with ``x`` in subjects, and remove it from names."""
    return text.replace(f"{MARK}.", "x.").replace(MARK, "")


def _format_value(value: Json) -> str:
    return truncate_for_quote(_TIME.sub(r"<\1 ms>", normalize_unique_prefix(json.dumps(value))))


def describe_step(step: Step) -> str:
    """Describe a step with the subject, the headers and the body that it sends."""
    match step:
        case Request():
            headers = "".join(f" [{name}: {value}]" for name, value in step.headers.items())
            body = step.text if step.json is None else msgspec.json.encode(step.json).decode()
            if step.subject.startswith("$JS."):
                words = f"request {step.subject}{headers} {body}"
            else:
                words = f"publish {body!r} to {step.subject}{headers}"
        case Subscribe():
            words = f"subscribe to {step.subject}" + (f" in queue group {step.queue}" if step.queue else "")
        case Unsubscribe():
            words = "unsubscribe"
        case Ack():
            which = f"delivery {step.nth + 1}" if step.nth >= 0 else f"delivery {-step.nth} from the end"
            words = f"reply {step.text or '+ACK'} to {which} of {step.consumer}"
        case Confirm():
            words = "reply to the flow control request"
        case Restart():
            words = "restart the server"
        case FormCluster() | Operate() | Disrupt():
            words = describe_cluster_step(step)
        case _:
            words = describe_connection_step(step)
    return truncate_for_quote(normalize_unique_prefix(words).strip())


def describe_steps(action: Play) -> list[str]:
    """Return a line for each step and each restart of an action that plays selected steps of one trace."""
    named = single_trace_of_action(action) if action.steps else None
    if named is None:
        return []
    lines: list[str] = []
    for number in played_step_numbers(named, action):
        step = named.trace.steps[number - 1]
        lines += ["the servers restart"] if number in action.restart_before else []
        lines.append(f"step {number}, at {step.at} ms: {describe_step(step)}")
    return lines
