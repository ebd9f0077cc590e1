"""Confirms, shrinks and groups the failures of real clusters. This module starts no process.

A play takes about a minute and fails only some of the time. The shrinker therefore tries all removals at once, and
treats a passing play as weak evidence: the next pass tries that removal again.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from refjs.search.confirmation import REPLAYS, Counts, Replays, Side
from refjs.search.loop import Task
from refjs.search.shrinking import Pace, shrink_failure
from sim.checkers.verdict import Kind
from sim.plans.plan import Plan
from sim.real.causes import list_fault_kinds_and_features
from sim.real.report import Report
from sim.real.search.trials import Trial
from sim.search.shrinking import Part, list_settings, without_parts

_MAY_BE_LATE: Final = ("vanished", "undeleted", "bad-copy")
"""The safety violations that a server also shows while it is still catching up."""
_HAS_ONE_CAUSE: Final = ("unnumbered",)
"""The harms that are so specific that the conditions of a plan do not matter."""
_SHRINK_PASSES: Final = 3
_LOST_ROUNDS_MAX: Final = 5
_NOT_COMPARED: Final = Counts(Side.CONTROL, 0, 0, 0)
_NEEDED_SETTINGS: Final = ("ack_wait", "allow_atomic", "allow_rollup_hdrs", "deliver_subject", "deliver_group")
"""Without these settings, a plan's clients would be refused or would wait longer than the plan lasts."""


class OnControl(NamedTuple):
    """A plan to play on the control."""

    plan: Plan


Job = Plan | OnControl | Report
Rounds = Task[Job, Trial, None]
"""Yields plans to play or reports whose scripts to run, and receives their trials in the same order."""


@final
@dataclass(slots=True, eq=False)
class Finding:
    """One harm, with the smallest play that has shown it."""

    number: int
    harm: str
    trial: Trial
    counts: Counts | None = None
    """The comparison with the control, if there is one."""
    similar: list[Plan] = field(default_factory=list)
    """The other generated plans whose failures are attributed to this finding."""
    replays: Replays = field(default_factory=Replays)
    script_runs: Replays = field(default_factory=Replays)
    has_recurred: bool = False
    """Whether a replay has shown the failure. With a control, the counts must prove it."""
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
        """Whether the finding counts. It must recur if a slow server could explain it."""
        is_final = self.report.harm.kind is Kind.SAFETY and self.harm not in _MAY_BE_LATE
        return self.has_recurred or (is_final and self.counts is None)

    @property
    def is_shared(self) -> bool:
        """Whether the control shows the failure too, at a rate that may be the same."""
        return self.counts is not None and self.counts.control > 0 and not self.counts.is_proven

    def matches_trial_failure(self, trial: Trial, harm: str) -> bool:
        """Return whether a play shows the same harms under all of these conditions."""
        if harm == self.harm and harm in _HAS_ONE_CAUSE:
            return True
        is_alike = harm == self.harm and _list_safety_harms(trial) == _list_safety_harms(self.trial)
        return is_alike and list_fault_kinds_and_features(self.trial.plan) <= list_fault_kinds_and_features(trial.plan)

    def describe_frequency(self) -> str:
        """Say how often the failure recurs, and how far the plan was shrunk."""
        sentences = []
        if self.counts is not None and self.counts.rounds:
            sentences.append(self.counts._replace(side=Side.NEITHER if self.is_shared else Side.CONTROL).describe())
        elif self.replays.played:
            sentences.append(self.replays.describe())
        else:
            sentences.append("This plan was not replayed.")
        if self.script_runs.played:
            sentences.append("The script reproduced it in {} of {} attempts.".format(*self.script_runs))
        if self.has_recurred and not self.replays.recurred:
            sentences.append("The failure recurred with a larger plan.")
        if not self.is_shrunk:
            sentences.append("The plan may have steps that the failure does not need.")
        return " ".join(sentences)

    def replay_and_shrink(self) -> Rounds:
        """Replay the failure, shrink its plan if it recurs, and measure the result."""
        yield from self._replay_and_count_failures() if self.counts is None else self.compare_with_control()
        if self.counts is None and not self.has_recurred:
            yield from self._replay_and_count_failures()
        if self.has_recurred:
            yield from self._shrink_and_measure()
            if self.report.script:
                self.script_runs = self._count_failed_and_valid_trials((yield [self.report] * REPLAYS))
        self.is_finished = True

    def compare_with_control(self, harms: Sequence[str] = ()) -> Rounds:
        """Play the plan on both servers until the counts decide. Simultaneous plays would share the machine's stalls.

        Every harm of the first play is counted, so that a harm that the control shares cannot cover another one.
        """
        plan, counts = self.trial.plan, dict.fromkeys(harms or self.trial.reports, _NOT_COMPARED)
        first, lost = [self.trial], 0
        while lost < _LOST_ROUNDS_MAX and (first or any(each.needs_round for each in counts.values())):
            candidate, control = *first, *(yield [OnControl(plan)] if first else [plan, OnControl(plan)])
            if candidate.obstacle or control.obstacle:
                lost += 1
                continue
            first = []
            for name, each in counts.items():
                counts[name] = each.add_round(
                    on_candidate=name in candidate.reports, on_control=name in control.reports
                )
            self.harm = max(counts, key=lambda name: (counts[name].is_proven, counts[name].needs_round))
            self.counts = best = counts[self.harm]
            self.replays, self.has_recurred = Replays(best.candidate - 1, best.rounds - 1), best.is_proven

    def _shrink_and_measure(self) -> Rounds:
        """With a control, the smaller plan replaces this one only after its own counts have proven the failure."""
        small = self if self.counts is None else Finding(self.number, self.harm, self.trial, _NOT_COMPARED)
        yield from shrink_failure(
            self.trial, _list_removable_parts, small.play_without, Pace.ALL_AT_ONCE, _SHRINK_PASSES
        )
        if small is self:
            self.is_shrunk = True
            yield from self._replay_and_count_failures()
        elif small.trial is self.trial:
            self.is_shrunk = True
        else:
            yield from small.compare_with_control([self.harm])
            if small.has_recurred:
                self.trial, self.counts, self.replays, self.is_shrunk = small.trial, small.counts, small.replays, True

    def _replay_and_count_failures(self) -> Rounds:
        trials = yield [self.trial.plan] * REPLAYS
        failures, attempts = self._count_failed_and_valid_trials(trials)
        self.trial = next(filter(self._is_reproduced_by, trials), self.trial)
        self.replays = Replays(self.replays.recurred + failures, self.replays.played + attempts)
        self.has_recurred |= failures > 0

    def play_without(self, failing: Trial, removals: list[list[Part]]) -> Task[Job, Trial, list[Trial | None]]:
        """Play smaller plans, and keep the smallest that fails at once, because the search may end at any time.

        The failures that the control shows too are discarded, or shrinking could drift towards an old bug.
        """
        trials = yield [_remove_plan_parts(failing.plan, each) for each in removals]
        failed = [each for each in trials if self._is_reproduced_by(each)]
        if self.counts is not None:
            controls = zip(failed, (yield [OnControl(each.plan) for each in failed]), strict=True)
            failed = [each for each, control in controls if not (control.obstacle or self._is_reproduced_by(control))]
        smallest = min([self.trial, *failed], key=lambda each: len(_list_removable_parts(each)))
        if smallest is not self.trial:
            self.trial, self.replays = smallest, Replays()
        return [each if each in failed else None for each in trials]

    def _is_reproduced_by(self, trial: Trial) -> bool:
        return self.harm in trial.reports

    def _count_failed_and_valid_trials(self, trials: Sequence[Trial]) -> Replays:
        return Replays(sum(map(self._is_reproduced_by, trials)), sum(not trial.obstacle for trial in trials))


