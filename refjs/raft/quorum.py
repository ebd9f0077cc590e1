"""Who belongs to a group, and who of them votes: this changes by entries of the log, one voter at a time (thesis 4.1).

A change counts from the moment its entry is in a server's log, committed or not, and is taken back when the entry is.
Because only one voter is more or less, any two majorities before and after have a server in common.  Learners do not
count: a server that joins learns first, so that no commit has to wait for it.
"""

from __future__ import annotations

from typing import final

from refjs.raft.messages import Members, Peers


@final
class Membership:
    """The members at the log's base, and the changes that the log holds."""

    __slots__ = ("_base", "_changes", "given_up", "last_change", "lowered", "now", "peers", "quorum")

    def __init__(self, base: Members) -> None:
        self._base = base
        self._changes: list[tuple[int, Members]] = []
        self.lowered = 0
        """How many voters will do, where an operator gave up the others; else 0."""
        self.given_up: Peers = ()
        """The voters that an operator has removed for good: no election waits for their votes.

        Where the quorum is lowered for lack of them, it is most of the others, however many those become.
        """
        self._follow_changes()

    def _follow_changes(self) -> None:
        """Take the members from the last change that the log holds."""
        self.last_change, self.now = self._changes[-1] if self._changes else (0, self._base)
        """The index of that change, 0 where the log holds none, and the members after it."""
        self.peers = self.now.voters
        """Those that vote."""
        if self.lowered and self.given_up:
            self.lowered = len([peer for peer in self.peers if peer not in self.given_up]) // 2 + 1
        self.quorum = self.lowered or self.majority()
        """How many voters decide: a majority, unless an operator has lowered that."""

    def majority(self) -> int:
        """Return how many voters are more than half of them."""
        return len(self.peers) // 2 + 1

    def lower(self, quorum: int) -> None:
        """Let ``quorum`` voters decide, as long as a majority are more; 0 lets a majority decide again."""
        self.lowered = quorum if quorum < self.majority() else 0
        self.quorum = self.lowered or self.majority()

    def give_up(self, voters: Peers) -> None:
        """Note which voters are gone for good; where none is any more, a majority decides again."""
        if voters != self.given_up:
            self.given_up, self.lowered = voters, self.lowered if voters else 0
            self._follow_changes()
            self.lower(self.lowered)

    def at(self, index: int) -> Members:
        """Return the members after the entry ``index``, which must not be before the base."""
        members = self._base
        for changed, to in self._changes:
            if changed <= index:
                members = to
        return members

    def change(self, index: int, members: Members) -> None:
        """Note that the entry ``index`` makes ``members`` the members."""
        assert index > self.last_change
        self._changes.append((index, members))
        self._follow_changes()
        self.lower(self.lowered)

    def truncate_from(self, index: int) -> None:
        """Take back the changes of ``index`` and all behind it."""
        while self._changes and self._changes[-1][0] >= index:
            del self._changes[-1]
        self._follow_changes()

    def restore(self, members: Members) -> None:
        """Begin anew with ``members``."""
        self._base, self._changes = members, []
        self._follow_changes()
        self.lower(self.lowered)

    def fork(self) -> Membership:
        """Return an independent copy."""
        copy = Membership(self._base)
        copy._changes, copy.lowered, copy.given_up = self._changes.copy(), self.lowered, self.given_up
        copy._follow_changes()
        return copy


def one_voter_apart(before: Members, after: Members) -> bool:
    """Tell whether the step from ``before`` to ``after`` is safe, and one at all: at most one voter more or less."""
    possible = len(after.voters) > 0 and not set(after.voters) & set(after.learners)
    return possible and before != after and len(set(before.voters) ^ set(after.voters)) <= 1
