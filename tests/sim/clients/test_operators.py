"""Simulated operators replace machines, move streams and change limits, and checkers detect what goes wrong."""

from typing import Final

import pytest
from msgspec.structs import replace

from refjs.core.cluster.groups.logs import META
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND
from sim.analysis.lanes import Role, lanes
from sim.checkers.evidence import collect
from sim.faults import (
    Decommission,
    Fault,
    Grow,
    HandOver,
    Kill,
    LostDisk,
    Move,
    Partition,
    Quota,
    Reconfigure,
    Replace,
)
from sim.histories.records import Action as Asked
from sim.histories.records import Mark, Marked, Outcome, Placed
from sim.plans.actions import Action, AddConsumer, AddStream, Publish, Pull, Purge, RemovePeer, Update
from sim.plans.plan import BadPlanError, Plan
from sim.report.content import build_report_data
from sim.report.story import describe_run
from sim.scenarios.plan_generator import BEGIN_MS, generate_complete_plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from sim.scenarios.survivable_faults import assess_survivability
from sim.world.setup import Setup
from tools.mutants.campaign import run_seed_with_mutant
from tools.mutants.patch import load_patch_mutants

HEAL_MS, END_MS = 12_000, 25_000
CLIENTS: Final[tuple[Action, ...]] = (
    AddStream(BEGIN_MS),
    AddConsumer(BEGIN_MS, config={"ack_wait": SECOND}),
    Publish(0, "p1", 80, 250),
    Pull(0, "c1"),
)


def planned(*faults: Fault, clients: tuple[Action, ...] = CLIENTS, servers: int = 3) -> Plan:
    return Plan(HEAL_MS, END_MS, faults, clients, Setup(servers=servers, quicker=8))


def borne(plan: Plan) -> Run:
    """Run a plan that must pass every checker."""
    done = run(SCENARIOS["fuzz"], 1, plan)
    assert [verdict for verdict in done.result.verdicts if not verdict.ok] == []
    return done


def keepers(done: Run) -> list[str]:
    """Return the servers that hold the stream at the end, which must be those to which it is assigned."""
    (placed,) = done.history.of(Placed)
    assert sorted(node.server for node in collect(done.history).observed["ORDERS"]) == sorted(placed.servers)
    return sorted(placed.servers)


def marked(done: Run, mark: Mark) -> list[str]:
    return [record.server for record in done.history.of(Marked) if record.mark is mark]


@pytest.mark.req("CLU-MET-007")
@pytest.mark.parametrize(("lasting_ms", "remove_ms"), [(6_000, 0), (0, 6_000), (99_000, 99_000)])
def test_replacement_server_takes_over_the_dead_servers_replica(lasting_ms: int, remove_ms: int) -> None:
    """The replacement works if the old server is removed first, if the new one joins first, or at the heal."""
    done = borne(planned(Replace(3_000, lasting_ms, "n1", remove_ms)))

    assert keepers(done) == ["n2", "n3", "n4"]
    assert [marked(done, mark) for mark in (Mark.GONE, Mark.REMOVED, Mark.JOINED)] == [["n1"], ["n1"], ["n4"]]


@pytest.mark.req("CLU-CHG-007", "CLU-MET-007")
def test_r1_stream_survives_decommissioning_every_server() -> None:
    """None of the original servers remains, and a stream with one replica has lost nothing."""
    old = tuple(Decommission(2_000 + 6_000 * number, 9_000, f"n{number + 1}") for number in range(3))
    done = borne(
        replace(planned(*old, clients=(AddStream(BEGIN_MS, replicas=1), *CLIENTS[1:])), heal_ms=24_000, end_ms=37_000)
    )

    assert marked(done, Mark.REMOVED) == ["n1", "n2", "n3"]
    assert keepers(done)[0] in {"n4", "n5", "n6"}


@pytest.mark.req("CLU-MET-010")
@pytest.mark.parametrize("servers", [3, 5])
def test_stream_survives_permanent_loss_of_two_of_three_replicas(servers: int) -> None:
    """The remaining replica has all messages. In a cluster of three, the metadata group also needs a rescue."""
    plan = planned(Replace(3_000, 3_000, "n1"), Replace(3_000, 3_000, "n2"), servers=servers)
    done = borne(replace(plan, heal_ms=20_000, end_ms=35_000))

    assert keepers(done) == ["n3", "n4", "n5"]
    assert any(each.detail.startswith("rescued") for each in done.history.of(Marked)) == (servers == 3)