@final
class Findings:
    """The findings of a search."""

    def __init__(self, *, has_control: bool = False) -> None:
        self._has_control = has_control
        self.all: list[Finding] = []
        self._created = 0

    def add_failure(self, trial: Trial) -> Finding | None:
        """Attribute a play's worst harm to a finding, and return that finding if it is new."""
        harm = next(iter(trial.reports))
        for finding in self.all:
            # If a finding did not recur, another plan may show its cause more reliably.
            # With a control, only a proven finding explains others, so that an old bug cannot cover a new one.
            is_open = not finding.is_finished and not self._has_control
            if finding.matches_trial_failure(trial, harm) and (finding.has_recurred or is_open):
                finding.similar.append(trial.plan)
                return None
        self._created += 1
        self.all.append(Finding(self._created, harm, trial, _NOT_COMPARED if self._has_control else None))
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
    return [name for name, each in trial.reports.items() if each.harm.kind is Kind.SAFETY]


def _list_removable_parts(trial: Trial) -> list[Part]:
    plan = trial.plan
    faults = [("fault", index) for index in range(len(plan.faults))]
    actions = [("action", index) for index in range(1, len(plan.clients or ()))]  # The first creates the stream.
    return [*faults, *actions, *(each for each in list_settings(plan) if each[0] not in _NEEDED_SETTINGS)]


def _remove_plan_parts(plan: Plan, parts: Sequence[Part]) -> Plan:
    """Return a plan without some parts and the steps that depend on them. It heals right after its last step."""
    less = without_parts(plan, parts)
    ends = [*(each.at_ms + each.lasting_ms for each in less.faults), *(each.at_ms for each in less.clients or ())]
    saved = max(0, plan.heal_ms - max(ends) - 1)
    return replace(less, heal_ms=plan.heal_ms - saved, end_ms=plan.end_ms - saved)
