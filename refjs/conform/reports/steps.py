"""Describes the steps and the settings of a failed test in plain words."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final, assert_never

from refjs.conform.clusters.actions import describe_trace_actions
from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.language.differences import example_for_pattern
from refjs.conform.language.endpoint import PUBLISH, api_endpoint_of_subject
from refjs.conform.language.matching import ABSENT, Json
from refjs.conform.language.message import FACETS
from refjs.conform.reports.contrast import format_truncated, operation_name_of_step
from refjs.conform.reports.settings import Setting, non_default_request_fields, settings_used_by_steps
from refjs.conform.running.interpreter import step_index_from_location
from refjs.conform.traces.moments import MOMENT
from refjs.conform.traces.trace import (
    PERCENT,
    REST,
    Ack,
    Confirm,
    Connect,
    Disconnect,
    Disrupt,
    FormCluster,
    Operate,
    Request,
    Restart,
    Send,
    Step,
    Subscribe,
    Trace,
    Unsubscribe,
    Upload,
    describe_cluster_step,
    encode,
)
from refjs.support.wording import capitalise_first_letter, format_count

_TOKEN: Final = re.compile(r"(?:(?<![\w-])|(?<=\\[nt]))(?:%|\{\{u\}\})(?![\w{-])")
"""Matches the placeholder for a test's unique name prefix if it is a whole token of a subject."""
_MARK: Final = re.compile(r"(?<![\w-])(?:%|\{\{u\}\})-(?=\w)|%|\{\{u\}\}")
_VARIABLE: Final = re.compile(r"\{\{([A-Za-z]\w*)\}\}")
_LITERAL: Final = re.compile(r"text matching ((?:[^\\.*+?|()\[\]]|\\\W)*)")
"""Matches the description of a regular expression that matches only one text."""
_SHOWN: Final = 80
_WHOLE: Final = 2000
"""The number of characters shown of a value in the steps, which a reader must be able to repeat."""
_FEW: Final = 4
_PAUSE: Final = 100
"""A gap of at least this many ms between two steps of a trace is described as a wait."""
_LINGER: Final = 400
"""A trace ends within this many ms of its last step, unless it waits for a timer."""
_DURATIONS: Final = ("age", "wait", "window", "expires", "threshold", "heartbeat", "timeout", "ttl", "backoff")
_UNITS: Final = (("h", 3600 * 10**9), ("min", 60 * 10**9), ("s", 10**9), ("ms", 10**6))
_TYPES: Final = {
    "any nonempty": "a non-empty value",
    "any int": "an integer",
    "any string": "a string",
    "any bool": "true or false",
    "any time": "a timestamp",
    "any value": "present",
}
_ACTIONS: Final = {
    "STREAM.CREATE": "create stream {0}",
    "STREAM.UPDATE": "update stream {0}",
    "STREAM.DELETE": "delete stream {0}",
    "STREAM.INFO": "get the info of stream {0}",
    "STREAM.PURGE": "purge stream {0}",
    "STREAM.MSG.GET": "get a message from stream {0}",
    "STREAM.MSG.DELETE": "delete a message from stream {0}",
    "DIRECT.GET": "send a direct get to stream {0}",
    "CONSUMER.CREATE": "create or update consumer {1} on stream {0}",
    "CONSUMER.DURABLE.CREATE": "create or update consumer {1} on stream {0} through CONSUMER.DURABLE.CREATE",
    "CONSUMER.DELETE": "delete consumer {1} of stream {0}",
    "CONSUMER.PAUSE": "pause or resume consumer {1} of stream {0}",
    "CONSUMER.INFO": "get the info of consumer {1} of stream {0}",
    "CONSUMER.MSG.NEXT": "pull from consumer {1} of stream {0}",
}


def plain(text: str) -> str:
    """Remove the placeholder for a test's unique name prefix from names, and show it as ``test`` in subjects.

    A variable of a vector becomes ``<name>``, and the step that saves it says what it holds.
    """
    return _VARIABLE.sub(r"<\1>", _MARK.sub("", _TOKEN.sub("test", text))).replace(PERCENT, "%")


