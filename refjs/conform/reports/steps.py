"""Describes the steps and the settings of a failed test in plain words."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final, assert_never

from refjs.conform.clusters.actions import describe_trace_actions
from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.language.differences import example_for_pattern
from refjs.conform.language.matching import Json
from refjs.conform.reports.contrast import format_truncated, operation_name_of_step
from refjs.conform.reports.settings import Setting, non_default_request_fields, settings_used_by_steps
from refjs.conform.reports.vector_steps import as_trace_step
from refjs.conform.running.interpreter import step_index_from_location
from refjs.conform.traces.moments import MOMENT
from refjs.conform.traces.trace import (
    PERCENT,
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
)
from refjs.support.wording import capitalise_first_letter, format_count

_TOKEN: Final = re.compile(r"(?:(?<![\w-])|(?<=\\[nt]))(?:%|\{\{u\}\})(?![\w{-])")
"""Matches the placeholder for a test's unique name prefix if it is a whole token of a subject."""
_MARK: Final = re.compile(r"(?<![\w-])(?:%|\{\{u\}\})-(?=\w)|%|\{\{u\}\}")
_LITERAL: Final = re.compile(r"text matching ((?:[^\\.*+?|()\[\]]|\\\W)*)")
"""Matches the description of a regular expression that matches only one text."""
_SHOWN: Final = 80
_LONG: Final = 240
"""The number of characters shown of a CONNECT or of raw input, in which any part may cause a failure."""
_FEW: Final = 4
_PAUSE: Final = 100
"""A gap of at least this many ms between two steps of a trace is described as a wait."""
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
    "CONSUMER.DURABLE.CREATE": "create or update consumer {1} on stream {0}",
    "CONSUMER.DELETE": "delete consumer {1}",
    "CONSUMER.PAUSE": "pause or resume consumer {1}",
    "CONSUMER.INFO": "get the info of consumer {1}",
    "CONSUMER.MSG.NEXT": "pull from consumer {1}",
}


def plain(text: str) -> str:
    """Remove the placeholder for a test's unique name prefix from names, and show it as ``test`` in subjects."""
    return _MARK.sub("", _TOKEN.sub("test", text)).replace(PERCENT, "%")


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
            return f"{name or 'an API request'}{_describe_headers_and_fields(step, _FEW)}"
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
    shared = [each for each in settings_used_by_steps(finding.earlier) if each.name]
    for failure in finding.failures:
        kinds = {each.kind for each in settings_used_by_steps(failure.earlier)}
        shared = [each for each in shared if each.kind in kinds]
    return plain(", ".join(map(_describe_setting, shared)))


def _describe_setting(setting: Setting) -> str:
    value = int(setting.value) if setting.value.isdecimal() else setting.value.strip('"')
    return f"{setting.owner} {setting.name} {_format_value(setting.name, value)}"


def _describe_headers_and_fields(step: Request, most: int | None = None) -> str:
    """List a request's headers and fields. Without ``most``, nothing is left out, so that a reader can repeat it."""
    size = _SHOWN if most else sys.maxsize
    parts = [f"{name}: {format_truncated(value, size)}" for name, value in step.headers.items()]
    if operation_name_of_step(step) != "publish":
        parts += [f"{name} {_format_value(name, value, size)}" for name, value in non_default_request_fields(step.json)]
        parts += [f"the body `{format_truncated(step.text, size)}`"] if step.text else []
    return f" with {', '.join(parts[:most])}{', ...' if most and parts[most:] else ''}" if parts else ""


def _format_value(name: str, value: Json, size: int = _SHOWN) -> str:
    if type(value) is int and value > 0 and name.endswith(_DURATIONS):
        exact = (f"{value // size} {unit}" for unit, size in _UNITS if value % size == 0)
        return next(exact, f"{value} ns")
    if isinstance(value, str) and (moment := MOMENT.fullmatch(value)):
        return f"{_format_value('age', int(moment[1]) * 10**6)} after the start"
    return format_truncated(value, size) if value != "" else '""'


def describe_steps_to_failure(failure: Deviation) -> list[str]:
    """Return one sentence for each step that leads to a failure."""
    if failure.operations is not None:
        phrases = describe_trace_actions(failure.operations)
    elif failure.test is not None:
        last = step_index_from_location(failure.lane)
        phrases = list(_describe_vector_steps(failure.test.steps[: None if last is None else last + 1]))
    else:
        phrases = [] if failure.trace is None else list(_describe_trace_steps(failure.trace))
    repeated = ((phrase, len(list(same))) for phrase, same in groupby(phrases))
    return [
        plain(f"{capitalise_first_letter(phrase)}{f' ({times:,} times)' if times > 1 else ''}.")
        for phrase, times in repeated
    ]


