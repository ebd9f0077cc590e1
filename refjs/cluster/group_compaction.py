"""What a group has committed is applied, and when its log has grown long the state takes the log's place.

A replica that finds a part of its state lost, which the others have, does not go on without it, as a lone server does:
that would take it from all of them.  ``recovery.damaged_replicas`` brings it back.
"""

from __future__ import annotations

from typing import final

from refjs.cluster.group import Group
from refjs.cluster.group_bodies import GroupBodies
from refjs.cluster.logs import META, ClusterLogs
from refjs.cluster.replica_health import ReplicaHealth
from refjs.jetstream.api.jetstream import JetStream
from refjs.raft.durable_state import NO_PAST
from refjs.storage.body_store import LostBodyError
from refjs.types.message import LostMessage


@final
class GroupCompaction:
    """Keeps the groups of one server; a log becomes a state after ``entries_max`` entries, or when they are large."""

    def __init__(self, logs: ClusterLogs, entries_max: int) -> None:
        self._logs = logs
        self._entries_max = entries_max

    def follow(self, group: Group, jetstream: JetStream) -> None:
        """Apply what was committed, and shorten a log that has grown long; may raise ``DiskError``.

        Most turns only send or store something: then there is nothing to do here.
        """
        leads = group.raft.leads() and group.state_health is not ReplicaHealth.BROKEN
        has_work = group.has_changes or group.raft.state.snapshot_wanted or group.gives_back()
        if not has_work and leads == group.was_leading:
            return
        group.was_leading = leads
        try:
            self._follow(group, jetstream)
        except LostBodyError as error:
            if not group.has_others():
                raise
            self._logs.note_damage(group, str(error), ReplicaHealth.BROKEN)

    def _follow(self, group: Group, jetstream: JetStream) -> None:
        if group.name == META:
            jetstream.follow_meta()
        elif group.body_store is not None:
            self._follow_with_bodies(group, group.body_store, jetstream)
        if group.dropped or group.health in (ReplicaHealth.BROKEN, ReplicaHealth.HALTED):
            return
        if group.erased:
            self._erase(group, jetstream)
        is_wanted = group.raft.state.snapshot_wanted and group.health is not ReplicaHealth.INCOMPLETE
        if is_wanted or group.is_long(self._entries_max):
            self._shorten(group, jetstream, is_wanted=is_wanted)
        if group.body_store is not None and group.body_store.has_waste():
            self._give_back(group, group.body_store, jetstream)

    def _follow_with_bodies(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        """Apply no entry to something that is lost here: the others come to another result."""
        body_store.is_strict = group.has_others()
        try:
            jetstream.follow_group(group.name)
        finally:
            body_store.is_strict = False

    def _shorten(self, group: Group, jetstream: JetStream, *, is_wanted: bool) -> None:
        """Put the state in the place of the log where that is worth it, or where a follower wants it."""
        size = jetstream.size_of(group.name)
        if is_wanted or (group.is_worth_a_snapshot(size) and not self._postpones(group, jetstream)):
            self._compact(group, jetstream, size)
        if is_wanted and group.body_store is not None:
            self._offer(group, jetstream)

    def _postpones(self, group: Group, jetstream: JetStream) -> bool:
        """Write a part of the state ahead, where others wait meanwhile; tell whether the rest has time."""
        host = jetstream.host_of(group.name)
        if host is None or not host.engine.incremental:
            return False
        return host.is_counting() or (group.body_store is not None and group.body_store.prepare(host.replica))

    def _offer(self, group: Group, jetstream: JetStream) -> None:
        """Let followers have the whole state, unless a part of it is lost here: then another server is to lead."""
        try:
            whole = jetstream.snapshot_of(group.name)
        except LostMessage as error:
            self._logs.note_damage(group, str(error))
            return
        if whole is not None:
            group.raft.offer(whole)
            group.touch()

    def _give_back(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        """Do a part of what frees the disk of removed messages, for which no later entries may come."""
        host, raft = jetstream.host_of(group.name), group.raft
        if host is None or group.health > ReplicaHealth.FENCED:
            body_store.gives_back = False
        elif not body_store.empty_sparse(host.replica) and not body_store.prepare(host.replica):
            raft.compact(raft.state.applied, body_store.save(host.replica), NO_PAST, again=True)
            if not raft.halted:
                body_store.give_back()

    def _erase(self, group: Group, jetstream: JetStream) -> None:
        """Remove erased messages from all files: the body store, the log, and what the log was before."""
        erased, group.erased = group.erased, []
        host, body_store = jetstream.host_of(group.name), group.body_store
        if host is None or body_store is None:
            return
        if body_store.may_have_copies([message.seq for message in erased]):
            group.raft.compact(group.raft.state.applied, body_store.save(host.replica))
        group.raft.state.store.forget_past()
        body_store.erase([message.location for message in erased if message.location])

    def _compact(self, group: Group, jetstream: JetStream, size: int) -> None:
        """Put the state in the place of the log, which followers may read for a while if it is less than the state."""
        host = jetstream.host_of(group.name)
        if group.name == META:
            group.raft.compact(group.raft.state.applied, jetstream.snapshot())
            if not group.raft.halted:
                self._logs.forget_left()
        elif host is not None and group.body_store is not None:
            group.raft.compact(group.raft.state.applied, group.body_store.save(host.replica), size)
            group.body_store.clean()
