"""Converts a vector to a nats-py program that does not need refjs, for use in a bug report.

The program prints each difference from the expected responses, and exits with 1 if there is one. It compares only
literal values, so it cannot show every kind of difference.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from refjs.conform.deviation import Deviation
from refjs.conform.matching import Json, is_operator_object
from refjs.conform.reports.as_vector import NoVectorError
from refjs.conform.reports.as_wire import SAMPLE
from refjs.conform.reports.contrast import Kind, classify_deviation

Object: TypeAlias = Mapping[str, Json]

_VARIABLE: Final = re.compile(r"\{\{([A-Za-z][A-Za-z0-9_]*)\}\}")
_INDENT: Final = "    "
_SILENCE: Final = "300ms"
_CHECKED: Final = ("status", "subject", "headers", "text", "json")
_UNCHECKED: Final = ("reply", "description", "header_block", "base64", "size", "message.data", "message.hdrs")
_IMITATION: Final = ("description", "_nats.")
"""The beginnings of the names of the fields that differ between correct servers."""
_UNITS: Final = {"ms": 1000, "s": 1, "m": 1 / 60, "h": 1 / 3600}

_BEGINNING: Final = '''\
"""{title}

Install nats-py, then run: python FILE nats://127.0.0.1:4222
"""

import asyncio
import json
import sys

import nats

DIFFERENCES = []


def compare(place, expected, got):
    """Print each difference. An expected value of ... matches anything that is present."""
    if isinstance(expected, dict) and isinstance(got, dict):
        for name, value in expected.items():
            compare(f"{{place}}.{{name}}", value, got.get(name, "nothing"))
    elif isinstance(expected, list) and isinstance(got, list) and len(expected) == len(got):
        for index, pair in enumerate(zip(expected, got)):
            compare(f"{{place}}[{{index}}]", *pair)
    elif got == "nothing" if expected is ... else expected != got:
        DIFFERENCES.append(place)
        print(f"{{place}}\\n    got:      {{got!r}}\\n    expected: {{expected!r}}")


def check(what, message, expected):
    """Compare a message with what a correct server sends."""
    if message is None:
        compare(what, expected, "nothing")
        return
    text, headers = message.data.decode("utf-8", "backslashreplace"), dict(message.headers or {{}})
    status = int(headers["Status"]) if "Status" in headers else None
    got = {{"status": status, "subject": message.subject, "headers": headers, "text": text}}
    if "json" in expected:
        got["json"] = json.loads(text) if text.startswith("{{") else text
    for name, value in {{"status": None, **expected}}.items():
        compare(f"{{what}}: {{name}}", value, got[name])


async def receive(subscription, seconds=5.0):
    """Return the next message, or None."""
    try:
        return await subscription.next_msg(timeout=seconds)
    except nats.errors.TimeoutError:
        return None


async def ask(client, subject, data=b"", headers=None):
    """Return the response to a request, or None."""
    inbox = client.new_inbox()
    subscription = await client.subscribe(inbox)
    await client.publish(subject, data, reply=inbox, headers=headers)
    answer = await receive(subscription)
    await subscription.unsubscribe()
    return answer


async def main():
    client = await nats.connect(sys.argv[1] if len(sys.argv) > 1 else "nats://127.0.0.1:4222")
    subscriptions = {{}}
'''
_END: Final = """\
    await client.close()


asyncio.run(main())
sys.exit(1 if DIFFERENCES else 0)
"""


def render_nats_py_program(script: Object, finding: Deviation) -> str:
    """Return a nats-py program that performs a vector's steps.

    Raises ``NoVectorError`` if nats-py cannot perform a step, or if the program could not show ``finding``.
    """
    contrast = classify_deviation(finding)
    is_hidden = contrast.kind in {Kind.FURTHER, Kind.TIMING, Kind.ORDER, Kind.CLOSED} or finding.imitation is not None
    if is_hidden or finding.fatal or any(field in _UNCHECKED for field in contrast.members):
        raise NoVectorError("The program cannot show this difference.")
    steps, cleanup = script["steps"], script.get("cleanup", [])
    assert isinstance(steps, list)
    assert isinstance(cleanup, list)
    lines = [line for step in steps for line in _render_step(step)]
    lines += [line for step in cleanup for line in _render_step({**step, "on": "c"}) if step["op"] == "request"]
    title = str(script["title"]).replace("\\", "\\\\").replace('"""', "'''")
    return (
        _BEGINNING.format(title=f"{title}.".replace("..", ".")) + "".join(f"{_INDENT}{line}\n" for line in lines) + _END
    )


def _render_step(step: Object) -> Iterator[str]:
    if step.get("on", "c") != "c":
        raise NoVectorError("The script needs more than one connection.")
    match step["op"]:
        case "connect" if "options" not in step and "info" not in step:
            pass
        case "request":
            yield from _render_request(step)
        case "pub":
            reply = f", reply={_text_to_python_expression(str(step['reply']))}" if "reply" in step else ""
            yield f"await client.publish({_render_publish_args(step)}{reply})"
        case "sub":
            queue = f", queue={_text_to_python_expression(str(step['queue']))}" if "queue" in step else ""
            subject = _text_to_python_expression(str(step["subject"]))
            yield f"subscriptions[{step['sub']!r}] = await client.subscribe({subject}{queue})"
            yield "await client.flush()"
        case "unsub" if "max" not in step:
            yield f"await subscriptions[{step['sub']!r}].unsubscribe()"
        case "expect" if isinstance(step["sub"], str):
            yield from _render_expect_step(step["sub"], step["messages"])
        case "silent" if "sub" in step:
            yield from _render_expect_no_messages(step)
        case "repeat":
            yield f"for {step.get('counter', 'i')} in range(1, {step['times']} + 1):"
            steps = step["steps"]
            assert isinstance(steps, list)
            yield from (f"{_INDENT}{line}" for each in steps for line in _render_step(each))
        case "wait":
            yield f"await asyncio.sleep({_parse_seconds(str(step['time']))})"
        case _:
            raise NoVectorError(f"A client library cannot perform this step: {json.dumps(step)}.")


