"""Confirms, shrinks and groups the failures of real clusters. This module starts no process.

A play takes about a minute and fails only some of the time. The shrinker therefore tries all removals at once, and
treats a passing play as weak evidence: the next round tries that removal again.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias, final

from msgspec.structs import replace

from sim.checkers.verdict import Kind
from sim.plans.actions import AddStream
from sim.plans.plan import Plan
from sim.real.causes import list_fault_kinds_and_features
from sim.real.report import Report
from sim.real.search.plans import last_step_end_ms
from sim.real.search.trials import Trial
from sim.shrinking import without_actions

REPLAYS: Final = 3
_MAY_BE_LATE: Final = ("vanished", "undeleted", "bad-copy")
"""The safety violations that a server also shows while it is still catching up."""
_HAS_ONE_CAUSE: Final = ("unnumbered",)
"""The harms that are so specific that the conditions of a plan do not matter."""
_SHRINK_ROUNDS: Final = 3
_OPTIONAL_SETTINGS: Final = ("max_msgs", "max_msgs_per_subject", "discard", "compression", "storage", "retention")

Rounds: TypeAlias = Generator[Sequence[Plan | Report], list[Trial], None]
"""Yields plans to play or reports whose scripts to run, and receives their trials in the same order."""
_Part: TypeAlias = tuple[str, int]
"""A removable part of a plan: ``fault``, ``action`` or the name of a stream setting, and its index."""


@final
@dataclass(slots=True, eq=False)
class Finding:
    """One harm, with the smallest play that has shown it. Each pair counts the failures and the attempts."""

    number: int
    harm: str
    trial: Trial
    similar: list[Plan] = field(default_factory=list)
    """The other generated plans whose failures are attributed to this finding."""
    replays: tuple[int, int] = 0, 0
    script_runs: tuple[int, int] = 0, 0
    has_recurred: bool = False
    is_shrunk: bool = False
    is_finished: bool = False

    @property
    def plans(self) -> int:
        """The number of generated plans that have shown the failure."""
        return 1 + len(self.similar)

    @property
    def report(self) -> Report:
        """The report on the smallest play."""
        return self.trial.reports[self.harm]

    @property
    def is_confirmed(self) -> bool:
        """Whether the finding counts. It must recur if a slow server or an earlier plan could explain it."""
        is_final = self.report.harm.kind is Kind.SAFETY and self.harm not in _MAY_BE_LATE
        return self.has_recurred or (is_final and self.trial.is_cluster_new)

    def matches_trial_failure(self, trial: Trial, harm: str) -> bool:
        """Return whether a play shows the same known failure, or the same harms under all of these conditions."""
        known = trial.reports[harm].known
        if known or self.report.known:
            return known == self.report.known
        if harm == self.harm and harm in _HAS_ONE_CAUSE:
            return True
        is_alike = harm == self.harm and _list_safety_harms(trial) == _list_safety_harms(self.trial)
        return is_alike and list_fault_kinds_and_features(self.trial.plan) <= list_fault_kinds_and_features(trial.plan)

    def describe_frequency(self) -> str:
        """Say how often the failure recurs, and how far the plan was shrunk."""
        sentences = []
        if self.replays[1]:
            sentences.append("The failure recurred in {} of {} replays.".format(*self.replays))
        if self.script_runs[1]:
            sentences.append("The script reproduced it in {} of {} attempts.".format(*self.script_runs))
        if self.has_recurred and not self.replays[0]:
            sentences.append("The failure recurred with a larger plan.")
        if not self.replays[1]:
            sentences.append("This plan was not replayed.")
        if not self.trial.is_cluster_new:
            sentences.append("The cluster had played other plans before.")
        if not self.is_shrunk:
            sentences.append("The plan may have steps that the failure does not need.")
        return " ".join(sentences)

    def replay_and_shrink(self) -> Rounds:
        """Replay the failure, shrink its plan if it recurs and is not known, and measure the result."""
        for _ in range(2):
            if not self.has_recurred:
                yield from self._replay_and_count_failures()
        if self.has_recurred and not self.report.known:
            for _ in range(_SHRINK_ROUNDS):
                before = self.trial
                yield from self._shrink_once()
                if self.trial is before:
                    break
            self.is_shrunk = True
            yield from self._replay_and_count_failures()
            if self.report.script:
                self.script_runs = self._count_failed_and_valid_trials((yield [self.report] * REPLAYS))
        self.is_finished = True

    def _replay_and_count_failures(self) -> Rounds:
        trials = yield [self.trial.plan] * REPLAYS
        failures, attempts = self._count_failed_and_valid_trials(trials)
        self.trial = next(filter(self._is_reproduced_by, trials), self.trial)
        self.replays = self.replays[0] + failures, self.replays[1] + attempts
        self.has_recurred |= failures > 0

    def _shrink_once(self) -> Rounds:
        """Try the plan without each part, and then without all or half of the parts that proved unnecessary."""
        plan = self.trial.plan
        parts = list(_list_removable_plan_parts(plan))
        trials = yield [_remove_plan_parts(plan, [part]) for part in parts]
        spare = [part for part, trial in zip(parts, trials, strict=True) if self._is_reproduced_by(trial)]
        if len(spare) > 1:
            trials += yield [_remove_plan_parts(plan, some) for some in (spare, spare, spare[::2], spare[1::2])]
        if failed := [trial for trial in trials if self._is_reproduced_by(trial)]:
            self.trial, self.replays = (
                min(failed, key=lambda trial: len(list(_list_removable_plan_parts(trial.plan)))),
                (0, 0),
            )

    def _is_reproduced_by(self, trial: Trial) -> bool:
        # Shrinking must not turn a new failure into a known one that has the same harm.
        return self.harm in trial.reports and trial.reports[self.harm].known == self.report.known

    def _count_failed_and_valid_trials(self, trials: list[Trial]) -> tuple[int, int]:
        return sum(map(self._is_reproduced_by, trials)), sum(not trial.obstacle for trial in trials)


@final
class Findings:
    """The findings of a search."""

    def __init__(self) -> None:
        self.all: list[Finding] = []
        self._created = 0

    def add_failure(self, trial: Trial) -> Finding | None:
        """Attribute a play's worst harm to a finding, and return that finding if it is new."""
        harm = next(iter(trial.reports))
        for finding in self.all:
            # If a finding did not recur, another plan may show its cause more reliably.
            if finding.matches_trial_failure(trial, harm) and (
                finding.has_recurred or finding.report.known or not finding.is_finished
            ):
                finding.similar.append(trial.plan)
                return None
        self._created += 1
        self.all.append(Finding(self._created, harm, trial))
        return self.all[-1]

    def merge_duplicates(self) -> list[Finding]:
        """Remove and return the findings that a recurring finding explains, which shrinking may have revealed."""
        merged: list[Finding] = []
        for finding in sorted(self.all, key=lambda each: (each.is_shrunk, -each.number)):
            others = (each for each in self.all if each is not finding and each.has_recurred)
            if general := next(
                (each for each in others if each.matches_trial_failure(finding.trial, finding.harm)), None
            ):
                general.similar += [finding.trial.plan, *finding.similar]
                self.all.remove(finding)
                merged.append(finding)
        return merged


