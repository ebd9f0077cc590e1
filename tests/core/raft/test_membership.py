"""Servers join and leave one at a time (thesis 4.1 and 4.2)."""

import pytest

from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import HardState, NullStore, Recovered
from refjs.core.raft.inspection import fingerprint_server
from refjs.core.raft.messages import Entry, EntryKind, Peers
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.storage.disk import DiskError
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C, D = (ServerId(name) for name in "abcd")


class Growing(Net):
    """A group of three, and a server ``d`` that knows no members until a leader tells it."""

    def peers_of(self, name: ServerId) -> Peers:
        return () if name == D else (A, B, C)


def changed(net: Net, name: str, peers: Peers) -> int:
    index = net.rafts[ServerId(name)].change_peers(peers)
    net.take(ServerId(name))
    return index


def grown() -> Net:
    net = Growing(4)
    net.elect("a")
    net.propose("a", b"before")
    assert changed(net, "a", (A, B, C, D)) > 0
    net.settle()
    net.run(2 * SECOND)
    return net


def members(net: Net) -> set[Peers]:
    return {raft.peers for raft in net.rafts.values()}


def test_joining_server_without_members_does_not_campaign() -> None:
    """A joining server neither campaigns nor has a deadline until the log lists it as a member."""
    net = Growing(4)
    assert net.rafts[D].next_deadline() is None


def test_a_server_that_joins_gets_the_log_and_a_vote() -> None:
    """After the change all servers know four members, the new one has every entry and can lead."""
    net = grown()
    assert members(net) == {(A, B, C, D)}
    assert net.data("d") == [b"before"]
    net.elect("d")


def test_commit_needs_a_majority_of_the_new_membership() -> None:
    """With four members two servers commit nothing, and three do."""
    net = grown()
    net.propose("a", b"two")
    net.settle(down="cd")
    assert net.data("a") == [b"before"]
    net.run(3 * SECOND, down="d")
    assert net.data("a") == [b"before", b"two"]


def test_only_one_server_changes_at_a_time() -> None:
    """Two changes in one entry, no change at all, and a change while one is pending are refused."""
    net = Growing(4)
    net.elect("a")
    assert changed(net, "a", (A,)) == 0
    assert changed(net, "a", (A, B, C)) == 0
    assert changed(net, "b", (A, B, C, D)) == 0
    assert changed(net, "a", (A, B)) > 0
    assert changed(net, "a", (A,)) == 0
    net.settle()
    assert changed(net, "a", (A,)) > 0


def test_removed_server_neither_counts_nor_deposes_the_leader() -> None:
    """A removed server does not count for the quorum, and its campaigns are ignored while there is a leader."""
    net = Net()
    net.elect("a")
    changed(net, "a", (A, B))
    net.settle()
    net.run(100 * SECOND)
    assert (net.leader().me, net.leader().term) == (A, 1)
    net.propose("a", b"two of two")
    net.settle(down="c")
    assert net.data("a") == [b"two of two"]


def test_leader_that_removes_itself_steps_down_after_the_commit() -> None:
    """A leader that removed itself leads until the change is committed by the others, and then steps down."""
    net = Net()
    net.elect("a")
    changed(net, "a", (B, C))
    assert net.rafts[A].role is Role.LEADER
    net.settle()
    assert net.rafts[A].role is Role.FOLLOWER
    net.run(20 * SECOND)
    assert net.leader().me != A
    assert net.rafts[A].next_deadline() is None


def test_overwritten_membership_change_is_rolled_back() -> None:
    """A change that was never committed and is replaced by another leader's entry leaves the members as they were."""
    net = Growing(4)
    net.elect("a")
    changed(net, "a", (A, B, C, D))
    assert net.rafts[A].peers == (A, B, C, D)
    net.wire = []
    net.run(30 * SECOND, down="ad")
    net.run(10 * SECOND)
    assert net.leader().me != A
    assert {net.rafts[name].peers for name in (A, B, C)} == {(A, B, C)}


