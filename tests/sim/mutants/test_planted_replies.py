"""Each bug of ``planted_replies.yaml`` is caught by its own judge, in a generated plan that passes without the bug."""

import signal
from typing import Final

import pytest

from sim import SCENARIOS, Plan, run
from sim.checkers.verdict import Kind
from sim.histories.records import VectorPlayed
from sim.plans.actions import Send
from sim.scenarios import watchdog
from sim.search.exploration.search import run_plan_with_coverage
from sim.world.setup import Setup
from tools.mutants.patch import CATALOGUE, apply_mutants, load_patch_mutants

MUTANTS: Final = {each.name: each for each in load_patch_mutants(CATALOGUE.with_name("planted_replies.yaml"))}
SEED: Final = 1


def test_survey_of_a_correct_cluster_finishes_and_passes() -> None:
    """A survey that the end of the run cuts short would pass too."""
    done = run(SCENARIOS["surveys"], SEED)
    assert done.result.kind is Kind.OK
    assert [each.examined for each in done.result.verdicts if each.property_id == "M5"] == [3]
    assert len(list(done.history.of(VectorPlayed))) == 3


@pytest.mark.parametrize(
    ("name", "violated", "says"),
    [
        ("a stream list ends at the first reply", ["M5"], "of stream lists"),
        ("one unsubscribe withdraws the interest of a server", ["M5"], "of core deliveries"),
        ("a negative counter loses its sign", ["M5", "P17"], "of counter totals"),
        ("a handover reorders the publishes of one connection", ["P5"], "because it was sent on"),
    ],
)
def test_planted_bug_violates_only_its_properties(name: str, violated: list[str], says: str) -> None:
    """No other property notices these bugs."""
    with apply_mutants(MUTANTS[name]):
        result = run(SCENARIOS["surveys"], SEED).result
    findings = {each.property_id: each.findings for each in result.verdicts if not each.ok}
    assert sorted(findings) == violated
    assert says in findings[violated[0]][0]


def test_endless_step_becomes_a_finding_of_an_exploration(monkeypatch: pytest.MonkeyPatch) -> None:
    """The worker's function returns, and leaves no timer behind."""
    headers = {"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "own.done.in_time"}
    sending = Send(0, "o1", 1, replicas=1, headers=headers, config={"allow_msg_schedules": True})
    plan = Plan(3_000, 9_000, (), (sending,), Setup(servers=1), "fuzz", 1)
    assert run_plan_with_coverage(plan).kind is Kind.OK

    monkeypatch.setattr(watchdog, "STALL_SECONDS", 0.3)
    with apply_mutants(MUTANTS["a schedule fires for ever"]):
        found = run_plan_with_coverage(plan)

    assert (found.kind, found.has_unexcused_violation) == (Kind.STUCK, True)
    assert "the run did not end" in found.finding
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)
