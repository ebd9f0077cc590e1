"""Runs a command without faults and then with many seeds, shrinks its failures, and measures how often they recur."""

from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Final, final

from msgspec.structs import replace

from refjs.control.fields import ControlError
from refjs.control.local import LocalHub
from refjs.control.rules import Rule
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import SECOND
from refjs.search.budget import Budget
from refjs.search.confirmation import REPLAYS, Replays
from refjs.search.loop import Task, play_each, run_task
from refjs.search.shrinking import Pace, remove_parts
from refjs.search.workers import CoroutinePool
from refjs.sim_app.exec.cluster import ClusterStart
from refjs.sim_app.exec.findings import Finding, Findings
from refjs.sim_app.exec.plan import MILD_FAULTS_MAX, Intensity, ProgramPlan, generate_faults, restrict_moments
from refjs.sim_app.exec.results import COMMAND
from refjs.sim_app.exec.runner import ProgramRun, TimeLimit, run_program
from refjs.support.bad_input import BadInputError
from refjs.support.terminal import Progress
from refjs.support.verdict_kind import Kind
from refjs.support.wording import format_count

CONTROLS: Final = 9
"""The runs without faults that a failing test must pass. Whatever its own rate of failure, a flaky test passes them all
and then fails in most replays with a probability below 2 %."""
SHRUNK_MAX: Final = 3
"""The number of findings that are shrunk and replayed. Each takes up to eleven more runs."""
_FIRST_RUN_SECONDS: Final = 600
_RECOVERY_SECONDS: Final = 90
"""Three times the default ack wait, which is also enough for any client to miss its heartbeats."""


