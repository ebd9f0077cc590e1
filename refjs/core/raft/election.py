"""Leader election: pre-votes, vote requests and vote counting.

Each server casts at most one vote per term, so at most one candidate wins a term (Election Safety). A server votes only
if the candidate's log is at least as up to date as its own, so the winner has every committed entry.
"""

from refjs.core.raft.durable_state import NOBODY, HardState
from refjs.core.raft.leader import lead
from refjs.core.raft.messages import RequestVote, TimeoutNow, VoteReply
from refjs.core.raft.state import Role, State
from refjs.core.raft.term_inquiry import is_term_confirmed_by_voters, must_confirm_term


def may_campaign(state: State) -> bool:
    """Return whether this server may start an election.

    To start an election, a server must be a voter, must have finished starting up, and must not be recovering from data
    loss.
    """
    return state.open and not state.fenced and state.config.me in state.members.peers


def campaign(state: State) -> None:
    """Start an election after the election timeout, beginning with a pre-vote round if pre-vote is enabled."""
    if state.config.prevote:
        state.role, state.leader = Role.PRE_CANDIDATE, NOBODY
        _request_votes(state, pre=True, transfer=False)
    else:
        _become_candidate(state, transfer=False)


def _become_candidate(state: State, *, transfer: bool) -> None:
    """Increment the term, vote for this server, and request votes from the other voters."""
    state.role, state.leader = Role.CANDIDATE, NOBODY
    state.set_hard_state(HardState(state.term + 1, state.config.me, state.hard_state.fence))
    _request_votes(state, pre=False, transfer=transfer)


def _request_votes(state: State, *, pre: bool, transfer: bool) -> None:
    """Send RequestVote to the other voters. A pre-vote request names the next term without entering that term."""
    me, memory_log = state.config.me, state.memory_log
    state.reset_election()
    if memory_log.last_index == 0 and state.config.rules.guard_empty_votes and me == state.members.peers[0]:
        # If all logs are empty, a candidate needs every server's vote. The first server therefore retries the election
        # after one heartbeat interval instead of a full election timeout.
        state.election_at = state.now + state.config.heartbeat
    state.votes = {}
    for peer in state.members.peers:
        if peer != me:
            term = state.term + 1 if pre else state.term
            state.send(RequestVote(me, peer, term, memory_log.last_index, memory_log.last_term, pre, transfer))
    count_own_vote(state)


def count_own_vote(state: State) -> None:
    """Count a candidate's own vote once the vote is durable. A pre-candidate's own vote counts immediately."""
    standing = state.role is Role.CANDIDATE and state.hard_state_ticket <= state.outbox.synced
    if (standing or state.role is Role.PRE_CANDIDATE) and state.config.me not in state.votes:
        state.votes[state.config.me] = _may_have_lost_data(state)
        _count(state)


