"""Confirms each difference from refjs, shrinks the trace that shows it, and reports it unless it is a repetition.

A faulty server differs in thousands of cases, mostly for the same few reasons. Differences therefore wait in groups,
and only one member of a group is examined at a time. Its cause usually explains the others at no further cost.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import field
from enum import Enum, unique
from typing import Final, NamedTuple, final

from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.causes import Cause, Causes, trace_avoiding_known_bug
from refjs.conform.hunting.scheduler import (
    FAST,
    SLOWER,
    SLOWEST,
    URGENT,
    Scheduler,
    Task,
    confirm_difference,
    count_plays,
    play_until_on_time,
)
from refjs.conform.hunting.shrink import shrink_deviation_trace
from refjs.conform.hunting.symptoms import (
    Signature,
    difference_signature,
    features_of_steps,
    has_symptom,
    split_into_differences,
    truncate_after_difference,
)
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace
from refjs.core.lazy_dataclass import dataclass
from refjs.search.shrinking import Pace

_SHRINKING: Final = 40
_SHRINKING_IF_SLOW: Final = 8
"""The maximum number of traces to shrink at once. It is lower for slow traces, of which only a few can run at once."""
_BACKLOG: Final = 5
"""The number of concurrent shrinks at which a search has no time left for new traces."""
_TURNS: Final = 2
"""The maximum number of times that a test case is played.

