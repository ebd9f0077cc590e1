"""Describes a failure in two sentences: what the server did, and what it should have done."""

import json
import re
from contextlib import suppress
from typing import Final

from refjs.conform.clusters.actions import ClusterTrace, describe_action
from refjs.conform.deviation import Deviation, Severity
from refjs.conform.language.differences import example_for_pattern, try_decode_base64
from refjs.conform.language.imitation import Imitation
from refjs.conform.language.matching import Json
from refjs.conform.owned.server import HUNG
from refjs.conform.reports.contrast import (
    MOMENT,
    Contrast,
    Kind,
    classify_deviation,
    error_text_of_response,
    failing_step,
    is_read_only,
    list_diverged_fields,
    operation_name_of_step,
)
from refjs.conform.reports.situation import describe_last_action, relies_on_default_echo
from refjs.conform.reports.steps import describe_value, plain, step_noun_phrase
from refjs.conform.reports.triggers import find_fatal_steps
from refjs.conform.running.interpreter import NOTHING_RECEIVED
from refjs.conform.traces.compare import json_body_of
from refjs.conform.traces.trace import SETTLED, Ack, Disrupt, Operate, Request, Restart, Step, Subscribe
from refjs.support.wording import capitalise_first_letter, format_count

_CREATES: Final = ("STREAM.CREATE", "CONSUMER.CREATE", "CONSUMER.DURABLE.CREATE")
_PULL: Final = "CONSUMER.MSG.NEXT"
_COUNT: Final = re.compile(r"(\d+): ")
_BRIEF: Final = re.compile(r'\S+ (?:"NATS/1\.0 ?(?P<status>\d{3}[^\\]*)?(?:[^"\\]|\\.)*" )?(?P<payload>".*)', re.DOTALL)
"""Matches the one-line summary of a message in a vector's failure."""
_PARTS: Final = {
    "text": "the payload",
    "base64": "the base64-encoded payload",
    "size": "the payload size",
    "reply": "the reply subject",
    "subject": "the subject",
    "sub": "the subscription",
    "description": "the status description",
    "header_block": "the header block",
    "headers": "the headers",
}
_STORED: Final = {"message.hdrs": ("the header block", "no headers"), "message.data": ("the payload", "no payload")}
_LAYOUTS: Final = {
    Imitation.ERROR_DESCRIPTION: "API errors have the right code but another description than in nats-server",
    Imitation.PROTOCOL_ERROR: "-ERR lines are worded differently than in nats-server",
    Imitation.STATUS_DESCRIPTION: "Status messages have the right code but another description than in nats-server",
}
_SECOND: Final = 1000
_ON_CONTROL: Final = {
    "have been": "was",
    "only have been": "was only",
    "have the": "has the",
    "have no": "has no",
    "have ": "",
}
"""Turns what a server should have done into what the control did. The first match applies."""


def describe_failure(failure: Deviation) -> str:
    """Describe what the server did, and what it should have done or what the control did."""
    text = _describe_comparison(failure)
    if failure.is_fix:
        return re.sub(r"\b([Tt]he) server\b", r"\1 control", text)
    if not failure.expects_control:
        return text
    for should, did in _ON_CONTROL.items():
        text = text.replace(f". It should {should}", f". On the control, it {did}")
    return text


