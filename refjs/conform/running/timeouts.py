"""Tracks the API endpoints that a server never responds to, so that later vectors do not wait for a timeout."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final, final

from refjs.conform.language.endpoint import PUBLISH, api_endpoint_of_subject
from refjs.conform.language.vector import Repeat, Request, Step, Vector
from refjs.conform.running.interpreter import NOTHING_RECEIVED, TIMEOUT, Failure, step_index_from_location
from refjs.core.types.units import SECOND, Nanos

_ENOUGH: Final = 3
"""An endpoint counts as unsupported after this number of timeouts, unless a vector has used it successfully."""
_MANY: Final = 10
_GREETING: Final = "a greeting"
_LESS: Final = SECOND


@final
class TimeoutTracker:
    """Records which endpoints timed out and which responded, across all vectors of one run."""

    def __init__(self) -> None:
        self._silent: Counter[str] = Counter()
        self._answered: dict[str, None] = {}

    @property
    def timeout(self) -> Nanos:
        """The time to wait for a response, which is reduced after many requests have timed out."""
        return TIMEOUT if self._silent.total() < _MANY else _LESS

    def record_vector_result(self, vector: Vector, failure: Failure | None) -> None:
        """Record the endpoint on which a vector timed out. If the vector passed, mark its endpoints as supported."""
        silent = (
            "" if failure is None or failure.actual != NOTHING_RECEIVED else _api_endpoint(failure.asked) or _GREETING
        )
        if silent:
            self._silent[silent] += 1
        asked = {endpoint: None for endpoint, _, _ in _find_api_requests(vector.steps, "steps")}
        if failure is None:
            self._answered |= asked

    def predict_endpoint_timeout(self, vector: Vector) -> Failure | None:
        """Return the timeout failure that a vector would produce by calling an unsupported endpoint.

        Returns None if the vector calls no endpoint that is known to be unsupported.
        """
        for endpoint, location, step in _find_api_requests(vector.steps, "steps"):
            if self._silent[endpoint] >= _ENOUGH and endpoint not in self._answered:
                return Failure(location, f"request {step.subject}", "a response", NOTHING_RECEIVED, step)
        return None


def truncate_before_failure(vector: Vector, failure: Failure) -> Vector:
    """Return a copy of ``vector`` that ends just before the step named in ``failure``."""
    index = step_index_from_location(failure.location)
    assert index is not None, "the failure must be in one of the steps"
    return replace(vector, steps=vector.steps[:index])


def _api_endpoint(step: Step | None) -> str:
    """Return the API endpoint that a step calls, or an empty string if the step is not an API request."""
    asked = api_endpoint_of_subject(step.subject) if isinstance(step, Request) else PUBLISH
    return "" if asked == PUBLISH else asked


def _find_api_requests(steps: Sequence[Step], location: str) -> Iterator[tuple[str, str, Request]]:
    for number, step in enumerate(steps):
        if isinstance(step, Repeat):
            yield from _find_api_requests(step.steps, f"{location}[{number}] #1")
        elif isinstance(step, Request) and _api_endpoint(step):
            yield _api_endpoint(step), f"{location}[{number}]", step
