"""Remembers the differences that a search has shrunk, so that it does not spend time on the same one again."""

from collections.abc import Iterator
from typing import Final, final

import msgspec

from refjs.conform.hunting.symptoms import difference_signature, features_of_steps, find_step_by_lane, short_step_name
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import is_creation_time_mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Request, Step, Trace

_CREATES: Final = ("STREAM.CREATE", "STREAM.UPDATE", "CONSUMER.CREATE", "CONSUMER.DURABLE.CREATE")
"""Later steps depend on these requests.

To avoid a known bug, ``trace_avoiding_known_bug`` removes only some of their fields.
"""
_VARIANTS: Final = 10
"""The number of differences with one symptom after which a search spends no more time on that symptom."""
_COMMON: Final = 8
"""The number of traces with the same difference after which a search looks past that difference."""


@final
class Cause:
    """A reported difference. ``explains`` counts the traces that have its symptom and use all of its features."""

    def __init__(self, deviation: TraceDeviation, *, minimal: bool = True) -> None:
        self.deviation = deviation
        self.minimal = minimal
        self.explains = 1
        self.symptom = difference_signature(deviation)
        # No setting affects a creation time, so one trace explains all others with that symptom.
        self.parts = (
            frozenset[str]()
            if is_creation_time_mismatch(deviation.mismatch)
            else features_of_steps(deviation.trace.steps)
        )


@final
class Causes:
    """The differences that a search has reported, in order of discovery."""

    def __init__(self) -> None:
        self._all: list[Cause] = []
        self._of_others: list[Cause] = []
        self.unexamined = 0
        """The number of differences that were dropped without being shrunk or attributed to a known one."""
        self.passed: set[str] = set()
        """The details that differ so often that they would hide the other differences of many traces."""

    def __iter__(self) -> Iterator[Cause]:
        return iter(self._all)

    def record_other_search_deviation(self, deviation: TraceDeviation) -> Cause:
        """Record a difference that another search has shrunk and reported."""
        self._of_others.append(Cause(deviation))
        return self._of_others[-1]

    def find_matching_cause(self, deviation: TraceDeviation) -> Cause | None:
        """Return the known difference that ``deviation`` repeats, or None if it is new."""
        symptom, parts = difference_signature(deviation), features_of_steps(deviation.trace.steps)
        causes = (*self._all, *self._of_others)
        return next(
            (each for each in causes if each.symptom == symptom and self.explains(each, deviation, parts)), None
        )

    def explains(self, cause: Cause, deviation: TraceDeviation, parts: frozenset[str]) -> bool:
        """Return whether ``cause`` explains a difference that has its symptom, and whose trace has ``parts``.

        A detail that is wrong in many traces has one cause, whatever steps have led to it.
        """
        return cause.parts <= parts or deviation.mismatch.is_among(self.passed)

    def match_and_count_cause(self, deviation: TraceDeviation) -> Cause | None:
        """Return the same as ``find_matching_cause``, and count the repetition."""
        known = self.find_matching_cause(deviation)
        if known is not None:
            self.count_repetition(known, deviation)
        return known

    def count_repetition(self, cause: Cause, deviation: TraceDeviation) -> None:
        """Count a difference that ``cause`` explains, and look past its details from now on if it is common."""
        cause.explains += 1
        if cause.explains >= _COMMON:
            self.passed |= deviation.mismatch.details

    def has_only_common_details(self, deviation: TraceDeviation) -> bool:
        """Return whether every difference of a play is in a field or a status that differs in many traces."""
        return all(each.is_among(self.passed) for each in (deviation.mismatch, *deviation.later))

    def explains_all_of(self, deviation: TraceDeviation) -> bool:
        """Return whether a play has only common differences, and the first one has a known cause."""
        return self.has_only_common_details(deviation) and self.find_matching_cause(deviation) is not None

    def is_symptom_limit_reached(self, deviation: TraceDeviation) -> bool:
        """Return whether the limit on differences with the symptom of ``deviation`` has been reached."""
        symptom = difference_signature(deviation)
        return sum(cause.symptom == symptom for cause in (*self._all, *self._of_others)) >= _VARIANTS

    def add_if_new(self, deviation: TraceDeviation, *, minimal: bool) -> Cause | None:
        """Record a confirmed difference. Return None if it repeats a known one."""
        if self.match_and_count_cause(deviation) is not None:
            return None
        self._all.append(Cause(deviation, minimal=minimal))
        return self._all[-1]


def trace_avoiding_known_bug(deviation: TraceDeviation, cause: Cause) -> Trace | None:
    """Return a copy of the deviation's trace that avoids the known bug ``cause``, or None if that is impossible."""
    trace = deviation.trace
    shown = find_step_by_lane(trace, deviation.mismatch.lane)
    if not isinstance(shown, Request) or is_creation_time_mismatch(deviation.mismatch):
        return None
    if api_endpoint_of_subject(shown.subject).startswith(_CREATES):
        steps = [_strip_bug_triggers_from_step(step, cause) for step in trace.steps]
        if steps == list(trace.steps):
            return None
    else:
        steps = [step for step in trace.steps if step is not shown]
    return msgspec.structs.replace(trace, steps=steps)


def _strip_bug_triggers_from_step(step: Step, cause: Cause) -> Step:
    """Remove from a create or update request the fields that the reproduction of a known bug uses."""
    if not isinstance(step, Request) or not api_endpoint_of_subject(step.subject).startswith(_CREATES):
        return step
    return msgspec.structs.replace(step, json=_strip_bug_trigger_fields(step.json, cause.parts, short_step_name(step)))


def _strip_bug_trigger_fields(body: Json, parts: frozenset[str], name: str, path: str = "") -> Json:
    if not isinstance(body, dict):
        return body
    left: dict[str, Json] = {}
    for member, value in body.items():
        if isinstance(value, dict) and value:
            left[member] = _strip_bug_trigger_fields(value, parts, name, f"{path}{member}.")
        elif not _is_bug_trigger_field(parts, f"{name} {path}{member}") or member in _NEEDED:
            left[member] = value
    return left


_NEEDED: Final = ("name", "subjects", "storage", "stream_name", "durable_name", "ack_policy", "deliver_subject")


def _is_bug_trigger_field(parts: frozenset[str], member: str) -> bool:
    return any(part == member or part.startswith(f"{member}=") for part in parts)
