"""Writes the two reproductions of a finding: ``nats`` commands, and a program that passes the test to the runner."""

import dataclasses
import json
from collections.abc import Mapping
from typing import Final, NamedTuple

from refjs.conform.clusters import actions
from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.language.matching import Absent, Json
from refjs.conform.reports.as_commands import format_comment, render_nats_commands
from refjs.conform.reports.harm import describe_finding
from refjs.conform.reports.identity import symptom_of
from refjs.conform.running.interpreter import step_index_from_location
from refjs.conform.traces import trace

type Object = dict[str, Json]

_WIDTH: Final = 100
_OPERATIONS: Final[Mapping[object, str]] = {kind: name for name, kind in vector.STEPS.items()}
_PROGRAM: Final = """\
{comment}
# Install refjs[conform], and run: python FILE {arguments}
# The exit code is 1 if the server has this bug, and 0 if it does not.
from refjs.conform import reproduce

TEST = {test}
raise SystemExit(reproduce(TEST))
"""


class Scripts(NamedTuple):
    """The reproductions of a finding. A form is an empty string if it cannot express the steps."""

    commands: str = ""
    """A shell script that needs only the ``nats`` command."""
    reproduction: str = ""
    """A program that holds the test as data, and passes it to ``reproduce``."""


def write_scripts(finding: Deviation, release: str | None) -> Scripts:
    """Return both reproductions of a finding. ``release`` is as in ``reproduce_call_argument``."""
    return Scripts(render_nats_commands(finding), reproduction_script(finding, release))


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
    traces = finding.suspects if finding.trace is None else [finding.trace]
    restarts = (
        finding.test.required_server_control is not None
        if finding.test
        else any(trace.has_restarts(each) or trace.needs_cluster(each) for each in traces)
    )
    return _PROGRAM.format(
        comment=format_comment(describe_finding(finding)),
        arguments="--start 'nats-server -c {config}'"
        if restarts or finding.needs == "cluster"
        else "nats://127.0.0.1:4222",
        test=_format_test(test),
    )


def _format_test(value: Json, indent: str = "") -> str:
    """Return a Python literal for a test, with one line for each step."""
    text, inner = repr(value), f"{indent}    "
    if len(text) > _WIDTH and isinstance(value, dict) and not {"do", "op"} & value.keys():
        lines = (f"{inner}{name!r}: {_format_test(each, inner)},\n" for name, each in value.items())
        return f"{{\n{''.join(lines)}{indent}}}"
    if len(text) > _WIDTH and isinstance(value, list) and isinstance(value[0], dict):
        return f"[\n{''.join(f'{inner}{_format_test(each, inner)},\n' for each in value)}{indent}]"
    return text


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
