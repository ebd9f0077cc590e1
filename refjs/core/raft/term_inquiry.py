"""How a server that may have lost its disk finds out whether its leader is the latest one.

Such a server has forgotten its term, so a former leader that has not stepped down looks like a current leader. If the
server acknowledged that leader's entries, the two could form a majority that lacks the entries of a later term.

The server therefore asks the other voters for their terms, as a replica does in the recovery protocol of Viewstamped
Replication. A majority of the *other* voters overlaps every quorum that the server once belonged to. If none of those
voters has a higher term than the leader, this server cannot have acknowledged the entries of a newer leader.

The question is a pre-vote request for term 0. Every server rejects that request, and the rejection carries its term.
These rules apply only with ``guard_empty_votes``, because plain Raft assumes that disks are never lost.
"""

from refjs.core.raft.durable_state import NOBODY, UNTIL_CAUGHT_UP
from refjs.core.raft.messages import RequestVote
from refjs.core.raft.state import State
from refjs.core.types.units import ServerId


def must_confirm_term(state: State) -> bool:
    """Return whether this server is catching up, and may have forgotten a term."""
    return state.hard_state.fence == UNTIL_CAUGHT_UP and state.config.rules.guard_empty_votes


def note_peer_term(state: State, peer: ServerId, term: int, *, has_lost_data: bool) -> None:
    """Record that ``peer`` was in ``term`` after this server had lost its disk."""
    if must_confirm_term(state) and not _has_reliable_term(state, peer):
        state.reported_terms[peer] = (term, has_lost_data)


def ask_for_terms(state: State) -> None:
    """Ask each voter that has not given a reliable answer yet."""
    for peer in _other_voters(state):
        if not _has_reliable_term(state, peer):
            state.send(RequestVote(state.config.me, peer, 0, 0, 0, pre=True, transfer=False))


def is_term_confirmed_by_voters(state: State, term: int, candidate: ServerId = NOBODY) -> bool:
    """Return whether enough voters have confirmed that this server has promised nothing in a term after ``term``.

    A ``candidate`` needs no confirmation, because its own log has all entries that it committed with this server.
    Answers from servers that have also lost data count only if every voter has answered, as votes do.
    """
    if not must_confirm_term(state) or state.members.lowered:  # With a lowered quorum, the operator has taken the risk.
        return True
    others, reports = _other_voters(state), state.reported_terms
    agreeing = [peer for peer in others if peer == candidate or (peer in reports and reports[peer][0] <= term)]
    reliable = [peer for peer in agreeing if peer == candidate or _has_reliable_term(state, peer)]
    return 2 * len(reliable) > len(others) or len(agreeing) == len(others)


def _other_voters(state: State) -> list[ServerId]:
    return [peer for peer in state.members.peers if peer != state.config.me and peer not in state.members.given_up]


def _has_reliable_term(state: State, peer: ServerId) -> bool:
    return peer in state.reported_terms and not state.reported_terms[peer][1]