def _render_request(step: Object) -> Iterator[str]:
    yield f"answer = await ask(client, {_render_publish_args(step)})"
    expected = step.get("expect", {})
    assert isinstance(expected, dict)
    yield from _render_message_assertion(str(step["subject"]), expected, "answer")


def _render_expect_step(name: str, messages: Json) -> Iterator[str]:
    assert isinstance(messages, list)
    for expected in messages:
        yield f"message = await receive(subscriptions[{name!r}])"
        yield from _render_message_assertion(name, expected, "message")


def _render_expect_no_messages(step: Object) -> Iterator[str]:
    names = step["sub"] if isinstance(step["sub"], list) else [step["sub"]]
    seconds = _parse_seconds(str(step.get("wait", _SILENCE)))
    yield f"await asyncio.sleep({seconds})"
    yield f"for name in {names!r}:"
    yield f"{_INDENT}message = await receive(subscriptions[name], 0.01)"
    yield f"{_INDENT}if message is not None:"
    yield f'{_INDENT * 2}compare(name, "no message", message.data)'


def _render_message_assertion(what: str, expected: Object, name: str) -> Iterator[str]:
    """Yield the lines of code that compare a message with a pattern and save values for later steps."""
    described = {facet: _pattern_to_python_expression(expected[facet]) for facet in _CHECKED if facet in expected}
    members = ", ".join(f"{facet!r}: {literal}" for facet, literal in described.items())
    yield f"check({_text_to_python_expression(what)}, {name}, {{{members}}})"
    for facet, path, variable in _captured_variable_paths(expected):
        where = {"reply": f"{name}.reply", "headers": f"{name}.headers", "subject": f"{name}.subject"}
        yield f"{variable} = {where.get(facet, f'json.loads({name}.data)')}{''.join(f'[{key!r}]' for key in path)}"


def _captured_variable_paths(pattern: Json, path: Sequence[str] = ()) -> Iterator[tuple[str, Sequence[str], str]]:
    """Yield the location and the variable name of each value that a pattern saves with ``$as``.

    A location consists of the part of the message, such as the headers or the JSON body, and the field path within that
    part.
    """
    if not isinstance(pattern, dict):
        return
    if "$as" in pattern:
        yield path[0], path[1:], str(pattern["$as"])
        return
    for name, value in pattern.items():
        yield from _captured_variable_paths(value, path if name in {"$exact", "$object"} else [*path, name])


def _render_publish_args(step: Object) -> str:
    """Return the subject, payload and headers of a message as Python call arguments."""
    described = [_text_to_python_expression(str(step["subject"])), f"{_render_payload(step)}"]
    given = step.get("headers")
    headers: dict[str, Json] = given if isinstance(given, dict) else {}
    if "header_block" in step or any(isinstance(value, list) for value in headers.values()):
        raise NoVectorError("nats-py cannot send these headers.")
    pairs = ", ".join(
        f"{_text_to_python_expression(name)}: {_render_header_value(str(value))}" for name, value in headers.items()
    )
    if pairs:
        described.append(f"headers={{{pairs}}}")
    return ", ".join(described)


def _render_header_value(text: str) -> str:
    return (
        f"str({_text_to_python_expression(text)})" if _VARIABLE.fullmatch(text) else _text_to_python_expression(text)
    )  # A counter is an integer.


def _render_payload(step: Object) -> str:
    times = f" * {step['repeat']}" if "repeat" in step else ""
    if "json" in step:
        body = json.dumps(step["json"], ensure_ascii=False, separators=(",", ":"))
        return f"{_text_to_python_expression(body)}.encode(){times}"
    if "base64" in step:
        return f"{b64decode(str(step['base64']))!r}{times}"
    return f"{_text_to_python_expression(str(step['text']))}.encode(){times}" if "text" in step else 'b""'


def _text_to_python_expression(text: str) -> str:
    """Return a Python expression for ``text``, in which each ``{{name}}`` becomes a Python variable."""
    parts = _VARIABLE.split(text.replace("{{u}}", SAMPLE))
    if not any(parts[::2]) and len(parts) > 1:
        return parts[1]
    described = [f"str({part})" if index % 2 else repr(part) for index, part in enumerate(parts) if index % 2 or part]
    return f"({' + '.join(described)})" if len(described) > 1 else (described or ["''"])[0]


def _pattern_to_python_expression(pattern: Json) -> str:
    """Return a Python expression for a pattern, in which ``...`` matches any value."""
    if isinstance(pattern, str):
        return _text_to_python_expression(pattern)
    if isinstance(pattern, list):
        return f"[{', '.join(_pattern_to_python_expression(each) for each in pattern)}]"
    if not isinstance(pattern, dict):
        return repr(pattern)
    if is_operator_object(pattern):
        inner = pattern.get("$exact", pattern.get("$object"))
        return "'nothing'" if "$absent" in pattern else "..." if inner is None else _object_to_python_dict(inner)
    return _object_to_python_dict(pattern)


def _object_to_python_dict(value: Json) -> str:
    assert isinstance(value, dict)
    fields = (
        f"{_text_to_python_expression(name)}: {_pattern_to_python_expression(each)}"
        for name, each in value.items()
        if not name.startswith(_IMITATION)
    )
    return f"{{{', '.join(fields)}}}"


def _parse_seconds(duration: str) -> float:
    digits = duration.rstrip("msh")
    return round(int(digits) / _UNITS[duration[len(digits) :]], 3)
