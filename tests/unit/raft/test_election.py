"""How a group finds its leader (paper 5.2 and 5.4.1, thesis 4.2.3 and 9.6)."""

from __future__ import annotations

import pytest

from refjs.raft.config import RaftConfig, RaftRules
from refjs.raft.durable_state import HardState, NullStore, Recovered
from refjs.raft.messages import AppendEntries, Entry, EntryKind, RequestVote, TimeoutNow, VoteReply
from refjs.raft.node import Raft
from refjs.raft.state import Role
from refjs.types.rng import Rng
from refjs.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")


def request(source: ServerId, target: ServerId, term: int, *, log: tuple[int, int] = (0, 0)) -> RequestVote:
    return RequestVote(source, target, term, log[0], log[1], pre=False, transfer=False)


def replies(net: Net) -> list[VoteReply]:
    return [message for message in net.wire if isinstance(message, VoteReply)]


@pytest.mark.req("CLU-MET-004")
def test_a_group_elects_one_leader_within_the_longest_timeout() -> None:
    """Three servers that start together have one leader, known to all, before nine seconds are over."""
    net = Net()
    net.run(9 * SECOND)
    assert [raft.role for raft in net.rafts.values()].count(Role.LEADER) == 1
    assert {raft.leader for raft in net.rafts.values()} == {net.leader().me}


@pytest.mark.req("CLU-MET-003")
@pytest.mark.parametrize(("size", "down"), [(3, "bc"), (5, "cde")])
def test_a_minority_never_elects(size: int, down: str) -> None:
    """Servers that cannot reach a majority stay without a leader, and with pre-votes in their old term."""
    net = Net(size)
    net.run(100 * SECOND, down=down)
    assert all(raft.role is not Role.LEADER for raft in net.rafts.values())
    assert all(raft.term == 0 for raft in net.rafts.values())


def test_a_follower_campaigns_when_it_has_not_heard_from_a_leader() -> None:
    """Without heartbeats a follower asks every other server for its pre-vote after its timeout, and not before."""
    net = Net()
    raft = net.rafts[A]
    deadline = raft.next_deadline()
    assert deadline is not None
    assert 4 * SECOND <= deadline <= 9 * SECOND
    raft.advance(deadline - 1)
    net.take(A)
    assert net.wire == []
    raft.advance(deadline)
    net.take(A)
    assert [(m.target, m.term, m.pre) for m in net.wire if isinstance(m, RequestVote)] == [(B, 1, True), (C, 1, True)]
    assert (raft.role, raft.term) == (Role.PRE_CANDIDATE, 0)


def test_heartbeats_keep_followers_from_campaigning() -> None:
    """As long as a leader sends heartbeats no other server begins a term."""
    net = Net()
    net.run(10 * SECOND)
    leader = net.leader()
    net.run(100 * SECOND)
    assert (net.leader().me, net.leader().term) == (leader.me, leader.term)


def test_how_long_a_follower_waits_is_drawn_for_each_leader() -> None:
    """After every word of one leader a follower waits equally long, and after those of the next one otherwise."""
    net = Net()
    net.elect("a")
    first = _election_timeout(net.rafts[C])
    net.fire("a")
    net.settle()
    assert _election_timeout(net.rafts[C]) == first
    net.elect("b")
    assert _election_timeout(net.rafts[C]) != first


def _election_timeout(raft: Raft) -> int:
    """Return how long after its leader's last word a follower campaigns."""
    deadline = raft.next_deadline()
    assert deadline is not None
    return deadline - raft.state.heard_at


def test_a_server_votes_once_in_a_term() -> None:
    """The first candidate of a term gets the vote, also when it asks again, and a second one does not."""
    net = Net()
    net.deliver(request(A, B, 1))
    net.deliver(request(C, B, 1))
    net.deliver(request(A, B, 1))
    assert [(reply.target, reply.granted) for reply in replies(net)] == [(A, True), (C, False), (A, True)]


def test_a_vote_survives_a_crash() -> None:
    """A server that crashed after it had told its vote gives it to nobody else in that term."""
    net = Net()
    net.deliver(request(A, B, 1))
    net.crash(B)
    net.deliver(request(C, B, 1))
    assert [reply.granted for reply in replies(net)] == [True, False]


