"""Runs a command without faults and then with many seeds, shrinks its failures, and measures how often they recur."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from itertools import combinations
from typing import Final, final

from msgspec.structs import replace

from refjs.control.fields import ControlError
from refjs.control.hub import Hub
from refjs.control.local import LocalHub
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import SECOND
from refjs.diagnosis.phrases import format_count
from refjs.programs.findings import Finding, Findings
from refjs.programs.plan import MILD_FAULTS_MAX, Level, ProgramPlan, generate_faults, restrict_moments
from refjs.programs.results import COMMAND
from refjs.programs.runner import ProgramRun, TimeLimit, run_program
from refjs.search.budget import Budget
from refjs.support.bad_input import BadInputError
from refjs.support.terminal import Progress
from refjs.support.verdict_kind import Kind

REPLAYS: Final = 3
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
    progress: Progress
    without: tuple[Guarantee, ...] = ()
    level: Level = Level.SEVERE
    may_kill: bool = False
    stops_early: bool = False
    jobs: int = 1
    port: int | None = None
    seconds: float | None = None
    stop_after: float | None = None
    seen: Findings = field(default_factory=Findings)
    _hub: Hub = field(init=False)

    def run(self, seeds: range, plan: ProgramPlan | None, budget: Budget) -> None:
        """Try the seeds or, if ``plan`` is given, only that plan."""
        local = LocalHub()
        with local:
            self._hub = local.hub
            work = local.submit(self._search_seeds(seeds, budget) if plan is None else self._replay_plan(plan))
            try:
                work.result()
            except ControlError as error:
                busy = f"the test server cannot open port {self.port}; stop the server that uses it"
                raise BadInputError(busy if self.port else f"{error}; lower --jobs") from error
            finally:
                work.cancel()

    async def _play_plans(self, plans: Iterable[ProgramPlan], is_enough: Callable[[ProgramRun], bool]) -> None:
        """Play plans, several at a time, until ``is_enough`` accepts a run."""
        waiting = iter(plans)

        async def work() -> bool:
            for plan in waiting:
                if is_enough(await self._play_plan(plan)):
                    return True
            return False

        workers = [asyncio.create_task(work()) for _ in range(self.jobs)]
        try:
            for worker in asyncio.as_completed(workers):
                if await worker:
                    break
        finally:
            for task in workers:
                task.cancel()
            await asyncio.wait(workers)

    async def _play_plan(self, plan: ProgramPlan) -> ProgramRun:
        limit = TimeLimit(self.stop_after or self.seconds or _FIRST_RUN_SECONDS, is_service=bool(self.stop_after))
        return self.seen.mark_stall(await run_program(self._hub, self.command, plan, limit, self.port))

    async def _collect_runs(
        self, plans: Iterable[ProgramPlan], until: Callable[[ProgramRun], bool] = lambda _: False
    ) -> list[ProgramRun]:
        runs: list[ProgramRun] = []

        def keep(run: ProgramRun) -> bool:
            runs.append(run)
            return until(run)

        await self._play_plans(plans, keep)
        return runs

    async def _play_controls(self, plan: ProgramPlan, count: int) -> ProgramRun | None:
        """Run the command without the plan's faults. Return the first such run, or None after an internal error."""
        self.progress.update(description="running the command without faults")

        def explains_all(run: ProgramRun) -> bool:
            failed = {*self.seen.left_out, *run.list_failed_tests()}
            return all(each.test in failed for each in self.seen.list_findings())

        for run in await self._collect_runs([replace(plan, faults=())] * count, explains_all):
            if run.kind is Kind.STUCK:
                self.seen.add_run(run)
                return None
            is_first = self.seen.control is None
            if is_first:
                _require_traffic(run)
            self.seen.add_control(run)
            _require_passing_test(self.seen, run, is_first=is_first)
        return self.seen.control

    async def _replay_plan(self, plan: ProgramPlan) -> None:
        if plan.faults and await self._play_controls(plan, 1) is None:
            return
        self.progress.update(description="replaying the plan")
        runs = await self._collect_runs([plan] * REPLAYS)
        _require_traffic(runs[0])
        for run in runs:
            self.seen.add_run(run)
        for finding in self.seen.list_findings():
            finding.replays = sum(map(finding.is_shown_by, runs)), REPLAYS

    async def _search_seeds(self, seeds: range, budget: Budget) -> None:
        healthy = ProgramPlan(seeds[0], self.without)
        if (control := await self._play_controls(healthy, 1)) is None:
            return
        self.seconds = self.seconds or _RECOVERY_SECONDS + 3 * control.ran.ended_at / SECOND
        moments = restrict_moments(control.moments, self.level)
        if not moments:
            raise BadInputError(f"the command sends only API requests, which get no faults at --level {self.level}")

        def judge(run: ProgramRun) -> bool:
            self.seen.add_run(run)
            count = len(self.seen.list_findings())
            self.progress.update(
                description=f"running the command under faults, {format_count(count, 'failure')} so far"
            )
            self.progress.advance()
            return run.kind is Kind.STUCK or (self.stops_early and count > 0)

        self.progress.update(description="running the command under faults")
        generate = partial(generate_faults, moments=moments, may_kill=self.may_kill, level=self.level)
        await self._play_plans((ProgramPlan(seed, self.without, generate(seed)) for seed in budget.limit(seeds)), judge)
        found = self.seen.list_findings()
        if not found or found[0].run.kind is Kind.STUCK:
            return
        await self._play_controls(healthy, CONTROLS - 1)
        found = self.seen.list_findings()[: 1 if self.stops_early else SHRUNK_MAX]
        for number, finding in enumerate(found, 1):
            self.progress.update(description=f"reducing the faults of failure {number} of {len(found)}")
            await self._shrink_and_replay(finding)

    async def _shrink_and_replay(self, finding: Finding) -> None:
        """Try the smallest subsets of the faults, which include each fault alone."""
        faults = finding.run.plan.faults
        plans = [
            replace(finding.run.plan, faults=each)
            for size in range(1, len(faults))
            for each in combinations(faults, size)
        ][:MILD_FAULTS_MAX]
        for run in filter(finding.is_shown_by, await self._collect_runs(plans, finding.is_shown_by)):
            finding.run, finding.cause = run, run.describe_failure(finding.test, self.seen.control)
        replays = await self._collect_runs([finding.run.plan] * REPLAYS)
        finding.replays = sum(map(finding.is_shown_by, replays)), REPLAYS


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
