"""Writes the steps of a failed vector as a program that needs only Python."""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Iterator, Sequence
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.language.differences import required_fields
from refjs.conform.language.matching import ABSENT, Json, is_operator_object
from refjs.conform.reports.as_vector import NoVectorError
from refjs.conform.reports.as_wire import SAMPLE
from refjs.conform.reports.program import assemble_program, find_wrong_path, format_literal, join_text, make_identifier
from refjs.conform.running.interpreter import CLOSED, step_index_from_location
from refjs.core.types.units import SECOND
from refjs.support.frames import decode_utf8_lossless

_VARIABLE: Final = re.compile(r"\{\{([A-Za-z][A-Za-z0-9_]*)\}\}")
_FACETS: Final = ("status", "subject", "reply", "description", "headers", "header_block", "text", "json", "size")


def render_vector_program(finding: Deviation, test: vector.Vector) -> str:
    """Return the program for a finding whose test is ``test``. Raise ``NoVectorError`` if it cannot be written."""
    last = step_index_from_location(finding.lane)
    steps = test.steps[: None if last is None else last + 1]
    # Only the repetitions up to the failed one run, so that the last step of the program is the one that failed.
    for times, index in re.findall(r" #(\d+)\[(\d+)\]", finding.lane):
        if isinstance(loop := steps[-1], vector.Repeat):
            earlier = vector.Repeat(times=int(times) - 1, counter=loop.counter, steps=loop.steps)
            rest = vector.Repeat(times=-int(times), counter=loop.counter, steps=[])
            steps = [*steps[:-1], earlier, rest, *loop.steps[: int(index) + 1]]
    starts_server = test.required_server_control is not None
    lines = ["saved, inbox, owner = {}, {}, {}", "server = Server()" if starts_server else "server = Remote()"]
    if test.servers:
        lines[1:] = [f"servers = Cluster{(*test.servers,)!r}.servers", f"server = servers[{test.servers[0]!r}]"]
    lines += [*_write_steps(steps), f"result = {_write_check(finding, steps[-1])}"]
    cleanup = [each for each in test.cleanup if isinstance(each, vector.Request) and not starts_server]
    lines += [f"Client(server).request({_format(each.subject)})" for each in cleanup if not finding.fatal]
    return assemble_program(finding, [*lines, "return result"], starts_server=starts_server)


def _format_text(text: str) -> str:
    parts = _VARIABLE.split(text.replace("{{u}}", SAMPLE))
    return join_text(parts, lambda name: f"str(saved.get({name!r}))")


def _format(value: Json) -> str:
    """Return an expression for a JSON value. A text that is only a variable keeps the type of that variable."""
    return format_literal(
        value,
        lambda text: _format_text(text)[4:-1] if _VARIABLE.fullmatch(text) and text != "{{u}}" else _format_text(text),
    )


def _format_seconds(duration: str | None) -> float:
    return vector.parse_duration(duration or "0s") / SECOND


def _format_body(step: vector.Body) -> str:
    text = repr(decode_utf8_lossless(b64decode(step.base64))) if step.base64 else _format_text(step.text or "")
    if step.json is not ABSENT:
        text = _format(step.json) if isinstance(step.json, dict) else f"json.dumps({_format(step.json)})"
    return f"{text} * {step.repeat}" if step.repeat > 1 else text


def _format_message(step: vector.Outgoing) -> str:
    pairs = [(name, one) for name, each in step.headers.items() for one in (each if isinstance(each, list) else [each])]
    block = "".join(f"{name}: {value}\r\n" for name, value in pairs)
    block = step.header_block or (block and f"NATS/1.0\r\n{block}\r\n")
    return ", ".join([_format_text(step.subject), _format_body(step), *([_format_text(block)] if block else [])])