def test_a_vote_is_not_told_before_it_is_durable() -> None:
    """The answer to a candidate waits for the sync that makes the vote survive."""
    net = Net(sync=False)
    for name in net.names:
        net.finish_sync(name)
    net.deliver(request(A, B, 1))
    assert replies(net) == []
    net.finish_sync(B)
    assert [reply.granted for reply in replies(net)] == [True]


def test_a_candidate_counts_its_own_vote_when_it_is_durable() -> None:
    """A server alone in its group leads after the sync of its vote, and not before."""
    net = Net(1, sync=False)
    net.finish_sync(A)
    net.fire("a")
    assert net.rafts[A].role is Role.CANDIDATE
    net.finish_sync(A)
    assert net.rafts[A].role is Role.LEADER


@pytest.mark.parametrize(
    ("log", "granted"),
    [((1, 2), False), ((9, 1), False), ((2, 2), True), ((3, 2), True), ((1, 3), True)],
    ids=["shorter", "older", "equal", "longer", "newer"],
)
def test_a_vote_goes_only_to_a_log_at_least_as_good(*, log: tuple[int, int], granted: bool) -> None:
    """A voter compares the last terms, and then the lengths, of the candidate's log and its own."""
    net = Net()
    net.elect("a")
    leader = net.elect("b")
    assert (leader.last_index, leader.term) == (2, 2)
    net.run(5 * SECOND, down="abc")
    net.deliver(request(A, C, 9, log=log))
    assert [reply.granted for reply in replies(net)] == [granted]


def test_a_later_term_makes_a_follower_of_everybody() -> None:
    """A leader that hears of a later term follows in it, and a message of an earlier term changes nothing."""
    net = Net()
    net.elect("a")
    net.rafts[A].step(VoteReply(B, A, 5, granted=False, pre=False, empty=False), net.now)
    assert (net.rafts[A].role, net.rafts[A].term) == (Role.FOLLOWER, 5)
    before = net.rafts[A].fingerprint()
    net.rafts[A].step(VoteReply(B, A, 4, granted=True, pre=False, empty=False), net.now)
    net.rafts[A].step(AppendEntries(B, A, 4, 0, 0, 1, []), net.now)
    assert net.rafts[A].fingerprint() == before


def test_a_candidate_follows_the_leader_of_its_term() -> None:
    """A candidate that hears from the leader elected in its own term gives up."""
    net = Net()
    net.fire("a")
    for peer in (B, C):
        net.rafts[A].step(VoteReply(peer, A, 1, granted=True, pre=True, empty=True), net.now)
    assert net.rafts[A].role is Role.CANDIDATE
    net.rafts[A].step(AppendEntries(B, A, 1, 0, 0, 0, []), net.now)
    assert (net.rafts[A].role, net.rafts[A].leader) == (Role.FOLLOWER, B)


def test_a_split_vote_is_settled_by_a_later_term() -> None:
    """When nobody wins a term, the timeouts, drawn anew, lead to a leader of a later one."""
    net = Net(4)
    for name in net.names:
        net.rafts[name].advance(9 * SECOND)
        net.take(name)
    net.now = 9 * SECOND
    net.run(60 * SECOND)
    assert net.leader().leads()


def test_a_server_that_hears_its_leader_votes_for_nobody_else() -> None:
    """Within the shortest election timeout of a heartbeat a request of a later term is not even answered."""
    net = Net()
    net.elect("a")
    net.deliver(request(C, B, 7, log=(9, 9)))
    assert (net.wire, net.rafts[B].term) == ([], 1)
    net.now += 4 * SECOND
    net.deliver(request(C, B, 7, log=(9, 9)))
    assert [reply.granted for reply in replies(net)] == [True]


def test_a_server_that_was_cut_off_does_not_disturb_the_term() -> None:
    """A follower that comes back after a long partition follows the old leader in the old term."""
    net = Net()
    net.run(10 * SECOND)
    leader = net.leader()
    other = next(name for name in net.names if name != leader.me)
    net.run(100 * SECOND, down=other)
    net.run(10 * SECOND)
    assert (net.leader().me, net.leader().term) == (leader.me, leader.term)
    assert net.rafts[other].leader == leader.me


