"""Leader election (paper 5.2 and 5.4.1, thesis 4.2.3 and 9.6)."""

import pytest

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import HardState, NullStore, Recovered
from refjs.core.raft.election_hints import campaign_now, handle_lost_connection
from refjs.core.raft.inspection import fingerprint_server
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, RequestVote, TimeoutNow, VoteReply
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")


def request(source: ServerId, target: ServerId, term: int, *, log: tuple[int, int] = (0, 0)) -> RequestVote:
    return RequestVote(source, target, term, log[0], log[1], pre=False, transfer=False)


def replies(net: Net) -> list[VoteReply]:
    return [message for message in net.wire if isinstance(message, VoteReply)]


@pytest.mark.req("CLU-MET-004")
def test_a_group_elects_one_leader_within_the_longest_timeout() -> None:
    """Three servers that start together agree on one leader within nine seconds."""
    net = Net()
    net.run(9 * SECOND)
    assert [raft.role for raft in net.rafts.values()].count(Role.LEADER) == 1
    assert {raft.leader for raft in net.rafts.values()} == {net.leader().me}


@pytest.mark.req("CLU-MET-003")
@pytest.mark.parametrize(("size", "down"), [(3, "bc"), (5, "cde")])
def test_a_minority_never_elects(size: int, down: str) -> None:
    """Servers that cannot reach a majority have no leader, and pre-votes keep them in their old term."""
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


def test_election_timeout_is_randomized_once_per_leader() -> None:
    """A follower's timeout is the same after every message of one leader, and different under the next leader."""
    net = Net()
    net.elect("a")
    first = _election_timeout(net.rafts[C])
    net.fire("a")
    net.settle()
    assert _election_timeout(net.rafts[C]) == first
    net.elect("b")
    assert _election_timeout(net.rafts[C]) != first


def _election_timeout(raft: Raft) -> int:
    """Return how long after its leader's last message a follower campaigns."""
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
    """A server that crashes after sending its vote grants it to no other candidate in that term."""
    net = Net()
    net.deliver(request(A, B, 1))
    net.crash(B)
    net.deliver(request(C, B, 1))
    assert [reply.granted for reply in replies(net)] == [True, False]


def test_vote_is_not_sent_before_it_is_durable() -> None:
    """The reply to a candidate waits for the sync that makes the vote durable."""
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
def test_vote_is_granted_only_to_an_up_to_date_log(*, log: tuple[int, int], granted: bool) -> None:
    """A voter compares the last terms, and then the lengths, of the candidate's log and its own."""
    net = Net()
    net.elect("a")
    leader = net.elect("b")
    assert (leader.last_index, leader.term) == (2, 2)
    net.run(5 * SECOND, down="abc")
    net.deliver(request(A, C, 9, log=log))
    assert [reply.granted for reply in replies(net)] == [granted]


def test_higher_term_deposes_a_leader_and_lower_term_is_ignored() -> None:
    """A leader that sees a higher term becomes a follower in it, and a message of a lower term changes nothing."""
    net = Net()
    net.elect("a")
    net.rafts[A].step(VoteReply(B, A, 5, granted=False, pre=False, empty=False), net.now)
    assert (net.rafts[A].role, net.rafts[A].term) == (Role.FOLLOWER, 5)
    before = fingerprint_server(net.rafts[A])
    net.rafts[A].step(VoteReply(B, A, 4, granted=True, pre=False, empty=False), net.now)
    net.rafts[A].step(AppendEntries(B, A, 4, 0, 0, 1, []), net.now)
    assert fingerprint_server(net.rafts[A]) == before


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
    """If no candidate wins a term, new random timeouts lead to a leader in a later term."""
    net = Net(4)
    for name in net.names:
        net.rafts[name].advance(9 * SECOND)
        net.take(name)
    net.now = 9 * SECOND
    net.run(60 * SECOND)
    assert net.leader().leads()


def test_follower_with_a_live_leader_ignores_vote_requests() -> None:
    """Within the minimum election timeout of a heartbeat, a vote request of a higher term gets no reply."""
    net = Net()
    net.elect("a")
    net.deliver(request(C, B, 7, log=(9, 9)))
    assert (net.wire, net.rafts[B].term) == ([], 1)
    net.now += 4 * SECOND
    net.deliver(request(C, B, 7, log=(9, 9)))
    assert [reply.granted for reply in replies(net)] == [True]