def _write_steps(steps: Sequence[vector.Step]) -> Iterator[str]:
    for step in steps:
        if isinstance(step, vector.Repeat) and step.times < 0:
            yield f"saved[{step.counter!r}] = {-step.times}"
        elif isinstance(step, vector.Repeat):
            yield f"for saved[{step.counter!r}] in range(1, {step.times + 1}):"
            yield from (f"    {line}" for line in [*_write_steps(step.steps)] or ["pass"])
        elif isinstance(step, vector.Operation):
            yield from _write_operation(step)
        else:
            yield from _write_step(step, make_identifier("client", getattr(step, "on", "")))
            for index, message in enumerate(_list_expected_messages(step)):
                for facet in _FACETS:
                    yield from _write_captures(getattr(message, facet), f"pick(got, {index}, {facet!r}")


def _write_operation(step: vector.Operation) -> Iterator[str]:
    server = f"servers[{_format_text(step.server)}]" if step.server else "server"
    config = _format(getattr(step, "config", None))
    if isinstance(step, vector.Restart | vector.Stop):
        yield f"{server}.stop({'signal.SIGKILL' if step.kill else ''})"
    if isinstance(step, vector.Restart | vector.Start):
        yield f"{server}.start({config})"
    if isinstance(step, vector.Reload):
        yield from (f"{server}.configure({config})", f"{server}.process.send_signal(signal.SIGHUP)", "time.sleep(0.5)")


def _write_step(step: vector.Step, client: str) -> Iterator[str]:  # noqa: C901, PLR0912, PLR0915 (one case per step type)
    match step:
        case vector.Open() | vector.Connect():
            server = f"servers[{_format_text(step.server)}]" if step.server else "server"
            options = ", raw=True" if isinstance(step, vector.Open) else ""
            if isinstance(step, vector.Connect) and step.options is not None:
                options = f", {_format({'headers': False, 'no_responders': False, **step.options})}"
            yield f"{client} = Client({server}{options})"
            yield from _write_captures(step.info, f"pick({client}.info")
        case vector.Request() if step.eventually:
            request = f"{client}.request({_format_message(step)}, wait=1)"
            pattern = _format([_simplify(_collect_facets(step.expect))])
            yield f"got = retry(lambda: {request}, {pattern}, {_format_seconds(step.eventually)})"
        case vector.Request():
            yield f"got = {client}.request({_format_message(step)})"
        case vector.Pub():
            reply = f", reply={_format_text(step.reply)}" if step.reply else ""
            yield f"{client}.publish({_format_message(step)}{reply})"
        case vector.Sub():
            arguments = ", ".join(map(_format_text, filter(None, (step.subject, step.queue))))
            yield f"inbox[{step.sub!r}], owner[{step.sub!r}] = {client}.subscribe({arguments}), {client}"
        case vector.Unsub():
            yield f"owner[{step.sub!r}].unsubscribe(inbox[{step.sub!r}], {step.max})"
        case vector.Expect(sub=str()):
            yield f"got = take(inbox[{step.sub!r}], {len(step.messages)}, {_format_seconds(step.within)})"
        case vector.Expect() | vector.Silent(sub=str() | list()):
            names = [step.sub] if isinstance(step.sub, str) else step.sub
            yield f"time.sleep({max(_format_seconds(getattr(step, 'wait', '500ms')), 0.05)})"
            yield f"got = take_all(inbox, {names!r})"
        case vector.Silent():
            yield from (
                f"time.sleep({max(_format_seconds(step.wait), 0.1)})",
                f"got = {client}.unread or {client}.events",
            )
        case vector.Send():
            yield f"{client}.send({_format_body(step)})"
        case vector.Recv():
            size = f"len({_format_received(step)})" if step.line is ABSENT and "-ERR" not in str(step.text) else 0
            yield f"got = {client}.read({size}, {_format_seconds(step.within)})"
        case vector.Closed():
            yield f"got = wait_for(lambda: {client}.is_closed, {_format_seconds(step.within)})"
        case vector.Close():
            yield f"{client}.socket.shutdown(socket.SHUT_RDWR)"
        case vector.Wait():
            yield f"time.sleep({_format_seconds(step.time)})"
        case vector.Flush() if step.peer:  # Each step is flushed, but a subscription takes time to reach a peer.
            yield "time.sleep(0.5)"


