"""Applying a group's committed entries, and compacting the group's log once it is long.

If a standalone server's disk loses messages, the server continues without them. A replica must not continue without
lost messages, because the loss would then spread to the other replicas. The policy in ``recovery.damaged_replicas``
restores a replica's lost messages from another replica.
"""

from __future__ import annotations

from typing import final

from refjs.cluster.full_disk import may_compact, outgrows_disk, reclaim_space, watch_space
from refjs.cluster.group import Group
from refjs.cluster.group_bodies import GroupBodies
from refjs.cluster.logs import META, ClusterLogs
from refjs.cluster.replica_health import ReplicaHealth
from refjs.jetstream.api.jetstream import JetStream
from refjs.raft.durable_state import NO_PAST
from refjs.replica.replica import Replica
from refjs.storage.body_store import LostBodyError
from refjs.types.message import LostMessage


@final
class GroupCompaction:
    """Applies and compacts the logs of one server's groups.

    A log is considered for compaction once it has ``entries_max`` entries or has grown large.
    """

    def __init__(self, logs: ClusterLogs, entries_max: int) -> None:
        self._logs = logs
        self._entries_max = entries_max

    def follow(self, group: Group, jetstream: JetStream) -> None:
        """Apply the committed entries and compact the log if it is long. May raise ``DiskError``.

        This method returns immediately if the group has nothing to apply or compact, which is the common case.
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
        disk = self._logs.disk
        is_low = watch_space(disk, group, jetstream)
        if group.erased:
            self._erase(group, jetstream)
        is_wanted = group.raft.state.snapshot_wanted and group.health is not ReplicaHealth.INCOMPLETE
        if is_wanted or (group.is_long(self._entries_max) and may_compact(disk, group)):
            self._shorten(group, jetstream, is_wanted=is_wanted)
        elif outgrows_disk(disk, group):
            self._compact(group, jetstream, jetstream.size_of(group.name))
        if is_low:
            reclaim_space(disk, group, jetstream, _checkpoint)
            return
        if group.body_store is not None and group.body_store.has_waste():
            self._give_back(group, group.body_store, jetstream)
        if group.body_store is not None and not group.raft.halted:
            self._compress(group, group.body_store, jetstream)

    def _compress(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        host = jetstream.host_of(group.name)
        if host is None:
            body_store.is_busy = False
        else:
            body_store.compress(host.replica)

    def _follow_with_bodies(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        """Apply the committed entries, and raise an error if an entry needs a message that the disk has lost.

        If one replica applied an entry without a message that the other replicas have, the replicas would diverge.
        """
        body_store.is_strict = group.has_others()
        try:
            jetstream.follow_group(group.name)
        finally:
            body_store.is_strict = False

    def _shorten(self, group: Group, jetstream: JetStream, *, is_wanted: bool) -> None:
        """Compact the log if compaction is worthwhile or if a follower needs a snapshot."""
        size = jetstream.size_of(group.name)
        if is_wanted or (group.is_worth_a_snapshot(size) and not self._postpones(group, jetstream)):
            self._compact(group, jetstream, size)
        if is_wanted and group.body_store is not None:
            self._offer(group, jetstream)

    def _postpones(self, group: Group, jetstream: JetStream) -> bool:
        """Return whether to postpone compaction because the snapshot is still being prepared incrementally.

        Each call can do one step of preparing the snapshot.
        """
        host = jetstream.host_of(group.name)
        if host is None or not host.engine.incremental:
            return False
        return host.is_counting() or (group.body_store is not None and group.body_store.prepare(host.replica))

    def _offer(self, group: Group, jetstream: JetStream) -> None:
        """Offer a full snapshot to followers, or mark this replica as damaged if its disk has lost a message."""
        try:
            whole = jetstream.snapshot_of(group.name)
        except LostMessage as error:
            self._logs.note_damage(group, str(error))
            return
        if whole is not None:
            group.raft.offer(whole)
            group.touch()

    def _give_back(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        """Do one step of reclaiming the disk space of removed messages, without waiting for new log entries."""
        host = jetstream.host_of(group.name)
        if host is None or group.health > ReplicaHealth.FENCED:
            body_store.gives_back = False
        elif not body_store.empty_sparse(host.replica) and not body_store.prepare(host.replica):
            _checkpoint(group, body_store, host.replica, NO_PAST)
            if not group.raft.halted:
                body_store.give_back()

    def _erase(self, group: Group, jetstream: JetStream) -> None:
        """Erase securely deleted messages from the body store, the log and the retained compacted entries."""
        erased, group.erased = group.erased, []
        host, body_store = jetstream.host_of(group.name), group.body_store
        if host is None or body_store is None:
            return
        locations = [abs(message.location) for message in erased if message.location]
        body_store.move_neighbours(host.replica, locations)
        # The old checkpoint still refers to the erased messages, so it would look damaged to whatever reads it next.
        _checkpoint(group, body_store, host.replica, NO_PAST)
        if not group.raft.halted:
            group.raft.state.store.forget_past()
            body_store.erase(locations)

    def _compact(self, group: Group, jetstream: JetStream, size: int) -> None:
        """Replace the applied log entries with a snapshot.

        For lagging followers, a stream keeps compacted entries on disk, up to a total of ``size`` bytes.
        """
        host = jetstream.host_of(group.name)
        if group.name == META:
            group.raft.compact(group.raft.state.applied, jetstream.snapshot())
            if not group.raft.halted:
                self._logs.meta_compacted_at = self._logs.now
                self._logs.forget_left()
        elif host is not None and group.body_store is not None:
            # A log that starts with a full snapshot would keep a second copy of every message.
            is_copy = group.body_store.is_unused and group.has_others()
            _checkpoint(group, group.body_store, host.replica, NO_PAST if is_copy else size)
            if not group.raft.halted:
                group.body_store.clean()


def _checkpoint(group: Group, body_store: GroupBodies, replica: Replica, past_max: int) -> None:
    """Replace the applied entries of a stream's log with an index snapshot."""
    raft = group.raft
    raft.compact(raft.state.applied, body_store.save(replica, raft.state.applied), past_max, again=True)
    if not raft.halted:
        body_store.compacted()
