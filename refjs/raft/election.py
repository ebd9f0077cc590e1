"""How a group finds its leader: campaigning, asking whether one would win, and voting.

One vote a term, for a server whose log is at least as good: so at most one server wins a term, and it holds all that
was committed before.
"""

from __future__ import annotations

from refjs.raft.durable_state import NOBODY, HardState
from refjs.raft.leader import lead
from refjs.raft.messages import RequestVote, TimeoutNow, VoteReply
from refjs.raft.state import Role, State


def may_campaign(state: State) -> bool:
    """Tell whether this server may ask for votes: a member that has kept what it promised."""
    return state.open and not state.fenced and state.config.me in state.members.peers


def campaign(state: State) -> None:
    """Ask for votes, or first whether there are any to be had: no leader was heard of for too long."""
    if state.config.prevote:
        state.role, state.leader = Role.PRE_CANDIDATE, NOBODY
        _ask(state, pre=True, transfer=False)
    else:
        _become_candidate(state, transfer=False)


def _become_candidate(state: State, *, transfer: bool) -> None:
    """Be a candidate in a new term."""
    state.role, state.leader = Role.CANDIDATE, NOBODY
    state.set_hard_state(HardState(state.term + 1, state.config.me, state.hard_state.fence))
    _ask(state, pre=False, transfer=transfer)


def _ask(state: State, *, pre: bool, transfer: bool) -> None:
    me, memory_log = state.config.me, state.memory_log
    state.reset_election()
    if memory_log.last_index == 0 and state.config.rules.guard_empty_votes and me == state.members.peers[0]:
        state.election_at = state.now + state.config.heartbeat  # all votes are needed, and there is no leader meanwhile
    state.votes = {}
    for peer in state.members.peers:
        if peer != me:
            term = state.term + 1 if pre else state.term
            state.send(RequestVote(me, peer, term, memory_log.last_index, memory_log.last_term, pre, transfer))
    count_own_vote(state)


def count_own_vote(state: State) -> None:
    """Count a candidate's vote for itself as soon as it is durable."""
    standing = state.role is Role.CANDIDATE and state.hard_state_ticket <= state.outbox.synced
    if (standing or state.role is Role.PRE_CANDIDATE) and state.config.me not in state.votes:
        state.votes[state.config.me] = _may_have_forgotten(state)
        _count(state)


def on_request_vote(state: State, request: RequestVote) -> None:
    """Answer who asks for our vote, or whether it would get it."""
    if _hears_its_leader(state) and not request.transfer and request.term > state.term:
        state.early = request
        return
    if request.term > state.term and not request.pre:
        state.follow(request.term, NOBODY)
    granted = _grants(state, request)
    if granted and not request.pre:
        if state.hard_state.vote != request.source:
            state.set_hard_state(HardState(state.term, request.source, state.hard_state.fence))
        state.reset_election()
    term = request.term if granted else state.term
    state.send(VoteReply(state.config.me, request.source, term, granted, request.pre, _may_have_forgotten(state)))


def _may_have_forgotten(state: State) -> bool:
    """Tell whether this server's log is empty, and not known to have always been so."""
    return state.memory_log.last_index == 0 and not state.is_new_group


def _hears_its_leader(state: State) -> bool:
    if not state.config.sticky or not state.leader:
        return False
    return state.role is Role.LEADER or state.now < state.heard_at + state.config.election_min


def _grants(state: State, request: RequestVote) -> bool:
    rules = state.config.rules
    if request.term < state.term or not _has_vote(state):
        return False
    free = request.pre or state.hard_state.vote in (NOBODY, request.source) or rules.double_vote
    return free and (rules.blind_vote or _at_least_as_good(state, request))


def _has_vote(state: State) -> bool:
    """Tell whether this server has kept what it promised, or at least knows what that was (see ``following``)."""
    return not state.fenced or state.catch_up_target > (0, 0)


def _at_least_as_good(state: State, request: RequestVote) -> bool:
    """Tell whether the candidate's log is at least as good as ours is, or was: a later last term, or as long in it."""
    return (request.last_term, request.last_index) >= max(state.memory_log.end, state.catch_up_target)


def on_vote_reply(state: State, reply: VoteReply) -> None:
    """Note that a server voted, or would."""
    asked = state.term + 1 if reply.pre and reply.granted else state.term
    if reply.term > asked:
        asks_again = state.config.prevote and state.role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
        state.follow(reply.term, NOBODY)
        if asks_again and may_campaign(state):  # it was refused for its term, perhaps, and not for its log
            campaign(state)
        return
    role = Role.PRE_CANDIDATE if reply.pre else Role.CANDIDATE
    if reply.granted and reply.term == asked and state.role is role:
        state.votes[reply.source] = reply.empty
        _count(state)


def _count(state: State) -> None:
    """Win with the votes of a majority; of empty logs, where that matters, only with those of all that are left."""
    votes = [state.votes[peer] for peer in state.members.peers if peer in state.votes]
    full = votes.count(False) if state.config.rules.guard_empty_votes else len(votes)
    awaited = [peer for peer in state.members.peers if peer not in state.votes and peer not in state.members.given_up]
    if full < state.members.quorum and (awaited or len(votes) < state.members.quorum):
        return
    if state.role is Role.PRE_CANDIDATE:
        _become_candidate(state, transfer=False)
    else:
        lead(state)


def on_timeout_now(state: State, request: TimeoutNow) -> None:
    """Campaign at once, because the leader hands over, and tell the others that this is its wish."""
    if request.term == state.term and state.role is Role.FOLLOWER and may_campaign(state):
        _become_candidate(state, transfer=True)