def describe_value(value: Json) -> str:
    """Format a value for use in a sentence. A literal string is put in backticks."""
    if value is None or value == "":
        return "absent" if value is None else "empty"
    if isinstance(value, str) and value in _TYPES:
        return _TYPES[value]
    if isinstance(value, str) and (literal := _LITERAL.fullmatch(value)):
        text = re.sub(r"\\(.)", r"\1", literal[1])
        return f"`{format_truncated(text, _SHOWN)}`"
    is_description = isinstance(value, str) and value.startswith(("any ", "at least ", "between ", "one of ", "text "))
    return (
        f"`{format_truncated(value, _SHOWN)}`"
        if isinstance(value, str) and not is_description
        else format_truncated(value, _SHOWN)
    )


def step_noun_phrase(step: Step | None) -> str:
    """Return a noun phrase for a step, such as ``STREAM.PURGE with keep 1``."""
    match step:
        case Request():
            name = {"publish": "a publish", "CONSUMER.MSG.NEXT": "a pull request"}.get(
                operation_name_of_step(step), operation_name_of_step(step)
            )
            return f"{name or 'an API request'}{_describe_headers_and_fields(step)}"
        case Ack():
            return f"the ack {describe_value(step.text or '+ACK')}"
        case Restart():
            return "a kill and restart" if step.kill else "a restart"
        case Connect() | Send():
            return "a connection" if isinstance(step, Connect) else f"the input `{format_truncated(step.text, _SHOWN)}`"
        case Upload() | Operate() | Disrupt():
            return "the upload of a backup" if isinstance(step, Upload) else f'the step "{describe_cluster_step(step)}"'
        case _:
            return "a subscriber"


def describe_shared_settings(finding: Deviation) -> str:
    """List the settings that all failed tests of a finding share, which are the ones that can matter."""
    shared = [each for each in settings_used_by_steps(finding.earlier) if each.name and each.name != "seq"]
    for failure in finding.failures:
        kinds = {each.kind for each in settings_used_by_steps(failure.earlier)}
        shared = [each for each in shared if each.kind in kinds]
    return plain(", ".join(map(_describe_setting, shared)))


def _describe_setting(setting: Setting) -> str:
    value = int(setting.value) if setting.value.isdecimal() else setting.value.strip('"')
    shown = value if isinstance(value, str) and value else _format_value(setting.name, value)
    return f"{setting.owner} {setting.name} {shown}"


def _describe_headers_and_fields(step: Request) -> str:
    """List the first few headers and unusual fields of a request."""
    parts = [f"{name}: {format_truncated(value, _SHOWN)}" for name, value in step.headers.items()]
    if operation_name_of_step(step) != "publish":
        parts += [f"{name} {_format_value(name, value)}" for name, value in non_default_request_fields(step.json)]
        parts += [f"the body `{format_truncated(step.text, _SHOWN)}`"] if step.text else []
    return f" with {', '.join(parts[:_FEW])}{', ...' if parts[_FEW:] else ''}" if parts else ""


def _format_value(name: str, value: Json, size: int = _SHOWN) -> str:
    if type(value) is int and value > 0 and name.endswith(_DURATIONS):
        exact = (f"{value // size} {unit}" for unit, size in _UNITS if value % size == 0)
        return next(exact, f"{value} ns")
    if isinstance(value, str) and (moment := MOMENT.fullmatch(value)):
        return f"{_format_value('age', int(moment[1]) * 10**6)} after the start"
    is_ambiguous = isinstance(value, str) and (
        value != value.strip() or re.fullmatch(r"|-?[\d.]+|true|false|null", value)
    )
    return format_truncated(json.dumps(value) if is_ambiguous else value, size)


def describe_steps_to_failure(failure: Deviation) -> list[str]:
    """Return one sentence for each step that leads to a failure."""
    if failure.operations is not None:
        phrases = describe_trace_actions(failure.operations)
    elif failure.test is not None:
        last = step_index_from_location(failure.lane)
        phrases = list(_describe_vector_steps(failure.test.steps[: None if last is None else last + 1], failure.test))
    else:
        phrases = [] if failure.trace is None else list(_describe_trace_steps(failure.trace))
    repeated = ((phrase, len(list(same))) for phrase, same in groupby(phrases))
    return [
        plain(f"{capitalise_first_letter(phrase)}{f' ({times:,} times)' if times > 1 else ''}.")
        for phrase, times in repeated
    ]