@pytest.mark.req("CLU-PUB-003")
def test_a_leader_without_a_quorum_steps_down() -> None:
    """A leader that hears from no majority for the check interval leads no longer, and until then proposes."""
    net = Net()
    net.elect("a")
    net.run(5 * SECOND, down="bc")
    assert net.propose("a", b"uncommitted") > 0
    net.run(20 * SECOND, down="bc")
    assert net.rafts[A].role is not Role.LEADER
    assert net.propose("a", b"refused") == 0


@pytest.mark.req("CLU-REC-005", "CLU-PUB-004")
def test_leadership_is_handed_over_at_once() -> None:
    """A transfer makes the chosen server lead without a timeout, past the others' loyalty to their leader."""
    net = Net()
    net.elect("a")
    before = net.now
    assert net.rafts[A].transfer(C, net.now)
    assert net.propose("a", b"too late") == 0
    net.take(A)
    net.settle()
    assert (net.rafts[C].role, net.now) == (Role.LEADER, before)
    assert net.rafts[B].leader == C


def test_a_transfer_waits_until_its_target_has_everything() -> None:
    """The successor is told to campaign only when its log is complete."""
    net = Net()
    net.elect("a")
    net.propose("a", b"new")
    appends, net.wire = net.wire, []
    assert net.rafts[A].transfer(C, net.now)
    net.take(A)
    assert not any(isinstance(message, TimeoutNow) for message in net.wire)
    net.wire += appends
    net.settle()
    assert net.rafts[C].role is Role.LEADER


def test_a_transfer_that_does_not_happen_is_given_up() -> None:
    """When the successor does not answer, the leader takes proposals again after the timeout."""
    net = Net()
    net.elect("a")
    net.rafts[A].transfer(C, net.now)
    net.take(A)
    net.wire = []
    net.run(2 * SECOND, down="c")
    assert net.propose("a", b"again") > 0


def test_who_did_not_hand_over_begins_anew() -> None:
    """After a transfer in vain the leader proposes nothing before it has applied what it had proposed until then."""
    net = Net()
    net.elect("a")
    net.propose("a", b"before")
    net.rafts[A].transfer(C, net.now)
    net.run(2 * SECOND, down="bc")
    assert net.rafts[A].role is Role.LEADER
    assert not net.rafts[A].state.transfer_to
    assert net.propose("a", b"too early") == 0

    net.run(2 * SECOND)
    assert net.data("a") == [b"before"]
    assert net.propose("a", b"again") > 0


def test_only_a_leader_with_followers_hands_over() -> None:
    """A follower, and a leader asked to hand over to a stranger, refuse."""
    net = Net()
    net.elect("a")
    assert not net.rafts[B].transfer(C, net.now)
    assert not net.rafts[A].transfer(ServerId("x"), net.now)


def test_votes_of_empty_logs_may_have_to_be_unanimous() -> None:
    """With the rule of nats-server (D3) a majority of empty logs elects nobody as long as one server is silent."""
    guarded = Net(rules=RaftRules(guard_empty_votes=True))
    guarded.run(60 * SECOND, down="c")
    assert all(raft.role is not Role.LEADER for raft in guarded.rafts.values())
    guarded.run(20 * SECOND)
    assert guarded.leader().leads()


def test_a_server_in_memory_takes_part_without_a_disk() -> None:
    """A group that keeps nothing asks for no sync and elects a leader all the same."""
    rules = RaftRules(vote_before_sync=True, ack_before_sync=True)
    raft = Raft.start(RaftConfig(A, (A,), rules=rules), NullStore(), Recovered(), Rng(1), 0)
    raft.advance(9 * SECOND)
    assert raft.ready().sync == 0
    assert raft.leads()
    assert raft.propose(b"x") == 2
    assert [entry.data for entry in raft.ready().committed] == [b"x"]


@pytest.mark.parametrize("first", ["b", "c"])
def test_who_learns_first_that_the_leader_is_gone_is_elected_at_once(first: str) -> None:
    """A request that comes before we know that our leader is gone is answered as soon as we do, not for nothing."""
    net = Net()
    net.elect("a")
    net.fire("a")
    net.settle()
    candidate, other = (net.rafts[server] for server in ((B, C) if first == "b" else (C, B)))
    candidate.lose(A, net.now)
    net.fire(first)
    net.settle(down="a")
    assert other.leader == A
    other.lose(A, net.now)
    net.take(other.me)
    net.settle(down="a")
    assert candidate.role is Role.LEADER


