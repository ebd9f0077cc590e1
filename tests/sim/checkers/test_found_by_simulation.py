"""Regression tests for bugs that simulated runs have found, each reduced to a minimal sequence of events."""

from dataclasses import replace
from itertools import groupby
from pathlib import Path
from typing import final

import pytest
from simpy.events import ProcessGenerator

from refjs.core.raft.state import Role
from refjs.core.types.units import SECOND, ServerId
from sim.checkers.catalogue import check_history
from sim.checkers.evidence import collect
from sim.checkers.verdict import Kind
from sim.commands.plan_commands import run_plan
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.raft_observer import RaftObserver, Seen
from sim.faults import (
    Bridge,
    ClockDrift,
    ClockJump,
    Clog,
    DiskFull,
    LameDuck,
    LostDisk,
    Partition,
    Pause,
    PowerFailure,
    Quota,
    Reshape,
    SlowDisk,
    SlowLinks,
    SlowProcess,
    StepDown,
)
from sim.histories.history import History
from sim.histories.records import Action, Completed, Logged, Outcome, Requested
from sim.plans.actions import (
    AddConsumer,
    AddStream,
    Backup,
    DeleteMessages,
    PauseConsumer,
    Publish,
    Pull,
    Scale,
    Update,
    appending,
)
from sim.plans.plan import Plan, load_plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.run_checks import check_run
from sim.scenarios.scenario import run
from sim.world.setup import ALL_SIZES, Setup
from sim.world.world import World
from tests.sim.histories import history, led
from tests.support.raft_net import NAMES, Net


@pytest.mark.req("CLU-REC-001")
def test_deposed_leader_catches_up_when_its_conflict_is_compacted() -> None:
    """A server with uncommitted entries in the range that its new leader has compacted gets the snapshot.

    Found by ``raft_group`` with seed 1325: the leader and the follower looped for ever on the log mismatch.
    """
    net = Net()
    first, second = net.elect("a"), NAMES[1]
    for number in range(5):
        net.propose("a", b"lost %d" % number)
    net.wire.clear()
    lead_without_a(net, second)
    last = max(net.propose(second, b"kept %d" % number) for number in range(3))
    net.settle(down="a")
    net.rafts[second].compact(last, b"kept")
    net.take(second)
    net.crash(second, keep=True)
    lead_without_a(net, second)
    assert first.state.memory_log.term_at(last) < net.rafts[second].state.memory_log.term_at(last)

    net.run(60 * SECOND)

    assert {raft.commit for raft in net.rafts.values()} == {net.leader().last_index}


def lead_without_a(net: Net, name: ServerId) -> None:
    """Elect ``name`` while ``a`` is unreachable."""
    net.now += 10 * SECOND
    net.rafts[name].advance(net.now)
    net.take(name)
    net.settle(down="a")
    assert net.rafts[name].role is Role.LEADER


def test_two_membership_changes_in_one_turn_are_checked_separately() -> None:
    """A change from three voters to two and then to one, within one turn, is checked as two steps.

    Found by ``chaos`` with seed 1003: the observer saw three voters and then one, whose majorities need not overlap.
    """
    faults = (
        Reshape(12_000, 5_349, ("n1",)),
        Pause(13_152, 2_264, "n3"),
        ClockDrift(15_697, 3_657, "n3", 63_199),
        Reshape(19_408, 3_693, ("n1",)),
    )
    outcome = run(SCENARIOS["chaos"], 1003, Plan(23_000, 29_000, faults))

    assert [finding for v in outcome.result.verdicts if v.property_id == "R9" for finding in v.findings] == []


def test_observer_does_not_reuse_an_outdated_membership() -> None:
    """A new leader commits with the latest membership in its own log, and earlier memberships no longer count.

    Found by ``chaos`` with seed 10783: the old leader had used a change that was lost, so the observer looked for an
    intermediate step and took an outdated one.
    """
    net = Watched()
    net.elect("a")
    for members in ("ab", "a", "ab"):
        net.change("a", members)
        net.settle()
    net.propose("a", b"kept")
    reported, net.sync = len(net.wire), False
    net.change("a", "abc")
    del net.wire[reported:]
    net.sync = True
    net.settle()
    net.crash(NAMES[0])
    net.elect("b")

    counted = ["".join(log.voters) for log in collect(net.history).of(Logged) if log.voters]
    assert [voters for voters, _ in groupby(counted)] == ["abc", "ab", "a", "ab", "abc", "ab"]


@final
class Watched(Net):
    """A group with a Raft observer."""

    def __init__(self, size: int = 3) -> None:
        self.history = History(World(1))
        self.witness = RaftObserver(self.history)
        self.seen: dict[ServerId, Seen] = {}
        super().__init__(size)

    def take(self, name: ServerId) -> None:
        if name not in self.seen:
            self.seen[name] = self.witness.observe_new_member(name, "g")
        self.witness.record_changes(self.seen[name], self.rafts[name])
        if self.sync:
            self.witness.wrap_sync_callback(name, lambda: None)()
        super().take(name)
        self.witness.record_changes(self.seen[name], self.rafts[name])

    def change(self, name: str, members: str) -> None:
        """Let the leader propose a new membership."""
        assert self.rafts[ServerId(name)].change_peers(tuple(ServerId(member) for member in members))
        self.take(ServerId(name))


