"""Renders the reproduction of a deviation as a vector, as a nats-py program and as a protocol transcript."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from functools import cache
from typing import NamedTuple

from refjs.conform import corpus
from refjs.conform.deviation import Deviation
from refjs.conform.interpreter import step_index
from refjs.conform.reports.as_program import program_of
from refjs.conform.reports.as_vector import NoVectorError, Object, as_vector, in_brief
from refjs.conform.reports.as_wire import wire_of


class Scripts(NamedTuple):
    """The steps that reproduce a bug, as a test vector, a nats-py program and a protocol transcript.

    A field is an empty string if the steps cannot be expressed in that format.
    """

    vector: str
    program: str
    wire: str


def scripts_of(deviation: Deviation) -> Scripts:
    """Return the scripts that reproduce a deviation."""
    script = _script(deviation)
    if script is None:
        return Scripts("", "", "")
    return Scripts(written(script), _tried(program_of, script), _tried(wire_of, script))


def written(script: Object) -> str:
    """Format a vector as JSON with one step per line."""
    lines: list[str] = []
    for name, value in script.items():
        if name in {"steps", "cleanup"} and isinstance(value, list):
            steps = ",\n".join(f"    {json.dumps(step, ensure_ascii=False)}" for step in value)
            lines.append(f'  "{name}": [\n{steps}\n  ]')
        else:
            lines.append(f'  "{name}": {json.dumps(value, ensure_ascii=False)}')
    return "{\n" + ",\n".join(lines) + "\n}\n"


def _script(deviation: Deviation) -> Object | None:
    try:
        if deviation.trace is None:
            written_by_hand = _by_hand().get(deviation.vector)
            return None if written_by_hand is None else _up_to(written_by_hand, deviation.lane)
        # The deviation came from a generated vector, so ``lane`` holds the location of the failed step.
        if step_index(deviation.lane) is not None:
            return _up_to(as_vector(deviation.trace), deviation.lane)
        return as_vector(deviation.trace, checked={deviation.lane})
    except NoVectorError:
        return None


def _up_to(script: Object, location: str) -> Object:
    """Truncate a vector after the step at ``location``, and relax the expectations of the earlier steps."""
    last = step_index(location)
    steps = script["steps"]
    if last is None or not isinstance(steps, list):
        return script
    return {**script, "steps": [*(_in_brief(step) for step in steps[:last]), *steps[last : last + 1]]}


def _in_brief(step: Object) -> Object:
    expected = step.get("expect")
    if not isinstance(expected, dict) or "$exact" not in str(expected.get("json")):
        return step
    return {**step, "expect": in_brief(expected)}


@cache
def _by_hand() -> Mapping[str, Object]:
    files = [(corpus.VECTORS / f"{entry.path}.json", entry.vector.id) for entry in corpus.read()]
    return {name: json.loads(path.read_text(encoding="utf-8")) for path, name in files}


def _tried(write: Callable[[Object], str], script: Object) -> str:
    try:
        return write(script)
    except NoVectorError:
        return ""
