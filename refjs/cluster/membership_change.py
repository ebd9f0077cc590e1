"""How a group comes from the members it has to those that it shall have, while it goes on working.

Who joins learns first, and votes once it has caught up; then who leaves goes, one at a time; a leader that is to leave
hands over before.  Each call takes at most one step, and a new leader goes on where the last one stood.
"""

from __future__ import annotations

from enum import StrEnum, unique
from typing import Final, final

from refjs.raft.messages import Members, Peers
from refjs.raft.node import Raft
from refjs.types.units import Nanos, ServerId

CAUGHT_UP: Final = 64
"""A learner that lacks no more entries than this may vote: the group would soon wait for it no longer."""


@unique
class Stage(StrEnum):
    """What a change of members waits for, as STREAM.INFO names it (CLU-INF-003)."""

    CATCHUP = "catchup"
    MEMBERSHIP = "membership"
    TRANSFER = "transfer"
    META = "meta"


@final
class MembershipProgress:
    """Where a change of members stands, in words for an operator."""

    __slots__ = ("description", "stage")

    def __init__(self, stage: Stage, description: str) -> None:
        self.stage = stage
        self.description = description


def reshape(raft: Raft, wanted: Peers, now: Nanos, *, away: Peers = ()) -> MembershipProgress:
    """Take the next step of a group that this server leads; ``META`` tells that its members are those ``wanted``.

    Learners that are ``away`` get no vote for now.
    """
    members = raft.members
    if raft.state.members.last_change > raft.commit:
        return MembershipProgress(Stage.MEMBERSHIP, "waiting for quorum to change membership")
    if (members.voters, members.learners) == (wanted, ()):
        return MembershipProgress(Stage.META, "waiting for peer set to settle")
    joining = tuple(peer for peer in wanted if peer not in members.voters)
    if set(members.learners) != set(joining):
        raft.change_peers(members.voters, joining)
        return MembershipProgress(Stage.CATCHUP, "waiting for peer to catch up before adding it")
    if joining:
        return _promote(raft, members, joining, away)
    return _dismiss(raft, members, wanted, now)


def _promote(raft: Raft, members: Members, joining: Peers, away: Peers) -> MembershipProgress:
    """Let a learner vote that has caught up, and is sure of what it may vote for: else the group might be stuck."""
    for peer in joining:
        if peer not in away and _has_caught_up(raft, peer):
            rest = tuple(each for each in joining if each != peer)
            raft.change_peers((*members.voters, peer), rest)
            return MembershipProgress(Stage.MEMBERSHIP, f"adding peer {peer}")
    return MembershipProgress(Stage.CATCHUP, "waiting for peer to catch up before adding it")


def _has_caught_up(raft: Raft, peer: ServerId) -> bool:
    progress = raft.state.progress.get(peer)
    if progress is None or progress.fenced:
        return False
    return progress.match > 0 and raft.commit - progress.match <= CAUGHT_UP


def _dismiss(raft: Raft, members: Members, wanted: Peers, now: Nanos) -> MembershipProgress:
    """Let a member go that is not wanted any more: others first, and this server by handing over."""
    progress = raft.state.progress
    leaving = [peer for peer in members.voters if peer not in wanted and peer != raft.me]
    if leaving:  # who is away first: those that are left must be able to agree on the next step
        gone = min(leaving, key=lambda peer: progress[peer].heard_at)
        raft.change_peers(tuple(each for each in members.voters if each != gone))
        return MembershipProgress(Stage.MEMBERSHIP, f"removing peer {gone}")
    last = max(progress[peer].match for peer in wanted)
    successors = [peer for peer in wanted if progress[peer].match == last]
    turn = now // raft.state.config.transfer_timeout  # each has its own, for one may not take over
    successor = successors[turn % len(successors)]
    raft.transfer(successor, now)
    return MembershipProgress(Stage.TRANSFER, f"transferring leadership to {successor}")
