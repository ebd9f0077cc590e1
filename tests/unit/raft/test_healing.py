"""Servers whose disks fail: they stop, or heal from the others, and never vote with a hole in their log."""

from __future__ import annotations

from typing import Final

import pytest

from refjs.raft.config import RaftConfig, RaftRules
from refjs.raft.durable_state import DiskStore, HardState, NullStore, Recovered
from refjs.raft.messages import AppendEntries, RequestVote, VoteReply
from refjs.raft.node import Raft
from refjs.raft.state import Role
from refjs.storage.memory import MemoryDisk
from refjs.types.rng import Rng
from refjs.types.units import SECOND, ServerId
from tests.support.failing_disk import FailingDisk
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")
LOG: Final = "group/log"


def with_entries(count: int = 5, *, rules: RaftRules | None = None) -> Net:
    net = Net(rules=rules)
    net.elect("a")
    for number in range(count):
        net.propose("a", b"%d" % number)
    net.settle()
    net.run(2 * SECOND)
    return net


def damage(net: Net, name: ServerId) -> Raft:
    """Flip a bit in the middle of a server's log, and restart it."""
    data = bytearray(net.disks[name].read(LOG))
    data[len(data) // 2] ^= 1
    net.disks[name].replace(LOG, bytes(data))
    return net.crash(name, keep=True)


def test_a_server_with_a_hole_in_its_log_has_no_vote() -> None:
    """A server that has lost entries begins a new term, grants no vote in it or later, and never campaigns."""
    net = with_entries()
    raft = damage(net, B)
    assert (raft.fenced, raft.term, raft.last_index) == (True, 2, 2)
    assert raft.next_deadline() is None
    net.deliver(RequestVote(C, B, 9, 100, 9, pre=False, transfer=False))
    assert [m.granted for m in net.wire if isinstance(m, VoteReply)] == [False]


def test_a_log_that_is_damaged_before_the_first_term_costs_no_vote() -> None:
    """Who was in no term yet has promised nothing; who has voted once may have stored entries, too.

    Found by simulation: the damage came before the first election, which needs everybody, and nobody ever led.
    """
    net = Net(rules=RaftRules(guard_empty_votes=True))
    assert not damage(net, B).fenced
    net.run(60 * SECOND, down="c")
    assert all(raft.role is not Role.LEADER for raft in net.rafts.values())

    net.deliver(RequestVote(A, B, 1, 0, 0, pre=False, transfer=False))
    assert damage(net, B).fenced


def test_a_group_is_led_although_a_log_was_damaged_before_its_first_term() -> None:
    """Its server begins anew with the others."""
    net = Net(rules=RaftRules(guard_empty_votes=True))
    damage(net, B)
    net.run(60 * SECOND)
    assert net.leader().peers == (A, B, C)


def test_the_fence_outlives_another_restart() -> None:
    """A server that crashes before it is healed is still without a vote, although its log can be read again."""
    net = with_entries()
    damage(net, B)
    assert net.crash(B).fenced


def test_a_damaged_server_heals_from_a_leader_elected_without_it() -> None:
    """Under a new leader the lost entries come back, and when one of its term is committed the vote does, too."""
    net = with_entries()
    raft = damage(net, B)
    net.run(30 * SECOND)
    assert not raft.fenced
    assert net.leader().me != B
    assert net.data("b") == net.data("a") == [b"0", b"1", b"2", b"3", b"4"]
    net.elect("b")


def test_what_could_not_be_read_is_kept_aside() -> None:
    """The damaged file is there under another name after the server went on."""
    net = with_entries()
    data = bytearray(net.disks[B].read(LOG))
    damage(net, B)
    assert len(net.disks[B].read(f"{LOG}.damaged")) == len(data)


def test_a_group_with_too_many_holes_has_no_leader() -> None:
    """With two of three logs damaged nobody can know what was committed, and nobody leads."""
    net = with_entries()
    for name in (B, C):
        damage(net, name)
    net.run(60 * SECOND)
    assert all(raft.role is not Role.LEADER for raft in net.rafts.values())


def test_a_server_that_forgot_its_vote_follows_and_never_votes() -> None:
    """With both copies of the ballot lost a server stores entries but stays without a vote."""
    net = with_entries()
    for name in ("group/ballot.a", "group/ballot.b"):
        net.disks[B].replace(name, b"?" * 20)
    raft = net.crash(B, keep=True)
    net.propose("a", b"more")
    net.run(30 * SECOND)
    assert raft.fenced
    assert net.data("b")[-1] == b"more"


def test_a_server_that_votes_with_a_hole_is_a_switch() -> None:
    """The deviation lets a damaged server go on with what it can read."""
    net = with_entries(rules=RaftRules(vote_with_hole=True))
    raft = damage(net, B)
    assert not raft.fenced
    assert raft.next_deadline() is not None


def test_what_is_read_after_a_restart_is_synced_before_it_is_told() -> None:
    """A restarted server takes no part until all it has read is durable: it may have survived its process only."""
    net = with_entries()
    net.sync = False
    raft = net.crash(B, keep=True)
    net.deliver(RequestVote(C, B, 9, 100, 9, pre=False, transfer=False))
    assert net.wire == []
    net.finish_sync(B)
    net.deliver(RequestVote(C, B, 9, 100, 9, pre=False, transfer=False))
    net.finish_sync(B)
    assert (len(net.wire), raft.term) == (1, 9)


def started(disk: FailingDisk) -> Raft:
    store = DiskStore(disk, "group")
    return Raft.start(RaftConfig(A, (A,)), store, store.recover(), Rng(1), 0)


@pytest.mark.req("CLU-REC-006")
def test_a_server_whose_disk_refuses_stops() -> None:
    """After a refused write a server says nothing, has no deadline, leads nothing and tells why."""
    disk = FailingDisk(MemoryDisk())
    raft = started(disk)
    for _ in range(3):
        raft.advance(9 * SECOND)
        raft.synced(raft.ready().sync, 9 * SECOND)
    raft.ready()
    assert raft.propose(b"kept") == 2
    raft.ready()
    disk.left = 0
    assert raft.propose(b"refused") == 3
    refused = raft.ready()
    assert (refused.messages, refused.sync, refused.committed) == ([], 0, [])
    assert raft.halted == "write: no space left on device"
    raft.step(AppendEntries(B, A, 9, 0, 0, 0, []), 10 * SECOND)
    raft.advance(20 * SECOND)
    ready = raft.ready()
    assert (ready.messages, ready.sync, ready.committed, raft.next_deadline()) == ([], 0, [], None)
    assert not raft.leads()


def test_a_server_whose_disk_refuses_at_once_never_begins() -> None:
    """A store that cannot be created halts the server from the start."""
    disk = FailingDisk(MemoryDisk())
    disk.left = 0
    assert started(disk).halted


def test_an_entry_that_outlived_the_record_of_its_term_is_believed() -> None:
    """A log whose last term is above the ballot's puts the server into that term, without a vote given."""
    net = with_entries()
    entries = net.rafts[A].state.memory_log.slice(1, 3)
    raft = Raft.start(
        RaftConfig(B, (A, B)), NullStore(), Recovered(HardState(0), None, entries, fresh=False), Rng(1), 0
    )
    assert (raft.term, raft.state.hard_state.vote) == (1, "")


def refilling(net: Net) -> Raft:
    """Let ``b`` come back with an empty disk, and hear from its leader no more than the first entries of many."""
    net.disks[B] = MemoryDisk()
    net.durable[B] = MemoryDisk()
    raft = net.crash(B, keep=True)
    net.wire.clear()
    while raft.last_index == 0:
        net.fire("a")
        while net.wire and raft.last_index == 0:
            message = net.wire.pop(0)
            if C not in (message.source, message.target):
                net.deliver(message)
    net.wire.clear()
    return raft


@pytest.mark.req("CLU-REC-001")
def test_a_server_that_lost_its_disk_has_no_vote_before_it_is_full_again() -> None:
    """Who is being refilled votes for nobody: a server that lags could lead with its vote, without what it once had.

    Found by simulated disks that are lost while another server lags.
    """
    net = with_entries(300, rules=RaftRules(guard_empty_votes=True))
    for number in range(100):
        net.propose("a", b"while c lags %d" % number)
        net.settle(down="c")
    raft, lagging = refilling(net), net.rafts[C].last_index
    assert 0 < raft.last_index < lagging < net.rafts[A].last_index

    net.now += 10 * SECOND
    net.deliver(RequestVote(C, B, 9, lagging, 1, pre=False, transfer=False))
    assert [m.granted for m in net.wire if isinstance(m, VoteReply)] == [False]
    assert net.crash(B).fenced

    net.wire.clear()
    net.run(30 * SECOND)
    assert not net.rafts[B].fenced
    assert net.data("b") == net.data("a")


@pytest.mark.req("CLU-REC-001")
def test_a_leader_lost_while_another_server_is_refilled_has_a_successor() -> None:
    """Half full, a server that lost its disk votes for who holds all that was committed, and is filled by it.

    Found by processes: with more entries than one message carries, the group had no leader until the lost one was back.
    """
    net = with_entries(300, rules=RaftRules(guard_empty_votes=True))
    raft = refilling(net)
    assert 0 < raft.last_index < net.rafts[C].last_index

    net.run(30 * SECOND, down="a")
    assert net.leader().me == C
    assert not raft.fenced
    assert net.data("b") == net.data("c") == [b"%d" % number for number in range(300)]


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("restarts", [0, 1, 2])
def test_a_server_that_is_as_young_as_its_group_needs_no_refill(restarts: int) -> None:
    """It has heard of nothing yet, and forgotten nothing: it keeps its vote, without which no other server could heal.

    Found by exploring whether groups come back: one log was damaged, and there was no leader for good.  A server that
    was restarted in the meantime remembers how young it is.
    """
    net = Net(is_new_group=True)
    for _ in range(restarts):
        net.crash(C)
    for name in (A, B):
        net.now += 10 * SECOND
        net.rafts[name].advance(net.now)
        net.take(name)
        net.settle(down="c")
        net.propose(name, b"of %s" % name.encode())
        net.settle(down="c")
        net.rafts[A].step_down(net.now)
    damage(net, A)
    net.fire("b")  # which a refuses, and by which c hears of the group

    net.run(60 * SECOND)
    assert net.leader().commit == net.rafts[A].commit == net.rafts[C].commit
    assert net.data("a") == net.data("b") == net.data("c") == [b"of a", b"of b"]
    assert not any(raft.fenced for raft in net.rafts.values())


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("left", [(), ("log",), ("log", "ballot.a")], ids=["nothing", "log", "one ballot"])
@pytest.mark.parametrize("names", ["c", "bc", "abc"])
def test_the_power_may_fail_in_the_first_sync_of_a_group(names: str, left: tuple[str, ...]) -> None:
    """Whichever files are there afterwards, and on however many servers, the group is led, and each has its vote."""
    net = Net(is_new_group=True, rules=RaftRules(guard_empty_votes=True))
    for name in map(ServerId, names):
        for file in net.disks[name].list("group/"):
            if file.removeprefix("group/") not in left:
                net.disks[name].remove(file)
        net.crash(name, keep=True)
    net.run(60 * SECOND)
    net.propose(net.leader().me, b"first")
    net.run(2 * SECOND)
    assert [net.data(name) for name in net.names] == [[b"first"]] * 3
    assert not any(raft.fenced for raft in net.rafts.values())


def test_a_server_filled_by_a_snapshot_has_its_vote_at_once() -> None:
    """The leader says without waiting for its next heartbeat that there is nothing more."""
    net = with_entries(20)
    for name in (A, C):
        net.rafts[name].compact(net.rafts[name].commit, b"all of it")
        net.take(name)
    net.rafts[A].state.memory_log.compact(net.rafts[A].commit)
    net.disks[B] = MemoryDisk()
    raft = net.crash(B, keep=True)
    net.fire("a")
    net.settle()
    assert raft.state.snapshot is not None
    assert not raft.fenced


def test_a_server_that_lost_its_disk_votes_again_where_nothing_more_is_written() -> None:
    """Refilled by a snapshot, a server learns from the next heartbeat that it has everything."""
    net = with_entries(20)
    for name in (A, C):
        net.rafts[name].compact(net.rafts[name].commit, b"all of it")
        net.take(name)
        net.crash(name, keep=True)
    net.disks[B] = MemoryDisk()
    raft = net.crash(B, keep=True)
    net.run(40 * SECOND)

    assert raft.state.snapshot is not None
    assert not raft.fenced
    assert raft.commit == net.leader().commit


def lose_power_before_the_sync(net: Net) -> Raft:
    """Let ``b`` take all that its leader has committed, and lose it again: of that its disk has only the ballot.

    Real disks make a ballot durable at once, and what is appended to the log only with the next sync.
    """
    raft, stored = net.rafts[B], net.rafts[B].last_index
    net.durable[B] = net.disks[B].fork()
    net.sync = False
    while raft.commit < net.leader().commit:
        if B in net.waiting and raft.last_index == stored:
            net.finish_sync(B)
        net.fire(net.leader().me)
        net.settle()
    for name in ("group/ballot.a", "group/ballot.b"):
        net.durable[B].replace(name, net.disks[B].read(name))
    net.sync = True
    raft = net.crash(B)
    assert raft.last_index == stored
    return raft


@pytest.mark.req("CLU-REC-001")
def test_a_refilled_server_has_no_vote_before_its_disk_is_full_again() -> None:
    """Were the ballot durable before the entries, a power failure would leave half a log with a whole vote."""
    net = with_entries(300, rules=RaftRules(guard_empty_votes=True))
    refilling(net)
    assert lose_power_before_the_sync(net).fenced

    net.run(30 * SECOND)
    assert not net.rafts[B].fenced


@pytest.mark.req("CLU-REC-001")
def test_a_hole_is_not_healed_before_the_disk_has_what_was_lost() -> None:
    """The same for a server whose log was damaged."""
    net = with_entries()
    damage(net, B)
    net.rafts[A].step_down(net.now)
    net.run(30 * SECOND, down="b")
    assert lose_power_before_the_sync(net).fenced

    net.run(30 * SECOND)
    assert not net.rafts[B].fenced