def test_a_request_is_forgotten_when_the_leader_speaks_again() -> None:
    """What was asked for while the leader was well is no reason to vote when it ends much later."""
    net = Net()
    leader = net.elect("a")
    follower = net.rafts[C]
    follower.step(request(B, C, 2, log=(1, 1)), net.now)
    assert follower.state.early is not None
    net.fire(leader.me)
    net.settle()
    assert follower.state.early is None


def test_who_is_refused_for_its_old_term_asks_again_at_once() -> None:
    """A server that learns of a later term while it asks for pre-votes does not wait for another timeout.

    Found by simulation: the only server that could win took three timeouts for it.
    """
    net = Net()
    net.fire("a")
    net.wire.clear()
    net.deliver(VoteReply(B, A, 5, granted=False, pre=True, empty=True))
    assert [(m.target, m.term, m.pre) for m in net.wire if isinstance(m, RequestVote)] == [(B, 6, True), (C, 6, True)]
    assert net.rafts[A].term == 5


@pytest.mark.parametrize("terms", [(), (1,), (1, 1, 3)])
def test_a_candidate_claims_what_it_has_and_no_more(terms: tuple[int, ...]) -> None:
    """Its requests name the end of its log, first for the term after its own, then for the one that it began.

    Only who was asked to lead passes over the loyalty of others to their leader.
    """
    entries = [Entry(index, term, EntryKind.NORMAL, b"") for index, term in enumerate(terms, 1)]
    recovered = Recovered(HardState(4), None, entries, fresh=False)
    raft = Raft.start(RaftConfig(B, (A, B, C)), NullStore(), recovered, Rng(1), 0)
    raft.synced(raft.ready().sync, 0)
    raft.advance(9 * SECOND)
    end = len(terms), terms[-1] if terms else 0
    asked = [RequestVote(B, peer, 5, *end, pre=True, transfer=False) for peer in (A, C)]
    assert (raft.ready().messages, raft.term) == (asked, 4)

    raft.step(VoteReply(A, B, 5, granted=True, pre=True, empty=False), 9 * SECOND)
    raft.synced(raft.ready().sync, 9 * SECOND)
    asked = [RequestVote(B, peer, 5, *end, pre=False, transfer=False) for peer in (A, C)]
    assert (raft.ready().messages, raft.term, raft.role) == (asked, 5, Role.CANDIDATE)


def test_a_pre_vote_is_no_vote() -> None:
    """Who says that it would vote has not: it stays in its term, and votes for another server that asks first."""
    net = Net()
    asked = RequestVote(A, B, 1, 0, 0, pre=True, transfer=False)
    deadline = net.rafts[B].next_deadline()
    net.deliver(asked)
    assert [(reply.granted, reply.pre, reply.term) for reply in replies(net)] == [(True, True, 1)]
    assert (net.rafts[B].term, net.rafts[B].state.hard_state.vote, net.rafts[B].next_deadline()) == (0, "", deadline)
    net.deliver(request(C, B, 1))
    net.deliver(request(A, B, 1))
    assert [reply.granted for reply in replies(net) if not reply.pre] == [True, False]


def test_votes_of_another_round_do_not_count() -> None:
    """A candidate counts no pre-vote as a vote, none of an earlier term, and nobody twice."""
    net = Net(5)
    net.fire("a")
    raft = net.rafts[A]
    for _ in range(3):
        raft.step(VoteReply(B, A, 1, granted=True, pre=True, empty=False), net.now)
    raft.step(VoteReply(C, A, 0, granted=True, pre=False, empty=False), net.now)
    raft.step(VoteReply(C, A, 0, granted=False, pre=True, empty=False), net.now)
    assert (raft.role, raft.term) == (Role.PRE_CANDIDATE, 0)
    raft.step(VoteReply(C, A, 1, granted=True, pre=True, empty=False), net.now)
    net.take(A)
    assert (raft.role, raft.term) == (Role.CANDIDATE, 1)
    for peer in (B, C, ServerId("d")):
        raft.step(VoteReply(peer, A, 1, granted=True, pre=True, empty=False), net.now)
        raft.step(VoteReply(peer, A, 0, granted=True, pre=False, empty=False), net.now)
    assert (raft.role, raft.term) == (Role.CANDIDATE, 1)
    for peer in (B, C):
        raft.step(VoteReply(peer, A, 1, granted=True, pre=False, empty=False), net.now)
    assert (raft.role, raft.term) == (Role.LEADER, 1)


