"""Decides whether a newly found difference from refjs is the same bug that made a test vector fail."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import final

from refjs.conform.endpoint import endpoint_of
from refjs.conform.hunting.symptoms import PLAIN, features, members, name_of, step_of
from refjs.conform.interpreter import Failure, step_index
from refjs.conform.traces.run import Finding
from refjs.conform.vector import Pub, Repeat, Request, Restart, Step, Vector


@final
class FailedVector:
    """The requests, fields and headers that a failed vector uses, and the request at which it failed."""

    def __init__(self, vector: Vector, failure: Failure) -> None:
        self.parts = frozenset(part for step in _flat(vector.steps) for part in _parts(step))
        index = step_index(failure.location)
        failed = [] if index is None else list(_flat([vector.steps[index]]))
        self.requests = {endpoint_of(step.subject) for step in failed if isinstance(step, Request)} or {"subscribe"}

    def explains(self, finding: Finding) -> bool:
        """Return whether the vector uses every feature in the finding's trace and failed at the same request."""
        special = features(finding.trace.steps) - PLAIN
        shown = step_of(finding.trace, finding.mismatch.lane)
        return bool(special) and special <= self.parts and shown is not None and name_of(shown) in self.requests


def _flat(steps: Sequence[Step]) -> Iterator[Step]:
    for step in steps:
        if isinstance(step, Repeat):
            yield from _flat(step.steps)
        else:
            yield step


def _parts(step: Step) -> Iterator[str]:
    match step:
        case Request() | Pub():
            name = endpoint_of(step.subject)
            yield name
            yield from (f"{name} {header}" for header in step.headers)
            yield from (f"{name} {member}" for member in members(step.json))
        case Restart():
            yield "kill" if step.kill else "restart"
        case _:
            return
