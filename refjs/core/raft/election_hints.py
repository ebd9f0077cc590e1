"""Hints with which the application makes an election start earlier or later, such as the loss of a connection.

Raft is safe and elects a leader without these hints. They shorten the time for which a group has no leader.
"""

from refjs.core.raft.durable_state import NOBODY
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.units import Nanos, ServerId


def handle_lost_connection(raft: Raft, peer: ServerId, now: Nanos) -> None:
    """Handle the loss of the connection to ``peer``. If ``peer`` was the leader, schedule an early election.

    Another server may have detected the leader's failure first and already requested this server's vote. If this
    server ignored a vote request because the leader still seemed active, it processes that request now.
    """
    state = raft.state
    if state.leader == peer and state.role is Role.FOLLOWER:
        state.now, state.leader = now, NOBODY
        state.election_at = now + _rank_in_campaign_order(raft, peer) * state.config.heartbeat // 8
        early, state.early = state.early, None
        if early is not None:
            raft.step(early, now)


def handle_new_connection(raft: Raft, peer: ServerId, turn: int, now: Nanos) -> None:
    """Handle a new connection to ``peer``. A leader schedules a heartbeat, and others look for a leader."""
    state = raft.state
    if state.role is not Role.LEADER:
        campaign_soon(raft, turn, now)
    elif peer in state.progress:
        state.heartbeat_at = now


def campaign_soon(raft: Raft, turn: int, now: Nanos) -> None:
    """Shorten the election timeout of a server that knows no leader to little more than a heartbeat interval.

    A pre-vote cannot depose a leader, so an early attempt is harmless. Servers with different values of ``turn``
    campaign at different times.
    """
    state, config = raft.state, raft.state.config
    if config.prevote and config.sticky and not state.leader and state.memory_log.last_index:
        state.election_at = min(state.election_at, now + config.heartbeat * (5 + turn) // 4)


def campaign_now(raft: Raft, now: Nanos) -> None:
    """Schedule an election at ``now``, because this server was chosen as the first leader of a new group."""
    raft.state.election_at = now


def postpone_election(raft: Raft, until: Nanos) -> None:
    """Start no election before ``until``, unless a message resets the election timer."""
    raft.state.election_at = until


def step_down(raft: Raft, now: Nanos) -> None:
    """Step down as leader so that the group can elect a new leader."""
    raft.state.now = now
    if raft.state.role is Role.LEADER:
        raft.state.follow(raft.state.term, NOBODY)


def _rank_in_campaign_order(raft: Raft, peer: ServerId) -> int:
    """Return this server's position in the order in which followers campaign after losing the leader ``peer``.

    Staggering the elections avoids split votes.
    """
    order = sorted({*raft.peers, peer, raft.me})
    return (order.index(raft.me) - order.index(peer) - 1) % len(order)
