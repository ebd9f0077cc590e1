"""Answers every question about one stream: each failure under both sets of rules, and then with changed settings."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, final

import msgspec

from sim.campaigns.pool import Pool
from sim.plans.plan import Plan
from sim.whatif.failures import Failure
from sim.whatif.remedies import changes_to_try, rules
from sim.whatif.settings import Load, Provenance, Settings, Used
from sim.whatif.trials import Case, Prediction, Trial, run_trials, summarise_impacts, worst_trial
from sim.world.releases import Release

COMPARED_RELEASE: Final = Release.NATS_2_15
COMPARED_VERSION: Final = "2.15.4"
"""The nats-server version whose real runs are compared with the profile ``COMPARED_RELEASE``.

See docs/study-failures/your-own-cluster.md.
"""


@final
class Change(msgspec.Struct, frozen=True):
    """A change of settings, and the failure's simulated impact on nats-server after that change."""

    change: str
    nats_server: Prediction


@final
class Answer(msgspec.Struct, frozen=True):
    """The predicted impact of one failure. ``compared`` says whether the model was checked for this kind of failure."""

    failure: str
    description: str
    compared: bool
    nats_server: Prediction
    refjs: Prediction
    changes: tuple[Change, ...]
    rules: tuple[str, ...]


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
    release: Release
    seeds: range
    pool: Pool[Trial] | None = None
    planned: Callable[[int], None] = lambda _runs: None
    advance: Callable[[], None] = lambda: None

    def answer(self, settings: Settings, notes: Provenance) -> tuple[Report, dict[str, Plan]]:
        """Return the report for a stream, and the plan of each failure's worst run under nats-server's rules."""
        failures = [failure for failure in self.failures if failure.applies_to(settings)]
        theirs = {failure.name: Case(failure.name, settings, self.load, self.release) for failure in failures}
        ours = {failure.name: Case(failure.name, settings, self.load, Release.SAFE) for failure in failures}
        trials = self._run_trials([*theirs.values(), *ours.values()])

        def predicted(case: Case) -> Prediction:
            return summarise_impacts([trial.impact for trial in trials[case]])

        changed = {
            (failure.name, change): Case(failure.name, other, self.load, self.release)
            for failure in failures
            for change, other in changes_to_try(failure, settings, self.load, predicted(theirs[failure.name])).items()
        }
        trials |= self._run_trials(list(changed.values()))
        answers: list[Answer] = []
        for failure in failures:
            both = predicted(theirs[failure.name]), predicted(ours[failure.name])
            changes = [Change(text, predicted(case)) for (name, text), case in changed.items() if name == failure.name]
            compared = failure.is_compared and self.release is COMPARED_RELEASE
            explained = tuple(rules(failure, settings, both))
            answers.append(Answer(failure.name, failure.description, compared, *both, tuple(changes), explained))
        report = Report(
            settings.stream,
            settings.average_rate,
            tuple(notes.used),
            notes.ignored,
            tuple(notes.warnings),
            tuple(answers),
            tuple(failure.name for failure in self.failures if failure not in failures),
        )
        return report, {name: worst_trial(trials[case]).plan for name, case in theirs.items()}

    def _run_trials(self, cases: list[Case]) -> dict[Case, list[Trial]]:
        self.planned(len(cases) * len(self.seeds))
        return run_trials(cases, self.seeds, self.pool, self.advance)
