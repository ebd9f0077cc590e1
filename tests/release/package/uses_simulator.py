"""Tests of a project that uses ``refjs[sim]``. ``test_install`` runs and type-checks them in that project."""

from typing import assert_type

from sim import SCENARIOS, Plan, run


def test_scenario_runs_and_exposes_its_plan() -> None:
    """A scenario runs, and its plan can be read."""
    done = run(SCENARIOS["raft_group"], seed=1)
    assert_type(done.plan, Plan)
    assert_type(done.plan.end_ms, int)
    assert done.plan.end_ms > 0
