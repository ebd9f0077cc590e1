"""A server whose disk fails halts or is repaired by its peers, and never votes with a hole in its log."""

from typing import Final

import pytest

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import DiskStore, HardState, NullStore, Recovered
from refjs.core.raft.election_hints import step_down
from refjs.core.raft.messages import AppendEntries, RequestVote, VoteReply
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId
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


def test_log_corruption_before_the_first_term_does_not_fence() -> None:
    """A server without a term has promised nothing. One that has voted may also have stored entries.

    The simulator found this case: the damage preceded the first election, which needs every vote, so no leader was ever
    elected.
    """
    net = Net(rules=RaftRules(guard_empty_votes=True))
    assert not damage(net, B).fenced
    net.run(60 * SECOND, down="c")
    assert all(raft.role is not Role.LEADER for raft in net.rafts.values())

    net.deliver(RequestVote(A, B, 1, 0, 0, pre=False, transfer=False))
    assert damage(net, B).fenced


def test_group_elects_despite_log_corruption_before_the_first_term() -> None:
    """The server with the corrupt log starts afresh together with the others."""
    net = Net(rules=RaftRules(guard_empty_votes=True))
    damage(net, B)
    net.run(60 * SECOND)
    assert net.leader().peers == (A, B, C)


def test_fenced_server_stays_fenced_after_a_restart() -> None:
    """A server that crashes before it is repaired still cannot vote, although its log is readable again."""
    net = with_entries()
    damage(net, B)
    assert net.crash(B).fenced


def test_a_damaged_server_heals_from_a_leader_elected_without_it() -> None:
    """A new leader restores the lost entries, and the server may vote once an entry of that term is committed."""
    net = with_entries()
    raft = damage(net, B)
    net.run(30 * SECOND)
    assert not raft.fenced
    assert net.leader().me != B
    assert net.data("b") == net.data("a") == [b"0", b"1", b"2", b"3", b"4"]
    net.elect("b")


def test_corrupt_log_is_kept_under_another_name() -> None:
    """The corrupt file is kept with the suffix ``.damaged`` after the server has restarted."""
    net = with_entries()
    data = bytearray(net.disks[B].read(LOG))
    damage(net, B)
    assert len(net.disks[B].read(f"{LOG}.damaged")) == len(data)


def test_group_with_a_majority_of_corrupt_logs_has_no_leader() -> None:
    """With two of three logs corrupt, no server can know what was committed, so none leads."""
    net = with_entries()
    for name in (B, C):
        damage(net, name)
    net.run(60 * SECOND)
    assert all(raft.role is not Role.LEADER for raft in net.rafts.values())


def test_server_that_lost_its_hard_state_follows_but_never_votes() -> None:
    """If both copies of its hard state are lost, a server stores entries but cannot vote."""
    net = with_entries()
    for name in ("group/ballot.a", "group/ballot.b"):
        net.disks[B].replace(name, b"?" * 20)
    raft = net.crash(B, keep=True)
    net.propose("a", b"more")
    net.run(30 * SECOND)
    assert raft.fenced
    assert net.data("b")[-1] == b"more"


def test_vote_with_hole_rule_leaves_a_corrupt_server_unfenced() -> None:
    """This optional deviation lets a server with a corrupt log continue with the entries that it can read."""
    net = with_entries(rules=RaftRules(vote_with_hole=True))
    raft = damage(net, B)
    assert not raft.fenced
    assert raft.next_deadline() is not None


def test_restarted_server_syncs_its_log_before_it_replies() -> None:
    """A restarted server waits until all that it read is durable, because it may not have been synced before."""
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
def test_failed_disk_write_halts_the_server() -> None:
    """After a failed write, a server sends nothing, has no deadline, does not lead and reports the reason."""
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


def test_server_halts_at_startup_if_its_store_cannot_be_created() -> None:
    """A store that cannot be created halts the server from the start."""
    disk = FailingDisk(MemoryDisk())
    disk.left = 0
    assert started(disk).halted


def test_term_is_raised_to_that_of_the_last_log_entry() -> None:
    """If the log's last term is above the stored term, the server starts in that term without having voted."""
    net = with_entries()
    entries = net.rafts[A].state.memory_log.slice(1, 3)
    raft = Raft.start(
        RaftConfig(B, (A, B)), NullStore(), Recovered(HardState(0), None, entries, fresh=False), Rng(1), 0
    )
    assert (raft.term, raft.state.hard_state.vote) == (1, "")


def refilling(net: Net) -> Raft:
    """Restart ``b`` with an empty disk, and let it receive only the first of its leader's many entries."""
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
def test_wiped_server_does_not_vote_for_a_lagging_candidate() -> None:
    """A refilling server must not elect a lagging one, which could lack entries that the voter once stored.

    The simulator found this case by losing a disk while another server lagged.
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
def test_leader_loss_during_a_refill_elects_the_complete_replica() -> None:
    """A half-refilled server votes for a candidate that has all committed entries, and is then refilled by it.

    A test with real processes found this case: with more entries than fit in one message, the group had no leader until
    the lost one returned.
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
def test_empty_server_of_a_new_group_keeps_its_vote(restarts: int) -> None:
    """A server that has received nothing has lost nothing, and keeps the vote that another server's repair needs.

    An exploration of whether groups recover found this case: one log was corrupt, and no leader was ever elected. A
    server that has restarted in the meantime remembers that it is as new as its group.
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
        step_down(net.rafts[A], net.now)
    damage(net, A)
    net.fire("b")  # a rejects this heartbeat, and c learns of the group from it

    net.run(60 * SECOND)
    assert net.leader().commit == net.rafts[A].commit == net.rafts[C].commit
    assert net.data("a") == net.data("b") == net.data("c") == [b"of a", b"of b"]
    assert not any(raft.fenced for raft in net.rafts.values())


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("left", [(), ("log",), ("log", "ballot.a")], ids=["nothing", "log", "one ballot"])
@pytest.mark.parametrize("names", ["c", "bc", "abc"])
def test_power_failure_during_a_groups_first_sync_is_harmless(names: str, left: tuple[str, ...]) -> None:
    """Whichever files survive, on any number of servers, the group elects a leader and every server can vote."""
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


def test_server_refilled_by_a_snapshot_can_vote_at_once() -> None:
    """The leader signals that there are no more entries without waiting for its next heartbeat."""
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


def test_wiped_server_regains_its_vote_in_an_idle_group() -> None:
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
    """Let ``b`` receive all committed entries, then lose power so that only its hard state is on its disk.

    Real disks make the hard state durable at once, but appended entries only at the next sync.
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
def test_refilled_server_stays_fenced_until_its_entries_are_durable() -> None:
    """If the fence were lifted before the entries were durable, a power failure would leave a voter with half a log."""
    net = with_entries(300, rules=RaftRules(guard_empty_votes=True))
    refilling(net)
    assert lose_power_before_the_sync(net).fenced

    net.run(30 * SECOND)
    assert not net.rafts[B].fenced


@pytest.mark.req("CLU-REC-001")
def test_repaired_server_stays_fenced_until_its_entries_are_durable() -> None:
    """A server with a corrupt log stays fenced if the power fails before the repaired entries are synced."""
    net = with_entries()
    damage(net, B)
    step_down(net.rafts[A], net.now)
    net.run(30 * SECOND, down="b")
    assert lose_power_before_the_sync(net).fenced

    net.run(30 * SECOND)
    assert not net.rafts[B].fenced