def test_follower_returning_from_a_partition_causes_no_election() -> None:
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
    """A leader accepts proposals until it has not heard from a majority for the check interval, then steps down."""
    net = Net()
    net.elect("a")
    net.run(5 * SECOND, down="bc")
    assert net.propose("a", b"uncommitted") > 0
    net.run(20 * SECOND, down="bc")
    assert net.rafts[A].role is not Role.LEADER
    assert net.propose("a", b"refused") == 0


@pytest.mark.req("CLU-REC-005", "CLU-PUB-004")
def test_leadership_transfer_needs_no_election_timeout() -> None:
    """A transfer elects the chosen server without a timeout, although the others have a live leader."""
    net = Net()
    net.elect("a")
    before = net.now
    assert net.rafts[A].transfer_leadership(C, net.now)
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
    assert net.rafts[A].transfer_leadership(C, net.now)
    net.take(A)
    assert not any(isinstance(message, TimeoutNow) for message in net.wire)
    net.wire += appends
    net.settle()
    assert net.rafts[C].role is Role.LEADER


def test_leader_accepts_proposals_again_after_a_transfer_times_out() -> None:
    """When the successor does not answer, the leader takes proposals again after the timeout."""
    net = Net()
    net.elect("a")
    net.rafts[A].transfer_leadership(C, net.now)
    net.take(A)
    net.wire = []
    net.run(2 * SECOND, down="c")
    assert net.propose("a", b"again") > 0


def test_failed_transfer_blocks_proposals_until_earlier_ones_apply() -> None:
    """After a failed transfer, the leader accepts no proposals until it has applied its earlier ones."""
    net = Net()
    net.elect("a")
    net.propose("a", b"before")
    net.rafts[A].transfer_leadership(C, net.now)
    net.run(2 * SECOND, down="bc")
    assert net.rafts[A].role is Role.LEADER
    assert not net.rafts[A].state.transfer_to
    assert net.propose("a", b"too early") == 0

    net.run(2 * SECOND)
    assert net.data("a") == [b"before"]
    assert net.propose("a", b"again") > 0


def test_transfer_by_a_follower_or_to_a_non_member_is_refused() -> None:
    """A follower cannot transfer leadership, and a leader cannot transfer it to a non-member."""
    net = Net()
    net.elect("a")
    assert not net.rafts[B].transfer_leadership(C, net.now)
    assert not net.rafts[A].transfer_leadership(ServerId("x"), net.now)


def test_guard_empty_votes_requires_all_empty_logs_to_vote() -> None:
    """With nats-server's rule (D3), a majority of empty logs elects no leader while one server is silent."""
    guarded = Net(rules=RaftRules(guard_empty_votes=True))
    guarded.run(60 * SECOND, down="c")
    assert all(raft.role is not Role.LEADER for raft in guarded.rafts.values())
    guarded.run(20 * SECOND)
    assert guarded.leader().leads()


def test_group_without_a_disk_elects_and_commits_without_syncs() -> None:
    """A group that stores nothing requests no sync and still elects a leader."""
    rules = RaftRules(vote_before_sync=True, ack_before_sync=True)
    raft = Raft.start(RaftConfig(A, (A,), rules=rules), NullStore(), Recovered(), Rng(1), 0)
    raft.advance(9 * SECOND)
    assert raft.ready().sync == 0
    assert raft.leads()
    assert raft.propose(b"x") == 2
    assert [entry.data for entry in raft.ready().committed] == [b"x"]


@pytest.mark.parametrize("first", ["b", "c"])
def test_early_vote_request_is_granted_once_the_leader_is_known_lost(first: str) -> None:
    """A vote request that arrives before the voter knows that its leader is gone is answered as soon as it does."""
    net = Net()
    net.elect("a")
    net.fire("a")
    net.settle()
    candidate, other = (net.rafts[server] for server in ((B, C) if first == "b" else (C, B)))
    handle_lost_connection(candidate, A, net.now)
    net.fire(first)
    net.settle(down="a")
    assert other.leader == A
    handle_lost_connection(other, A, net.now)
    net.take(other.me)
    net.settle(down="a")
    assert candidate.role is Role.LEADER


def test_early_vote_request_is_dropped_after_a_leader_heartbeat() -> None:
    """A request made while the leader was healthy is no reason to vote when the leader fails much later."""
    net = Net()
    leader = net.elect("a")
    follower = net.rafts[C]
    follower.step(request(B, C, 2, log=(1, 1)), net.now)
    assert follower.state.early is not None
    net.fire(leader.me)
    net.settle()
    assert follower.state.early is None


