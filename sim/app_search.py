"""Runs an application with many seeds, and shrinks the first failure. The command and the pytest marker share this."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from sim.checkers.verdict import Kind
from sim.scenarios.scenario import Run, Scenario, generate_plan, run
from sim.shrinking import shrink
from sim.world.releases import Release

SHRINK_RUNS_MAX: Final = 40


def first_failure(
    scenario: Scenario, seeds: Iterable[int], profile: Release | None = None, passed: Callable[[], None] = lambda: None
) -> tuple[int, Run] | None:
    """Return the first seed that fails and its shrunk run, or None. Call ``passed`` after each seed that passes."""
    for seed in seeds:
        outcome = run(scenario, seed, generate_plan(scenario, seed, profile))
        if outcome.result.kind is not Kind.OK:
            return seed, _shrink_failing_run(scenario, outcome)
        passed()
    return None


def _shrink_failing_run(scenario: Scenario, failing: Run) -> Run:
    best, runs = failing, 0
    steps = shrink(failing, lambda plan: run(scenario, plan.seed or 0, plan), is_over=lambda: runs >= SHRINK_RUNS_MAX)
    for progress in steps:
        best, runs = progress.best, progress.runs
    return best