def test_without_pre_votes_a_candidate_begins_its_term_at_once() -> None:
    """It asks for votes in a new term, and passes over the loyalty of no server."""
    raft = Raft.start(RaftConfig(B, (A, B, C), prevote=False), NullStore(), Recovered(), Rng(1), 0)
    assert raft.next_deadline() is None
    raft.advance(9 * SECOND)
    assert (raft.role, raft.term) == (Role.FOLLOWER, 0)  # whether it is new is not durable yet
    raft.synced(raft.ready().sync, 0)
    raft.advance(9 * SECOND)
    raft.synced(raft.ready().sync, 9 * SECOND)
    asked = [RequestVote(B, peer, 1, 0, 0, pre=False, transfer=False) for peer in (A, C)]
    assert (raft.ready().messages, raft.role) == (asked, Role.CANDIDATE)


@pytest.mark.parametrize(
    ("me", "terms", "guarded", "waits"),
    [(A, 0, True, False), (B, 0, True, True), (A, 1, True, True), (A, 0, False, True)],
    ids=["first", "not the first", "with a log", "without the rule"],
)
def test_where_all_votes_are_needed_one_server_asks_again_soon(
    me: ServerId, terms: int, *, guarded: bool, waits: bool
) -> None:
    """The first of the members of an empty group does so with each heartbeat, and all others after their timeouts."""
    config = RaftConfig(me, (A, B, C), rules=RaftRules(guard_empty_votes=guarded))
    entries = [Entry(1, 1, EntryKind.NORMAL, b"")] * terms
    raft = Raft.start(config, NullStore(), Recovered(HardState(1), None, entries, fresh=False), Rng(1), 0)
    raft.synced(raft.ready().sync, 0)
    raft.advance(9 * SECOND)
    deadline = raft.next_deadline()
    assert deadline is not None
    if waits:
        assert deadline >= 9 * SECOND + config.election_min
    else:
        assert deadline == 9 * SECOND + config.heartbeat


@pytest.mark.parametrize("pre", [False, True])
def test_a_request_of_an_earlier_term_is_refused(*, pre: bool) -> None:
    """Its sender learns the later term, also where it got the vote of that one."""
    net = Net()
    net.deliver(request(A, B, 5))
    net.deliver(RequestVote(A, B, 4, 9, 4, pre, transfer=False))
    assert [(reply.granted, reply.term) for reply in replies(net)] == [(True, 5), (False, 5)]
    assert net.rafts[B].term == 5


@pytest.mark.parametrize("term", [1, 2])
def test_a_request_that_is_not_of_a_later_term_unseats_no_leader(term: int) -> None:
    """It is refused, by leader and follower, and neither forgets who leads."""
    net = Net()
    net.elect("a")
    net.elect("c")
    for target in (C, B):
        net.deliver(request(A, target, term, log=(9, 2)))
    assert [(reply.source, reply.granted, reply.term) for reply in replies(net)] == [(C, False, 2), (B, False, 2)]
    assert [(raft.leader, raft.term) for raft in net.rafts.values()] == [(C, 2)] * 3
    assert net.rafts[C].role is Role.LEADER


def test_who_has_voted_lets_the_candidate_win_first() -> None:
    """A vote begins the wait for a leader anew; a refusal does not."""
    net = Net()
    deadline = net.rafts[B].next_deadline()
    assert deadline is not None
    net.now = deadline - 1
    net.deliver(request(A, B, 1))
    later = net.rafts[B].next_deadline()
    assert later is not None
    assert later >= net.now + net.config(B).election_min
    net.now += SECOND
    net.deliver(request(C, B, 1))
    assert net.rafts[B].next_deadline() == later


def test_the_first_leader_of_a_new_group_campaigns_when_it_is_told_to() -> None:
    """It waits for no timeout of its own."""
    net = Net()
    net.rafts[B].campaign_now(5)
    assert net.rafts[B].next_deadline() == 5
