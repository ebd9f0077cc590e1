"""The fault atlas knows which plans the durability guarantee covers."""

import pytest

from sim.checkers.verdict import Kind
from sim.faults import (
    BitFlips,
    Fault,
    FileClass,
    Kill,
    LostDisk,
    MisdirectedWrites,
    Partition,
    PowerFailure,
    Reshape,
    StaleRestore,
    Truncation,
)
from sim.plans.actions import AddStream, Publish, Send
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.scenarios.survivable_faults import assess_survivability
from sim.world.disk import Fate
from sim.world.setup import Setup
from sim.world.world import World

ALL = ("n1", "n2", "n3")


@pytest.mark.parametrize(
    ("servers", "faults", "covered"),
    [
        (3, (Kill(1, 1, "n1"), Kill(1, 1, "n2"), Kill(1, 1, "n3")), True),
        (3, (PowerFailure(1, 1, ALL, Fate.TORN), Partition(1, 1, ("n1",))), True),
        (3, (LostDisk(1, 1, "n1"), BitFlips(5, 1, "n1")), True),
        (3, (LostDisk(1, 1, "n1"), BitFlips(5, 1, "n2")), False),
        (5, (LostDisk(1, 1, "n1"), BitFlips(5, 1, "n2")), True),
        (3, (LostDisk(1, 1), LostDisk(5, 1)), False),
        (3, (Reshape(1, 1, ("n1", "n2")), BitFlips(1, 1, "n1")), False),
        (3, (Truncation(1, 1, "n1"),), False),
        (3, (MisdirectedWrites(1, 1, "n1"),), False),
        (3, (StaleRestore(1, 1, "n1"),), False),
        (1, (LostDisk(1, 1, "n1"),), False),
    ],
)
def test_survivable_needs_a_majority_of_intact_disks(servers: int, faults: tuple[Fault, ...], covered: bool) -> None:  # noqa: FBT001 - a parameter of the test
    """A plan is covered if a majority keeps its synced data. Otherwise, the atlas gives a reason."""
    cover = assess_survivability(Plan(10, 20, faults), Setup(servers=servers))

    assert cover.survivable is covered
    assert bool(cover.reasons) is not covered


def test_disk_damage_to_an_r1_stream_is_an_allowed_loss() -> None:
    """With one replica, a damaged disk may lose acknowledged messages, however many servers there are.

    Only the messages that the disk lost are gone.
    """
    clients = AddStream(0, replicas=1), Publish(0, "p1", count=1_200, every_ms=10)
    plan = Plan(36_000, 66_000, (BitFlips(30_000, 2_000, files=FileClass.STREAMS, bits=3),), clients=clients)

    (verdict,) = [each for each in run(SCENARIOS["chaos"], 5, plan).result.verdicts if not each.ok]

    assert (verdict.property_id, verdict.kind) == ("P3", Kind.ALLOWED_LOSS)
    assert verdict.findings[0].endswith("s, 9 acknowledged publishes of p1 are lost on every server (middle)")


def test_unsurvivable_plan_reason_names_servers_and_quorum() -> None:
    """The reason names the damaged servers and the size of a quorum."""
    plan = Plan(10, 20, (LostDisk(1, 1, "n1"), BitFlips(5, 1, "n2")))

    assert assess_survivability(plan, Setup()).reasons == ("n1 and n2 lose fsynced data, and the quorum is 2 of 3",)


def test_senders_own_r1_stream_makes_disk_loss_unsurvivable() -> None:
    """The single replica of a client's own stream also counts as an only copy."""
    lost = (LostDisk(1, 1, "n1"),)
    clients = AddStream(0), Send(0, "s1", 1, replicas=3)

    assert assess_survivability(Plan(10, 20, lost, clients), Setup()).survivable
    assert not assess_survivability(Plan(10, 20, lost, (*clients, Send(0, "s2", 1, replicas=1))), Setup()).survivable


BEYOND = {"silent_corruption", "corruption"}
"""The scenarios that deliberately go beyond the guarantee."""


@pytest.mark.parametrize("name", [name for name in SCENARIOS if name not in BEYOND])
def test_scenarios_generate_only_survivable_plans(name: str) -> None:
    """No scenario draws a plan that allows a loss, so every loss is a bug in the servers."""
    scenario = SCENARIOS[name]
    plans = [scenario.plan(World(seed).stream("plan"), scenario.setup.server_names) for seed in range(200)]

    assert [
        reason for plan in plans for reason in assess_survivability(plan, plan.setup or scenario.setup).reasons
    ] == []


def test_undetectable_corruption_gives_an_allowed_loss() -> None:
    """If a log loses its tail undetectably, runs lose messages, and each loss is classed as allowed."""
    kinds = {run(SCENARIOS["silent_corruption"], seed).result.kind for seed in range(1, 7)}

    assert Kind.ALLOWED_LOSS in kinds
    assert kinds <= {Kind.OK, Kind.ALLOWED_LOSS}
