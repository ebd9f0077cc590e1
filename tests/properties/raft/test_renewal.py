"""A leader counts on a follower for no more than it has, whatever is under way to it."""

from __future__ import annotations

import pytest

from refjs.raft.messages import AppendEntries, Entry, EntryKind, RequestVote, VoteReply
from refjs.raft.state import Role
from refjs.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")
LARGE = 64 << 10


def settle(net: Net) -> None:
    """Deliver all but entries and heartbeats for ``b``."""
    while net.wire:
        message = net.wire.pop(0)
        if message.target != B or not isinstance(message, AppendEntries):
            net.deliver(message)
            progress = net.rafts[A].state.progress[B]
            assert progress.match <= net.rafts[B].last_index


def test_a_renewed_state_machine_says_nothing_of_the_log_behind_it() -> None:
    """What the leader has let go of meanwhile is sent to a follower that has only its state anew."""
    net = Net()
    leader = net.elect("a")
    net.propose("a", b"before")
    net.run(2 * SECOND)
    net.rafts[B].renew(net.now)
    net.take(B)
    settle(net)
    leader.offer(b"0123456789" * 5)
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


def test_a_server_whose_log_had_a_hole_votes_when_it_hears_that_all_is_committed() -> None:
    """The heartbeat that says so is enough: nothing more need be written."""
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
    net.rafts[A].step_down(net.now)
    while all(each.role is not Role.LEADER for each in net.rafts.values()):  # the others elect one
        if net.wire:
            message = net.wire.pop(0)
            if B not in (message.source, message.target):
                net.deliver(message)
        else:
            net.fire(min((A, C), key=lambda name: net.rafts[name].next_deadline() or 0))
    leader = net.leader()
    net.run(2 * leader.state.config.heartbeat, down=A if leader.me == C else C)  # so nothing commits without it
    assert (raft.fenced, raft.commit) == (False, leader.commit)


def test_how_often_a_disk_was_synced_tells_no_states_apart() -> None:
    """A server that has synced once more, and nothing else, is the same to the explorer."""
    net = Net()
    net.elect("a")
    net.run(2 * SECOND)
    for raft in net.rafts.values():
        before = raft.fingerprint()
        for _ in range(3):
            raft.synced(raft.state.outbox.ticket(), net.now)
            raft.ready()
        assert raft.fingerprint() == before


def test_the_others_campaign_one_after_the_other_when_the_leader_is_gone() -> None:
    """The first of them does at once, and each next one a little later, so that they split no votes."""
    net = Net(5)
    net.elect("a")
    net.run(2 * SECOND)
    others = [raft for name, raft in net.rafts.items() if name != A]
    for raft in others:
        raft.lose(A, net.now)
    deadlines = [(raft.next_deadline() or 0) - net.now for raft in others]
    assert deadlines[0] == 0
    assert deadlines == sorted({*deadlines})
    assert deadlines[-1] < others[0].state.config.heartbeat


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize(("commit", "fenced"), [(0, False), (1, False), (2, True)])
def test_only_a_server_that_lacks_what_was_committed_has_no_vote(commit: int, *, fenced: bool) -> None:
    """It begins with nothing, and gets one entry: more that is committed it may have had, and promised."""
    net = Net(sync=False)
    net.finish_sync(B)
    net.deliver(AppendEntries(A, B, 1, 0, 0, commit, [Entry(1, 1, EntryKind.NOOP, b"")]))
    assert net.rafts[B].fenced == fenced


def test_a_server_that_waits_for_a_leader_need_not_be_told_twice() -> None:
    """What it has heard of a leader meanwhile counts."""
    net = Net()
    net.elect("a")
    net.propose("a", b"x")
    net.run(SECOND)
    raft = net.rafts[B]
    raft.await_leader(raft.term)
    net.take(B)
    assert raft.fenced
    before = raft.fingerprint()
    raft.await_leader(raft.term)
    assert raft.fingerprint() == before


def test_a_server_that_waits_for_a_leader_heeds_no_earlier_one() -> None:
    """A leader before the named term may not know of all that was committed: the server refuses its entries."""
    net = Net()
    net.elect("a")
    raft = net.rafts[B]
    raft.await_leader(raft.term + 4)
    net.propose("a", b"x")
    net.settle()
    assert (raft.last_index, raft.fenced) == (1, True)
    net.run(30 * SECOND)
    assert (net.data("b"), raft.fenced, raft.term >= 5) == ([b"x"], False, True)


def test_a_server_that_waits_for_a_leader_remembers_its_vote() -> None:
    """It gives no second one in the same term, when it votes again."""
    net = Net()
    net.elect("a")
    raft = net.rafts[B]
    raft.await_leader(raft.term)
    net.take(B)
    net.propose("a", b"x")
    net.run(2 * SECOND)
    assert (raft.fenced, raft.term) == (False, 1)
    net.deliver(RequestVote(C, B, 1, 99, 1, pre=False, transfer=True))
    assert [message.granted for message in net.wire if isinstance(message, VoteReply)] == [False]


@pytest.mark.parametrize("term", [1, 9])
def test_a_server_may_wait_for_a_leader_again(term: int) -> None:
    """Each time it votes for no other before it holds all that its leader knew to be committed when it was heard first.

    More is committed all the time.
    """
    net = Net()
    net.elect("a")
    net.run(SECOND)
    raft = net.rafts[B]
    for last in (1, 3):
        raft.await_leader(term)
        net.take(B)
        for index in (last + 1, last + 2):
            assert raft.fenced
            entry = Entry(index, term, EntryKind.NORMAL, b"x")
            net.deliver(AppendEntries(A, B, term, index - 1, 1 if index == 2 else term, index + 1, [entry]))
        assert not raft.fenced


def test_what_a_renewed_server_had_behind_its_new_state_outlives_a_restart() -> None:
    """The snapshot takes the place of the state machine, and all entries that follow it stay in the log."""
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
    net.rafts[B].renew(net.now)
    net.take(B)
    while net.rafts[B].state.snapshot is None:
        leader.offer(b"state")
        net.take(A)
        net.deliver(net.wire.pop(0))
    raft = net.crash(B, keep=True)
    assert raft.last_index == leader.last_index
    net.run(5 * SECOND)
    assert net.data("b") == [b"one", b"two"]


def test_a_renewed_server_knows_that_its_new_state_is_committed() -> None:
    """A snapshot may be ahead of what the server has heard of commits."""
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
    raft.renew(net.now)
    net.take(B)
    while raft.state.snapshot is None:
        leader.offer(b"state")
        net.take(A)
        settle(net)
    assert (raft.commit, raft.state.applied) == (leader.commit, leader.commit)
