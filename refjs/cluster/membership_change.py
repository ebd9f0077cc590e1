"""Changing a Raft group's membership step by step while the group stays available.

A new server joins as a learner and is promoted to voter once it has caught up. After the new servers are promoted,
departing servers are removed one at a time. A leader that must leave the group transfers its leadership first. Each
call to ``reshape`` takes at most one step, so a new leader can resume a membership change where the previous leader
stopped.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum, unique
from typing import Final, TypeAlias, final

from refjs.raft.messages import Members, Peers
from refjs.raft.node import Raft
from refjs.types.units import Nanos, ServerId

HandOver: TypeAlias = Callable[[ServerId], None]

CAUGHT_UP: Final = 64
"""The maximum number of entries by which a learner may lag when it is promoted to voter.

A new voter that lags by only a few entries delays commits only briefly.
"""


@unique
class Stage(StrEnum):
    """The stage of a membership change, as reported by STREAM.INFO (CLU-INF-003)."""

    CATCHUP = "catchup"
    MEMBERSHIP = "membership"
    TRANSFER = "transfer"
    META = "meta"


@final
class MembershipProgress:
    """The stage of a membership change, with a description for the operator."""

    __slots__ = ("description", "stage")

    def __init__(self, stage: Stage, description: str) -> None:
        self.stage = stage
        self.description = description


def reshape(
    raft: Raft, wanted: Peers, now: Nanos, *, away: Peers = (), hand_over: HandOver | None = None
) -> MembershipProgress:
    """Take the next step of a membership change in a group that this server leads.

    Once the group has exactly the ``wanted`` members, this function reports the stage ``META``. Learners listed in
    ``away`` are not promoted to voters yet. If this server must leave the group, it calls ``hand_over`` with its
    successor, or starts a Raft leadership transfer itself if ``hand_over`` is None.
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
    return _dismiss(raft, members, wanted, now, hand_over)


def _promote(raft: Raft, members: Members, joining: Peers, away: Peers) -> MembershipProgress:
    """Promote a learner that has caught up and is allowed to vote.

    Promoting a learner that is still recovering from data loss could block elections, because that server cannot vote.
    """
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


def _dismiss(raft: Raft, members: Members, wanted: Peers, now: Nanos, hand_over: HandOver | None) -> MembershipProgress:
    """Remove one departing voter, or transfer leadership if the leader is the last voter that must leave."""
    progress = raft.state.progress
    leaving = [peer for peer in members.voters if peer not in wanted and peer != raft.me]
    if leaving:  # Remove the least responsive voter first, so that the remaining voters can commit the next step.
        gone = min(leaving, key=lambda peer: progress[peer].heard_at)
        raft.change_peers(tuple(each for each in members.voters if each != gone))
        return MembershipProgress(Stage.MEMBERSHIP, f"removing peer {gone}")
    last = max(progress[peer].match for peer in wanted)
    successors = [peer for peer in wanted if progress[peer].match == last]
    # Choose a different successor on each attempt, because a leadership transfer to one server may keep failing.
    turn = now // raft.state.config.transfer_timeout
    successor = successors[turn % len(successors)]
    if hand_over is None:
        raft.transfer(successor, now)
    else:
        hand_over(successor)
    return MembershipProgress(Stage.TRANSFER, f"transferring leadership to {successor}")
