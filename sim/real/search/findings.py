"""Confirms, shrinks and groups the failures of real clusters. This module starts no process.

A play takes about a minute and fails only some of the time. The shrinker therefore tries all removals at once, and
treats a passing play as weak evidence: the next round tries that removal again.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeAlias, final

from msgspec.structs import replace

from refjs.search.confirmation import Counts, Side
from sim.checkers.verdict import Kind
from sim.plans.actions import AddConsumer, AddStream
from sim.plans.plan import Plan
from sim.real.causes import list_fault_kinds_and_features
from sim.real.report import Report
from sim.real.search.trials import Trial
from sim.shrinking import without_actions

REPLAYS: Final = 3
_MAY_BE_LATE: Final = ("vanished", "undeleted", "bad-copy")
"""The safety violations that a server also shows while it is still catching up."""
_HAS_ONE_CAUSE: Final = ("unnumbered",)
"""The harms that are so specific that the conditions of a plan do not matter."""
_SHRINK_ROUNDS: Final = 3
_LOST_ROUNDS_MAX: Final = 5
_NOT_COMPARED: Final = Counts(Side.CONTROL, 0, 0, 0)
_NEEDED_SETTINGS: Final = ("ack_wait", "allow_atomic", "allow_rollup_hdrs", "deliver_subject", "deliver_group")
"""Without these settings, a plan's clients would be refused or would wait longer than the plan lasts."""


class OnControl(NamedTuple):
    """A plan to play on the control."""

    plan: Plan


Job: TypeAlias = Plan | OnControl | Report
Rounds: TypeAlias = Generator[Sequence[Job], list[Trial], None]
"""Yields plans to play or reports whose scripts to run, and receives their trials in the same order."""
_Part: TypeAlias = tuple[str, int]
"""A removable part of a plan: ``fault``, ``action`` or the name of a setting, and its index."""


@final
@dataclass(slots=True, eq=False)
class Finding:
    """One harm, with the smallest play that has shown it. Each pair counts the failures and the attempts."""

    number: int
    harm: str
    trial: Trial
    counts: Counts | None = None
    """The comparison with the control, if there is one."""
    similar: list[Plan] = field(default_factory=list)
    """The other generated plans whose failures are attributed to this finding."""
    replays: tuple[int, int] = 0, 0
    script_runs: tuple[int, int] = 0, 0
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
        elif self.replays[1]:
            sentences.append("The failure recurred in {} of {} replays.".format(*self.replays))
        else:
            sentences.append("This plan was not replayed.")
        if self.script_runs[1]:
            sentences.append("The script reproduced it in {} of {} attempts.".format(*self.script_runs))
        if self.has_recurred and not self.replays[0]:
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
            candidate, control = first + (yield [OnControl(plan)] if first else [plan, OnControl(plan)])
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
            self.replays, self.has_recurred = (best.candidate - 1, best.rounds - 1), best.is_proven

    def _shrink_and_measure(self) -> Rounds:
        """With a control, the smaller plan replaces this one only after its own counts have proven the failure."""
        small = self if self.counts is None else Finding(self.number, self.harm, self.trial, _NOT_COMPARED)
        for _ in range(_SHRINK_ROUNDS):
            before = small.trial
            yield from small.shrink_once()
            if small.trial is before:
                break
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
        self.replays = self.replays[0] + failures, self.replays[1] + attempts
        self.has_recurred |= failures > 0

    def shrink_once(self) -> Rounds:
        """Try the plan without each part, and then without all or half of the parts that proved unnecessary."""
        plan = self.trial.plan
        parts = list(_list_removable_plan_parts(plan))
        trials = yield from self._play_smaller_plans([_remove_plan_parts(plan, [part]) for part in parts])
        spare = [part for part, trial in zip(parts, trials, strict=True) if self._is_reproduced_by(trial)]
        if len(spare) > 1:
            portions = spare, spare, spare[::2], spare[1::2]
            trials += yield from self._play_smaller_plans([_remove_plan_parts(plan, some) for some in portions])
        if failed := [trial for trial in trials if self._is_reproduced_by(trial)]:
            self.trial, self.replays = (
                min(failed, key=lambda trial: len(list(_list_removable_plan_parts(trial.plan)))),
                (0, 0),
            )

    def _play_smaller_plans(self, plans: list[Plan]) -> Generator[Sequence[Job], list[Trial], list[Trial]]:
        """Discard the failures that the control shows too, or shrinking could drift towards an old bug."""
        trials = yield plans
        failed = [at for at, trial in enumerate(trials) if self.counts is not None and self._is_reproduced_by(trial)]
        for at, control in zip(failed, (yield [OnControl(plans[at]) for at in failed]), strict=True):
            if control.obstacle or self._is_reproduced_by(control):
                trials[at] = Trial(plans[at])
        return trials

    def _is_reproduced_by(self, trial: Trial) -> bool:
        return self.harm in trial.reports

    def _count_failed_and_valid_trials(self, trials: list[Trial]) -> tuple[int, int]:
        return sum(map(self._is_reproduced_by, trials)), sum(not trial.obstacle for trial in trials)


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


def _list_removable_plan_parts(plan: Plan) -> Iterator[_Part]:
    yield from (("fault", index) for index in range(len(plan.faults)))
    for index, action in enumerate(plan.clients or ()):
        if index:  # The first action creates the stream.
            yield "action", index
        if isinstance(action, AddStream | AddConsumer):
            yield from ((name, index) for name in action.config if name not in _NEEDED_SETTINGS)


def _remove_plan_parts(plan: Plan, parts: Sequence[_Part]) -> Plan:
    """Return a plan without some parts and the steps that depend on them. It heals right after its last step."""
    actions = tuple(
        replace(action, config={name: value for name, value in action.config.items() if (name, index) not in parts})
        if isinstance(action, AddStream | AddConsumer)
        else action
        for index, action in enumerate(plan.clients or ())
    )
    faults = tuple(fault for index, fault in enumerate(plan.faults) if ("fault", index) not in parts)
    less = replace(plan, faults=faults, clients=actions)
    for index in sorted((index for kind, index in parts if kind == "action"), reverse=True):
        less = without_actions(less, index, index + 1)
    ends = [*(each.at_ms + each.lasting_ms for each in less.faults), *(each.at_ms for each in less.clients or ())]
    saved = max(0, plan.heal_ms - max(ends) - 1)
    return replace(less, heal_ms=plan.heal_ms - saved, end_ms=plan.end_ms - saved)
