"""A leader never assumes that a follower has more entries than it does, whatever messages are in flight."""

import pytest

from refjs.core.raft.election_hints import handle_lost_connection, step_down
from refjs.core.raft.inspection import fingerprint_server
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, RequestVote, VoteReply
from refjs.core.raft.recovery import await_leader, request_snapshot
from refjs.core.raft.snapshot_offers import offer_snapshot
from refjs.core.raft.state import Role
from refjs.core.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")
LARGE = 64 << 10


def settle(net: Net) -> None:
    """Deliver all messages except entries and heartbeats for ``b``."""
    while net.wire:
        message = net.wire.pop(0)
        if message.target != B or not isinstance(message, AppendEntries):
            net.deliver(message)
            progress = net.rafts[A].state.progress[B]
            assert progress.match <= net.rafts[B].last_index


def test_follower_catches_up_after_replacing_its_state_by_a_snapshot() -> None:
    """A follower that replaced only its state machine still gets the entries that the leader has dropped meanwhile."""
    net = Net()
    leader = net.elect("a")
    net.propose("a", b"before")
    net.run(2 * SECOND)
    request_snapshot(net.rafts[B], net.now)
    net.take(B)
    settle(net)
    offer_snapshot(leader, b"0123456789" * 5)
    net.take(A)
    in_flight, net.wire = net.wire, []
    for number in range(40):
        net.propose("a", b"%5d" % number + bytes(LARGE))
        settle(net)
    assert leader.state.memory_log.base_index > net.rafts[B].last_index
    net.wire = in_flight
    settle(net)
    net.run(5 * SECOND)
    assert net.data("b")[-40:] == net.data("c")[-40:]