def test_the_members_outlive_a_restart_and_a_snapshot() -> None:
    """A restarted server knows the members from its log, and from its snapshot when the log is compacted."""
    net = grown()
    assert net.crash(B).peers == (A, B, C, D)
    net.run(2 * SECOND)
    raft = net.rafts[B]
    raft.compact(raft.state.applied, b"state")
    net.propose("a", b"so that it syncs")
    net.run(2 * SECOND)
    restarted: Raft = net.crash(B)
    assert restarted.state.snapshot is not None
    assert restarted.peers == (A, B, C, D)


def test_a_server_learns_the_members_from_a_snapshot() -> None:
    """A server that was down when it became a member learns of that from a snapshot, and can then lead."""
    net = Growing(4)
    net.elect("a")
    changed(net, "a", (A, B, C, D))
    net.settle(down="d")
    leader = net.rafts[A]
    leader.compact(leader.state.applied, b"state")
    for number in range(300):
        net.propose("a", b"%d" % number)
    net.settle(down="d")
    leader.compact(leader.state.applied, b"state")
    net.run(5 * SECOND)
    assert net.rafts[D].state.snapshot is not None
    assert net.rafts[D].peers == (A, B, C, D)
    net.elect("d")


@pytest.mark.parametrize("down", ["b", "c", "d"])
def test_a_grown_group_survives_the_loss_of_any_follower(down: str) -> None:
    """Three of four members go on without the fourth."""
    net = grown()
    net.propose("a", b"on")
    net.run(3 * SECOND, down=down)
    assert net.data("a") == [b"before", b"on"]


class Unfounded(Net):
    """Servers that know no members."""

    def peers_of(self, _name: ServerId) -> Peers:
        return ()


def test_first_member_of_a_bootstrapped_group_campaigns_at_once() -> None:
    """In whatever order the members are listed, one server campaigns at once and no other competes."""
    net = Unfounded()
    net.now = SECOND
    for name, peers in {A: (C, A, B), B: (B, C, A), C: (A, B, C)}.items():
        assert net.rafts[name].bootstrap_group(peers, net.now)
    assert members(net) == {(A, B, C)}
    assert [net.rafts[name].next_deadline() == net.now for name in (A, B, C)] == [True, False, False]
    net.fire("a")
    net.settle()
    assert (net.leader().me, net.leader().term, net.now) == (A, 1, SECOND)


@pytest.mark.parametrize("peers", [(A, B, C), (A, D), (C,)])
def test_running_group_cannot_be_bootstrapped_again(peers: Peers) -> None:
    """Another bootstrap changes no members, leader or deadlines, whatever it lists and even after a restart."""
    net = Unfounded()
    for raft in net.rafts.values():
        raft.bootstrap_group((A, B, C), net.now)
    for began in range(3):
        before = [(fingerprint_server(raft), raft.next_deadline()) for raft in net.rafts.values()]
        assert not any(raft.bootstrap_group(peers, net.now) for raft in net.rafts.values())
        assert [(fingerprint_server(raft), raft.next_deadline()) for raft in net.rafts.values()] == before
        if began == 0:
            net.elect("a")
        else:
            net.crash(C)
    assert members(net) == {(A, B, C)}


def test_server_with_log_entries_cannot_bootstrap_a_group() -> None:
    """A server with entries already belongs to a group, even if its log does not list the members."""
    entries = [Entry(1, 1, EntryKind.NORMAL, b"one")]
    recovered = Recovered(HardState(1), None, entries, fresh=False)
    raft = Raft.start(RaftConfig(B, ()), NullStore(), recovered, Rng(1), 0)
    assert not raft.bootstrap_group((A, B), 0)
    assert raft.peers == ()


def test_halted_server_cannot_bootstrap_a_group() -> None:
    """A halted server takes part in nothing."""
    raft = Unfounded().rafts[A]
    raft.halt(DiskError("gone"))
    assert not raft.bootstrap_group((A, B), 0)
    assert raft.peers == ()