def test_server_that_cannot_be_evacuated_in_time_is_kept() -> None:
    """The new server is partitioned, and the operator does not stop a server that is still needed."""
    done = borne(planned(Decommission(3_000, 6_000, "n1"), Partition(3_001, 7_000, ("n4",))))

    assert marked(done, Mark.GONE) == []
    assert keepers(done) == ["n1", "n2", "n3"]


def test_faults_apply_only_to_current_cluster_members() -> None:
    """Faults affect a new server only after it has joined, and never restart a server that is gone."""
    early, late = Kill(2_000, 100, "n4"), Kill(8_000, 100, "n4")
    done = borne(planned(early, Kill(2_500, 2_000, "n1"), Replace(3_000, 1_000, "n1"), late, Kill(9_000, 100, "n1")))

    assert marked(done, Mark.KILLED) == ["n1", "n4"]
    assert marked(done, Mark.STARTED) == ["n4", "n4"]


@pytest.mark.req("CLU-CHG-009", "CLU-CHG-004")
@pytest.mark.parametrize(("cancel", "kept"), [(False, ["n2", "n3", "n4"]), (True, ["n1", "n2", "n3"])])
def test_stream_moves_to_a_new_server_unless_cancelled(*, cancel: bool, kept: list[str]) -> None:
    """The new server is down for a while, which leaves time to cancel the move."""
    done = borne(planned(Grow(2_000, 0), Kill(7_000, 2_000, "n4"), Move(7_100, 500, target="n1", cancel=cancel)))

    assert keepers(done) == kept
    assert [each.outcome for each in collect(done.history).asked(Asked.MOVE)] == [Outcome.OK]


@pytest.mark.req("CLU-MET-006", "CLU-CHG-006")
@pytest.mark.parametrize(("stream", "consumer"), [("", ""), ("ORDERS", ""), ("ORDERS", "worker")])
def test_stepdown_transfers_leadership_to_the_named_server(stream: str, consumer: str) -> None:
    """The transfer works for the metadata group, and for a stream with its consumers."""
    done = borne(planned(*(HandOver(1_000 * at, 0, stream, consumer, f"n{at - 2}") for at in (3, 4, 5))))
    led = [each for each in done.history.of(Marked) if each.mark is Mark.LED and (each.group == META) != bool(stream)]

    assert [each.server for each in led[-2:]] == ["n2", "n3"]


@pytest.mark.req("CLU-PLC-001", "CLU-CHG-003")
def test_stream_moves_to_servers_with_its_placement_tags() -> None:
    """Some servers have the tags from the start, and one gets them through a restart."""
    plan = planned(
        Reconfigure(2_000, 99_000, ("n3",), 0, tags=("ssd",)),
        clients=(*CLIENTS, Update(7_000, {"placement": {"tags": ["ssd"]}})),
    )
    done = borne(replace(plan, setup=Setup(servers=5, quicker=8, tags={"n4": ("ssd",), "n5": ("ssd",)})))
    terms = collect(done.history).stream_terms("ORDERS")

    assert keepers(done) == ["n3", "n4", "n5"]
    assert terms is not None
    assert terms.tags == ("ssd",)


def test_new_server_gets_streams_once_its_no_jetstream_tag_is_removed() -> None:
    """The stream has only two replicas while the only other server has the tag ``!jetstream``."""
    cordoned = Reconfigure(3_100, 7_000, ("n4",), 0, 50, tags=("!jetstream",))

    assert keepers(borne(planned(Replace(3_000, 0, "n1", 4_000), cordoned))) == ["n2", "n3", "n4"]


@pytest.mark.req("CFG-JS-003")
@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize("restart", [False, True])
def test_full_account_refuses_publishes_until_there_is_room(servers: int, *, restart: bool) -> None:
    """A purge makes room for a while, and lifting the limit does so for good. Refused messages are not stored."""
    clients = (AddStream(BEGIN_MS, replicas=servers), Publish(0, "p1", 100, 150, padding=100), Purge(6_000, keep=1))
    done = borne(planned(Quota(3_000, 7_000, 1_500 * servers, restart=restart), clients=clients, servers=servers))
    publishes = collect(done.history).publishes["ORDERS"]

    def outcomes(since_ms: int, until_ms: int) -> set[Outcome]:
        return {p.outcome for p in publishes if since_ms * MILLISECOND <= p.invoked < until_ms * MILLISECOND}

    spans = (4_500, 5_900), (6_100, 6_600), (8_500, 9_900), (11_500, END_MS)
    assert [outcomes(*span) for span in spans] == [{Outcome.FAIL}, {Outcome.OK}, {Outcome.FAIL}, {Outcome.OK}]


