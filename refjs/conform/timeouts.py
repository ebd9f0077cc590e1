"""What a server leaves without an answer: it is waited for a few times, and not thousands of times."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final, final

from refjs.conform.endpoint import PUBLISH, endpoint_of
from refjs.conform.interpreter import NOTHING_RECEIVED, TIMEOUT, Failure, step_index
from refjs.conform.vector import Repeat, Request, Step, Vector
from refjs.types.units import SECOND, Nanos

_ENOUGH: Final = 3
"""A request of the API that so many vectors have tried in vain, and none with success, is one that is not there."""
_MANY: Final = 10
_GREETING: Final = "a greeting"
_LESS: Final = SECOND


@final
class TimeoutTracker:
    """What the vectors of one run have learned from each other."""

    def __init__(self) -> None:
        self._silent: Counter[str] = Counter()
        self._answered: dict[str, None] = {}

    @property
    def timeout(self) -> Nanos:
        """How long an answer may take: less where many have not come at all."""
        return TIMEOUT if self._silent.total() < _MANY else _LESS

    def note(self, vector: Vector, failure: Failure | None) -> None:
        """Learn from how a vector ended."""
        silent = "" if failure is None or failure.actual != NOTHING_RECEIVED else _endpoint(failure.asked) or _GREETING
        if silent:
            self._silent[silent] += 1
        asked = {endpoint: None for endpoint, _, _ in _requests(vector.steps, "steps")}
        if failure is None:
            self._answered |= asked

    def predict_failure(self, vector: Vector) -> Failure | None:
        """Return how a vector will fail that asks for what is not there; None where all of it is to be tried."""
        for endpoint, location, step in _requests(vector.steps, "steps"):
            if self._silent[endpoint] >= _ENOUGH and endpoint not in self._answered:
                return Failure(location, f"request {step.subject}", "a response", NOTHING_RECEIVED, step)
        return None


def without(vector: Vector, failure: Failure) -> Vector:
    """Return the part of a vector before the step that ``failure`` is about."""
    index = step_index(failure.location)
    assert index is not None, "the failure must be in one of the steps"
    return replace(vector, steps=vector.steps[:index])


def _endpoint(step: Step | None) -> str:
    """Return the endpoint of the API that a step asks; empty where it asks none."""
    asked = endpoint_of(step.subject) if isinstance(step, Request) else PUBLISH
    return "" if asked == PUBLISH else asked


def _requests(steps: Sequence[Step], location: str) -> Iterator[tuple[str, str, Request]]:
    for number, step in enumerate(steps):
        if isinstance(step, Repeat):
            yield from _requests(step.steps, f"{location}[{number}] #1")
        elif isinstance(step, Request) and _endpoint(step):
            yield _endpoint(step), f"{location}[{number}]", step
