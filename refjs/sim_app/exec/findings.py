"""Compares the runs of a command under faults with its runs without faults, and groups the failures."""

from dataclasses import dataclass, field, replace
from typing import final

import msgspec

from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import Nanos
from refjs.search.confirmation import Replays
from refjs.sim_app.exec.runner import ProgramRun
from refjs.sim_app.observation.output import generalise_cause
from refjs.sim_app.observation.stalls import STALL_AFTER, Conduct, Judgement, judge_stalls
from refjs.support.verdict_kind import Kind


@final
@dataclass
class Finding:
    """One test that fails for one cause. ``run`` is the run with the fewest faults in which it did."""

    test: str
    cause: str
    run: ProgramRun
    seeds: list[int]
    replays: Replays = field(default_factory=Replays)
    """The replays of that run's plan."""

    @property
    def is_confirmed(self) -> bool:
        """Whether the faults explain the failure: it recurs in most replays or, until it is replayed, in another seed.

        A test that fails now and then by itself also fails with two of many seeds, but rarely in most replays.
        """
        recurred, replays = self.replays
        return 2 * recurred > replays if replays else len(self.seeds) > 1

    def is_shown_by(self, run: ProgramRun) -> bool:
        """Return whether the test fails in another run too."""
        is_alike = run.kind is self.run.kind and bool(run.ran.stall) == bool(self.run.ran.stall)
        return is_alike and self.test in run.list_failed_tests()


def _rank_finding(finding: Finding) -> tuple[bool, bool, bool, int]:
    is_replayed = finding.replays.played > 0
    return finding.run.kind is not Kind.STUCK, not is_replayed, not finding.is_confirmed, -len(finding.seeds)


@final
@dataclass
class Findings:
    """Everything that a search has seen so far."""

    stall_after: Nanos = STALL_AFTER
    control: ProgramRun | None = None
    """The first run without faults."""
    left_out: dict[str, str] = field(default_factory=dict)
    """The tests that have failed without faults, and the cause of each."""
    runs: int = 0
    faults: int = 0
    ended_early: int = 0
    """The number of runs that passed with fewer tests than the first run without faults."""
    failed_exits: int = 0
    """The number of runs in which the command exited with an error, whatever the reason."""
    remarks: dict[str, list[int]] = field(default_factory=dict)
    """The seeds in which each suspicious thing happened."""
    used_guarantees: set[Guarantee] = field(default_factory=set)
    known_bugs: dict[str, None] = field(default_factory=dict)
    """An ordered set."""
    _healthy: list[list[Conduct]] = field(default_factory=list)
    _healthy_exit_codes: set[int] = field(default_factory=set)
    _groups: dict[tuple[str, Kind, str], Finding] = field(default_factory=dict)

    def add_control(self, run: ProgramRun) -> None:
        """Record a run without faults."""
        self.control = self.control or run
        self._healthy.append(run.conduct)
        self._healthy_exit_codes.add(run.exit_code)
        for test in run.list_failed_tests():
            self.left_out.setdefault(test, run.describe_failure(test, None))

    def _judge_stalls(self, run: ProgramRun) -> Judgement:
        return judge_stalls(run.conduct, self._healthy, self.stall_after) if run.hits else Judgement()

    def compare_with_controls(self, run: ProgramRun) -> ProgramRun:
        """Return a run under faults with only the failures that the runs without faults do not have."""
        return self._mark_stall(self._remove_usual_failures(run) if run.kind is Kind.SAFETY else run)

    def _remove_usual_failures(self, run: ProgramRun) -> ProgramRun:
        """Leave out the tests that are not judged. They do not explain an exit code that no control has had."""
        failed = {name for name, each in run.tests.items() if each.has_failed}
        usual = {name for name in failed if name in self.left_out or self._has_passed_on_retry(run, name)}
        tests = run.tests | {name: run.tests[name]._replace(has_failed=False) for name in usual}
        if failed - usual or (run.exit_code and not (usual and run.exit_code in self._healthy_exit_codes)):
            return replace(run, tests=tests)
        return replace(run, tests=tests, kind=Kind.OK, ran=msgspec.structs.replace(run.ran, detail=""))

    def _has_passed_on_retry(self, run: ProgramRun, test: str) -> bool:
        healthy = self.control.tests.get(test) if self.control else None
        return not run.exit_code and healthy is not None and run.tests[test].passes >= healthy.passes > 0

    def _mark_stall(self, run: ProgramRun) -> ProgramRun:
        """Return the run as a failure if a consumer or a watcher has stalled, unless it has a worse failure."""
        stall = self._judge_stalls(run).stall if run.kind in (Kind.OK, Kind.LIVENESS) else ""
        return replace(run, kind=Kind.LIVENESS, ran=msgspec.structs.replace(run.ran, stall=stall)) if stall else run

    def add_run(self, run: ProgramRun) -> None:
        """Record a run with the faults of a seed or of a saved plan."""
        self.runs += 1
        self.faults += len(run.hits)
        self.failed_exits += bool(run.exit_code)
        self.used_guarantees.update(run.ran.used_guarantees)
        self.known_bugs |= dict.fromkeys(run.ran.known_bugs)
        if run.kind is Kind.OK and self.control is not None:
            self.ended_early += len(run.tests.keys() - self.left_out) < len(self.control.tests.keys() - self.left_out)
            if doubt := self._judge_stalls(run).doubt:
                self.remarks.setdefault(doubt, []).append(run.plan.seed)
        for test in run.list_failed_tests():
            cause = run.describe_failure(test, self.control)
            found = self._groups.setdefault((test, run.kind, generalise_cause(cause)), Finding(test, cause, run, []))
            found.seeds.append(run.plan.seed)
            if len(run.hits) < len(found.run.hits):
                found.run, found.cause = run, cause

    def list_findings(self) -> list[Finding]:
        """Return the failures that needed a fault. Replayed, confirmed and frequent ones come first, in that order."""
        kept = [each for each in self._groups.values() if each.test not in self.left_out]
        # A later run without faults can explain a stall.
        kept = [
            each for each in kept if not each.run.ran.stall or each.run.ran.detail or self._judge_stalls(each.run).stall
        ]
        return sorted(kept, key=_rank_finding)

    def count_judged_tests(self) -> int:
        """Return the number of named tests that pass without faults."""
        return sum(bool(each) and each not in self.left_out for each in self.control.tests) if self.control else 0
