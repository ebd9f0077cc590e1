"""Runs an application with many seeds, and shrinks the first failure. The command and the pytest marker share this."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, final

from refjs.core.types.guarantee import Guarantee
from refjs.observation.timeline import LOCATION
from sim.app.entry_point import NotSimulatedError
from sim.app.host import START_MS
from sim.checkers.verdict import Kind
from sim.histories.records import AppRan
from sim.plans.plan import Plan
from sim.scenarios.scenario import Run, Scenario, generate_plan, run
from sim.shrinking import shrink
from sim.world.releases import Release

SHRINK_RUNS_MAX: Final = 40


@final
@dataclass
class Observations:
    """What the seeds that did not fail have shown, and how the caller follows a search."""

    used_guarantees: set[Guarantee] = field(default_factory=set)
    remarks: dict[str, list[int]] = field(default_factory=dict)
    """The seeds in which each suspicious thing happened."""
    ended_early: int = 0
    """The number of seeds in which ``only_assertions`` excused an exception."""
    only_assertions: bool = False
    """Whether another exception under a fault is only a remark."""
    on_failure: Callable[[int], None] = lambda _seed: None


def first_failure(
    scenario: Scenario,
    seeds: Iterable[int],
    profile: Release | None = None,
    passed: Callable[[], None] = lambda: None,
    seen: Observations | None = None,
) -> tuple[int, Run] | None:
    """Return the first seed that fails and its shrunk run, or None. Call ``passed`` after each seed that passes."""
    seen = seen or Observations()
    for seed in seeds:
        outcome = run(scenario, seed, generate_plan(scenario, seed, profile))
        failed = {each.property_id for each in outcome.result.verdicts if not each.ok}
        is_tolerated = (
            seen.only_assertions and failed == {"exception"} and (outcome.plan.faults or outcome.plan.clients)
        )
        if failed and not is_tolerated:
            seen.on_failure(seed)
            _check_first_run_still_passes(scenario)
            return seed, _shrink_failing_run(scenario, outcome)
        for ran in outcome.history.of(AppRan):
            seen.used_guarantees.update(ran.used_guarantees)
            if ran.detail:
                remark = f"main raised {ran.detail}" if failed else ran.detail
                seen.remarks.setdefault(remark, []).append(seed)
        seen.ended_early += bool(failed)
        passed()
    return None


def _check_first_run_still_passes(scenario: Scenario) -> None:
    """Raise an error if the first run no longer passes, because the failure is then the effect of earlier runs."""
    first = None if scenario.rehearsal is None else scenario.rehearsal()
    if first is not None and first.result.kind is Kind.OK:
        for ran in run(scenario, first.seed, first.plan).history.of(AppRan):
            if ran.outcome != "returned":
                advice = "reset its files and other lasting state when it starts"
                raise NotSimulatedError(f"the application passes only its first run ({ran.detail}); {advice}")


def _find_exception_locations(outcome: Run) -> list[str]:
    """Return the file and line of the unhandled exception that ended a run, if any. Assertions do not count."""
    if all(each.ok for each in outcome.result.verdicts if each.property_id == "exception"):
        return []
    return [location for ran in outcome.history.of(AppRan) for location in LOCATION.findall(ran.detail)]


def _shrink_failing_run(scenario: Scenario, failing: Run) -> Run:
    best, runs = failing, 0
    if not failing.plan.faults and not failing.plan.clients:
        return failing

    def play(plan: Plan) -> Run:
        # A fault before the application's start would break the cluster's first election, which is another failure.
        if scenario.rehearsal is not None and any(each.at_ms < START_MS for each in plan.faults):
            return scenario.rehearsal()
        outcome = run(scenario, plan.seed or 0, plan)
        # A fault that has moved can hit another request, which is another failure too.
        if scenario.rehearsal is not None and _find_exception_locations(outcome) != _find_exception_locations(failing):
            return scenario.rehearsal()
        return outcome

    steps = shrink(failing, play, is_over=lambda: runs >= SHRINK_RUNS_MAX)
    for progress in steps:
        best, runs = progress.best, progress.runs
    return best