def _format_received(step: vector.Recv) -> str:
    return repr(decode_utf8_lossless(b64decode(step.base64))) if step.base64 else _format_text(step.text or "")


def _list_expected_messages(step: vector.Step) -> Sequence[vector.Message]:
    return [step.expect] if isinstance(step, vector.Request) else getattr(step, "messages", ())


def _collect_facets(message: vector.Message) -> dict[str, Json]:
    return {name: getattr(message, name) for name in (*_FACETS, "sub") if getattr(message, name) is not ABSENT}


def _write_captures(pattern: Json, call: str) -> Iterator[str]:
    """Save each value that ``pattern`` names with ``$as``. ``call`` is an unclosed call of ``pick``."""
    if isinstance(pattern, dict) and "$as" in pattern:
        yield f"saved[{pattern['$as']!r}] = {call})"
    if isinstance(pattern, dict) and "$tokens" in pattern:
        yield from _write_captures(pattern["$tokens"], f"pick({call}).split('.')")
    for key, each in enumerate(pattern) if isinstance(pattern, list) else required_fields(pattern).items():
        yield from _write_captures(each, f"{call}, {_format(key)}")


def _simplify(pattern: Json, path: Sequence[str | int] = ()) -> Json:
    """Return the part of a pattern along ``path``, with only the operators that a program's helpers have."""
    if isinstance(pattern, list):
        return [_simplify(each, path[1:]) for each in pattern]
    if not isinstance(pattern, dict):
        return pattern
    if not is_operator_object(pattern) or "$exact" in pattern or "$object" in pattern:
        fields = required_fields(pattern)
        if path and (path[0] in fields or "$exact" in pattern or path[0] in ("error", "status")):
            return {path[0]: _simplify(fields.get(str(path[0]), {"$absent": True}), path[1:])}
        return {} if path else {name: _simplify(each) for name, each in fields.items() if name != "description"}
    kept = {name: _simplify(each) for name, each in pattern.items() if name not in ("$as", "$type", "$approx")}
    if isinstance(middle := pattern.get("$approx"), list) and isinstance(middle[0], int):
        kept["$range"] = [middle[0] - middle[1], middle[0] + middle[1]]
    return kept or {"$any": True}


def _write_check(finding: Deviation, step: vector.Step) -> str:
    client, path = make_identifier("client", getattr(step, "on", "c")), find_wrong_path(finding)
    path = [each.replace("%", SAMPLE) if isinstance(each, str) else each for each in path]
    if finding.fatal:
        return "check('the server is running', is_running(server), True)"
    match step:
        case vector.Request() | vector.Expect() if finding.came != CLOSED:
            patterns: Json = [_simplify(_collect_facets(each), path) for each in _list_expected_messages(step)]
            patterns = {"$unordered": patterns} if getattr(step, "order", "") == "any" else patterns
            return f"check('messages', got, {_format(patterns)})"
        case vector.Open() | vector.Connect() if path[:1] == ["info"]:
            return f"check('INFO', {client}.info, {_format(_simplify(step.info, path[1:]))})"
        case vector.Recv():
            text = (
                f"{_format_received(step)}.removesuffix('\\r\\n')"
                if "-ERR" in str(step.text)
                else _format_received(step)
            )
            return f"check('received', got, {text if step.line is ABSENT else _format(_simplify(step.line))})"
        case vector.Closed():
            return f"check('closed, and further data', [got, {client}.unread], [True, ''])"
        case vector.Silent():
            return "check('further data', got or None, None)"
        case vector.Repeat() | vector.Wait() | vector.Unsub() | vector.Expect():
            raise NoVectorError("The program cannot show this difference.")
        case vector.Restart() | vector.Start() | vector.Stop() | vector.Reload():
            return f"check('the server is running', is_running(server), {not isinstance(step, vector.Stop)})"
        case _:
            return f"check('errors', {client}.events, [])"
