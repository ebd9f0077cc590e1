"""Confirms each difference from refjs, shrinks the trace that shows it, and reports it unless it is a repetition."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.conform.hunting.causes import Cause, Causes, beyond
from refjs.conform.hunting.scheduler import SLOWER, SLOWEST, Batch, Scheduler, Task, confirm
from refjs.conform.hunting.shrink import shrink
from refjs.conform.hunting.symptoms import Symptom, cut, shows, symptom_of
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Trace

_SHRINKING: Final = 4
"""The maximum number of traces to minimise concurrently.

The limit is low, because one minimised trace often explains other differences, which then need no minimising.
"""
_TURNS: Final = 4
"""The maximum number of times that a test case is played.

Before each replay, the trace is edited to avoid the bugs that it has already revealed.
"""


@final
class Triage:
    """Examines the differences between a server and refjs.

    ``report`` is called with each new difference and the test case that revealed it.
    """

    def __init__(self, scheduler: Scheduler, causes: Causes, report: Callable[[Cause, Case], None]) -> None:
        self._scheduler = scheduler
        self._causes = causes
        self._report = report
        self._shrinking: dict[Symptom, tuple[Case, Finding]] = {}
        self._parked: dict[Symptom, list[tuple[Case, Finding]]] = {}

    def investigate(self, case: Case) -> Task[None]:
        """Play a test case, and confirm and shrink any difference from refjs.

        The case is then played again without the step or field that triggers the difference, which may hide others.
        """
        trace: Trace | None = case.trace
        for _ in range(_TURNS):
            if trace is None:
                return
            (finding,) = yield Batch([trace])
            if finding is None or finding.inconclusive:
                return
            cause = self._causes.explain(finding)
            if cause is None and self._causes.is_exhausted(finding):
                self._causes.unexamined += 1
            elif cause is None:
                confirmed = yield from confirm(trace, (SLOWER, SLOWEST))
                if shows(confirmed, symptom_of(finding)):
                    cause = yield from self._find_cause(case, confirmed)
            if cause is None:
                return
            trace = beyond(finding, cause)

    def _find_cause(self, case: Case, finding: Finding) -> Task[Cause | None]:
        """Minimise the trace of a difference and return the bug that causes the difference.

        Returns None if the difference cannot be reproduced, or if it is queued to be minimised later.
        """
        finding, symptom = cut(finding), symptom_of(finding)
        if symptom in self._shrinking or len(self._shrinking) == _SHRINKING:
            self._parked.setdefault(symptom, []).append((case, finding))
            return None
        self._shrinking[symptom] = case, finding
        found = yield from shrink(finding)
        del self._shrinking[symptom]
        cause = None if found is None else self._add(case, found, minimal=True)
        self._scheduler.resume(self._take_up())
        return cause or self._causes.find(finding)

    def _add(self, case: Case, found: Finding, *, minimal: bool) -> Cause | None:
        cause = self._causes.add(found, minimal=minimal)
        if cause is not None:
            self._report(cause, case)
        return cause

    def _take_up(self) -> Task[None]:
        """Investigate the queued differences that share the most frequent symptom."""
        free = [symptom for symptom in self._parked if symptom not in self._shrinking]
        if free:
            symptom = max(free, key=lambda each: len(self._parked[each]))
            for case, finding in sorted(self._parked.pop(symptom), key=lambda each: len(each[1].trace.steps)):
                if self._causes.explain(finding) is not None:
                    continue
                if self._causes.is_exhausted(finding):
                    self._causes.unexamined += 1
                else:
                    yield from self._find_cause(case, finding)

    def finish(self) -> None:
        """Report the confirmed differences that there was no time to shrink, but only the shortest for each symptom."""
        for symptom, begun in self._shrinking.items():
            self._parked.setdefault(symptom, []).append(begun)
        for waiting in self._parked.values():
            new = [each for each in waiting if self._causes.explain(each[1]) is None]
            if new:
                self._add(*min(new, key=lambda each: len(each[1].trace.steps)), minimal=False)
                self._causes.unexamined += len(new) - 1
