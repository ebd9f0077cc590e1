"""Compares the failures of vectors on a candidate with those on a control, and repeats each difference in rounds."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field, replace
from typing import final

from msgspec import structs

from refjs.conform.corpus import Entry
from refjs.conform.deviation import Deviation
from refjs.conform.reports import failures
from refjs.conform.running.interpreter import step_index_from_location
from refjs.conform.running.run import AS_CONTROL, BY_CHANCE, INTERRUPTED, NOT_ON_CONTROL, Outcome, Report, Verdict
from refjs.conform.traces.builder import Case
from refjs.core.lazy_dataclass import dataclass
from refjs.search.confirmation import Counts, Side

RunVectors = Callable[[Sequence[Entry]], Report]


@final
@dataclass(slots=True)
class _Suspect:
    """A failure that only one server has shown. With ``value``, the other one fails there with another value."""

    outcome: Outcome
    failure: Deviation
    value: str | None
    counts: Counts

    def is_in(self, outcome: Outcome) -> bool:
        found = [each for each in _list_failures(outcome) if _locate(each) == _locate(self.failure)]
        return any(self.value in (None, _encode_value(each)) for each in found)


@final
@dataclass(slots=True)
class VectorControl:
    """Judges the candidate's outcomes by those of the control. Each function runs vectors on one of the servers."""

    run_on_candidate: RunVectors
    run_on_control: RunVectors
    fixes: list[Deviation] = field(default_factory=list)
    """The failures of the control that the candidate does not have."""
    _proven: dict[tuple[str, str], Counts] = field(default_factory=dict)

    def judge_outcomes(self, outcomes: Sequence[Outcome], *, finds_fixes: bool) -> list[Outcome]:
        """Return the outcomes with only the failures that the control does not have.

        The vectors that have passed run on the control only if ``finds_fixes``.
        """
        ran = [each for each in outcomes if each.failures or (finds_fixes and each.verdict is Verdict.PASSED)]
        of_control = _run_by_id(self.run_on_control, [each.entry for each in ran])
        suspects = [
            suspect
            for each in ran
            if each.entry.vector.id in of_control
            for suspect in _find_suspects(each, of_control[each.entry.vector.id])
        ]
        unmatched = [each for each in ran if each.failures and each.entry.vector.id not in of_control]
        while undecided := [each for each in suspects if each.counts.needs_round]:
            self._play_round(undecided)
        for each in suspects:
            if each.counts.is_proven and each.counts.is_fix:
                self.fixes.append(structs.replace(each.failure, counts=each.counts))
            elif each.counts.is_proven:
                self._proven[_locate(each.failure)] = each.counts
        doubted = {each.failure.vector for each in suspects if not each.counts.is_proven and not each.counts.is_fix}
        # Without the control's outcome, nothing shows whether a failure is new.
        skipped = {id(each): Outcome(each.entry, Verdict.SKIPPED, NOT_ON_CONTROL) for each in unmatched}
        return [skipped.get(id(each)) or self._excuse_unless_proven(each, doubted) for each in outcomes]

    def list_regressions(self, report: Report, cases: Mapping[str, Case]) -> list[Deviation]:
        """Return the failures that the control does not have, each with its counts. ``cases`` is by vector ID."""
        failed = [each for each in report.outcomes if each.entry.vector.level == "MUST"]
        found = [one for each in failed for one in _list_failures(each, cases.get(each.entry.vector.id))]
        proven = self._proven
        return [structs.replace(each, counts=proven[_locate(each)]) for each in found if _locate(each) in proven]

    def _play_round(self, suspects: Sequence[_Suspect]) -> None:
        entries = list({each.failure.vector: each.outcome.entry for each in suspects}.values())
        plays = [_run_by_id(run, entries) for run in (self.run_on_candidate, self.run_on_control)]
        for each in suspects:
            outcomes = [play.get(each.failure.vector) for play in plays]
            new, old = (outcome is not None and each.is_in(outcome) != each.counts.is_fix for outcome in outcomes)
            each.counts = each.counts.add_round(on_candidate=new, on_control=old)

    def _excuse_unless_proven(self, outcome: Outcome, doubted: set[str]) -> Outcome:
        vector = outcome.entry.vector.id
        if not outcome.failures or any(_locate(each) in self._proven for each in _list_failures(outcome)):
            return outcome
        reason = BY_CHANCE if vector in doubted else AS_CONTROL
        return replace(outcome, verdict=Verdict.EXPECTED, reason=reason, failure=None, failures=[])


def skip_uncompared_failures(outcomes: Sequence[Outcome]) -> list[Outcome]:
    """Return the outcomes of a run that ended before the control could show which failures are new."""
    return [Outcome(each.entry, Verdict.SKIPPED, INTERRUPTED) if each.failures else each for each in outcomes]


def _run_by_id(run: RunVectors, entries: Sequence[Entry]) -> Mapping[str, Outcome]:
    """Return the outcomes of the vectors that the server could run."""
    outcomes = run(entries).outcomes if entries else []
    return {each.entry.vector.id: each for each in outcomes if each.verdict is not Verdict.SKIPPED}


def _list_failures(outcome: Outcome, case: Case | None = None) -> list[Deviation]:
    return failures.failures_from_vector_outcome(outcome, case, is_served=lambda _: True)


def _locate(failure: Deviation) -> tuple[str, str]:
    return failure.vector, f"{failure.lane} {failure.place}"


def _encode_value(failure: Deviation) -> str:
    return json.dumps(failure.came, sort_keys=True)


def _find_suspects(candidate: Outcome, control: Outcome) -> list[_Suspect]:
    """Return the failures that one server lacks. A vector can end at a failure, and later steps are not compared."""
    new, old = ({_locate(each): each for each in _list_failures(outcome)} for outcome in (candidate, control))
    reached = min(map(_find_last_step, (candidate, control)))
    suspects = [
        _Suspect(candidate, each, None, Counts(Side.CANDIDATE)) for place, each in old.items() if place not in new
    ]
    for place, each in new.items():
        if place not in old:
            suspects.append(_Suspect(candidate, each, None, Counts(Side.CONTROL)))
        elif _encode_value(each) != _encode_value(old[place]):
            suspects.append(_Suspect(candidate, each, _encode_value(each), Counts(Side.NEITHER)))
    return [each for each in suspects if (step_index_from_location(each.failure.lane) or 0) <= reached]


def _find_last_step(outcome: Outcome) -> float:
    if not outcome.failures or outcome.failures[-1].lets_go_on:
        return float("inf")
    return step_index_from_location(outcome.failures[-1].location) or 0