def test_server_readded_before_it_has_left_may_restart_its_term() -> None:
    """A server that learns at once of its removal and its return has no term in the group, and need not keep one.

    Found by ``chaos`` with seed 108, where the log was compacted every 40 entries.
    """
    faults = (StepDown(12_000, 500, 5_000), Partition(15_000, 5_000, ("n2",)), Reshape(15_500, 3_000, ("n1",)))
    outcome = run(SCENARIOS["chaos"], 2, Plan(21_500, 24_500, faults))

    assert [finding for v in outcome.result.verdicts if v.property_id == "R6" for finding in v.findings] == []


def test_restarting_follower_still_counts_as_a_durable_copy() -> None:
    """A follower's stored entries count towards a commit even while it is starting and has not opened its groups.

    Found by ``chaos`` with seed 6: the observer took such followers for servers that had left and dropped their logs.
    """
    faults = (
        SlowDisk(12_000, 5_329, "leader", 1_979),
        LostDisk(13_176, 7_750, "n2"),
        PowerFailure(25_953, 2_581, ("n3",)),
        Bridge(27_049, 2_293, "n2"),
        DiskFull(41_206, 7_347, "n2"),
        SlowProcess(43_353, 6_732, "n3", 8_308),
        LameDuck(46_190, 2_249, "n3", 2_676),
        SlowLinks(48_424, 10_236, ("n1",), 332),
    )
    outcome = run(SCENARIOS["chaos"], 6, Plan(49_000, 50_000, faults))

    assert [finding for v in outcome.result.verdicts if v.property_id == "R8" for finding in v.findings] == []


def test_deposed_leader_may_commit_after_most_voters_have_left() -> None:
    """Delayed acks let a deposed leader commit an entry that its successor committed and whose holders have left.

    Found by ``chaos_of_five`` with seed 501540: the observer looked for a majority of the former members.
    """
    net = Watched(5)
    net.elect("a")
    net.propose("a", b"kept")
    appends, net.wire = net.wire, []
    for append in appends:
        net.deliver(append)
    late, net.wire = net.wire, []
    lead_without_a(net, NAMES[1])
    for members in ("bcde", "bcd", "bc", "b"):
        net.change("b", members)
        net.settle(down="a")
    for name in NAMES[2:]:
        net.witness.record_member_left(net.seen[name])

    for message in late:
        net.deliver(message)

    assert net.rafts[NAMES[0]].commit == net.rafts[NAMES[0]].last_index
    (verdict,) = check_run(net.history, ("R8",)).verdicts
    assert verdict.findings == ()
    assert verdict.examined


@pytest.mark.req("STR-CFG-022")
@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize(("born", "later"), [(0, 10), (10, 0)])
def test_messages_keep_their_sequences_when_first_seq_is_changed(servers: int, born: int, later: int) -> None:
    """Sequences stay the same on a replica that is added later, and on a server that replays its log.

    Found by ``scripts``: such a server started at the current ``first_seq`` and renumbered all messages.
    """
    clients = (
        AddStream(0, replicas=1, config={"first_seq": born}),
        Publish(0, "p1", 3, 10),
        Update(3_000, {"first_seq": later}),
        Scale(4_000, servers),
    )

    outcome = run(SCENARIOS["fuzz"], 1, Plan(5_000, 13_000, (), clients, Setup(servers, quicker=8)))

    assert [finding for verdict in outcome.result.verdicts for finding in verdict.findings] == []


def test_clock_jump_may_end_a_consumer_pause_early() -> None:
    """The checker used to report the resulting deliveries as a bug in the core."""
    clients = (
        AddStream(0, replicas=1),
        AddConsumer(0),
        Publish(0, "p1", 60, 50),
        Pull(0, "c1"),
        PauseConsumer(500, 3_000),
    )
    plan = Plan(4_000, 12_000, (ClockJump(1_000, 2_000, by_ms=5_000),), clients, Setup(1))

    assert run(SCENARIOS["fuzz"], 1, plan).result.kind is Kind.OK


def test_delete_refused_by_a_server_without_jetstream_may_still_apply() -> None:
    """Another server may carry out the request, so the deleted message does not count as lost."""
    clients = AddStream(1_200), Publish(0, "p1", 5, 10), DeleteMessages(2_500, 2)
    sleeping = [Quota(2_000, 1_000, 0, off=(server,)) for server in ("n1", "n2", "n3")]

    for fault in sleeping:
        plan = Plan(4_000, 14_000, (fault,), clients, Setup(3, quicker=8))
        assert run(SCENARIOS["fuzz"], 1, plan).result.kind is Kind.OK


