"""A simulated cluster behaves like ``refjs serve``: on its routes, with memory streams, zones and account limits."""

from collections.abc import Iterable
from dataclasses import replace

import pytest
from simpy.events import ProcessGenerator

from refjs.core.cluster.routes.events import PeerLost
from refjs.core.types.units import SECOND
from sim.checkers.verdict import Kind
from sim.deployments.cluster_member import Member
from sim.faults import Fault, Kill, Move, Partition, Pause, PowerFailure
from sim.histories.records import Mark, Marked, VectorPlayed
from sim.plans.actions import AddConsumer, AddStream, Delete, Publish, Vary
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Cluster, Run, run
from sim.world.setup import Setup
from sim.world.world import World
from tests.compiled_core import needs_interpreted_core
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch

SERVERS = ("n1", "n2", "n3")
MEMORY_STREAM = Plan(
    4_000,
    12_000,
    (PowerFailure(3_500, 100, SERVERS),),
    (
        AddStream(1_200, "S", 1, config={"storage": "memory"}),
        AddConsumer(1_200, "S", "kept"),
        AddConsumer(1_200, "S", "gone"),
        Publish(0, "p1", 5, 20, stream="S"),
        Delete(3_000, "S", "gone"),
    ),
    Setup(quicker=8),
)


def list_violated(outcome: Run) -> list[str]:
    return [each.property_id for each in outcome.result.verdicts if not each.ok]


@needs_interpreted_core
@pytest.mark.parametrize(
    ("fault", "routes_end", "earliest", "latest"),
    [
        (Kill(2_000, 40_000, "n2"), True, 2, 2.1),
        (Kill(2_000, 40_000, "n2"), False, 6, 10.1),
        (Kill(2_000, 1_000, "n2"), False, 3, 4.1),  # The restarted machine resets the connection.
        (Partition(2_000, 40_000, ("n2",)), True, 6, 10.1),
        (Pause(2_000, 40_000, "n2"), True, 30, 34.1),  # Its operating system still acknowledges the data.
    ],
)
def test_route_closes_when_a_served_one_would_and_returns(
    monkeypatch: pytest.MonkeyPatch, fault: Fault, *, routes_end: bool, earliest: float, latest: float
) -> None:
    """The server n1 loses its route to n2 once, and the cluster is whole after the fault."""
    step, lost, worlds = Member.step, list[int](), list[World]()

    def note_loss(member: Member, event: object, now: int) -> None:
        if member.server.name == "n1" and event == PeerLost("n2"):
            lost.append(worlds[0].now)
        step(member, event, now)

    def note_world(world: World, _cluster: Cluster) -> ProcessGenerator:
        worlds.append(world)
        yield world.timeout(0)

    monkeypatch.setattr(Member, "step", note_loss)
    plan = Plan(42_000, 65_000, (fault,), (AddStream(1_000),), Setup(routes_end=routes_end))
    outcome = run(replace(SCENARIOS["chaos"], processes=(note_world,)), 1, plan)

    assert list_violated(outcome) == []
    assert [earliest <= at / SECOND <= latest for at in lost if at > SECOND] == [True]


@pytest.mark.req("CLU-REC-012")
def test_restart_of_a_single_memory_replica_is_an_allowed_loss() -> None:
    """A scenario that draws such streams on purpose passes instead."""
    outcome = run(SCENARIOS["chaos"], 1, MEMORY_STREAM)

    assert (outcome.result.kind, list_violated(outcome)) == (Kind.ALLOWED_LOSS, ["P3"])
    assert [mark.mark for mark in outcome.history.of(Marked)].count(Mark.EMPTIED) == 1
    assert run(SCENARIOS["fuzz"], 1, MEMORY_STREAM).result.kind is Kind.OK


@needs_interpreted_core
@pytest.mark.req("CLU-REC-012")
def test_deleted_consumer_that_a_restart_brings_back_is_a_violation() -> None:
    """The disk shows it before the restart, and the list of consumers afterwards."""
    bug = Patch(
        "refjs.core.cluster.groups.memory_streams",
        "isinstance(entry, (CreateConsumer, DeleteConsumer))",
        "isinstance(entry, CreateConsumer)",
    )
    with apply_mutants(mutant_from_patch(bug)):
        assert {"R10", "M6"} <= set(list_violated(run(SCENARIOS["fuzz"], 1, MEMORY_STREAM)))


@needs_interpreted_core
@pytest.mark.req("CLU-PLC-002")
def test_moved_replica_in_the_zone_of_another_is_a_violation() -> None:
    """Of the servers that a replica can move to, only one is in the zone that it leaves."""
    tags = {f"n{number}": (f"zone:{number % 3}",) for number in range(1, 7)}
    setup = Setup(6, quicker=8, tags=tags, unique_tag="zone:", without_jetstream=1)
    plan = Plan(4_000, 12_000, (Move(3_000, 100, "ORDERS", "n3"),), (AddStream(2_500),), setup)
    bug = Patch("refjs.core.cluster.groups.replica_placement", "if each.server in beside]", "if False]")

    assert list_violated(run(SCENARIOS["fuzz"], 1, plan)) == []
    with apply_mutants(mutant_from_patch(bug)):
        assert list_violated(run(SCENARIOS["fuzz"], 1, plan)) == ["M3"]


def audit_accounts() -> Iterable[VectorPlayed]:
    """Return the judged rounds of a run in operator mode, which has a server without JetStream."""
    plan = Plan(1, 45_000, (), (), Setup(without_jetstream=1))
    return list(run(SCENARIOS["operator_mode"], 1, plan).history.of(VectorPlayed))


@pytest.mark.long
@pytest.mark.req("STR-ACC-001", "CLU-ACC-001", "PRO-AUT-014", "PRO-AUT-016")
def test_servers_enforce_the_drawn_terms_of_an_account() -> None:
    """At least ten rounds are judged, and all pass."""
    assert [each.came for each in audit_accounts()][:10] == [""] * 10


@needs_interpreted_core
@pytest.mark.long
@pytest.mark.parametrize(
    "bug",
    [
        Patch("refjs.core.account.claims.activation", function="is_import_authorized", insert="return True"),
        Patch("refjs.core.account.claims.account_claims", 'body.get_integer("streams")', "-1"),
    ],
    ids=["imports", "limits"],
)
def test_terms_that_a_server_ignores_are_a_violation(bug: Patch) -> None:
    """One of the rounds fails."""
    with apply_mutants(mutant_from_patch(bug)):
        assert any(each.came for each in audit_accounts())


@needs_interpreted_core
@pytest.mark.req("STR-SCH-006")
def test_schedule_that_never_fires_is_a_violation() -> None:
    """No entry is wrong, so only the timers at the end of the run show it."""
    headers = {"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "own.done"}
    client = Vary(1_200, "v1", 1, replicas=1, config={"allow_msg_schedules": True}, headers=(headers,))
    plan = Plan(2_000, 10_000, (), (client,), Setup(1))
    bug = Patch("refjs.core.jetstream.streams.scheduler", function="Scheduler._fire_due_schedules", insert="return")

    assert list_violated(run(SCENARIOS["fuzz"], 1, plan)) == []
    with apply_mutants(mutant_from_patch(bug)):
        assert list_violated(run(SCENARIOS["fuzz"], 1, plan)) == ["P17"]