def test_heartbeat_unfences_a_server_that_has_repaired_its_log() -> None:
    """A heartbeat with the commit index restores the server's vote, without any further entry being written."""
    net = Net()
    net.elect("a")
    for number in range(5):
        net.propose("a", b"%d" % number)
    net.run(2 * SECOND)
    log = bytearray(net.disks[B].read("group/log"))
    log[len(log) // 2] ^= 1
    net.disks[B].replace("group/log", bytes(log))
    raft = net.crash(B, keep=True)
    assert raft.fenced
    step_down(net.rafts[A], net.now)
    while all(each.role is not Role.LEADER for each in net.rafts.values()):  # The other two elect a leader.
        if net.wire:
            message = net.wire.pop(0)
            if B not in (message.source, message.target):
                net.deliver(message)
        else:
            net.fire(min((A, C), key=lambda name: net.rafts[name].next_deadline() or 0))
    leader = net.leader()
    net.run(2 * leader.state.config.heartbeat, down=A if leader.me == C else C)  # Nothing commits without b.
    assert (raft.fenced, raft.commit) == (False, leader.commit)


def test_sync_count_does_not_affect_the_state_fingerprint() -> None:
    """An additional sync without any other change gives the same state for the model checker."""
    net = Net()
    net.elect("a")
    net.run(2 * SECOND)
    for raft in net.rafts.values():
        before = fingerprint_server(raft)
        for _ in range(3):
            raft.synced(raft.state.outbox.ticket(), net.now)
            raft.ready()
        assert fingerprint_server(raft) == before


def test_followers_stagger_their_elections_when_the_leader_is_lost() -> None:
    """The first follower campaigns at once and each other one a little later, which avoids split votes."""
    net = Net(5)
    net.elect("a")
    net.run(2 * SECOND)
    others = [raft for name, raft in net.rafts.items() if name != A]
    for raft in others:
        handle_lost_connection(raft, A, net.now)
    deadlines = [(raft.next_deadline() or 0) - net.now for raft in others]
    assert deadlines[0] == 0
    assert deadlines == sorted({*deadlines})
    assert deadlines[-1] < others[0].state.config.heartbeat


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize(("commit", "fenced"), [(0, False), (1, False), (2, True)])
def test_empty_server_is_fenced_only_if_it_lacks_committed_entries(commit: int, *, fenced: bool) -> None:
    """An empty server gets one entry. If more are committed, it may have acknowledged them before it lost its disk."""
    net = Net(sync=False)
    net.finish_sync(B)
    net.deliver(AppendEntries(A, B, 1, 0, 0, commit, [Entry(1, 1, EntryKind.NOOP, b"")]))
    assert net.rafts[B].fenced == fenced


def test_repeated_await_leader_changes_nothing() -> None:
    """A second call keeps what the server has learned about a leader since the first."""
    net = Net()
    net.elect("a")
    net.propose("a", b"x")
    net.run(SECOND)
    raft = net.rafts[B]
    await_leader(raft, raft.term)
    net.take(B)
    assert raft.fenced
    before = fingerprint_server(raft)
    await_leader(raft, raft.term)
    assert fingerprint_server(raft) == before


def test_server_awaiting_a_term_refuses_entries_from_older_leaders() -> None:
    """A leader of an earlier term may not have all committed entries, so the server refuses its entries."""
    net = Net()
    net.elect("a")
    raft = net.rafts[B]
    await_leader(raft, raft.term + 4)
    net.propose("a", b"x")
    net.settle()
    assert (raft.last_index, raft.fenced) == (1, True)
    net.run(30 * SECOND)
    assert (net.data("b"), raft.fenced, raft.term >= 5) == ([b"x"], False, True)


def test_server_awaiting_a_leader_does_not_vote_twice_in_a_term() -> None:
    """When the server may vote again, it grants no second vote in the same term."""
    net = Net()
    net.elect("a")
    raft = net.rafts[B]
    await_leader(raft, raft.term)
    net.take(B)
    net.propose("a", b"x")
    net.run(2 * SECOND)
    assert (raft.fenced, raft.term) == (False, 1)
    net.deliver(RequestVote(C, B, 1, 99, 1, pre=False, transfer=True))
    assert [message.granted for message in net.wire if isinstance(message, VoteReply)] == [False]


@pytest.mark.parametrize("term", [1, 9])
def test_server_stays_fenced_until_it_reaches_the_first_seen_commit(term: int) -> None:
    """After each ``await_leader``, the server is fenced until it reaches the first commit index that it hears of.

    The leader's commit index keeps advancing meanwhile.
    """
    net = Net()
    net.elect("a")
    net.run(SECOND)
    raft = net.rafts[B]
    for last in (1, 3):
        await_leader(raft, term)
        net.take(B)
        for index in (last + 1, last + 2):
            assert raft.fenced
            entry = Entry(index, term, EntryKind.NORMAL, b"x")
            net.deliver(AppendEntries(A, B, term, index - 1, 1 if index == 2 else term, index + 1, [entry]))
        assert not raft.fenced


def test_entries_after_a_replacement_snapshot_survive_a_restart() -> None:
    """The snapshot replaces the state machine, and all later entries stay in the log."""
    net = Net()
    leader = net.elect("a")
    net.propose("a", b"before")
    net.run(2 * SECOND)
    for data in (b"one", b"two"):
        net.propose("a", data)
    for message in net.wire:
        if message.target == B:
            net.rafts[B].step(message, net.now)
    net.wire = []  # so that nothing commits
    request_snapshot(net.rafts[B], net.now)
    net.take(B)
    while net.rafts[B].state.snapshot is None:
        offer_snapshot(leader, b"state")
        net.take(A)
        net.deliver(net.wire.pop(0))
    raft = net.crash(B, keep=True)
    assert raft.last_index == leader.last_index
    net.run(5 * SECOND)
    assert net.data("b") == [b"one", b"two"]


def test_replacement_snapshot_advances_the_commit_index() -> None:
    """A snapshot may be ahead of the commit index that the server knows."""
    net = Net()
    leader = net.elect("a")
    net.run(2 * SECOND)
    net.propose("a", b"one")
    for message in [message for message in net.wire if message.target == B]:
        net.wire.remove(message)
        net.deliver(message)
    settle(net)
    raft = net.rafts[B]
    assert raft.commit < leader.commit == raft.last_index
    request_snapshot(raft, net.now)
    net.take(B)
    while raft.state.snapshot is None:
        offer_snapshot(leader, b"state")
        net.take(A)
        settle(net)
    assert (raft.commit, raft.state.applied) == (leader.commit, leader.commit)