def _describe_comparison(failure: Deviation) -> str:
    if failure.missing:
        return f"The server does not support {failure.title}."
    if failure.operations is not None:
        return _describe_cluster_failure(failure, failure.operations)
    if failure.fatal:
        return _describe_crash(failure)
    if failure.imitation in _LAYOUTS:
        return (
            f"{_LAYOUTS[failure.imitation]}, such as {describe_value(failure.came)} instead of "
            f"{describe_value(failure.expected)}."
        )
    step, contrast = failing_step(failure), classify_deviation(failure)
    if (diverged := list_diverged_fields(failure)) and failure.expected == SETTLED:
        control = "On the control, they did not." if failure.expects_control else "They should have agreed."
        return f"The replicas kept reporting different values for {', '.join(diverged)}. {control}"
    if isinstance(step, Operate | Disrupt):
        outcome = f"ended with `{str(failure.came).rstrip('.')}`. It should have ended with `{failure.expected}`."
        return plain(capitalise_first_letter(f"{step_noun_phrase(step)} {outcome}"))
    if failure.imitation is Imitation.JSON_LAYOUT or contrast.kind is Kind.ORDER:
        return f"The response to {step_noun_phrase(step)} has other JSON spacing or field order than in nats-server."
    text = (
        _describe_field_mismatch(failure, step, contrast)
        if contrast.members
        else _describe_message_mismatch(failure, step, contrast)
    )
    change = (
        describe_last_action(failure)
        if failure.place.startswith("(") and step is None
        else _describe_last_state_change(failure, step)
    )
    text = capitalise_first_letter(f"after {change}, {text}" if change else text)
    if contrast.kind is Kind.NO_ANSWER and relies_on_default_echo(failure):
        text += " The same connection published it, and its CONNECT omitted `echo`, which defaults to true."
    if failure.severity is Severity.SECURITY:
        text = f'Access control failed the test "{failure.title}". {text}'
    return plain(text)


def failed_test_title(failure: Deviation) -> str:
    """Return the title of the failed test. In a generated title, ``%`` is a placeholder, which is removed."""
    return failure.title if failure.trace is None else plain(failure.title)


def _describe_cluster_failure(failure: Deviation, trace: ClusterTrace) -> str:
    when = (
        f'After the step "{describe_action(trace.actions[-1])}"' if trace.actions else "After the cluster had started"
    )
    if failure.fatal:
        return f"{when}, a server {'hung' if failure.log.startswith(HUNG) else 'crashed'}."
    view = f"{failure.lane} of {failure.title}" if failure.title else failure.lane or "the response"
    contrast = classify_deviation(failure)
    expected, actual = (_unwrap_single_field(each) for each in (contrast.expected, contrast.actual))
    if contrast.members:
        return (
            f"{when}, `{contrast.members[0]}` was {describe_value(actual)} in {view}. "
            f"It should have been {describe_value(expected)}."
        )
    did, should = (_describe_response(each) for each in (failure.came, failure.expected))
    return f"{when}, {view} was {did}. It should have been {should}."


def _describe_response(response: Json) -> str:
    if error := error_text_of_response(response):
        return f"the error {error}"
    return "a success" if isinstance(response, dict) else describe_value(response)


def _describe_crash(failure: Deviation) -> str:
    what = "crashed" if failure.log and not failure.log.startswith(HUNG) else "crashed or hung"
    steps = find_fatal_steps(failure)
    if failure.suspects:
        during = format_count(len(failure.suspects), "trace")
        return f"The server {what} while it served {during}. The request that caused it is not known."
    if not steps:
        return f"The server {what}. The request that caused it is not known."
    return plain(f"The server {what} after {', followed by '.join(map(step_noun_phrase, steps))}.")


def _describe_last_state_change(failure: Deviation, step: Step | None) -> str:
    """Describe the last request or restart that changed the state before a step that reads it."""
    if step is None or not (is_read_only(step) or operation_name_of_step(step) == _PULL):
        return ""
    # A pull request waits, so the steps that follow it matter too.
    before = [each for each in failure.earlier if each.at < step.at or (each is not step and not is_read_only(step))]
    before = [
        each
        for each in before
        if isinstance(each, Request | Ack | Restart | Operate | Disrupt) and operation_name_of_step(each) != _PULL
    ]
    changes = [each for each in before if not is_read_only(each) and not _is_plain_publish(each)]
    return step_noun_phrase(changes[-1]) if changes and operation_name_of_step(changes[-1]) not in _CREATES else ""


def _is_plain_publish(step: Step) -> bool:
    return isinstance(step, Request) and operation_name_of_step(step) == "publish" and not step.headers