def _list_safety_harms(trial: Trial) -> list[str]:
    """Return the harms that tell causes apart. A loss on one replica, for example, also makes the replicas differ."""
    return [name for name, each in trial.reports.items() if each.harm.kind is Kind.SAFETY and not each.known]


def _list_removable_plan_parts(plan: Plan) -> Iterator[_Part]:
    yield from (("fault", index) for index in range(len(plan.faults)))
    for index, action in enumerate(plan.clients or ()):
        if index:  # The first action creates the stream.
            yield "action", index
        if isinstance(action, AddStream):
            yield from ((name, index) for name in _OPTIONAL_SETTINGS if name in action.config)


def _remove_plan_parts(plan: Plan, parts: Sequence[_Part]) -> Plan:
    """Return a plan without some parts and the steps that depend on them. It heals right after its last step."""
    actions = tuple(
        replace(action, config={name: value for name, value in action.config.items() if (name, index) not in parts})
        if isinstance(action, AddStream)
        else action
        for index, action in enumerate(plan.clients or ())
    )
    faults = tuple(fault for index, fault in enumerate(plan.faults) if ("fault", index) not in parts)
    less = replace(plan, faults=faults, clients=actions)
    for index in sorted((index for kind, index in parts if kind == "action"), reverse=True):
        less = without_actions(less, index, index + 1)
    saved = max(0, plan.heal_ms - last_step_end_ms([*less.faults, *(less.clients or ())]) - 1)
    return replace(less, heal_ms=plan.heal_ms - saved, end_ms=plan.end_ms - saved)
