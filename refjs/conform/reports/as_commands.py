"""Writes the steps of a finding as commands for the ``nats`` tool, if that tool can perform all of them."""

import json
import re
import shlex
from textwrap import wrap
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.reports.contrast import Kind, classify_deviation, failing_step
from refjs.conform.reports.harm import describe_harm
from refjs.conform.reports.summary import describe_failure
from refjs.conform.running.interpreter import step_index_from_location
from refjs.conform.traces.trace import MARK, PERCENT, REST, Request, Restart, Step
from refjs.support.wording import escape_non_printable

_TRACE_PREFIX: Final = "bug_report"
_VECTOR_PREFIX: Final = "REFJS001"
"""Each name prefix is as long as the one in the failed test, because subjects count towards a stream's size."""
_CREATE: Final = re.compile(r"\$JS\.API\.STREAM\.(?:CREATE|RESTORE)\.(.+)")
_WIDTH: Final = 116
_START: Final = 'nats-server -js -a 127.0.0.1 -p "$PORT" -sd "$STORE" 2>>"$STORE/log" & sleep 1'
_PREPARE: Final = ("PORT=${PORT:-4222} STORE=$(mktemp -d)", 'export NATS_URL="nats://127.0.0.1:$PORT"', _START)
_GUARDS: Final = (
    'nats() { command nats --no-context --server="${NATS_URL:-nats://127.0.0.1:4222}" "$@"; }',
    """nats request --raw '$JS.API.STREAM.NAMES' '' | grep -q '"streams": *\\[ *"' &&""",
    "  { echo 'The account has streams that these commands could change: use an empty one.'; exit 3; }",
)
"""These lines keep the commands from the server of the selected context, and from a user's streams."""
_TOO_EXACT: Final = re.compile(
    r"\{\{|\{(?:@|time )?\w+\}|\$FI|Nats-(?:TTL|Schedule|Batch)|no_ack|"
    r'(?:age|wait|window|expires|threshold|timeout)":\d{1,10}\b'
)
"""Matches what a process per step cannot do: saved values, batches, missing replies and timers under ten seconds."""
_STEPS_MAX: Final = 20
_NOT_PRINTED: Final = (("reply",), ("subject",))


def render_nats_commands(finding: Deviation) -> str:
    """Return a shell script for a finding, or an empty string if ``nats`` commands cannot show it."""
    steps, failed = list(finding.earlier), failing_step(finding)
    kind, members, *_ = classify_deviation(finding)
    is_visible = finding.fatal or (failed in steps and kind is not Kind.TIMING and members not in _NOT_PRINTED)
    if not is_visible or not 0 < len(steps) <= _STEPS_MAX or not _has_plain_steps(finding):
        return ""
    steps = steps[: steps.index(failed) + 1] if failed in steps and ".NEXT." not in str(failed) else steps
    prefix = _TRACE_PREFIX if finding.test is None else _VECTOR_PREFIX
    commands = [_write_step(step, prefix, is_last=step is steps[-1]) for step in steps]
    if not all(commands):
        return ""
    restarts = any(isinstance(each, Restart) for each in steps)
    lines = [format_comment(describe_harm(finding)), "(", *(_PREPARE if restarts else ()), *_GUARDS, *commands]
    lines.append(format_comment(describe_failure(finding)))
    created = (_CREATE.fullmatch(_fill_prefix(each.subject, prefix)) for each in steps if isinstance(each, Request))
    streams = dict.fromkeys(each[1] for each in created if each)
    lines += ["kill $!"] if restarts else [shlex.join(["nats", "stream", "rm", "-f", name]) for name in streams]
    return "".join(f"{line}\n" for line in (*lines, ")"))  # The subshell keeps ``exit`` from closing a terminal.


def format_comment(text: str) -> str:
    """Return ``text`` as comment lines for Python or a shell."""
    return "\n".join(f"# {line}" for line in wrap(escape_non_printable(text), _WIDTH))


def _fill_prefix(text: str, prefix: str) -> str:
    return text.replace("{{u}}", MARK).replace(MARK, prefix).replace(PERCENT, "%")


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


def _write_step(step: Step, prefix: str, *, is_last: bool) -> str:
    """Return the commands for a step, or an empty string if only the runner can perform it."""
    if isinstance(step, Restart) and step.setup is None:
        return f"kill {'-KILL ' if step.kill else ''}$!; wait $!\n{_START}"
    if not isinstance(step, Request) or step.client or step.repeat * step.copies > 1:
        return ""
    body = step.text if step.json is None else json.dumps(step.json, separators=(",", ":"))
    headers = [f"--header={name}:{value}" for name, value in step.headers.items()]
    has_many_replies = ".NEXT." in step.subject or ".DIRECT." in step.subject
    words = ["nats", "request" if step.lane else "publish", *headers, *(["--replies=0"] if has_many_replies else [])]
    words += [*(["--"] if "-" in (step.subject[:1], body[:1]) else []), step.subject, body]
    words = [_fill_prefix(word, prefix) for word in words]
    if _TOO_EXACT.search(f"{words}{step.lane}") or not "".join(words).isprintable() or "" in step.headers.values():
        return ""
    if ".NEXT." in step.subject and not is_last:  # A pull request ends with its process.
        return ""
    return ("sleep 1\n" if step.lane.startswith(REST) else "") + shlex.join(words)
