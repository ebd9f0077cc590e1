"""A server halts at the first write that its disk refuses, and its group continues without it."""

import pytest

from refjs.core.raft.election_hints import handle_lost_connection
from refjs.core.raft.inspection import fingerprint_server
from refjs.core.raft.messages import AppendEntries, Members, RequestVote, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.recovery import recover_as_sole_member
from refjs.core.raft.state import Role
from refjs.core.storage.disk import Disk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND, ServerId
from tests.support.failing_disk import FailingDisk
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")


class FullDisk(FailingDisk):
    """A disk that records whether it has refused a write. A fork of it accepts all writes."""

    def __init__(self) -> None:
        self.content = MemoryDisk()
        super().__init__(self.content)
        self.has_refused = False

    def _take(self) -> Disk:
        self.has_refused = self.has_refused or self.left == 0
        return super()._take()

    def fork(self) -> MemoryDisk:
        """Return what was written."""
        return self.content.fork()


class NetWithFullDisk(Net):
    """One server's disk can become full."""

    def __init__(self, victim: ServerId) -> None:
        super().__init__()
        self.full = FullDisk()
        self.disks[victim] = self.full  # type: ignore[assignment]  # it has what a group uses of a disk
        self.start(victim)


def is_dead(raft: Raft, now: int) -> bool:
    """Return whether a server neither sends messages nor reacts to them."""
    before = fingerprint_server(raft)
    raft.step(RequestVote(C, raft.me, 99, 99, 99, pre=False, transfer=False), now)
    raft.step(AppendEntries(C, raft.me, 99, 0, 0, 0, []), now)
    raft.advance(now + 60 * SECOND)
    raft.synced(10_000, now)
    said = (
        raft.propose(b"no"),
        raft.change_peers((A,)),
        raft.transfer_leadership(B, now),
        raft.next_deadline(),
        raft.has_unapplied_entries(),
    )
    ready = raft.ready()
    silent = (ready.messages, ready.sync, ready.committed, ready.snapshot) == ([], 0, [], None)
    return said == (0, 0, False, None, False) and silent and fingerprint_server(raft) == before


@pytest.mark.parametrize("victim", [A, B])
@pytest.mark.parametrize("left", range(14))
def test_server_halts_on_a_failed_disk_write_and_group_continues(left: int, victim: ServerId) -> None:
    """The server halts only if a write fails. The others have a leader at once, and keep all committed entries."""
    net = NetWithFullDisk(victim)
    net.elect("a")
    net.propose("a", b"before")
    net.settle()
    net.full.left = left
    for number in range(8):
        if number == 5:  # Two servers may campaign if the disk fails during a transfer.
            net.run(10 * SECOND)
        leaders = [raft.me for raft in net.rafts.values() if raft.role is Role.LEADER]
        assert leaders, "the one that stopped has handed over"
        net.propose(leaders[-1], b"%d" % number)
        net.settle()
        if number == 4 and leaders[-1] != C:
            net.rafts[leaders[-1]].transfer_leadership(C, net.now)
            net.take(leaders[-1])
            net.settle()
    net.run(5 * SECOND)
    raft = net.rafts[victim]
    assert bool(raft.halted) == net.full.has_refused
    assert not raft.halted or is_dead(raft, net.now)
    others = [name for name in net.names if name != victim]
    assert net.data(others[0]) == net.data(others[1])
    assert {*net.data(victim)} <= {*net.data(others[0])}
    assert len(net.data(others[0])) >= 8


def test_losing_a_peer_other_than_the_leader_changes_nothing() -> None:
    """The loss of another member has no effect on a follower or on the leader itself."""
    net = Net()
    net.elect("a")
    net.run(SECOND)
    for me, lost in ((B, C), (C, B), (A, B), (A, A)):
        raft = net.rafts[me]
        before = fingerprint_server(raft), raft.next_deadline()
        handle_lost_connection(raft, lost, net.now)
        assert (fingerprint_server(raft), raft.next_deadline()) == before


def test_leader_resumes_only_after_the_transfer_timeout() -> None:
    """The leader accepts no proposals until the transfer times out, despite heartbeats, and accepts them afterwards."""
    net = Net()
    raft = net.elect("a")
    net.settle()
    index = net.propose("a", b"not everywhere yet")
    assert raft.transfer_leadership(B, net.now)
    end = net.now + raft.state.config.transfer_timeout
    while net.now < end:
        assert not raft.leads()
        net.fire("a")
        net.wire = [message for message in net.wire if message.target == C]
        while net.wire:
            net.deliver(net.wire.pop(0))
    net.settle(down="b")
    assert raft.commit >= index
    assert raft.leads()
    for _ in range(3):
        net.propose("a", b"on the way")
        net.fire("a")
        assert raft.leads()


@pytest.mark.parametrize("data", [b"", b"first"])
def test_sole_member_recovers_the_readable_prefix_of_its_log(data: bytes) -> None:
    """The readable entries are kept, the given entry follows them, and both survive a restart."""
    net = Net(1)
    net.elect("a")
    for number in range(4):
        net.propose("a", b"%d" % number)
    log = bytearray(net.disks[A].read("group/log"))
    log[-30] ^= 1
    net.disks[A].replace("group/log", bytes(log))
    raft = net.crash(A, keep=True)
    assert raft.fenced
    recover_as_sole_member(raft, data, net.now)
    net.take(A)
    net.run(SECOND)
    assert raft.leads()
    left = [each for each in net.data("a") if each != data]
    assert left == [b"0", b"1", b"2", b"3"][: len(left)]
    assert net.data("a") == left + ([data] if data else [])
    net.crash(A)
    net.run(30 * SECOND)
    assert net.data("a") == left + ([data] if data else [])


def test_sole_member_recovers_from_a_snapshot_if_its_log_is_destroyed() -> None:
    """The given snapshot replaces the destroyed log, and the group continues after it."""
    net = Net(1)
    net.elect("a")
    net.propose("a", b"lost")
    net.disks[A].replace("group/log", b"?" * 50)
    raft = net.crash(A, keep=True)
    recover_as_sole_member(raft, b"first", net.now, Snapshot(7, 1, Members((A,)), b"state"))
    net.take(A)
    net.run(SECOND)
    assert (raft.leads(), net.data("a"), raft.last_index) == (True, [b"first"], 9)
