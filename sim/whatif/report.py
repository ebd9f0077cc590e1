"""Answers every question about one stream: each failure with its own settings, and then with changed settings."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import final

import msgspec

from refjs.search.workers import InlineWorker, Workers
from refjs.support.release_names import REFJS
from refjs.support.wording import format_count
from sim.plans.plan import Plan
from sim.whatif.failures import Failure, list_failures
from sim.whatif.remedies import (
    Candidate,
    candidate_config_changes,
    find_improved_target_metrics,
    find_reduced_metrics,
    rules_explaining_impact,
)
from sim.whatif.settings import Load, Provenance, Server, Settings, Used
from sim.whatif.trials import (
    Case,
    Figure,
    Prediction,
    Trial,
    run_seeded_case,
    run_trials,
    summarise_impacts,
    worst_trial,
)


@final
class Change(msgspec.Struct, frozen=True):
    """A change of settings, and the failure's simulated impact on nats-server after that change."""

    change: str
    nats_server: Prediction
    improves: tuple[Figure, ...]
    worsens: tuple[Figure, ...]


@final
class Answer(msgspec.Struct, frozen=True):
    """The predicted impact of one failure."""

    failure: str
    description: str
    nats_server: Prediction
    refjs: Prediction | None
    """The value is None if the study does not simulate refjs."""
    changes: tuple[Change, ...]
    rules: tuple[str, ...]
    rejected_changes: tuple[Change, ...]
    """The changes that were simulated and did not help."""


@final
class Report(msgspec.Struct, frozen=True):
    """The answers for one stream, and the settings on which they are based."""

    stream: str
    average_rate: float | None
    used: tuple[Used, ...]
    ignored: dict[str, list[str]]
    warnings: tuple[str, ...]
    failures: tuple[Answer, ...]
    not_applicable: tuple[str, ...]
    """The failures that need more servers or replicas than the stream has."""


@final
@dataclass(frozen=True, slots=True)
class Study:
    """The options that all streams share. ``planned`` is called with the number of runs before each stage."""

    failures: Sequence[Failure]
    load: Load
    server: Server
    seeds: range
    workers: Workers[tuple[Case, int], Trial | None] = field(default_factory=lambda: InlineWorker(run_seeded_case))
    planned: Callable[[int], None] = lambda _runs: None
    advance: Callable[[], None] = lambda: None
    includes_refjs: bool = True

    def run_trials_and_build_report(self, settings: Settings, notes: Provenance) -> tuple[Report, dict[str, Plan]]:
        """Return the report for a stream, and the plan of each failure's worst run on the chosen server."""
        known = list_failures(settings.layout)
        failures = [failure for failure in self.failures if failure.applies_to(settings) and failure.name in known]
        theirs = {failure.name: Case(failure.name, settings, self.load, self.server) for failure in failures}
        ours = {failure.name: Case(failure.name, settings, self.load, Server(REFJS)) for failure in failures}
        trials = self._run_trials([*theirs.values(), *(ours.values() if self.includes_refjs else ())])

        def predicted(case: Case) -> Prediction:
            return summarise_impacts([trial.impact for trial in trials[case]])

        changed = {
            (failure.name, candidate): Case(failure.name, candidate.settings, self.load, self.server, is_optional=True)
            for failure in failures
            for candidate in candidate_config_changes(failure, settings, self.load, predicted(theirs[failure.name]))
        }
        trials |= self._run_trials(list(changed.values()))
        changed = {key: case for key, case in changed.items() if case in trials}
        warnings = [text for name, case in theirs.items() for text in _list_run_warnings(name, trials[case])]
        answers: list[Answer] = []
        for failure in failures:
            tried = {each: predicted(case) for (name, each), case in changed.items() if name == failure.name}
            refjs = predicted(ours[failure.name]) if self.includes_refjs else None
            answers.append(self._build_failure_result(failure, settings, predicted(theirs[failure.name]), refjs, tried))
        report = Report(
            settings.stream,
            settings.average_rate,
            tuple(notes.used),
            notes.ignored,
            (*warnings, *notes.warnings),
            tuple(answers),
            tuple(failure.name for failure in self.failures if failure not in failures),
        )
        return report, {name: worst_trial(trials[case]).plan for name, case in theirs.items()}

    def _build_failure_result(
        self,
        failure: Failure,
        settings: Settings,
        now: Prediction,
        refjs: Prediction | None,
        tried: dict[Candidate, Prediction],
    ) -> Answer:
        changes: list[Change] = []
        for candidate, after in tried.items():
            # `sync_interval` determines when the power fails, so a longer stall would be due to that other moment.
            worsens = (
                find_reduced_metrics(after, now) if candidate.settings.sync_interval == settings.sync_interval else ()
            )
            changes.append(Change(candidate.text, after, find_improved_target_metrics(candidate, now, after), worsens))
        helpful = tuple(change for change in changes if change.improves)
        rejected = tuple(change for change in changes if not change.improves)
        explained = rules_explaining_impact(
            failure, settings, (now, refjs) if refjs else (now,), [each.change for each in helpful]
        )
        return Answer(failure.name, failure.description, now, refjs, helpful, tuple(explained), rejected)

    def _run_trials(self, cases: list[Case]) -> dict[Case, list[Trial]]:
        self.planned(len(cases) * len(self.seeds))
        return run_trials(cases, self.seeds, self.workers, self.advance)


def _list_run_warnings(failure: str, trials: Sequence[Trial]) -> Iterator[str]:
    if (worst := worst_trial(trials)).crash:
        yield f"In {failure} with seed {worst.seed}, {worst.crash}."
    if unread := sum(not each.impact.is_content_known for each in trials):
        counted = "counts as `all`" if unread == len(trials) else "is left out"
        yield (
            f"In {failure}, no replica could be read after {unread} of {format_count(len(trials), 'run')}. "
            f"That loss is unknown, and {counted}."
        )
