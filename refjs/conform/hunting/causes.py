"""Tracks the distinct bugs found in a server, and decides whether a new difference duplicates a known bug."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

import msgspec

from refjs.conform.endpoint import endpoint_of
from refjs.conform.hunting.symptoms import features, name_of, step_of, symptom_of, trigger
from refjs.conform.matching import Json
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Request, Step, Trace

_CREATES: Final = ("STREAM.CREATE", "STREAM.UPDATE", "CONSUMER.CREATE", "CONSUMER.DURABLE.CREATE")
"""The create and update requests, which later steps of a trace depend on.

If a create or update request triggers a known bug, only the offending fields are removed and the request itself is
kept.
"""
_VARIANTS: Final = 6
"""The maximum number of distinct bugs that are recorded for one symptom.

After the limit is reached, each new difference with that symptom is counted under the most recently recorded bug.
"""
_VARIANTS_AT_ONCE: Final = 2
"""The stricter limit on distinct bugs per symptom, which applies to create requests and to requests that need no
special setup.
"""


@final
class Cause:
    """One distinct server bug, with its smallest reproduction and the number of observed differences it causes."""

    def __init__(self, finding: Finding) -> None:
        self.finding = finding
        self.explains = 1
        self.symptoms = {symptom_of(finding)}
        self.parts = features(finding.trace.steps)
        self.trigger = trigger(finding.trace, finding.mismatch.lane)


@final
class Causes:
    """All distinct bugs that have been found, in order of discovery."""

    def __init__(self) -> None:
        self._all: list[Cause] = []

    def __iter__(self) -> Iterator[Cause]:
        return iter(self._all)

    def explain(self, finding: Finding) -> Cause | None:
        """Return the known bug that explains a difference, or None if the difference looks like a new bug.

        The count of differences that the returned bug explains is incremented.
        """
        symptom, parts = symptom_of(finding), features(finding.trace.steps)
        alike = [cause for cause in self._all if symptom in cause.symptoms]
        known = next((cause for cause in alike if cause.parts <= parts), None)
        at_once = symptom.request.startswith(_CREATES) or not trigger(finding.trace, finding.mismatch.lane)
        if known is None and len(alike) >= (_VARIANTS_AT_ONCE if at_once else _VARIANTS):
            known = alike[-1]
        if known is not None:
            known.explains += 1
        return known

    def add(self, finding: Finding) -> tuple[Cause, bool]:
        """Record a difference whose trace has been minimised, and return its bug and whether the bug is new.

        Two differences count as the same bug if the same steps trigger them, even if different requests reveal them.
        """
        found = Cause(finding)
        for cause in self._all:
            if cause.trigger == found.trigger and (found.trigger or cause.parts == found.parts):
                cause.symptoms |= found.symptoms
                cause.explains += 1
                return cause, False
        self._all.append(found)
        return found, True


def beyond(finding: Finding, cause: Cause) -> Trace | None:
    """Return a copy of the finding's trace that avoids the known bug ``cause``, or None if that is impossible."""
    trace = finding.trace
    shown = step_of(trace, finding.mismatch.lane)
    if not isinstance(shown, Request):
        return None
    if endpoint_of(shown.subject).startswith(_CREATES):
        steps = [_spared(step, cause) for step in trace.steps]
        if steps == list(trace.steps):
            return None
    else:
        steps = [step for step in trace.steps if step is not shown]
    return msgspec.structs.replace(trace, steps=steps)


def _spared(step: Step, cause: Cause) -> Step:
    """Remove from a create or update request the fields that the reproduction of a known bug uses."""
    if not isinstance(step, Request) or not endpoint_of(step.subject).startswith(_CREATES):
        return step
    return msgspec.structs.replace(step, json=_without(step.json, cause.parts, name_of(step)))


def _without(body: Json, parts: frozenset[str], name: str, path: str = "") -> Json:
    if not isinstance(body, dict):
        return body
    left: dict[str, Json] = {}
    for member, value in body.items():
        if isinstance(value, dict) and value:
            left[member] = _without(value, parts, name, f"{path}{member}.")
        elif not _is_blamed(parts, f"{name} {path}{member}") or member in _NEEDED:
            left[member] = value
    return left


_NEEDED: Final = ("name", "subjects", "storage", "stream_name", "durable_name", "ack_policy", "deliver_subject")


def _is_blamed(parts: frozenset[str], member: str) -> bool:
    return any(part == member or part.startswith(f"{member}=") for part in parts)
