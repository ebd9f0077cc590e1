"""The simulator's checkers kill the mutants of the catalogue."""

import pytest

from sim.checkers.verdict import Kind
from sim.faults import Kill, LostDisk
from sim.plans.actions import Ids, Publish
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.search.shrinking import plan_size
from tools.mutants.campaign import format_evidence_table, kill, run_seed_with_mutant
from tools.mutants.patch import Mutant, Patch, load_patch_mutants
from tools.mutants.runner import Result

BY_NAME = {mutant.name: mutant for mutant in load_patch_mutants()}
SAMPLE = {
    "entries acknowledged before they are durable": "R8",
    "half is a quorum": "R8",
    "a candidate requests votes before fsync": "R13",
    "a snapshot lacks its last entry": "R10",
    "ballot forgotten by a restart": "R6",
    "no heartbeats": "L4",
    "a leader withdraws entries": "R2",
    "members change at once": "R9",
    "a candidate tries once": "L3",
    "an erased message is only removed": "P16",
}
"""Mutants that the first seeds expose, each with a property that must be violated."""


@pytest.mark.parametrize("name", SAMPLE)
@pytest.mark.long
def test_injected_bug_is_found_and_its_plan_is_shrunk(name: str) -> None:
    """A few runs are enough for the expected checker to kill the mutant, and a smaller plan reproduces the failure."""
    found = kill(BY_NAME[name], seeds=3, shrink_seconds=1.0)

    assert SAMPLE[name] in found.killed_by
    assert found.smallest is not None
    assert plan_size(found.smallest) < plan_size(run_seed_with_mutant(BY_NAME[name], found.seed).plan)
    again = run_seed_with_mutant(BY_NAME[name], found.smallest.seed or 0, found.smallest)
    assert not all(verdict.ok for verdict in again.result.verdicts)


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in BY_NAME if name not in SAMPLE])
def test_each_mutant_is_killed_by_its_checkers(name: str) -> None:
    """The catalogue names the checkers that kill each mutant."""
    assert set(BY_NAME[name].patch.killed_by) <= set(kill(BY_NAME[name], seeds=100, shrink_seconds=0).killed_by)


def test_violation_that_also_occurs_without_the_mutant_is_no_kill() -> None:
    """A checker that also fails the same run without the mutant has not killed the mutant."""
    harmless = Mutant("nothing", patch=Patch(scenario="raft_group"))
    lost = tuple(LostDisk(25_000, 1_000, server) for server in ("n1", "n2", "n3"))
    plan = Plan(30_000, 60_000, lost, (Publish(20_000, "p1", 4, ids=Ids.NONE),))

    assert run(SCENARIOS["raft_group"], 2, plan).result.kind is Kind.ALLOWED_LOSS
    assert run_seed_with_mutant(harmless, 2, plan).result.kind is Kind.OK


def test_table_lists_surviving_mutants_and_unproven_checkers() -> None:
    """The table shows the mutants that survived and the checkers that killed no mutant."""
    mutants = [Mutant(name, patch=Patch(story=name[0])) for name in ("one", "two", "three")]
    small = Plan(1_000, 2_500, (Kill(500, 100),), (Publish(0, "p1", 4),))
    found = Result("one", ("P1",), "x", 0, 1, 0.5, small, 3.25)
    page = format_evidence_table(mutants, {"one": found, "two": Result("two", (), "", 0, 9, 4.0)})

    assert "| one | o | P1 | 1 | 0.5 | 1 / 4 / 2.5 |" in page
    assert "| two | t | **survived** | 9 | 4.0 | - |" in page
    assert "1 killed, 1 survived, 1 not run" in page
    assert "killed no mutant: P2, P3" in page
