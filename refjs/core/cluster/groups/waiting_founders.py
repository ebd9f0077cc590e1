"""Keeps servers that lost their disks from founding a stream's Raft group a second time (CLU-REC-001).

A founder is one of the servers on which a stream was created. A founder that has lost its disk replays the metadata log
from the beginning, so it first sees the stream as it was created. The stream may have gained other replicas since then.
If the founders elected a leader among themselves, that leader would acknowledge messages that the real group never
gets. Its entries would also reuse the terms and indexes of the real group's entries. The founders therefore wait until
their metadata is current.

A server does not open a stream's files while JetStream is disabled for the stream's account. If its metadata becomes
current during that time and lists only the founders, the server does not wait when it later opens the stream. It could
otherwise wait forever for replicas that were added in the meantime and have no log either.
"""

from typing import Final, final

from refjs.core.cluster.groups.group import Group
from refjs.core.raft.election_hints import postpone_election
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.types.units import HOUR, SECOND, Nanos

_CONTACT: Final[Nanos] = 10 * SECOND
"""How long to wait for a leader during a move, which the group may have completed without the metadata."""


@final
class _Waiting:
    __slots__ = ("assignment", "election_at", "founders", "group", "since")

    def __init__(self, group: Group, assignment: AssignStream, since: Nanos) -> None:
        self.group = group
        self.assignment = assignment
        self.founders = set(assignment.initial_members)
        self.election_at = group.raft.state.election_at
        self.since = since

    def can_bootstrap_group(self, now: Nanos) -> bool:
        """Return whether no other server can have the group's log."""
        move = self.assignment.move
        if move is not None and self.founders.issuperset(move.origin) and now >= self.since + _CONTACT:
            return True
        return self.founders.issuperset(self.assignment.replica_servers())


@final
class WaitingFounders:
    """The groups that this server founded and whose log is empty, possibly because the server lost its disk."""

    def __init__(self) -> None:
        self.waiting: dict[str, _Waiting] = {}
        self.unopened: dict[str, AssignStream] = {}
        """The latest assignment of each unopened stream that ``allow_founder_elections`` has not seen, by group."""
        self._released: set[str] = set()
        """The groups of the unopened streams whose first election will not be postponed."""

    def record_unopened_stream(self, assignment: AssignStream, *, is_new: bool) -> None:
        """Record the latest assignment of a stream that this server has not opened because JetStream is disabled.

        ``is_new`` means that the stream was created after this server started, so the server cannot have lost its log.
        """
        if is_new:
            self._released.add(assignment.group)
        else:
            self.unopened[assignment.group] = assignment

    def forget_unopened_stream(self, name: str) -> None:
        """Discard what ``record_unopened_stream`` recorded for a group, after its stream has been opened or deleted."""
        self.unopened.pop(name, None)
        self._released.discard(name)

    def add(self, group: Group, assignment: AssignStream, now: Nanos) -> None:
        """Postpone the first election of a group until ``allow_founder_elections``."""
        if group.name not in self._released:
            self.waiting[group.name] = _Waiting(group, assignment, now)
            self.postpone_election(group, now)

    def postpone_election(self, group: Group, now: Nanos) -> None:
        """Postpone a waiting group's election again, because any Raft message can have reset its timer."""
        if group.name not in self.waiting:
            return
        state = group.raft.state
        if group.raft.last_index:  # A leader or a repair has restored entries, which say who the members are.
            del self.waiting[group.name]
            postpone_election(group.raft, min(state.election_at, now + state.election_timeout))
        else:
            postpone_election(group.raft, now + HOUR)

    def update_assignment(self, assignment: AssignStream) -> None:
        """Take note of a newer assignment."""
        if assignment.group in self.waiting:
            self.waiting[assignment.group].assignment = assignment

    def allow_founder_elections(self, now: Nanos) -> None:
        """Allow the elections of the groups that have only their founders. The metadata must be current."""
        for name, assignment in self.unopened.items():
            if set(assignment.initial_members).issuperset(assignment.replica_servers()):
                self._released.add(name)
        self.unopened.clear()
        for name, each in list(self.waiting.items()):
            if each.group.dropped:
                del self.waiting[name]
            elif each.can_bootstrap_group(now):
                del self.waiting[name]
                postpone_election(each.group.raft, max(each.election_at, now))
                each.group.schedule_processing()