def _describe_message_mismatch(failure: Deviation, step: Step | None, contrast: Contrast) -> str:
    """Describe a difference that concerns a whole message or the connection."""
    who, expected, actual = _describe_step_or_subscriber(step), contrast.expected, contrast.actual
    match contrast.kind:
        case Kind.CLOSED if step is not None or failure.lane == "-ERR":
            return _describe_disconnect(failure, step)
        case Kind.NO_ANSWER:
            nothing = "received no message" if _is_message_receiving_step(step) else "got no response"
            return f"{who} {nothing}. It should have received {_describe_first_message(expected)}."
        case Kind.REFUSED:
            should = (
                f"received {_describe_first_message(expected)}" if _is_message_receiving_step(step) else "succeeded"
            )
            return (
                f"{who} {'got' if _is_message_receiving_step(step) else 'failed with'} {actual}. "
                f"It should have {should}."
            )
        case Kind.ACCEPTED | Kind.OTHER_ERROR:
            did = f"failed with {actual}" if contrast.kind is Kind.OTHER_ERROR else "succeeded"
            if _is_message_receiving_step(step):
                got = f"the error {actual}" if contrast.kind is Kind.OTHER_ERROR else _describe_first_message(actual)
                return f"{who} received {got}. It should have received the error {expected}."
            return f"{who} {did}. It should have failed with {expected}."
        case Kind.TOO_FEW:
            return f"{who} {_describe_missing_messages(failure, expected, actual)}"
        case Kind.TOO_MANY if step is not None or failure.test is None:
            refusal = error_text_of_response(list(failure.reference))
            should = f"only have been refused with {refusal}" if refusal else "have received nothing more"
            return f"{who} received {_describe_first_message(actual)}. It should {should}."
        case Kind.VALUE if failure.place.endswith(".json"):
            return (
                f"the payload was {describe_value(actual)} in {_describe_message_origin(step)}. "
                f"It should have been {describe_value(expected)}."
            )
        case _:
            return _describe_protocol_mismatch(failure)


def _describe_disconnect(failure: Deviation, step: Step | None) -> str:
    if failure.lane == "-ERR":
        return (
            f"the server sent the protocol errors {describe_value(list(failure.answer))}, not "
            f"{describe_value(list(failure.reference))}."
        )
    return f"the server closed the connection after {step_noun_phrase(step)}. It should have responded."


def _describe_missing_messages(failure: Deviation, expected: Json, actual: Json) -> str:
    assert isinstance(expected, list)
    if failure.test is None:
        missed = _describe_first_message(expected)
        return f"received only {len(failure.answer)} of {len(failure.reference)} messages. It missed {missed}."
    count = _COUNT.match(str(actual[0])) if isinstance(actual, list) and actual else None
    if count is None:
        return (
            f"received other messages than expected. It should have received {describe_value(expected)} in any order."
        )
    missed = _describe_first_message(expected[int(count[1]) :])
    return f"received only {count[1]} of {len(expected)} messages. It missed {missed}."


def _describe_protocol_mismatch(failure: Deviation) -> str:
    """Describe a step that checks the bytes on a connection, or the state of the connection."""
    actual = failure.came[0] if isinstance(failure.came, list) and failure.came else failure.came
    if failure.expected == []:
        return f"the server sent {_format_json_string(actual)}. It should have sent nothing."
    if failure.place == "(closed)":
        did = "kept the connection open" if actual == "an open connection" else f"sent {_format_json_string(actual)}"
        return f"the server {did}. It should have closed the connection."
    if failure.place == "(recv)":
        did = "sent nothing" if actual == NOTHING_RECEIVED else f"sent {_format_json_string(actual)}"
        did = "closed the connection" if classify_deviation(failure).kind is Kind.CLOSED else did
        return f"the server {did}. It should have sent {_format_json_string(failure.expected)}."
    step = failure.place.strip("()[]0.") or "a request"
    return (
        f"the step `{step}` ended with {_format_json_string(actual)}. "
        f"It should have ended with {_format_json_string(failure.expected)}."
    )


def _describe_field_mismatch(failure: Deviation, step: Step | None, contrast: Contrast) -> str:
    """Describe a difference in one field of a message."""
    field, expected, actual = contrast.members[0], contrast.expected, contrast.actual
    if contrast.kind is Kind.TIMING:
        return _describe_timing_mismatch(failure, step, field)
    if field in _STORED:
        return _describe_stored_field_mismatch(failure, field, contrast)
    where = _describe_message_origin(step)
    if field.startswith("info."):
        where, field = "INFO", field.removeprefix("info.")
    name = _PARTS.get(field) or (f"the header `{field[8:]}`" if field.startswith("headers.") else f"`{field}`")
    if contrast.kind is Kind.MISSING:
        return f"{where} lacked {name}. It should have been {describe_value(_unwrap_single_field(expected))}."
    if contrast.kind is Kind.FURTHER:
        return (
            f"{where} included {name} with the value {describe_value(_unwrap_single_field(actual))}. "
            "It should have been absent."
        )
    return f"{name} was {describe_value(actual)} in {where}. It should have been {describe_value(expected)}."


