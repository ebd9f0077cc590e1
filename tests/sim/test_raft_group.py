"""Raft alone in the simulator: it is safe if it keeps its rules, and is caught if it breaks them."""

from bdb import BdbQuit
from dataclasses import replace

import pytest

from refjs.core.raft.config import RaftRules
from sim.checkers.verdict import Kind
from sim.deployments.raft_group import RaftGroup
from sim.scenarios.raft_group import raft_group
from sim.scenarios.scenario import generate_plan, run
from tests.sim.raft_runs import failed, fingerprints

SAFE = raft_group()


@pytest.mark.req("CLU-PUB-001", "CLU-PUB-002", "CLU-PUB-004", "CLU-REC-001")
@pytest.mark.parametrize("seed", range(12))
@pytest.mark.long
def test_raft_keeps_acknowledged_entries_under_faults(seed: int) -> None:
    """Every property of the log holds under kills, power failures, pauses, partitions and packet loss."""
    assert failed(run(SAFE, seed)) == []


@pytest.mark.parametrize(
    "rules", [RaftRules(ack_before_sync=True), RaftRules(blind_vote=True)], ids=["unsynced", "blind"]
)
@pytest.mark.long
def test_ack_before_sync_and_blind_votes_are_caught_losing_data(rules: RaftRules) -> None:
    """A group that acknowledges before syncing, or votes blindly, loses acknowledged entries within 60 runs."""
    scenario = raft_group(rules)
    judgements = (run(scenario, seed).result for seed in range(60))
    lost = next(each for each in judgements if any(v.property_id == "P3" and not v.ok for v in each.verdicts))

    assert lost.kind is Kind.SAFETY


@pytest.mark.long
def test_the_same_seed_gives_the_same_history_under_any_hash_seed() -> None:
    """Two processes with different hash seeds record byte-identical histories."""
    first, second = fingerprints("raft_group", 11)

    assert first == second == run(SAFE, 11).history.fingerprint()


def test_other_seeds_give_other_plans() -> None:
    """The seed determines the plan."""
    assert generate_plan(SAFE, 1) == generate_plan(SAFE, 1) != generate_plan(SAFE, 2)


def test_a_run_replays_from_its_plan() -> None:
    """A run with the plan that a seed generates equals the run of that seed."""
    assert run(SAFE, 5, generate_plan(SAFE, 5)).history.fingerprint() == run(SAFE, 5).history.fingerprint()


def test_exception_in_the_core_is_a_safety_violation() -> None:
    """An exception in the core gives a verdict with its text and location, and does not affect other runs."""

    def fail(*_args: object) -> RaftGroup:
        raise KeyError("a bug")

    outcome = run(replace(SAFE, deploy=fail), 1)

    assert outcome.result.kind is Kind.SAFETY
    assert "expected no exception, but at 0.000 s, KeyError: 'a bug' (test_raft_group.py:" in failed(outcome)[0]


def test_quitting_the_debugger_is_not_a_violation() -> None:
    """``BdbQuit`` propagates, and is not reported as a finding."""

    def stop(*_args: object) -> RaftGroup:
        raise BdbQuit

    with pytest.raises(BdbQuit):
        run(replace(SAFE, deploy=stop), 1)