def _describe_trace_steps(trace: Trace) -> Iterator[str]:
    last, text = 0, encode(trace)
    subjects = {step.lane: step.subject for step in trace.steps if isinstance(step, Subscribe)}
    for step in trace.steps:
        if last and step.at - last >= _PAUSE:
            yield f"wait {step.at - last} ms"
        last = step.at + (step.takes if isinstance(step, Restart) else 0) or 1
        phrase, lane = _describe_step(step, subjects), getattr(step, "lane", "")
        phrase += ", without a reply subject" if isinstance(step, Request | Ack) and not lane else ""
        phrase += ", until the response no longer changes" if lane.startswith(REST) else ""
        phrase += f", and note the name or pin ID in the response as <{lane}>" if lane and f"{{{lane}}}" in text else ""
        phrase += f", and note the message's time as <time {lane}>" if f"{{time {lane}}}" in text else ""
        phrase += f" (client {step.client})" if step.client else ""
        yield _describe_placeholders(f"in account {step.account}, {phrase}" if step.account else phrase, trace)
    if trace.end - last > _LINGER:
        yield f"wait {trace.end - last} ms"


def _describe_placeholders(text: str, trace: Trace) -> str:
    lanes = {getattr(step, "lane", "") for step in trace.steps}
    text = MOMENT.sub(r"<\1 ms after the start>", text).replace("{pin}", "<the latest pin ID>")
    return re.sub(r"\{((?:time )?([^{} ]+))\}", lambda found: f"<{found[1]}>" if found[2] in lanes else found[0], text)


def _describe_step(step: Step, subjects: Mapping[str, str]) -> str:
    """Describe a step of a trace. ``subjects`` has the subject of each subscription."""
    match step:
        case Request():
            return _describe_request(step)
        case Subscribe():
            return f"subscribe to {step.subject}" + (f" in queue group {step.queue}" if step.queue else "")
        case Unsubscribe():
            return _describe_unsubscription(subjects.get(step.lane, ""), step.max)
        case Connect() | Disconnect() | Send() | Upload():
            return describe_connection_step(step)
        case Ack():
            which = f"delivery {step.nth + 1}" if step.nth >= 0 else f"delivery {-step.nth} from the end"
            body = f"`{format_truncated(step.text, _WHOLE)}`" if step.text else "with an empty ack"
            return f"reply {body} to {which} of consumer {step.consumer}"
        case Confirm():
            headers = _join_parts(_list_headers(step.headers))
            return f"reply to the last flow control request on {subjects.get(step.lane, 'a subscription')}{headers}"
        case Restart():
            action = "kill the server and start it again" if step.kill else "restart the server"
            return (
                f"{action} with {', '.join(step.setup.describe_settings()) or 'its own settings'}"
                if step.setup
                else action
            )
        case FormCluster() | Operate() | Disrupt():
            return describe_cluster_step(step)
        case _:
            assert_never(step)


def describe_connection_step(step: Connect | Disconnect | Send | Upload) -> str:
    """Describe a step that opens or closes a connection, or sends raw data."""
    match step:
        case Connect():
            return f"connect with {format_truncated(dict(step.options), _WHOLE)}" if step.options else "connect"
        case Send():
            return f"send `{format_truncated(step.text, _WHOLE)}`"
        case _:
            return "upload the backup" if isinstance(step, Upload) else "close the connection"


def _describe_unsubscription(subject: str, limit: int) -> str:
    return f"unsubscribe from {subject or 'it'}" + (f" after {format_count(limit, 'message')}" if limit else "")


def _describe_request(step: Request) -> str:
    phrase = _describe_message(
        step.subject, _list_headers(step.headers), step.json, _describe_text(step.text, step.repeat)
    )
    phrase += f", {step.copies:,} times in one write" if step.copies > 1 else ""
    return phrase + (f", with the reply subject <inbox>.{step.lane}" if step.lane.endswith("$FI") else "")


