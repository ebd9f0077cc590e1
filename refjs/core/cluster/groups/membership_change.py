"""Changing a Raft group's membership step by step while the group stays available.

A new server joins as a learner and is promoted to voter once it has caught up. After the new servers are promoted,
departing servers are removed one at a time. A leader that must leave the group transfers its leadership first. Each
call to ``reshape`` takes at most one step, so a new leader can resume a membership change where the previous leader
stopped.
"""

from collections.abc import Callable
from enum import StrEnum, unique
from typing import Final, NamedTuple, final

from refjs.core.raft.messages import Members, Peers
from refjs.core.raft.node import Raft
from refjs.core.types.units import Nanos, ServerId

HandOver = Callable[[ServerId], None]

_PAIR: Final = 2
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


class Change(NamedTuple):
    """A revision of a stream's assignment that takes the stream from the servers ``origin`` to ``wanted``."""

    origin: Peers
    wanted: Peers
    revision: int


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
    state = raft.state
    ready = tuple([peer for peer in members.learners if peer not in away and _is_learner_promotable(raft, peer)])
    others = sorted(
        [peer for peer in members.voters if peer != raft.me], key=lambda peer: state.progress[peer].heard_at
    )
    after = next_membership_step(members, wanted, ready, tuple(others), is_alone=state.members.lowered == 1)
    if after is None:
        return _transfer_leadership(raft, wanted, now, hand_over)
    if after != members:
        raft.change_peers(after.voters, after.learners)
    for peer in sorted(set(members.voters) ^ set(after.voters)):
        return MembershipProgress(Stage.MEMBERSHIP, f"{'adding' if peer in after.voters else 'removing'} peer {peer}")
    return MembershipProgress(Stage.CATCHUP, "waiting for peer to catch up before adding it")


def next_membership_step(
    members: Members, wanted: Peers, ready: Peers, others: Peers, *, is_alone: bool
) -> Members | None:
    """Return the next membership on the way to ``wanted``, or None if the leader is the last voter that must leave.

    ``ready`` lists the learners that have caught up. ``others`` lists the other voters with the least responsive one
    first. That one is removed first, so that the remaining voters can commit the next step. A leader whose quorum has
    been lowered to itself removes a departing partner before anything else.
    """
    joining = tuple([peer for peer in wanted if peer not in members.voters])
    leaving = [peer for peer in others if peer not in wanted]
    is_urgent = is_alone and len(others) == len(leaving) == 1 and not members.learners
    if set(members.learners) != set(joining) and not is_urgent:
        return Members(members.voters, joining)
    if joining and not is_urgent:
        promoted = [peer for peer in joining if peer in ready][:1]
        learners = tuple([peer for peer in members.learners if peer not in promoted])
        return Members(tuple(sorted([*members.voters, *promoted])), learners)
    return Members(tuple([peer for peer in members.voters if peer != leaving[0]])) if leaving else None


def can_continue_as_sole_voter(members: Members, me: ServerId, change: Change, *, settled: int, adopted: int) -> bool:
    """Return whether one of two voters may continue without the other, which ``change`` removes.

    Every committed entry is on both voters, so the other one cannot have formed a quorum without this server, unless an
    earlier step allowed it. That is ruled out if the change is the first since the ``settled`` revision, this server's
    log has ``adopted`` no later revision, and there is no learner that the other voter could have promoted. The two
    must be the voters from before the change, because a membership on the way may never have been committed.
    """
    staying = [peer for peer in members.voters if peer in change.wanted]
    is_pair = len(members.voters) == _PAIR and not members.learners and set(members.voters) == set(change.origin)
    return is_pair and staying == [me] and 0 < settled == change.revision - 1 and 0 < adopted <= change.revision


def _is_learner_promotable(raft: Raft, peer: ServerId) -> bool:
    """Return whether a learner may be promoted. One that is recovering from data loss could block elections."""
    progress = raft.state.progress.get(peer)
    if progress is None or progress.fenced:
        return False
    return progress.match > 0 and raft.commit - progress.match <= CAUGHT_UP


def _transfer_leadership(raft: Raft, wanted: Peers, now: Nanos, hand_over: HandOver | None) -> MembershipProgress:
    progress = raft.state.progress
    last = max(progress[peer].match for peer in wanted)
    successors = [peer for peer in wanted if progress[peer].match == last]
    # Choose a different successor on each attempt, because a leadership transfer to one server may keep failing.
    turn = now // raft.state.config.transfer_timeout
    successor = successors[turn % len(successors)]
    if hand_over is None:
        raft.transfer_leadership(successor, now)
    else:
        hand_over(successor)
    return MembershipProgress(Stage.TRANSFER, f"transferring leadership to {successor}")
