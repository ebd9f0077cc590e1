"""Failover time runs from the leader's death to the next election, and depends on how the others detect the death."""

from sim.analysis.failover import failovers
from sim.faults import Kill
from sim.histories.records import Ended, Mark, Marked
from sim.plans.actions import AddStream
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.setup import Setup
from sim.world.topology import Shape
from tests.sim.histories import SECOND, history, led


def test_failover_time_counts_only_a_replaced_leader() -> None:
    """The death of a follower is not a failover, and an unfinished election has no duration."""
    run = history(
        led(1, "n1", 1),
        Marked(5, Mark.KILLED, "n2"),
        Marked(10, Mark.KILLED, "n1"),
        Marked(12, Mark.STARTED, "n1"),
        led(17, "n2", 2),
        Marked(30, Mark.POWER_FAILED, "n2"),
        Ended(40, 1, 1),
    )

    assert failovers(run) == [7]


def test_failover_is_faster_when_routes_close_than_on_timeout() -> None:
    """Servers that see the leader's routes close hold an election at once. Otherwise, they wait for a timeout."""
    plan = Plan(25_000, 45_000, (Kill(15_000, 5_000),), (AddStream(0),))

    def took(setup: Setup, seed: int = 1) -> list[int]:
        outcome = run(
            SCENARIOS["leader_crash"], seed, Plan(plan.heal_ms, plan.end_ms, plan.faults, plan.clients, setup)
        )
        assert outcome.result.kind == "ok"
        return failovers(outcome.history)

    assert 3 * SECOND < min(took(Setup())) < 10 * SECOND
    assert max(took(Setup(routes_end=True))) < SECOND
    for seed in range(1, 7):  # Between regions, both followers campaign before they hear of each other.
        assert max(took(Setup(routes_end=True, shape=Shape.REGIONS), seed)) < 2 * SECOND