def _describe_vector_message(step: vector.Pub | vector.Request) -> str:
    headers = _list_headers(step.headers)
    if step.header_block is not None:
        headers.append(f"the header block `{format_truncated(step.header_block, _WHOLE)}`")
    body = step.json if isinstance(step.json, dict) and step.repeat == 1 else None
    return _describe_message(step.subject, headers, body, _describe_vector_payload(step))


def _describe_vector_payload(step: vector.Pub | vector.Request | vector.Send) -> str:
    if step.base64 is not None:
        return f"the bytes whose base64 form is {_describe_text(step.base64, step.repeat)}"
    return _describe_text(step.text or "" if step.json is ABSENT else json.dumps(step.json), step.repeat)


def _describe_text(text: str, repeat: int) -> str:
    if len(text) > _SHOWN and len(set(text)) == 1:
        text, repeat = text[0], repeat * len(text)
    size = f" ({len(text):,} characters)" if len(text) > _WHOLE else ""
    return text and f"`{format_truncated(text, _WHOLE)}`{size}" + (f" repeated {repeat:,} times" if repeat > 1 else "")


def _describe_message(subject: str, headers: Sequence[str], body: Json, text: str) -> str:
    """Describe all of a publish or a request. ``text`` describes the payload, unless ``body`` holds it as JSON."""
    asked = api_endpoint_of_subject(subject)
    text = text if body is None else _describe_text(json.dumps(body, ensure_ascii=False), 1)
    if asked == PUBLISH:
        return f"publish {text or 'an empty message'} to {subject}{_join_parts(headers)}"
    action, tokens = _ACTIONS.get(asked, ""), subject.removeprefix(f"$JS.API.{asked}.").split(".")
    if not action or not subject.startswith(f"$JS.API.{asked}.") or len(tokens) != 1 + ("{1}" in action):
        action, tokens = "", []
    # The subject of a create or an update implies the stream's name in the body.
    names = {"stream_name" if tokens[1:] else "name": tokens[0]} if action.startswith(("create", "update")) else {}
    fields = [(path, value) for path, value in _list_fields(body) if names.get(path, ABSENT) != value]
    storage = " in memory" if ("storage", "memory") in fields else ""
    parts = [
        f"{path.removeprefix('config.') if tokens[1:] else path} {_format_value(path, value, _WHOLE)}"
        for path, value in fields
        if (path, value) != ("storage", "memory")
    ]
    parts += [f"no {name}" for name in names if isinstance(body, dict) and body and name not in body]
    parts += [f"the body {text}"] if text and (not isinstance(body, dict) or not body) else []
    return f"{action.format(*tokens) or f'request {subject}'}{storage}{_join_parts([*headers, *parts])}"


def _list_fields(body: Json, path: str = "") -> Iterator[tuple[str, Json]]:
    for name, value in body.items() if isinstance(body, dict) else ():
        if isinstance(value, dict) and value:
            yield from _list_fields(value, f"{path}{name}.")
        else:
            yield f"{path}{name}", value


def _list_headers(headers: Mapping[str, Json]) -> list[str]:
    values = ((name, one) for name, each in headers.items() for one in (each if isinstance(each, list) else [each]))
    return [f"{name}: {format_truncated(value, _WHOLE) or '(empty)'}" for name, value in values]


def _join_parts(parts: Sequence[str]) -> str:
    return f" with {', '.join(parts)}" if parts else ""


def _describe_vector_steps(steps: Sequence[vector.Step], test: vector.Vector) -> Iterator[str]:
    subjects = {step.sub: step.subject for step in test.flat_steps if isinstance(step, vector.Sub)}
    used = set(_VARIABLE.findall(repr(test.steps)))
    for step in steps:
        notes = "".join(f", and note {path} as <{name}>" for path, name in _list_saved_values(step) if name in used)
        if isinstance(step, vector.Repeat):
            yield _describe_repeat(step, test)
        elif isinstance(step, vector.Sub):
            subscribe = Subscribe(at=0, lane="", subject=step.subject, queue=step.queue)
            yield _describe_step(subscribe, subjects) + _connection_suffix(step.on)
        elif isinstance(step, vector.Pub | vector.Request):
            yield _describe_vector_message(step) + _describe_reply_subject(step) + notes + _connection_suffix(step.on)
        elif (
            phrase := _describe_vector_connection_step(step, subjects)
            or _describe_expectation(step)
            or _of_server(step)
        ):
            yield phrase + notes
        elif notes:
            yield f"connect{notes}"