def test_pre_candidate_retries_at_once_after_learning_a_higher_term() -> None:
    """A server that learns of a higher term during its pre-vote does not wait for another timeout.

    The simulator found this case: the only server that could win needed three timeouts.
    """
    net = Net()
    net.fire("a")
    net.wire.clear()
    net.deliver(VoteReply(B, A, 5, granted=False, pre=True, empty=True))
    assert [(m.target, m.term, m.pre) for m in net.wire if isinstance(m, RequestVote)] == [(B, 6, True), (C, 6, True)]
    assert net.rafts[A].term == 5


@pytest.mark.parametrize("terms", [(), (1,), (1, 1, 3)])
def test_vote_requests_carry_the_candidates_term_and_log_end(terms: tuple[int, ...]) -> None:
    """Requests carry the end of the log, with the next term in the pre-vote and then the newly started term.

    Only the target of a leadership transfer sets the flag that overrides the voters' live leader.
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


def test_granting_a_pre_vote_changes_no_term_or_vote() -> None:
    """A server that grants a pre-vote stays in its term, and can still vote for another server that asks first."""
    net = Net()
    asked = RequestVote(A, B, 1, 0, 0, pre=True, transfer=False)
    deadline = net.rafts[B].next_deadline()
    net.deliver(asked)
    assert [(reply.granted, reply.pre, reply.term) for reply in replies(net)] == [(True, True, 1)]
    assert (net.rafts[B].term, net.rafts[B].state.hard_state.vote, net.rafts[B].next_deadline()) == (0, "", deadline)
    net.deliver(request(C, B, 1))
    net.deliver(request(A, B, 1))
    assert [reply.granted for reply in replies(net) if not reply.pre] == [True, False]


def test_stale_duplicate_and_pre_votes_are_not_counted_as_votes() -> None:
    """A candidate does not count pre-votes as votes, votes of an earlier term, or any voter twice."""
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
    """The candidate requests votes in a new term, without the flag that overrides a live leader."""
    raft = Raft.start(RaftConfig(B, (A, B, C), prevote=False), NullStore(), Recovered(), Rng(1), 0)
    assert raft.next_deadline() is None
    raft.advance(9 * SECOND)
    assert (raft.role, raft.term) == (Role.FOLLOWER, 0)  # its initial state is not durable yet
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
def test_first_member_of_an_empty_guarded_group_retries_each_heartbeat(
    me: ServerId, terms: int, *, guarded: bool, waits: bool
) -> None:
    """The first member of an empty group retries at each heartbeat interval, and the others after their timeouts."""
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
    """The sender learns the higher term, even if it received the vote in that term."""
    net = Net()
    net.deliver(request(A, B, 5))
    net.deliver(RequestVote(A, B, 4, 9, 4, pre, transfer=False))
    assert [(reply.granted, reply.term) for reply in replies(net)] == [(True, 5), (False, 5)]
    assert net.rafts[B].term == 5


@pytest.mark.parametrize("term", [1, 2])
def test_vote_request_without_a_higher_term_does_not_depose_the_leader(term: int) -> None:
    """Both the leader and a follower reject the request, and neither forgets the leader."""
    net = Net()
    net.elect("a")
    net.elect("c")
    for target in (C, B):
        net.deliver(request(A, target, term, log=(9, 2)))
    assert [(reply.source, reply.granted, reply.term) for reply in replies(net)] == [(C, False, 2), (B, False, 2)]
    assert [(raft.leader, raft.term) for raft in net.rafts.values()] == [(C, 2)] * 3
    assert net.rafts[C].role is Role.LEADER


def test_granting_a_vote_resets_the_election_timer() -> None:
    """Granting a vote restarts the election timeout, and refusing one does not."""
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


def test_campaign_now_overrides_the_election_timeout() -> None:
    """The first leader of a new group does not wait for its own election timeout."""
    net = Net()
    campaign_now(net.rafts[B], 5)
    assert net.rafts[B].next_deadline() == 5


@pytest.mark.req("CLU-MET-004")
def test_two_followers_that_campaign_at_once_elect_one_of_them() -> None:
    """Their pre-vote requests cross, and both are granted. A split vote would cost another election timeout."""
    net = Net()
    net.run(9 * SECOND)
    former = net.leader()
    first, second = (raft for raft in net.rafts.values() if raft is not former)
    for raft in (first, second):
        handle_lost_connection(raft, former.me, net.now)
        net.fire(raft.me)
    net.settle(down=former.me)
    assert (first.role, second.role, second.leader) == (Role.LEADER, Role.FOLLOWER, first.me)