def _describe_trace_steps(trace: Trace) -> Iterator[str]:
    last = 0
    for step in trace.steps:
        if last and step.at - last >= _PAUSE:
            yield f"wait {step.at - last} ms"
        last = step.at + (step.takes if isinstance(step, Restart) else 0) or 1
        phrase = _describe_step(step) + (f" (client {step.client})" if step.client else "")
        yield f"in account {step.account}, {phrase}" if step.account else phrase


def _describe_step(step: Step) -> str:
    match step:
        case Request():
            return _describe_request(step)
        case Subscribe():
            return f"subscribe to {step.subject}" + (f" in queue group {step.queue}" if step.queue else "")
        case Unsubscribe():
            return f"unsubscribe after {format_count(step.max, 'message')}" if step.max else "unsubscribe"
        case Connect() | Disconnect() | Send() | Upload():
            return describe_connection_step(step)
        case Ack():
            which = f"delivery {step.nth + 1}" if step.consumer and step.nth >= 0 else "a delivery"
            return f"reply {describe_value(step.text or '+ACK')} to {which}"
        case Confirm():
            return "reply to the flow control request"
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
            return f"connect with {format_truncated(dict(step.options), _LONG)}" if step.options else "connect"
        case Send():
            return f"send `{format_truncated(step.text, _LONG)}`"
        case _:
            return "upload the backup" if isinstance(step, Upload) else "close the connection"


def _describe_request(step: Request) -> str:
    asked = operation_name_of_step(step)
    if asked == "publish":
        payload = step.text if step.json is None else step.json
        what = (
            "a large message" if len(step.text) > _SHOWN else describe_value(payload) if payload else "an empty message"
        )
        what = f"{len(step.text) * step.repeat:,} bytes" if step.repeat > 1 else what
        what += f" {step.copies:,} times in one write" if step.copies > 1 else ""
        reply = f", with the reply subject {step.lane}" if step.lane.endswith("$FI") else ""
        return f"publish {what} to {step.subject}{_describe_headers_and_fields(step)}{reply}"
    names = [*step.subject.removeprefix(f"$JS.API.{asked}.").split("."), "without a name"]
    action = _ACTIONS[asked].format(*names) if asked in _ACTIONS else f"request {step.subject}"
    storage = " in memory" if isinstance(step.json, dict) and step.json.get("storage") == "memory" else ""
    return f"{action}{storage}{_describe_headers_and_fields(step)}"


def _describe_vector_steps(steps: Sequence[vector.Step]) -> Iterator[str]:
    for step in steps:
        if isinstance(step, vector.Repeat):
            yield _describe_repeat(step)
        elif isinstance(step, vector.Pub | vector.Request | vector.Sub):
            yield _describe_step(as_trace_step(step)) + _describe_reply_subject(step) + _connection_suffix(step.on)
        elif phrase := _describe_vector_connection_step(step) or _describe_expectation(step) or _of_server(step):
            yield phrase


def _describe_repeat(step: vector.Repeat) -> str:
    body, counter = "; ".join(_describe_vector_steps(step.steps)), f"{{{{{step.counter}}}}}"
    if step.times == 1:
        return body.replace(counter, "1")
    if counter not in body:
        return f"repeat {step.times:,} times: {body}"
    return f"for {step.counter} from 1 to {step.times:,}: {body.replace(counter, f'<{step.counter}>')}"


def _describe_reply_subject(step: vector.Step) -> str:
    """Name the reply subject of a publish. It links the publish to a subscription, and it controls a fast batch."""
    return f", with the reply subject {step.reply}" if isinstance(step, vector.Pub) and step.reply else ""


def _connection_suffix(connection: str) -> str:
    return "" if connection == "c" else f" (connection {connection})"


def _describe_vector_connection_step(step: vector.Step) -> str:
    match step:
        case vector.Open():
            return f"open a TCP connection and read INFO{_connection_suffix(step.on)}"
        case vector.Connect() if step.options is not None or step.server or step.on != "c":
            options = "" if step.options is None else f" with {format_truncated(dict(step.options), _LONG)}"
            options += " and without echo" if step.options is not None and "echo" not in step.options else ""
            return f"connect{f' to {step.server}' if step.server else ''}{options}{_connection_suffix(step.on)}"
        case vector.Close():
            return f"close the connection{_connection_suffix(step.on)}"
        case vector.Send():
            data = f"`{format_truncated(step.text, _LONG)}`" if step.text else describe_value(step.base64 or step.json)
            return f"send {data}{_connection_suffix(step.on)}"
        case vector.Unsub():
            return f"unsubscribe after {format_count(step.max, 'message')}" if step.max else "unsubscribe"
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
    settings = "" if config is None else f" with the configuration {format_truncated(config, 2 * _SHOWN)}"
    verb = type(step).__name__.lower()
    if getattr(step, "kill", False):
        verb = "kill and restart" if isinstance(step, vector.Restart) else "kill"
    return f"{verb} {name}{settings}"