def on_request_vote(state: State, request: RequestVote) -> None:
    """Handle a vote request or a pre-vote request."""
    # A server with an active leader ignores a vote request for a higher term, so a disruptive server cannot depose the
    # leader (thesis, 4.2.3). Vote requests that belong to a leadership transfer are never ignored. The ignored vote
    # request is saved, and `handle_lost_connection` processes it if the leader turns out to be gone.
    if _has_active_leader(state) and not request.transfer and request.term > state.term:
        state.early = request
        return
    # A real vote request with a higher term makes this server a follower in that term, with no vote cast yet. A pre-
    # vote request never changes the voter's term.
    is_new_term = request.term > state.term and not request.pre
    if is_new_term:
        state.follow(request.term, NOBODY)
    granted = _should_grant_vote(state, request)
    if is_new_term and not granted and (soon := state.config.counter_campaign):
        state.election_at = state.now + state.rng.between(soon // 8, soon)
    # Granting a real vote stores the vote and restarts the election timer, whereas granting a pre-vote does neither.
    # The vote response is not sent until the vote is durable.
    if granted and not request.pre:
        if state.hard_state.vote != request.source:
            state.set_hard_state(HardState(state.term, request.source, state.hard_state.fence))
        state.reset_election()
    # Two pre-candidates that support each other would split the real vote, so the one with the greater ID withdraws.
    if granted and state.role is Role.PRE_CANDIDATE and request.pre and request.source < state.config.me:
        state.follow(state.term, NOBODY)
    # A rejection carries this server's term, so that a candidate with a stale term can update its own.
    term = request.term if granted else state.term
    is_doubtful = _may_have_lost_data(state) or (
        must_confirm_term(state) and not (granted and _can_trust_catch_up_vote(state, request))
    )
    state.send(VoteReply(state.config.me, request.source, term, granted, request.pre, is_doubtful))


def _may_have_lost_data(state: State) -> bool:
    """Return whether this server's log is empty, possibly because the server has lost its data."""
    return state.memory_log.last_index == 0 and not state.is_new_group


def _can_trust_catch_up_vote(state: State, request: RequestVote) -> bool:
    """Return whether the vote of a server that is catching up can count without a unanimous election.

    The catch-up target is sufficient only if it came from the latest leader. The incomplete log may not name all
    voters yet, so a vote for that same leader counts only if the election is unanimous.
    """
    term = state.catch_up_target[0]
    return (
        term > 0
        and request.source != state.catch_up_leader
        and is_term_confirmed_by_voters(state, term, request.source)
    )


def _has_active_leader(state: State) -> bool:
    """Return whether this server should ignore vote requests because the group has an active leader."""
    if not state.config.sticky or not state.leader:
        return False
    return state.role is Role.LEADER or state.now < state.heard_at + state.config.election_min


def _should_grant_vote(state: State, request: RequestVote) -> bool:
    """Return whether this server grants the vote or pre-vote (the RequestVote rules in Figure 2 of the paper)."""
    # Reject a candidate whose term is stale (paper, 5.1). Reject every candidate if this server has lost log entries
    # and cannot know which ones.
    if request.term < state.term or not _can_vote(state):
        return False
    # A server votes for at most one candidate per term (paper, 5.2). This server can grant its vote if it has not voted
    # in the current term, or if it has already voted for the same candidate. A pre-vote is not binding, so a server can
    # grant a pre-vote even after it has voted.
    free = request.pre or state.is_vote_available(request.source)
    # The candidate's log must be at least as up to date as this server's log (paper, 5.4.1).
    return free and _at_least_as_good(state, request)


def _can_vote(state: State) -> bool:
    """Return whether this server may vote at all.

    A server that has lost data may vote only after a leader has sent it a commit index to catch up to. The leader's
    commit index covers all committed entries that the server may have lost. The ``follower`` module explains the rules
    for servers that have lost data.

    An initial member that restarted with an empty disk may always take part in a unanimous election. Otherwise, a group
    of two could never replace a leader that stepped down before it had sent its commit index.
    """
    return (
        not state.fenced or state.catch_up_target > (0, 0) or (must_confirm_term(state) and len(state.config.peers) > 0)
    )


def _at_least_as_good(state: State, request: RequestVote) -> bool:
    """Return whether the candidate's log is at least as up to date as this server's log (paper, 5.4.1).

    The log with the higher last term is more up to date. If the last terms are equal, the longer log is more up to
    date. If this server is catching up after a disk loss, the candidate's log must also reach the index that this
    server is catching up to.
    """
    return (request.last_term, request.last_index) >= state.find_required_log_end()


def on_vote_reply(state: State, reply: VoteReply) -> None:
    """Handle the response to a vote request or a pre-vote request."""
    # A granted pre-vote carries the proposed next term, which must not be mistaken for a newer term.
    asked = state.term + 1 if reply.pre and reply.granted else state.term
    if reply.term > asked:
        asks_again = state.config.prevote and state.role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
        state.follow(reply.term, NOBODY)
        # The voter may have rejected the request only because the candidate's term was stale, so run another election
        # with the updated term.
        if asks_again and may_campaign(state):
            campaign(state)
        return
    role = Role.PRE_CANDIDATE if reply.pre else Role.CANDIDATE
    # Count a vote only if it is for the current term and the current phase (pre-vote or real election).
    if reply.granted and reply.term == asked and state.role is role:
        state.votes[reply.source] = reply.empty
        _count(state)


def _count(state: State) -> None:
    """Count the votes, and become candidate (after a pre-vote) or leader if a quorum has granted them.

    With ``guard_empty_votes``, votes from servers with empty logs count only if every voter has granted its vote. The
    candidate does not wait for votes from servers that an operator has permanently removed.
    """
    granted = [peer for peer in state.members.peers if peer in state.votes]
    trusted = [peer for peer in granted if not (state.config.rules.guard_empty_votes and state.votes[peer])]
    awaited = [peer for peer in state.members.peers if peer not in state.votes and peer not in state.members.given_up]
    # A quorum of votes from servers with non-empty logs always wins the election. Votes from servers with empty logs
    # count only after all voters have granted their votes.
    if len(trusted) < state.members.quorum and (awaited or len(granted) < state.members.quorum):
        return
    if state.role is Role.PRE_CANDIDATE:
        _become_candidate(state, transfer=False)
    else:
        lead(state)


def on_timeout_now(state: State, request: TimeoutNow) -> None:
    """Start an election immediately because the leader is transferring leadership to this server.

    The vote requests carry the ``transfer`` flag, so voters respond even though they have an active leader.
    """
    if request.term == state.term and state.role is Role.FOLLOWER and may_campaign(state):
        _become_candidate(state, transfer=True)