Before each replay, the trace is edited to avoid the bugs that it has already revealed.
"""


@unique
class Dropped(Enum):
    """A reason why a difference was not reported. The value describes such differences."""

    BUSY = "appeared only while the machine was overloaded"
    GONE = "did not appear again at a slower speed"
    CHANGED = "appeared in another form at a slower speed"
    UNSTABLE = "stopped appearing while the trace was shrunk"
    CHANCE = "did not repeat on the candidate, or appeared on the control too"


class _Difference(NamedTuple):
    """A difference, the features of its trace, and the number of times that its case may still be played."""

    case: Case
    deviation: TraceDeviation
    parts: frozenset[str]
    turns: int

    @property
    def steps(self) -> int:
        """The length of the trace."""
        return len(self.deviation.trace.steps)


@final
@dataclass(slots=True)
class _Group:
    """The unexplained differences that have the same symptom."""

    symptom: Signature
    seen: list[_Difference] = field(default_factory=list)
    """The differences that have appeared once."""
    confirming: bool = False
    confirmed: _Difference | None = None

    @property
    def is_fix(self) -> bool:
        """Whether the confirmed difference is one in which the candidate is probably right."""
        counts = self.confirmed and self.confirmed.deviation.counts
        return counts is not None and counts.is_fix


@final
class Triage:
    """Examines the differences between a server and refjs.

    ``report`` is called with each new difference and the test case that revealed it.
    """

    def __init__(
        self, scheduler: Scheduler, causes: Causes, report: Callable[[Cause, Case], None], need: Need = Need.NOTHING
    ) -> None:
        self._shrinking_max = _SHRINKING if need is Need.NOTHING else _SHRINKING_IF_SLOW
        self._scheduler = scheduler
        self._has_control = scheduler.contrast is not None
        self._causes = causes
        self._report = report
        self._groups: dict[Signature, _Group] = {}
        self._shrinking: dict[Signature, _Group] = {}
        self._undecided: list[tuple[Case, Trace]] = []
        self.differing: list[str] = []
        """The names of the cases that had a difference other than the common ones."""
        self.dropped = Counter[Dropped]()
        self.examined = self.random = 0
        """The number of cases whose first play has ended, and the number of random ones among them."""

    @property
    def unconfirmed_count(self) -> int:
        """The number of differences that have appeared once, in groups without a confirmed difference."""
        return sum(len(each.seen) + each.confirming for each in self._groups.values() if each.confirmed is None)

    @property
    def has_backlog(self) -> bool:
        """Whether many differences are being shrunk, apart from the probable fixes."""
        return sum(not group.is_fix for group in self._shrinking.values()) >= _BACKLOG

    def play_confirm_and_shrink(self, case: Case) -> Task[None]:
        """Play a test case, and confirm and shrink any difference from refjs.

        A trace of the corpus is then played again without the step or field that triggers the difference, which may
        hide others. Instead of repeating a random trace, the hunt plays a new one.
        """
        yield from self._play_and_examine_trace(case, case.trace, _TURNS if case.name else 1)
        self.examined, self.random = self.examined + 1, self.random + (not case.name)

    def take_undecided_cases(self) -> list[Task[None]]:
        """Return tasks that repeat the traces that differed only while the machine was overloaded."""
        undecided, self._undecided = self._undecided, []
        return [self._replay_undecided_case(*each) for each in undecided]

    def _replay_undecided_case(self, case: Case, trace: Trace) -> Task[None]:
        yield from self._play_and_examine_trace(case, trace, 0)
        self.dropped[Dropped.BUSY] -= 1

    def _postpone_case(self, case: Case, trace: Trace) -> None:
        self.dropped[Dropped.BUSY] += 1
        self._undecided.append((case, trace))

    def _play_and_examine_trace(self, case: Case, trace: Trace, turns: int) -> Task[None]:
        deviation, _ = yield from play_until_on_time(trace, FAST, lambda each: not self._causes.explains_all_of(each))
        if deviation is not None and deviation.inconclusive:
            self._postpone_case(case, trace)
        elif deviation is not None:
            if case.name and not self._causes.has_only_common_details(deviation):
                self.differing.append(case.name)
            for each in split_into_differences(deviation):
                self._match_cause_or_queue_deviation(case, each, max(turns - 1, 0) if each is deviation else 0)

    def _match_cause_or_queue_deviation(self, case: Case, deviation: TraceDeviation, turns: int) -> None:
        difference = _Difference(
            case, deviation, features_of_steps(truncate_after_difference(deviation).trace.steps), turns
        )
        symptom = difference_signature(deviation)
        cause = self._causes.match_and_count_cause(truncate_after_difference(deviation))
        if cause is not None:
            self._replay_without_cause(difference, cause)
        elif self._causes.is_symptom_limit_reached(deviation):
            self._causes.unexamined += 1
        else:
            group = self._groups.setdefault(symptom, _Group(symptom))
            group.seen.append(difference)
            self._confirm_shortest_in_group(group)

    def _replay_without_cause(self, difference: _Difference, cause: Cause) -> None:
        deviation = difference.deviation
        if not deviation.mismatch.is_among(self._causes.passed):
            trace = trace_avoiding_known_bug(deviation, cause) if difference.turns else None
        else:  # The play may have ended before the detail was passed. A new one would then show another difference.
            trace = None if self._causes.has_only_common_details(deviation) else deviation.trace
        if trace is not None and difference.turns:
            self._scheduler.add_task(self._play_and_examine_trace(difference.case, trace, difference.turns))

    def _confirm_shortest_in_group(self, group: _Group) -> None:
        """Start to confirm the shortest trace of a group, unless the group has a confirmed difference already."""
        if group.seen and not group.confirming and group.confirmed is None:
            group.seen.sort(key=lambda each: -each.steps)
            self._scheduler.add_task(self._confirm_difference(group, group.seen.pop()))

    def _confirm_difference(self, group: _Group, difference: _Difference) -> Task[None]:
        group.confirming = True
        trace = (
            difference.deviation.trace if difference.turns else truncate_after_difference(difference.deviation).trace
        )
        if not self._has_control:
            deviation = yield from confirm_difference(trace, (SLOWER, SLOWEST))
        else:
            deviation = yield from count_plays(trace, group.symptom, URGENT)
        group.confirming = False
        if self._has_control and deviation is not None and deviation.inconclusive:
            self._postpone_case(difference.case, trace)
        elif not has_symptom(deviation, group.symptom):
            self.dropped[
                Dropped.CHANCE if self._has_control else Dropped.GONE if deviation is None else Dropped.CHANGED
            ] += 1
        else:
            cause = self._causes.match_and_count_cause(truncate_after_difference(deviation))
            if cause is None:
                group.confirmed = difference._replace(deviation=deviation)
            else:
                self._replay_without_cause(difference, cause)
        self._confirm_shortest_in_group(group)
        self._start_pending_shrinks()

    def _start_pending_shrinks(self) -> None:
        """Start to shrink confirmed differences, beginning with new symptoms and the largest groups. Fixes go last."""
        known = Counter(cause.symptom for cause in self._causes)
        for group in sorted(
            self._groups.values(), key=lambda each: (each.is_fix, known[each.symptom], -len(each.seen))
        ):
            is_free = len(self._shrinking) < self._shrinking_max and group.symptom not in self._shrinking
            if is_free and group.confirmed is not None:
                self._shrinking[group.symptom] = group
                self._scheduler.add_task(self._shrink_difference(group, group.confirmed))

    def _shrink_difference(self, group: _Group, difference: _Difference) -> Task[None]:
        deviation = truncate_after_difference(difference.deviation)
        pace = Pace.SIZE_BY_SIZE if group.is_fix else Pace.ALL_AT_ONCE  # The latter is quicker, but uses more CPU time.
        found = yield from shrink_deviation_trace(deviation, slow_pace=pace, has_control=self._has_control)
        del self._shrinking[group.symptom]
        group.confirmed = None
        self.dropped[Dropped.UNSTABLE] += found is None
        if found is not None and found.inconclusive:  # A busy machine does not undo the confirmation.
            cause = self._record_and_report_cause(difference.case, deviation, minimal=False)
        else:
            cause = found and self._record_and_report_cause(difference.case, found, minimal=True)
        if cause is not None:
            self._replay_without_cause(difference, cause)
            self._drop_explained_differences(cause)
        self._confirm_shortest_in_group(group)
        self._start_pending_shrinks()

    def _record_and_report_cause(self, case: Case, found: TraceDeviation, *, minimal: bool) -> Cause | None:
        cause = self._causes.add_if_new(found, minimal=minimal)
        if cause is not None:
            self._report(cause, case)
        return cause

    def record_other_search_deviation(self, deviation: TraceDeviation) -> None:
        """Spend no more time on the repetitions of a difference that another search has reported."""
        self._drop_explained_differences(self._causes.record_other_search_deviation(deviation))
        self._start_pending_shrinks()

    def _drop_explained_differences(self, cause: Cause) -> None:
        """Remove the waiting differences that a new cause explains, or all of them if its symptom is exhausted."""
        is_exhausted = self._causes.is_symptom_limit_reached(cause.deviation)

        def settle(difference: _Difference) -> bool:
            if self._causes.explains(cause, difference.deviation, difference.parts):
                self._causes.count_repetition(cause, difference.deviation)
                self._replay_without_cause(difference, cause)
                return True
            self._causes.unexamined += is_exhausted
            return is_exhausted

        if (group := self._groups.get(cause.symptom)) is not None:
            # The traces that contain the cause go first, because they can show that it is common.
            waiting = sorted(group.seen, key=lambda each: not cause.parts <= each.parts)
            group.seen = [each for each in waiting if not settle(each)]
            if group.confirmed is not None and settle(group.confirmed):
                group.confirmed = None
            self._confirm_shortest_in_group(group)

    def report_unshrunk_deviations(self) -> None:
        """Report the confirmed differences that there was no time to shrink, beginning with the shortest."""
        confirmed = [group.confirmed for group in self._groups.values() if group.confirmed is not None]
        for difference in sorted(confirmed, key=lambda each: each.steps):
            if self._causes.is_symptom_limit_reached(difference.deviation):
                self._causes.unexamined += 1
            else:
                self._record_and_report_cause(
                    difference.case, truncate_after_difference(difference.deviation), minimal=False
                )
        self._causes.unexamined += sum(len(each.seen) for each in self._groups.values() if each.confirmed is not None)
