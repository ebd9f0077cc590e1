"""Renders the reproduction of a finding as `nats` commands, as two programs, as a vector and as a transcript."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from pprint import pformat
from typing import Final, NamedTuple

from refjs.conform.clusters import actions
from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.language.matching import Absent, Json
from refjs.conform.reports.as_commands import render_nats_commands
from refjs.conform.reports.as_vector import NoVectorError, Object, convert_to_vector
from refjs.conform.reports.as_wire import render_wire_transcript
from refjs.conform.reports.harm import describe_finding
from refjs.conform.reports.identity import symptom_of
from refjs.conform.reports.program import format_comment
from refjs.conform.reports.steps import describe_steps_to_failure
from refjs.conform.reports.trace_program import render_trace_program
from refjs.conform.reports.vector_program import render_vector_program
from refjs.conform.running.interpreter import step_index_from_location
from refjs.conform.traces import trace
from refjs.core.types.profile import Profile

_WIDTH: Final = 116
_OPERATIONS: Final[Mapping[object, str]] = {kind: name for name, kind in vector.STEPS.items()}
_PROGRAM: Final = """\
# Reproduction of {id}. It needs the package refjs[conform].
#
{comment}
#
# Run: python FILE {arguments}
# The exit code is 1 if the server has this bug, 0 if it does not, and 2 if the result is inconclusive.

import sys

from refjs.conform import reproduce

TEST = {test}

if __name__ == "__main__":
    sys.exit(reproduce(TEST))
"""


class Scripts(NamedTuple):
    """The reproduction of a finding in five forms. A form is an empty string if it cannot express the steps."""

    vector: str = ""
    program: str = ""
    """A program that needs only Python."""
    wire: str = ""
    reproduction: str = ""
    """A program that needs refjs. This is the form that runs before the finding is reported."""
    commands: str = ""
    """A shell script that needs only the ``nats`` command."""


def reproduce_call_argument(finding: Deviation, release: str | None) -> Object | None:
    """Return the argument for ``reproduce``, or None if the finding has no steps.

    ``release`` is the release to check against, or None for the release that the server reports.
    """
    test: Object = {"symptom": list(symptom_of(finding))}
    if release is not None:
        test["release"] = release
    if finding.test is not None:
        return {**test, "vector": _truncate_at_failure(finding.test, finding.lane)}
    if finding.operations is not None:
        return {
            **test,
            "strict": finding.imitation is not None,
            "cluster": actions.cluster_trace_to_json(finding.operations),
        }
    if finding.suspects:
        return {**test, "traces": [json.loads(trace.encode(each)) for each in finding.suspects]}
    if finding.trace is None:
        return None
    if finding.imitation is not None:
        test["strict"] = True
    return {**test, "needs": finding.needs, "trace": json.loads(trace.encode(finding.trace))}


def reproduction_script(finding: Deviation, release: str | None) -> str:
    """Return the source of the program that exits with 1 if a server shows ``finding``."""
    test = reproduce_call_argument(finding, release)
    if test is None:
        return ""
    steps = (f"{number}. {step}" for number, step in enumerate(describe_steps_to_failure(finding), 1))
    traces = finding.suspects if finding.trace is None else [finding.trace]
    restarts = (
        finding.test.required_server_control is not None
        if finding.test
        else any(trace.has_restarts(each) or trace.needs_cluster(each) for each in traces)
    )
    return _PROGRAM.format(
        id=finding.id,
        comment="\n".join(map(format_comment, (describe_finding(finding), *steps))),
        arguments="--start 'COMMAND'" if restarts or finding.needs == "cluster" else "nats://127.0.0.1:4222",
        test=pformat(test, width=_WIDTH, sort_dicts=False),
    )


def other_forms(finding: Deviation, profile: Profile) -> Scripts:
    """Return the forms of a reproduction that the suite does not run. ``profile`` provides the correct responses."""
    test, played = finding.test, finding.trace
    scripts = Scripts(commands=_render_script_or_empty(lambda: render_nats_commands(finding)))
    script = None
    if test is not None:
        scripts = scripts._replace(program=_render_script_or_empty(lambda: render_vector_program(finding, test)))
        script = _truncate_at_failure(test, finding.lane)
    elif played is not None:
        program = _render_script_or_empty(lambda: render_trace_program(finding, played, profile))
        scripts = scripts._replace(program=program)
        with suppress(NoVectorError):
            script = None if trace.needs_cluster(played) else convert_to_vector(played, profile, checked={finding.lane})
    if script is None:
        return scripts
    wire = _render_script_or_empty(lambda: render_wire_transcript(script, profile))
    return scripts._replace(vector=format_vector(script), wire=wire)


def format_vector(script: Object) -> str:
    """Format a vector as JSON with one step per line."""
    lines: list[str] = []
    for name, value in script.items():
        if name in {"steps", "cleanup"} and isinstance(value, list):
            steps = ",\n".join(f"    {json.dumps(step, ensure_ascii=False)}" for step in value)
            lines.append(f'  "{name}": [\n{steps}\n  ]')
        else:
            lines.append(f'  "{name}": {json.dumps(value, ensure_ascii=False)}')
    return "{\n" + ",\n".join(lines) + "\n}\n"


def _truncate_at_failure(test: vector.Vector, location: str) -> Object:
    """Return a vector as JSON, without the steps after the one at ``location``."""
    last = step_index_from_location(location)
    described = _vector_to_json(test if last is None else dataclasses.replace(test, steps=test.steps[: last + 1]))
    assert isinstance(described, dict)
    return described


def _vector_to_json(value: object) -> Json:
    """Convert a vector, or a part of one, back to JSON. Fields that have their default value are omitted."""
    if isinstance(value, list):
        return [_vector_to_json(each) for each in value]
    if isinstance(value, Mapping) or not dataclasses.is_dataclass(value):
        return value
    described: Object = {"op": _OPERATIONS[type(value)]} if type(value) in _OPERATIONS else {}
    for field in dataclasses.fields(value):
        given = getattr(value, field.name)
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        if not isinstance(given, Absent) and given != default:
            described[field.name] = _vector_to_json(given)
    return described


def _render_script_or_empty(write: Callable[[], str]) -> str:
    try:
        return write()
    except NoVectorError:
        return ""
