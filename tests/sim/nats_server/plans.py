"""Short plans for real servers."""

from typing import Any

from sim.faults import Fault
from sim.histories.records import Completed, Observed, Outcome
from sim.plans.actions import Action, AddConsumer, AddStream, Publish, Pull
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from sim.world.setup import Setup

MESSAGES = 40
CLIENTS: tuple[Action, ...] = (AddStream(0), AddConsumer(0), Publish(3_000, "p1", MESSAGES, 400), Pull(3_000, "w1"))


def play(*faults: Fault, seed: int = 1, clients: tuple[Action, ...] = CLIENTS, **setup: Any) -> Run:  # noqa: ANN401 - its fields
    """Run the faults on nats-server while one client publishes for 16 s. They are healed after 20 s."""
    return run(SCENARIOS["fuzz"], seed, Plan(20_000, 70_000, faults, clients, Setup(real=True, **setup)))


def list_violations(played: Run) -> dict[str, str]:
    """Return the first finding of each violated property."""
    return {each.property_id: each.findings[0] for each in reversed(played.result.verdicts) if not each.ok}


def count_acks(played: Run) -> int:
    """Return the number of acknowledged publishes."""
    return sum(each.outcome is Outcome.OK and each.seq > 0 for each in played.history.of(Completed))


def count_stored(played: Run) -> dict[str, int]:
    """Return the number of messages that each server holds at the end."""
    return {each.server: len(each.messages) for each in played.history.of(Observed)}


def read_log(played: Run, server: str) -> str:
    """Return a server's log."""
    return played.files[f"{server}.log"].decode()
