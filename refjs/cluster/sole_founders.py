"""Keeps a server that lost its disk from founding the group of a single-replica stream again (CLU-REC-001).

Such a server replays the metadata from its start. An old assignment can name it as the only member of a group that has
since gained other members. If it elected itself, it would acknowledge messages that the real group never gets, and its
entries would have the same terms and indexes as other entries of that group. It therefore waits for current metadata.
"""

from __future__ import annotations

from typing import Final, final

from refjs.cluster.group import Group
from refjs.replica.metadata_entries import AssignStream
from refjs.types.units import HOUR, SECOND, Nanos

_CONTACT: Final[Nanos] = 10 * SECOND
"""How long to wait for a leader during a move, which the group may have completed without the metadata."""


@final
class _Waiting:
    __slots__ = ("assignment", "group", "since")

    def __init__(self, group: Group, assignment: AssignStream, since: Nanos) -> None:
        self.group = group
        self.assignment = assignment
        self.since = since


@final
class SoleFounders:
    """The groups with an empty log that this server may have to found alone."""

    def __init__(self) -> None:
        self.waiting: dict[str, _Waiting] = {}

    def add(self, group: Group, assignment: AssignStream, now: Nanos) -> None:
        """Postpone the first election of a group until ``release``."""
        self.waiting[group.name] = _Waiting(group, assignment, now)
        self.hold(group, now)

    def hold(self, group: Group, now: Nanos) -> None:
        """Postpone a waiting group's election again, because any Raft message can have reset its timer."""
        if group.name not in self.waiting:
            return
        if group.raft.last_index:  # A leader has made contact, so the log says who the members are.
            del self.waiting[group.name]
        else:
            group.raft.postpone_election(now + HOUR)

    def follow(self, assignment: AssignStream) -> None:
        """Take note of a newer assignment."""
        if assignment.group in self.waiting:
            self.waiting[assignment.group].assignment = assignment

    def release(self, now: Nanos) -> None:
        """Start the elections of the groups that have no other members. The metadata must be current."""
        for name, each in list(self.waiting.items()):
            me, move = each.group.raft.me, each.assignment.move
            is_abandoned = move is not None and move.origin == [me] and now >= each.since + _CONTACT
            if each.group.dropped:
                del self.waiting[name]
            elif is_abandoned or each.assignment.holders() == [me]:
                del self.waiting[name]
                each.group.raft.campaign_now(now)
                each.group.touch()
