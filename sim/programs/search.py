"""Runs a command with many seeds, shrinks the first failure, and measures how often it recurs."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import combinations
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from refjs.control.fields import ControlError
from refjs.control.hub import Hub
from refjs.control.local import LocalHub
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import SECOND
from refjs.support.budget import Budget
from sim.bad_input import BadInputError
from sim.checkers.verdict import Kind
from sim.programs.plan import ProgramPlan, generate_faults
from sim.programs.runner import ProgramRun, run_program

REPLAYS: Final = 3
_FIRST_RUN_SECONDS: Final = 600
_RECOVERY_SECONDS: Final = 90
"""Three times the default ack wait, which is also enough for any client to miss its heartbeats."""


class Failure(NamedTuple):
    """The smallest failing run, and how many of ``REPLAYS`` replays of its plan failed too."""

    run: ProgramRun
    recurred: int


@final
@dataclass
class ProgramSearch:
    """The settings and the state of one search."""

    command: str
    without: tuple[Guarantee, ...] = ()
    may_kill: bool = False
    jobs: int = 1
    seconds: float | None = None
    passed: Callable[[], None] = lambda: None
    used_guarantees: set[Guarantee] = field(default_factory=set)
    faults: int = 0
    """The number of faults that the passing seeds survived."""
    _hub: Hub = field(init=False)

    def find_failure(
        self, seeds: range, plan: ProgramPlan | None = None, budget: Budget | None = None
    ) -> Failure | None:
        """Try the seeds or, if ``plan`` is given, only that plan. Return None if every run passes."""
        local = LocalHub()
        with local:
            self._hub = local.hub
            work = local.submit(
                self._find_failure_in_seeds(seeds, budget or Budget())
                if plan is None
                else self._replay_plan_repeatedly(plan)
            )
            try:
                return work.result()
            except ControlError as error:
                raise BadInputError(f"{error}; lower --jobs") from error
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
        return await run_program(self._hub, self.command, plan, self.seconds or _FIRST_RUN_SECONDS)

    async def _run_plans_until_verdict(
        self, plans: Iterable[ProgramPlan], until: Kind | None = None
    ) -> list[ProgramRun]:
        runs: list[ProgramRun] = []

        def keep(run: ProgramRun) -> bool:
            runs.append(run)
            return run.kind is until

        await self._play_plans(plans, keep)
        return runs

    async def _replay_plan_repeatedly(self, plan: ProgramPlan) -> Failure | None:
        runs = await self._run_plans_until_verdict([plan] * REPLAYS)
        _require_traffic(runs[0])
        self.faults = sum(len(each.hits) for each in runs)
        failed = [each for each in runs if each.kind is not Kind.OK]
        return Failure(failed[0], len(failed)) if failed else None

    async def _find_failure_in_seeds(self, seeds: range, budget: Budget) -> Failure | None:
        first = await self._play_plan(ProgramPlan(seeds[0], self.without))
        _require_traffic(first)
        self.seconds = self.seconds or _RECOVERY_SECONDS + 3 * first.ran.ended_at / SECOND
        failed = [] if first.kind is Kind.OK else [first]

        def judge(run: ProgramRun) -> bool:
            if run.kind is Kind.OK:
                self.used_guarantees.update(run.ran.used_guarantees)
                self.faults += len(run.hits)
                self.passed()
            else:
                failed.append(run)
            return bool(failed)

        if not failed:
            faults = (
                (seed, generate_faults(seed, first.moments, may_kill=self.may_kill)) for seed in budget.limit(seeds)
            )
            await self._play_plans((ProgramPlan(seed, self.without, each) for seed, each in faults), judge)
        return await self._find_minimal_fault_subset(failed[0]) if failed else None

    async def _find_minimal_fault_subset(self, best: ProgramRun) -> Failure:
        """Try all subsets of the faults, with the smallest first."""
        faults = best.plan.faults
        for size in range(len(faults)):
            if size < len(best.plan.faults):
                plans = [replace(best.plan, faults=each) for each in combinations(faults, size)]
                runs = await self._run_plans_until_verdict(plans, best.kind)
                best = next((each for each in runs if each.kind is best.kind), best)
        replays = await self._run_plans_until_verdict([best.plan] * REPLAYS)
        return Failure(best, sum(each.kind is best.kind for each in replays))


def _require_traffic(run: ProgramRun) -> None:
    if not run.moments and run.kind is not Kind.STUCK:
        reason = (
            f"it ended with: {run.ran.detail}" if run.ran.detail else "connect to that URL, and disable test caches"
        )
        raise BadInputError(f"the command did not use JetStream at NATS_URL; {reason}")
