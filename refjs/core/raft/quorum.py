"""Group membership, which changes through log entries, one voter at a time (Raft thesis, section 4.1).

A membership change takes effect on a server as soon as the entry is in that server's log, even before it commits. If a
membership entry is truncated from the log, the server reverts to the previous membership. Each change adds or removes
at most one voter, so any majority of the old membership overlaps any majority of the new membership. Learners do not
count toward a quorum. A new server joins as a learner so that commits do not have to wait for it to catch up.
"""

from typing import final

from refjs.core.raft.messages import Members, Peers


@final
class Membership:
    """A Raft group's membership as of the last snapshot, plus the membership changes in later log entries."""

    __slots__ = ("_base", "_changes", "given_up", "last_change", "lowered", "now", "peers", "quorum")

    def __init__(self, base: Members) -> None:
        self._base = base
        self._changes: list[tuple[int, Members]] = []
        self.lowered = 0
        """The reduced quorum size after an operator declared voters permanently lost, or 0 for a normal majority."""
        self.given_up: Peers = ()
        """The voters that an operator has permanently removed. Elections do not wait for votes from removed voters.

        If the quorum was lowered because of removed voters, the quorum is a majority of the remaining voters. The
        lowered quorum is recomputed whenever the membership changes.
        """
        self._recompute_membership()

    def _recompute_membership(self) -> None:
        """Recompute the current membership and quorum from the last membership change in the log."""
        self.last_change, self.now = self._changes[-1] if self._changes else (0, self._base)
        """The index of the last membership change in the log (0 if there is none), and the current membership."""
        self.peers = self.now.voters
        """The current voting members."""
        if self.lowered and self.given_up:
            self.lowered = len([peer for peer in self.peers if peer not in self.given_up]) // 2 + 1
        self.quorum = self.lowered or self.majority()
        """The number of voters that form a quorum, which is a majority unless an operator has lowered it."""

    def majority(self) -> int:
        """Return the number of voters that form a majority."""
        return len(self.peers) // 2 + 1

    def set_lowered_quorum(self, quorum: int) -> None:
        """Set the quorum size to ``quorum`` if that is less than a majority. A value of 0 restores the majority."""
        self.lowered = quorum if quorum < self.majority() else 0
        self.quorum = self.lowered or self.majority()

    def record_removed_voters(self, voters: Peers) -> None:
        """Record which voters are permanently removed.

        The quorum reverts to a normal majority when the list of removed voters becomes empty.
        """
        if voters != self.given_up:
            self.given_up, self.lowered = voters, self.lowered if voters else 0
            self._recompute_membership()
            self.set_lowered_quorum(self.lowered)

    def members_at_index(self, index: int) -> Members:
        """Return the membership as of the entry at ``index``, which must not precede the log's base index."""
        members = self._base
        for changed, to in self._changes:
            if changed <= index:
                members = to
        return members

    def record_change(self, index: int, members: Members) -> None:
        """Record that the entry at ``index`` changes the membership to ``members``."""
        assert index > self.last_change
        self._changes.append((index, members))
        self._recompute_membership()
        self.set_lowered_quorum(self.lowered)

    def truncate_from(self, index: int) -> None:
        """Revert the membership changes at ``index`` and later."""
        while self._changes and self._changes[-1][0] >= index:
            del self._changes[-1]
        self._recompute_membership()

    def restore(self, members: Members) -> None:
        """Reset the membership to ``members`` and discard all recorded changes."""
        self._base, self._changes = members, []
        self._recompute_membership()
        self.set_lowered_quorum(self.lowered)

    def fork(self) -> Membership:
        """Return an independent copy of the membership."""
        copy = Membership(self._base)
        copy._changes, copy.lowered, copy.given_up = self._changes.copy(), self.lowered, self.given_up
        copy._recompute_membership()
        return copy


def is_single_voter_change(before: Members, after: Members) -> bool:
    """Return whether ``after`` is a valid new membership that adds or removes at most one voter."""
    possible = len(after.voters) > 0 and not set(after.voters) & set(after.learners)
    return possible and before != after and len(set(before.voters) ^ set(after.voters)) <= 1