def test_exception_with_an_unraised_cause_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    """A cause that was never raised has no traceback, which used to crash the simulator itself."""

    def fail(*_arguments: object) -> None:
        raise ValueError("the core is broken") from KeyError()

    monkeypatch.setattr("refjs.core.broker.broker.Broker.step", fail)

    outcome = run(SCENARIOS["fuzz"], 1, Plan(1, 2_000, (), (AddStream(0, replicas=1),), Setup(1)))

    assert "the core is broken" in outcome.result.verdicts[0].findings[0]


def test_snapshot_may_replace_a_longer_log() -> None:
    """Entries that a deposed leader had synced after the snapshot's index no longer count as copies.

    Found by ``raft_fuzz``: the observer looked for a checksum past the end of the new log.
    """
    faults = (
        Partition(3_902, 6, ("n1", "n2", "n3"), heard=True),
        Clog(3_909, 113, ("n1",)),
        Partition(3_904, 1_477),
        Clog(3_907, 7),
        Partition(5_384, 1_477),
        StepDown(5_558, 54, 50),
        Clog(3_968, 7),
    )
    setup = Setup(3, 5_000_000, snapshot_entries=20)
    plan = Plan(6_000, 20_000, faults, appending(publishers=4, every_ms=20, count=100), setup)

    assert run(SCENARIOS["raft_fuzz"], 3_923_002_265, plan).result.kind is Kind.OK


@pytest.mark.parametrize(("elected_at", "is_kept"), [(5, True), (25, False)])
def test_delete_reaching_two_leaders_may_succeed_but_report_not_found(*, elected_at: int, is_kept: bool) -> None:
    """The partitioned leader applies the deletion when it returns, and the next leader responds (CLU-PUB-005).

    Found by ``fuzz``: M1 took the refusal to mean that the consumer was still there. Without an election, it does.
    """
    creation = Requested(1, "a", 1, Action.CREATE_CONSUMER, "S/d"), Completed(2, "a", 1, Outcome.OK)
    deletion = Requested(20, "a", 2, Action.DELETE_CONSUMER, "S/d")
    refusal = Completed(30, "a", 2, Outcome.FAIL, error="consumer not found")
    records = sorted([deletion, led(elected_at, "n2", 2), refusal], key=lambda each: each.at)

    assert collect(history(creation, records)).may_be_gone("S/d") != is_kept


FOUND = sorted(Path(__file__).with_name("found").glob("*.yaml"))


@pytest.mark.parametrize("path", FOUND, ids=lambda path: path.stem)
def test_plans_that_once_failed_in_exploration_now_pass(path: Path) -> None:
    """Each plan is a shrunk failure. Its first line says what was wrong with the core or with a checker."""
    assert run_plan(load_plan(path)).result.kind in {Kind.OK, Kind.ALLOWED_LOSS}


def test_contradiction_that_a_follower_survives_still_violates_r7() -> None:
    """The scenario skips R7 only because the plan's faults are not survivable."""
    done = run_plan(load_plan(Path(__file__).with_name("found") / "leader_contradicts_a_committed_entry.yaml"))

    (verdict,) = check_history(done.history, properties=["R7"]).verdicts
    assert "a leader told it to truncate its log" in verdict.findings[0]


@pytest.mark.req("CLU-RD-006")
@pytest.mark.parametrize("seed", [19, 35], ids=["partition", "pause"])
def test_purge_that_waits_out_an_outage_removes_no_later_message(seed: int) -> None:
    """The client repeats the purge through another server, and keeps its inbox."""
    done = run(SCENARIOS["outages"], seed)
    (purge,) = (each.operation for each in done.history.of(Requested) if each.action is Action.PURGE)
    assert [each.attempts > 1 for each in done.history.of(Completed) if each.operation == purge] == [True]
    assert done.result.kind is Kind.OK


@pytest.mark.req("CLU-REC-012")
def test_restored_consumer_of_a_memory_stream_is_on_disk_at_every_step() -> None:
    """Found by ``fuzz`` with seed 2: the restart log got the consumer only when the stream was adopted."""

    def audit(world: World, cluster: JetStreamCluster) -> ProcessGenerator:
        yield world.timeout(15 * SECOND)
        for _ in range(100):
            yield world.timeout(SECOND // 2_000)
            cluster.compare_replicas()

    stream = AddStream(0, replicas=1, config={"storage": "memory"})
    clients = stream, AddConsumer(0), Publish(0, "p1", 3), Backup(15_000, "b1", consumers=True)
    plan = Plan(16_000, 36_000, (), clients, Setup(1, small_sizes=ALL_SIZES))
    played = run(replace(SCENARIOS["fuzz"], processes=(audit,)), 1, plan)

    assert [each.findings for each in played.result.verdicts if not each.ok] == []
