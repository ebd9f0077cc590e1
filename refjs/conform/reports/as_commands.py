"""Writes the steps of a finding as commands for the ``nats`` tool, if that tool can perform all of them."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.reports.as_vector import NoVectorError
from refjs.conform.reports.as_wire import SAMPLE
from refjs.conform.reports.contrast import Kind, classify_deviation, failing_step
from refjs.conform.reports.harm import describe_harm
from refjs.conform.reports.program import format_comment
from refjs.conform.reports.summary import describe_failure
from refjs.conform.reports.trace_program import PREFIX, list_created_streams
from refjs.conform.running.interpreter import step_index_from_location
from refjs.conform.traces.trace import MARK, REST, Request, Restart, Step

_START: Final = 'nats-server -js -a 127.0.0.1 -p "$PORT" -sd "$STORE" 2>>"$STORE/log" & sleep 1'
_PREPARE: Final = ("PORT=${PORT:-4222} STORE=$(mktemp -d)", 'export NATS_URL="nats://127.0.0.1:$PORT"', _START)
_TOO_EXACT: Final = re.compile(
    r"\{\{|\{(?:@|time )?\w+\}|\$FI|Nats-(?:TTL|Schedule|Batch)|no_ack|"
    r'(?:age|wait|window|expires|threshold|timeout)":\d{1,10}\b'
)
"""Matches what a process per step cannot do: saved values, batches, missing replies and timers under ten seconds."""
_STEPS_MAX: Final = 20
_NOT_PRINTED: Final = (("reply",), ("subject",))


def render_nats_commands(finding: Deviation) -> str:
    """Return a shell script for a finding. Raise ``NoVectorError`` if ``nats`` commands cannot show it."""
    steps, failed = list(finding.earlier), failing_step(finding)
    kind, members, *_ = classify_deviation(finding)
    is_visible = finding.fatal or (failed in steps and kind is not Kind.TIMING and members not in _NOT_PRINTED)
    if not is_visible or not 0 < len(steps) <= _STEPS_MAX or not _has_plain_steps(finding):
        raise NoVectorError("The difference needs a program.")
    steps = steps[: steps.index(failed) + 1] if failed in steps and ".NEXT." not in str(failed) else steps
    prefix, restarts = PREFIX if finding.test is None else SAMPLE, any(isinstance(each, Restart) for each in steps)
    lines = [format_comment(describe_harm(finding)), *(_PREPARE if restarts else ())]
    lines += [line for step in steps for line in _write_step(step, prefix, is_last=step is steps[-1])]
    lines.append(format_comment(describe_failure(finding)))
    streams = (name.replace(PREFIX, prefix) for name in list_created_streams(steps))
    lines += ["kill $!"] if restarts else [shlex.join(["nats", "stream", "rm", "-f", name]) for name in streams]
    return "".join(f"{line}\n" for line in lines)


def _has_plain_steps(finding: Deviation) -> bool:
    """Return whether ``finding.earlier`` holds all that a vector does. It omits connections and repetitions."""
    if finding.test is None:
        return True
    return all(
        step == vector.Connect()
        or (isinstance(step, vector.Restart) and step.config is None and not step.server)
        or (isinstance(step, vector.Wait) and vector.parse_duration(step.time) <= vector.parse_duration("100ms"))
        or (isinstance(step, vector.Request) and (step.repeat, step.base64, step.header_block) == (1, None, None))
        for step in finding.test.steps[: (step_index_from_location(finding.lane) or 0) + 1]
    ) and not (finding.test.servers or re.search(r"headers=\{[^}]*\[", str(finding.test.steps)))


def _write_step(step: Step, prefix: str, *, is_last: bool) -> Iterator[str]:
    if isinstance(step, Restart) and step.setup is None:
        yield from (f"kill {'-KILL ' if step.kill else ''}$!; wait $!", _START)
        return
    if not isinstance(step, Request) or step.client or step.repeat * step.copies > 1:
        raise NoVectorError("Only a program can perform this step.")
    body = step.text if step.json is None else json.dumps(step.json, separators=(",", ":"))
    headers = [f"--header={name}:{value}" for name, value in step.headers.items()]
    has_many_replies = ".NEXT." in step.subject or ".DIRECT." in step.subject
    words = ["nats", "request" if step.lane else "publish", *headers, *(["--replies=0"] if has_many_replies else [])]
    words += [*(["--"] if "-" in (step.subject[:1], body[:1]) else []), step.subject, body]
    words = [word.replace("{{u}}", MARK).replace(MARK, prefix) for word in words]
    if _TOO_EXACT.search(f"{words}{step.lane}") or not "".join(words).isprintable() or "" in step.headers.values():
        raise NoVectorError("Only a program can send this request.")
    if ".NEXT." in step.subject and not is_last:
        raise NoVectorError("A pull request ends with its process.")
    if step.lane.startswith(REST):
        yield "sleep 1"
    yield shlex.join(words)