@final
@dataclass(kw_only=True)
class ProgramSearch:
    """The settings and the state of one search. After an interrupt, ``seen`` has what was found until then."""

    command: str
    release: str
    without: tuple[Guarantee, ...] = ()
    intensity: Intensity = Intensity.MILD
    may_kill: bool = False
    stops_early: bool = False
    jobs: int = 1
    start: ClusterStart = field(default_factory=ClusterStart)
    seconds: float | None = None
    stop_after: float | None = None
    seen: Findings = field(default_factory=Findings)
    _progress: Progress = field(init=False)
    _local: LocalHub = field(default_factory=LocalHub)

    def run(self, seeds: range, plan: ProgramPlan | None, budget: Budget, progress: Progress) -> None:
        """Try the seeds or, if ``plan`` is given, only that plan."""
        self._progress = progress
        with self._local:
            try:
                if plan is None:
                    self._search_seeds(seeds, budget)
                else:
                    self._replay_plan(plan)
            except ControlError as error:
                if error.code not in (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS):
                    raise BadInputError(str(error)) from error
                busy = f"the test server cannot open port {self.start.port}; stop the server that uses it"
                raise BadInputError(busy if self.start.port else f"{error}; lower --jobs") from error

    def _open_workers(self) -> CoroutinePool[ProgramPlan, ProgramRun]:
        return CoroutinePool(self._play_plan, self.jobs, self._local.submit)

    async def _play_plan(self, plan: ProgramPlan) -> ProgramRun:
        limit = TimeLimit(self.stop_after or self.seconds or _FIRST_RUN_SECONDS, is_service=bool(self.stop_after))
        run = await run_program(self._local.hub, self.command, plan, limit, self.start)
        return self.seen.compare_with_controls(run) if plan.faults else run

    def _replay(self, plan: ProgramPlan) -> list[ProgramRun]:
        with self._open_workers() as workers:
            return list(play_each(workers, [plan] * REPLAYS))

    def _play_controls(self, plan: ProgramPlan, count: int) -> ProgramRun | None:
        """Run the command without the plan's faults. Return the first such run, or None after an internal error."""
        self._progress.update(description="running the command without faults")
        with self._open_workers() as workers:
            for run in play_each(workers, [replace(plan, faults=())] * count):
                if run.kind is Kind.STUCK:
                    self.seen.add_run(run)
                    return None
                is_first = self.seen.control is None
                if is_first:
                    _require_traffic(run)
                self.seen.add_control(run)
                _require_passing_test(self.seen, run, is_first=is_first)
                if not self.seen.list_findings():
                    break
        return self.seen.control

    def _replay_plan(self, plan: ProgramPlan) -> None:
        if plan.faults and self._play_controls(plan, 1) is None:
            return
        self._progress.update(description="replaying the plan")
        runs = self._replay(plan)
        _require_traffic(runs[0])
        for run in runs:
            self.seen.add_run(run)
        for finding in self.seen.list_findings():
            finding.replays = Replays(sum(map(finding.is_shown_by, runs)), REPLAYS)

    def _search_seeds(self, seeds: range, budget: Budget) -> None:
        healthy = ProgramPlan(seeds[0], self.without, release=self.release)
        if (control := self._play_controls(healthy, 1)) is None:
            return
        self.seconds = self.seconds or _RECOVERY_SECONDS + 3 * control.ran.ended_at / SECOND
        moments = restrict_moments(control.moments, self.intensity)
        if not moments:
            raise BadInputError(f"the command sends only API requests, which get no faults at --level {self.intensity}")
        self._progress.update(description="running the command under faults")
        generate = partial(generate_faults, moments=moments, may_kill=self.may_kill, intensity=self.intensity)
        plans = (replace(healthy, seed=seed, faults=generate(seed)) for seed in budget.limit(seeds))
        with self._open_workers() as workers:
            for run in play_each(workers, plans):
                self.seen.add_run(run)
                failures = len(self.seen.list_findings())
                so_far = format_count(failures, "failure")
                self._progress.update(description=f"running the command under faults, {so_far} so far")
                self._progress.advance()
                if run.kind is Kind.STUCK or (self.stops_early and failures):
                    break
        found = self.seen.list_findings()
        if not found or found[0].run.kind is Kind.STUCK:
            return
        self._play_controls(healthy, CONTROLS - 1)
        found = self.seen.list_findings()[: 1 if self.stops_early else SHRUNK_MAX]
        for number, finding in enumerate(found, 1):
            self._progress.update(description=f"reducing the faults of failure {number} of {len(found)}")
            with self._open_workers() as workers:
                run_task(workers, self._shrink_finding(finding))
            finding.replays = Replays(sum(map(finding.is_shown_by, self._replay(finding.run.plan))), REPLAYS)

    def _shrink_finding(self, finding: Finding) -> Task[ProgramPlan, ProgramRun, object]:
        """Remove faults in a limited number of runs. The runs without any fault have already passed."""
        plan, runs_left = finding.run.plan, MILD_FAULTS_MAX

        def play_without(removals: list[list[Rule]]) -> Task[ProgramPlan, ProgramRun, list[ProgramRun | None]]:
            nonlocal runs_left
            (removal,) = removals
            faults = tuple(each for each in plan.faults if each not in removal)
            if not faults or not runs_left:
                return [None]
            runs_left -= 1
            (run,) = yield [replace(plan, faults=faults)]
            if not finding.is_shown_by(run):
                return [None]
            finding.run, finding.cause = run, run.describe_failure(finding.test, self.seen.control)
            return [run]

        return remove_parts(plan.faults[::-1], play_without, Pace.ONE_BY_ONE)


def _require_traffic(run: ProgramRun) -> None:
    if not run.moments and run.kind is not Kind.STUCK:
        advice = "connect to that URL or pass --port, and disable test caches"
        failed = run.list_failed_tests()
        reason = f"it ended with: {run.describe_failure(failed[0], None)}" if failed else advice
        raise BadInputError(f"the command did not use JetStream at NATS_URL; {reason}")


def _require_passing_test(seen: Findings, run: ProgramRun, *, is_first: bool) -> None:
    """Raise an error if a run without faults leaves nothing to judge."""
    failed = run.list_failed_tests()
    if failed and (run.kind is Kind.LIVENESS or COMMAND in failed or not seen.count_judged_tests()):
        when = "fails" if is_first else "sometimes fails"
        cause = run.describe_failure(failed[0], None)
        raise BadInputError(f"the command {when} on a healthy cluster, so fix that first: {cause}")
