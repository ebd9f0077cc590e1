"""How a log is replicated and committed (paper 5.3 and 5.4.2)."""

from dataclasses import replace

import pytest

from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import HardState, NullStore, Recovered
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
)
from refjs.core.raft.node import Raft
from refjs.core.raft.progress import Mode
from refjs.core.raft.state import Role
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")


def appends(net: Net) -> list[AppendEntries]:
    return [message for message in net.wire if isinstance(message, AppendEntries)]


@pytest.mark.req("CLU-PUB-001")
def test_an_entry_commits_when_a_majority_has_stored_it() -> None:
    """An entry commits with two of three servers, but not with one."""
    net = Net()
    net.elect("a")
    net.propose("a", b"one")
    net.settle(down="c")
    assert net.data("a") == [b"one"]
    net.propose("a", b"two")
    net.settle(down="bc")
    assert net.data("a") == [b"one"]


def test_followers_learn_of_a_commit_with_the_next_message() -> None:
    """A follower applies an entry when a later message, a heartbeat at the latest, says that it is committed."""
    net = Net()
    net.elect("a")
    net.propose("a", b"one")
    net.settle()
    assert net.data("b") == []
    net.run(SECOND)
    assert net.data("b") == net.data("c") == [b"one"]


def test_proposals_made_together_share_one_append_message() -> None:
    """Entries proposed before the embedder collects messages go to each follower in one message."""
    net = Net()
    leader = net.elect("a")
    for number in range(5):
        leader.propose(b"%d" % number)
    net.take(A)
    assert [(m.target, len(m.entries)) for m in appends(net)] == [(B, 5), (C, 5)]


def test_appends_in_flight_are_limited_to_the_window() -> None:
    """A follower that does not answer is sent a bounded number of messages with entries, and no more."""
    net = Net()
    net.elect("a")
    for number in range(50):
        net.propose("a", b"%d" % number)
    assert len([m for m in appends(net) if m.target == B]) == net.config(A).window
    net.settle()
    assert len(net.data("a")) == 50