def _list_saved_values(step: vector.Step) -> Iterator[tuple[str, str]]:
    """Yield a noun phrase for each value that a step saves, and the name of its variable."""
    match step:
        case vector.Request():
            patterns = {"the response": {name: getattr(step.expect, name) for name in FACETS}}
        case vector.Expect():
            patterns = {
                f"message {number}": {name: getattr(message, name) for name in FACETS}
                for number, message in enumerate(step.messages, 1)
            }
        case vector.Open() | vector.Connect():
            patterns = {"INFO": {"json": step.info}}
        case _:
            patterns = {"the line": {"json": step.line}} if isinstance(step, vector.Recv) else {}
    for owner, pattern in patterns.items():
        for path, name in _find_captures(pattern, ()):
            yield f"`{'.'.join(path)}` of {owner}" if path else owner, name


def _find_captures(pattern: Json, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], str]]:
    items = pattern.items() if isinstance(pattern, dict) else enumerate(pattern) if isinstance(pattern, list) else ()
    for name, each in items:
        if name == "$as":
            yield path, str(each)
        else:
            yield from _find_captures(each, path if name == "json" or str(name)[:1] == "$" else (*path, str(name)))


def _describe_repeat(step: vector.Repeat, test: vector.Vector) -> str:
    body, counter = "; ".join(_describe_vector_steps(step.steps, test)), f"{{{{{step.counter}}}}}"
    if step.times == 1:
        return body.replace(counter, "1")
    if counter not in body:
        return f"repeat {step.times:,} times: {body}"
    return f"for {step.counter} from 1 to {step.times:,}: {body}"


def _describe_reply_subject(step: vector.Step) -> str:
    """Name the reply subject of a publish. It links the publish to a subscription, and it controls a fast batch."""
    return f", with the reply subject {step.reply}" if isinstance(step, vector.Pub) and step.reply else ""


def _connection_suffix(connection: str) -> str:
    return "" if connection == "c" else f" (connection {connection})"


def _describe_vector_connection_step(step: vector.Step, subjects: Mapping[str, str]) -> str:
    match step:
        case vector.Open():
            return f"open a TCP connection and read INFO{_connection_suffix(step.on)}"
        case vector.Connect() if step.options is not None or step.server or step.on != "c":
            options = "" if step.options is None else f" with {format_truncated(dict(step.options), _WHOLE)}"
            options += " and without echo" if step.options is not None and "echo" not in step.options else ""
            return f"connect{f' to {step.server}' if step.server else ''}{options}{_connection_suffix(step.on)}"
        case vector.Close():
            return f"close the connection{_connection_suffix(step.on)}"
        case vector.Send():
            return f"send {_describe_vector_payload(step) or 'nothing'}{_connection_suffix(step.on)}"
        case vector.Unsub():
            return _describe_unsubscription(subjects.get(step.sub, ""), step.max)
        case _:
            return ""


def _describe_expectation(step: vector.Step) -> str:
    match step:
        case vector.Recv():
            return (
                "expect "
                f"{describe_value(step.text or step.base64 or example_for_pattern(step.line))}"
                f"{_connection_suffix(step.on)}"
            )
        case vector.Closed():
            return f"expect the server to close the connection{_connection_suffix(step.on)}"
        case vector.Expect():
            return f"expect {format_count(len(step.messages), 'message')}"
        case vector.Silent():
            return "expect nothing more" + (f" for {step.wait}" if step.wait else "")
        case vector.Wait() if vector.parse_duration(step.time) >= _PAUSE * 10**6:
            return f"wait {step.time}"
        case _:
            return ""


def _of_server(step: vector.Step) -> str:
    if not isinstance(step, vector.Operation):
        return ""
    name = f"server {step.server}" if step.server else "the server"
    config = getattr(step, "config", None)
    settings = "" if config is None else f" with the configuration {format_truncated(config, _WHOLE)}"
    verb = type(step).__name__.lower()
    if getattr(step, "kill", False):
        verb = "kill and restart" if isinstance(step, vector.Restart) else "kill"
    return f"{verb} {name}{settings}"
