"""Reproductions of faults in refjs that the manual lists as not fixed yet."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from sim.checkers.verdict import Kind
from sim.commands.plan_commands import run_plan
from sim.histories.records import Completed
from sim.plans.plan import load_plan


def test_empty_server_that_follows_a_former_leader_still_reuses_a_sequence() -> None:
    """The plan reproduces the fault in docs/run-the-server/durability.md, and the checkers report it.

    After a fix, move the plan to ``tests/sim/checkers/found``, and remove the fault from the manual and the README.
    """
    outcome = run_plan(load_plan(Path(__file__).with_name("open_faults") / "empty_disk_meets_former_leader.yaml"))

    acks = Counter(each.seq for each in outcome.history.of(Completed) if each.seq)
    assert (outcome.result.kind, max(acks.values())) == (Kind.SAFETY, 2)