def _describe_stored_field_mismatch(failure: Deviation, field: str, contrast: Contrast) -> str:
    has, lacks = _STORED[field]
    expected, actual = _unwrap_single_field(contrast.expected), _unwrap_single_field(contrast.actual)
    if failure.test is not None and contrast.kind is Kind.FURTHER:
        actual = try_decode_base64(actual)
    if isinstance(expected, str) and contrast.kind is Kind.MISSING:
        expected = expected.removeprefix("base64 of ")
    did, should = (
        lacks if each is None else f"{has} {describe_value(str(each).strip())}" for each in (actual, expected)
    )
    return f"the stored message has {did}. It should have {should}."


def _describe_timing_mismatch(failure: Deviation, step: Step | None, field: str) -> str:
    pairs = zip(MOMENT.findall(str(failure.expected)), MOMENT.findall(str(failure.came)), strict=True)
    delay = max((int(actual) - int(expected) for expected, actual in pairs), key=abs)
    amount = f"{abs(delay)} ms" if abs(delay) < _SECOND else f"{round(abs(delay) / _SECOND, 1):g} s"
    direction = "late" if delay > 0 else "early"
    is_advisory = any(".advisory." in str(json_body_of(each).get("type")) for each in failure.reference)
    what = "the advisory" if is_advisory else _describe_message_origin(step)
    if field == "at":
        return f"{what} arrived {amount} too {direction}."
    return f"the time in `{field}` was {amount} too {direction} in {what}."


def _describe_message_origin(step: Step | None) -> str:
    return (
        f"the message for {_describe_step_or_subscriber(step)}"
        if _is_message_receiving_step(step)
        else f"the response to {step_noun_phrase(step)}"
    )


def _describe_step_or_subscriber(step: Step | None) -> str:
    """Return a noun phrase for a step, which for a subscriber includes the subject and the queue group."""
    if not isinstance(step, Subscribe):
        return step_noun_phrase(step)
    return f"a subscriber to {step.subject}" + (f" in queue group {step.queue}" if step.queue else "")


def _is_message_receiving_step(step: Step | None) -> bool:
    """Return whether a step gets messages instead of a response."""
    return step is None or isinstance(step, Subscribe) or operation_name_of_step(step) == _PULL


def _describe_first_message(value: Json) -> str:
    """Describe the first of some messages, which may be recorded messages, patterns or one-line summaries."""
    if isinstance(value, list):
        return _describe_first_message(value[0]) if value else "nothing"
    if error := error_text_of_response(value):
        return f"the error {error}"
    if isinstance(value, str) and (brief := _BRIEF.fullmatch(value)):
        return (
            f"the status {brief['status']}"
            if brief["status"]
            else f"the message {_format_json_string(brief['payload'])}"
        )
    if isinstance(value, dict) and ("text" in value or "json" in value):
        value = value.get("json", value.get("text"))
    if isinstance(value, str) and re.match(r"\d{3,5}\b ", value):
        return f"the error {value}"
    if value == "":
        return "an empty message"
    return "a message" if value in ("a message", {}, None) else f"the message {describe_value(value)}"


def _format_json_string(text: Json) -> str:
    """Format text that a vector's failure holds as a JSON string."""
    if isinstance(text, str) and text.startswith('{"$'):  # The text is a pattern, unless it was cut short.
        with suppress(ValueError):
            text = example_for_pattern(json.loads(text))
    if isinstance(text, str) and text.startswith('"'):
        return describe_value(text.strip('"').removesuffix("\\r\\n").replace('\\"', '"'))
    return text if isinstance(text, str) and not text.startswith("text matching ") else describe_value(text)


def _unwrap_single_field(value: Json) -> Json:
    """Return the value of the single field in a missing or unexpected difference."""
    return next(iter(value.values())) if isinstance(value, dict) and len(value) == 1 else value