def test_append_messages_are_split_at_the_batch_size() -> None:
    """Entries are split into messages at the byte limit, and an entry that exceeds it is sent alone."""
    net = Net()
    leader = net.elect("a")
    size = net.config(A).batch_bytes
    for data in (b"x" * (size // 2), b"y" * (size // 2), b"z", b"X" * (2 * size), b"w"):
        leader.propose(data)
    net.take(A)
    assert [[entry.data[:1] for entry in m.entries] for m in appends(net) if m.target == B] == [
        [b"x", b"y"],
        [b"z"],
        [b"X"],
        [b"w"],
    ]


def test_an_entry_is_not_acknowledged_before_it_is_durable() -> None:
    """A follower's reply waits for the sync of the entries, and the leader counts its own copy only once synced."""
    net = Net(sync=False)
    for name in net.names:
        net.finish_sync(name)
    net.now += 10 * SECOND
    net.rafts[A].advance(net.now)
    net.take(A)
    while net.rafts[A].role is not Role.LEADER or net.wire:
        net.settle()
        for name in list(net.waiting):
            net.finish_sync(name)
    net.propose("a", b"one")
    net.settle(down="c")
    assert net.data("a") == []
    net.finish_sync(B)
    net.settle(down="c")
    assert net.data("a") == []  # two copies, of which one is durable
    net.finish_sync(A)
    assert net.data("a") == [b"one"]


def test_entry_commits_on_followers_before_the_leaders_own_sync() -> None:
    """An entry that is durable on a majority commits although the leader's sync is not done."""
    net = Net()
    net.elect("a")
    net.sync = False
    net.propose("a", b"one")
    net.sync = True
    net.settle()
    assert net.data("a") == [b"one"]
    assert net.rafts[A].state.durable == 1


def follower(entries: list[Entry], *, term: int, peers: str = "ab") -> Raft:
    """Return server ``b`` with a log, ready to hear from its leader ``a``."""
    config = RaftConfig(B, tuple(ServerId(name) for name in peers))
    raft = Raft.start(config, NullStore(), Recovered(HardState(term), None, entries, fresh=False), Rng(1), 0)
    raft.synced(raft.ready().sync, 0)
    return raft


def log(*terms: int) -> list[Entry]:
    return [Entry(index, term, EntryKind.NORMAL, b"%d" % term) for index, term in enumerate(terms, 1)]


def answer(raft: Raft, message: AppendEntries) -> AppendAccepted | AppendRejected:
    raft.step(message, 0)
    ready = raft.ready()
    if ready.sync:
        raft.synced(ready.sync, 0)
        ready = raft.ready()
    assert isinstance(ready.messages[-1], AppendAccepted | AppendRejected)
    return ready.messages[-1]


def test_committed_entries_are_returned_in_batches_of_ready_bytes() -> None:
    """If many entries commit together, each turn applies at most ``ready_bytes`` of them, but at least one."""
    entries = [Entry(index, 1, EntryKind.NORMAL, b"x" * size) for index, size in enumerate((4, 4, 4, 40, 1), 1)]
    config = RaftConfig(B, (A, B), ready_bytes=10)
    raft = Raft.start(config, NullStore(), Recovered(HardState(1), None, entries, fresh=False), Rng(1), 0)
    raft.synced(raft.ready().sync, 0)
    raft.step(AppendEntries(A, B, 1, 5, 1, 5, []), 0)
    parts: list[list[int]] = []
    while raft.has_unapplied_entries():
        parts.append([entry.index for entry in raft.ready().committed])
    assert parts == [[1, 2], [3], [4], [5]]


@pytest.mark.parametrize("count", range(1, 6))
def test_durable_entries_are_reacked_without_waiting_for_a_later_sync(count: int) -> None:
    """A leader that asks again does not have to wait for the sync of a later entry."""
    raft = follower([], term=1)
    raft.step(AppendEntries(A, B, 1, 0, 0, 0, log(*[1] * count)), 0)
    first = raft.ready().sync
    raft.step(AppendEntries(A, B, 1, count, 1, 0, log(*[1] * (count + 1))[count:]), 0)
    assert raft.ready().sync > first
    raft.synced(first, 0)
    raft.ready()
    raft.step(AppendEntries(A, B, 1, count, 1, 0, []), 0)
    assert [message.match for message in raft.ready().messages if isinstance(message, AppendAccepted)] == [count]


def test_a_heartbeat_costs_no_sync() -> None:
    """A follower that learns only that an entry is committed writes nothing."""
    raft = follower(log(1), term=1)
    raft.step(AppendEntries(A, B, 1, 1, 1, 1, []), 0)
    assert (raft.ready().sync, raft.commit) == (0, 1)


@pytest.mark.parametrize("late", [1, 2])
def test_sync_of_overwritten_entries_does_not_ack_their_replacements(late: int) -> None:
    """Each entry is acknowledged after its own sync, and not after the sync of the entry that it replaced."""
    raft, syncs = follower([], term=1, peers="abc"), list[int]()
    for message in (
        AppendEntries(A, B, 1, 0, 0, 0, log(1, 1, 1)),
        AppendEntries(C, B, 2, 1, 1, 0, log(1, 2)[1:]),
        AppendEntries(C, B, 2, 2, 2, 0, log(1, 2, 2)[2:]),
    ):
        if len(syncs) == late:
            raft.synced(syncs[0], 0)
        raft.step(message, 0)
        syncs.append(raft.ready().sync)
    reported = []
    for sync in syncs[1:]:
        raft.synced(sync, 0)
        reported.append([message.match for message in raft.ready().messages if isinstance(message, AppendAccepted)])
    assert reported == [[2], [3]]


def test_entries_are_refused_where_the_log_before_them_differs() -> None:
    """A follower rejects entries whose predecessor it lacks or has in another term, and changes nothing."""
    raft = follower(log(1, 1), term=3)
    for prev_index, prev_term in ((3, 2), (2, 2)):
        reply = answer(raft, AppendEntries(A, B, 3, prev_index, prev_term, 0, []))
        assert isinstance(reply, AppendRejected)
        assert (reply.prev_index, reply.hint_index, reply.hint_term) == (prev_index, 2, 1)
    assert raft.last_index == 2


def test_entries_of_an_old_leader_are_overwritten() -> None:
    """A conflicting entry and all entries after it are replaced by the leader's."""
    raft = follower(log(1, 2, 2, 2), term=2)
    reply = answer(raft, AppendEntries(A, B, 3, 1, 1, 0, log(1, 3)[1:]))
    assert reply == AppendAccepted(B, A, 3, 2)
    assert raft.state.memory_log.slice(1, raft.last_index) == log(1, 3)


def test_stale_append_does_not_truncate_the_log() -> None:
    """An old message whose entries are all present does not shorten the log."""
    raft = follower(log(1, 1, 1, 1), term=1)
    assert answer(raft, AppendEntries(A, B, 1, 0, 0, 0, log(1, 1))) == AppendAccepted(B, A, 1, 2)
    assert raft.last_index == 4


def test_a_follower_commits_no_further_than_what_it_knows_to_match() -> None:
    """The leader's commit index counts only as far as the message proves the logs to be equal."""
    raft = follower(log(1, 1, 1), term=1)
    answer(raft, AppendEntries(A, B, 1, 1, 1, 3, []))
    assert raft.commit == 1


def test_a_message_of_an_earlier_term_is_answered_with_the_later_one() -> None:
    """A leader of an earlier term learns of the later term from the rejection."""
    raft = follower(log(1), term=4)
    reply = answer(raft, AppendEntries(A, B, 3, 1, 1, 1, []))
    assert isinstance(reply, AppendRejected)
    assert (reply.term, raft.commit, raft.leader) == (4, 0, "")


def test_log_backtracking_takes_few_round_trips() -> None:
    """Repairing a long tail of another leader's entries takes a message or two per term, not per entry."""
    net = Net()
    net.elect("a")
    for number in range(40):
        net.propose("a", b"%d" % number)
    net.wire = []
    net.run(30 * SECOND, down="a")
    assert net.rafts[A].last_index == 41
    leader = net.leader()
    net.propose(leader.me, b"kept")
    net.run(3 * SECOND, down="a")
    net.now += 4 * SECOND
    net.rafts[leader.me].advance(net.now)
    net.take(leader.me)
    exchanged = 0
    while net.wire:
        message = net.wire.pop(0)
        exchanged += A in (message.source, message.target)
        net.deliver(message)
    net.run(SECOND)
    assert exchanged <= 6
    assert net.rafts[A].state.memory_log.slice(1, 3) == net.rafts[leader.me].state.memory_log.slice(1, 3)
    assert net.data("a") == [b"kept"]


def test_an_entry_of_an_earlier_term_commits_only_with_one_of_this_term() -> None:
    """A new leader does not count replicas of older entries. Its own first entry commits them all (Figure 8)."""
    net = Net()
    net.elect("a")
    net.propose("a", b"old")
    for message in appends(net):
        if message.target == B:
            net.rafts[B].step(message, net.now)
            net.take(B)
    net.wire = []
    net.now += 10 * SECOND
    leader = net.rafts[B]
    leader.step(AppendEntries(A, B, 1, 2, 1, 0, []), net.now - 9 * SECOND)
    net.elect("b")
    assert leader.state.lead_began == 3
    assert net.data("b") == [b"old"]
    assert leader.commit == 3


def test_new_leader_accepts_proposals_only_after_its_first_commit() -> None:
    """A new leader accepts proposals only after its first entry, and so all earlier ones, is committed and taken."""
    net = Net()
    net.now = 10 * SECOND
    raft = net.rafts[A]
    raft.advance(net.now)
    net.take(A)
    while raft.role is not Role.LEADER:
        net.deliver(net.wire.pop(0))
    assert not raft.leads()
    assert raft.propose(b"early") == 0
    net.settle()
    assert raft.leads()
    assert raft.propose(b"now") == 2


def test_a_follower_takes_no_proposals() -> None:
    """A server that does not lead refuses proposals."""
    net = Net()
    net.elect("a")
    assert net.propose("b", b"no") == 0


@pytest.mark.req("CLU-REC-001")
def test_follower_behind_the_compacted_log_receives_the_snapshot() -> None:
    """A follower that lacks compacted entries gets the snapshot, the members in it, and the entries after it."""
    net = Net()
    net.elect("a")
    for number in range(300):
        net.propose("a", b"%d" % number)
    net.settle(down="c")
    leader = net.rafts[A]
    leader.compact(leader.commit, b"state of 300")
    assert leader.state.memory_log.base_index == leader.commit - net.config(A).retain_entries
    net.propose("a", b"after")
    net.settle(down="c")
    seen: list[InstallSnapshot] = []
    for _ in range(3):
        net.fire("a")
        while net.wire:
            message = net.wire.pop(0)
            if isinstance(message, InstallSnapshot):
                seen.append(message)
            net.deliver(message)
    assert [(m.target, m.snapshot.index, m.snapshot.data) for m in seen] == [
        (C, 301, part) for part in (b"sta", b"te ", b"of ", b"300")
    ]
    assert net.data("c") == [b"after"]
    assert net.rafts[C].state.snapshot == leader.state.snapshot


def test_slightly_lagging_follower_catches_up_without_a_snapshot() -> None:
    """Entries just before a snapshot are kept for followers that are not far behind."""
    net = Net()
    net.elect("a")
    for number in range(20):
        net.propose("a", b"%d" % number)
    net.settle(down="c")
    net.rafts[A].compact(21, b"state")
    net.run(2 * SECOND)
    assert len(net.data("c")) == 20
    assert net.rafts[C].state.snapshot is None


def test_a_snapshot_that_is_lost_is_sent_again() -> None:
    """After some heartbeats without an answer the leader sends the snapshot once more."""
    net = Net()
    leader = net.elect("a")
    for number in range(600):
        net.propose("a", b"%d" % number)
        net.settle(down="c")
    leader.compact(leader.commit, b"state")
    net.run(3 * SECOND, down="c")
    assert leader.state.progress[C].mode is Mode.SNAPSHOT
    net.run(net.config(A).snapshot_beats * SECOND + 3 * SECOND)
    assert net.rafts[C].commit == leader.commit


def test_restart_resumes_from_the_snapshot() -> None:
    """A server that compacted its log restarts with the snapshot, the entries after it and nothing before."""
    net = Net()
    leader = net.elect("a")
    for number in range(10):
        net.propose("a", b"%d" % number)
    net.settle()
    leader.compact(6, b"state of 6")
    net.propose("a", b"after")
    net.settle()
    store_state = net.crash(A)
    assert store_state.state.snapshot is not None
    assert (store_state.state.snapshot.index, store_state.last_index) == (6, 12)
    net.run(20 * SECOND)
    assert net.data("a") == [b"5", b"6", b"7", b"8", b"9", b"after"]


def test_single_member_leader_has_no_timer() -> None:
    """The leader of a group of one has no deadline, and its proposals commit with its own sync."""
    net = Net(1)
    net.run(10 * SECOND)
    assert net.rafts[A].next_deadline() is None
    net.propose("a", b"one")
    assert net.data("a") == [b"one"]


def test_idle_group_of_three_sends_four_messages_a_second() -> None:
    """A group of three without proposals exchanges four messages a second."""
    net = Net()
    net.elect("a")
    net.run(2 * SECOND)
    count = 0
    end = net.now + 10 * SECOND
    while net.now < end:
        net.fire("a")
        while net.wire:
            count += 1
            net.deliver(net.wire.pop(0))
    assert count == 4 * 10


def test_commits_share_one_notice_that_needs_no_acknowledgement() -> None:
    """The entries carry all commit indexes but the last. A follower gets that one even if its ack is late."""
    net = Net()
    leader = net.elect("a")
    net.propose("a", b"one")
    net.settle()
    net.propose("a", b"two")
    to_b, to_c = net.wire
    net.wire = [to_b]
    net.settle()
    assert (net.data("b"), leader.owes_commit_notice()) == ([b"one"], True)

    net.wire = [to_c]
    assert leader.announce_commit()
    net.take(A)
    net.settle()
    assert net.data("b") == net.data("c") == [b"one", b"two"]
    assert (leader.owes_commit_notice(), leader.announce_commit()) == (False, False)


class _PromptNet(Net):
    """A network whose leaders announce commits at once."""

    def config(self, name: ServerId) -> RaftConfig:
        return replace(super().config(name), prompt_commit=True)


def test_prompt_commit_leader_is_idle_only_when_all_know_the_commit() -> None:
    """A leader has something to send while a follower has stored an entry that it does not know to be committed."""
    net = _PromptNet()
    leader = net.elect("a")
    assert leader.is_idle()
    net.propose("a", b"one")
    to_b, to_c = net.wire
    net.wire = [to_b]
    net.settle()
    assert net.data("b") == [b"one"]
    net.deliver(to_c)
    (accepted,) = net.wire
    leader.step(accepted, net.now)
    assert not leader.is_idle()
    net.wire = []
    net.take(A)
    net.settle()
    assert net.data("c") == [b"one"]
    assert leader.is_idle()


def test_rejections_count_as_contact_in_the_quorum_check() -> None:
    """A leader whose followers only reject its appends keeps leading, and steps down once they are silent."""
    net = Net()
    leader = net.elect("a")
    for is_heard in (True, True, False):  # at first, the votes are recent enough
        until = leader.state.quorum_at
        net.run(until - SECOND - net.now, down="bc")
        if is_heard:
            leader.step(AppendRejected(B, A, leader.term, 0, 0, 0), net.now)
        net.run(2 * SECOND, down="bc")
        assert (leader.role is Role.LEADER) == is_heard


def test_commit_is_announced_promptly_despite_an_earlier_heartbeat() -> None:
    """Followers learn of a commit at once, even if a heartbeat has already named its entry."""
    net = _PromptNet()
    net.elect("a")
    net.propose("a", b"one")
    entries, net.wire = net.wire, []
    net.fire("a")
    net.wire = entries  # the heartbeats are lost
    net.settle()
    assert net.data("b") == net.data("c") == [b"one"]