def test_narrative_and_timeline_show_replaced_servers() -> None:
    """A new server has a lane in which it is down until it joins."""
    done = borne(planned(Replace(3_000, 2_000, "n1", 4_000)))
    story = " ".join(describe_run(done.history, done.result))
    old, *_, new = lanes(collect(done.history), META)

    for words in ("3 servers", "n1 is gone for good", "n4 is added to the cluster in the place of n1", "n1 is removed"):
        assert words in story
    assert (new.server, new.spans[0].role, new.spans[0].end) == ("n4", Role.DOWN, 5_000 * MILLISECOND)
    assert (old.spans[-1].role, old.spans[-1].begin) == (Role.DOWN, 3_000 * MILLISECOND)
    assert build_report_data(done.history, done.result).servers == ("n1", "n2", "n3", "n4")


@pytest.mark.parametrize(
    ("scenario", "plan", "says"),
    [
        ("fuzz", planned(Grow(1, 1), Kill(2, 1, "n5")), "names the unknown server 'n5'; choose from n1, n2, n3, n4"),
        ("fuzz", planned(Grow(1, 1), clients=(AddStream(BEGIN_MS), Pull(0, "n4"))), "no client can be called 'n4'"),
        ("fuzz", planned(Grow(1, 1), servers=1), "needs a cluster"),
        ("raft_group", Plan(10, 20, (Replace(1, 1),)), "needs a cluster"),
    ],
)
def test_impossible_operator_plan_is_refused(scenario: str, plan: Plan, says: str) -> None:
    """Only a cluster of full servers can add a server, and a plan may name only servers that exist or will join."""
    with pytest.raises(BadPlanError, match=says):
        run(SCENARIOS[scenario], 1, plan)


def test_permanently_lost_machine_counts_as_a_lost_disk() -> None:
    """An evacuated server takes no stream with it, so any number of servers may be decommissioned."""
    single = (AddStream(BEGIN_MS, replicas=1),)
    planned_ones = Decommission(1, 1, "n1"), Decommission(2, 1, "n2")
    plans = (
        planned(Replace(1, 1, "n1")),
        planned(Replace(1, 1, "n1"), clients=single),
        planned(Replace(1, 1, "n1"), LostDisk(2, 1, "n4")),
        planned(*planned_ones, clients=single),
        planned(*planned_ones, LostDisk(3, 1, "n3")),
    )

    assert [assess_survivability(plan, Setup()).survivable for plan in plans] == [True, False, False, True, False]


def test_plan_generator_draws_every_operator_action() -> None:
    """A few hundred plans include each kind of action, placement tags, and faults on servers that joined later."""
    plans = [generate_complete_plan(Rng(seed)) for seed in range(400)]
    faults = [fault for plan in plans for fault in plan.faults]
    actions = [action for plan in plans for action in plan.clients or ()]

    assert {Replace, Decommission, Grow, Move, HandOver, Quota, Reconfigure} <= {type(fault) for fault in faults}
    assert any(
        "n4" in fault.servers() for plan in plans if plan.setup and plan.setup.servers == 3 for fault in plan.faults
    )
    assert any(isinstance(action, Update) and "placement" in action.config for action in actions)
    assert any(isinstance(action, AddConsumer) and "num_replicas" in action.config for action in actions)
    assert any(isinstance(action, RemovePeer) for action in actions)


@pytest.mark.parametrize(
    ("name", "judge"), [("a removed server keeps its streams", "L5"), ("a new server gets no stream", "M3")]
)
@pytest.mark.long
def test_bug_in_server_replacement_is_flagged(name: str, judge: str) -> None:
    """A stream that still relies on a removed server, or that is not placed on the new one, is detected."""
    mutant = next(each for each in load_patch_mutants() if each.name == name)
    done = run_seed_with_mutant(mutant, 1, replace(planned(Replace(3_000, 6_000, "n1", 0)), end_ms=40_000))

    assert judge in [verdict.property_id for verdict in done.result.verdicts if not verdict.ok]
