"""Applying a group's committed entries, and compacting the group's log once it is long.

If a standalone server's disk loses messages, the server continues without them. A replica must not continue without
lost messages, because the loss would then spread to the other replicas. The policies in ``cluster.recovery`` restore a
replica's lost messages from the other replicas.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from refjs.core.cluster.disks import snapshot_download
from refjs.core.cluster.disks.full_disk import (
    attach_reclaimer_if_needed,
    can_compact_early,
    has_room_for_secure_delete,
    has_room_to_compact,
    reclaim_and_compress_step,
)
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.cluster.groups.logs import META, ClusterLogs
from refjs.core.cluster.groups.memory_streams import MemoryStreamFiles
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.recovery import damaged_logs, message_repair
from refjs.core.cluster.recovery.salvage import salvage_broken_leader
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.durable_state import NO_PAST
from refjs.core.storage.body_store import DamagedPage, LostBodyError
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import Unreadable
from refjs.core.types.log_line import Level
from refjs.core.types.steps import Steps

_SHUTDOWN_MAX: Final = 400
"""The number of streams that get a snapshot at shutdown. Each snapshot waits for about five fsyncs."""


@final
class GroupCompaction:
    """Applies and compacts the logs of one server's groups.

    A log is considered for compaction once it has ``entries_max`` entries or has grown large.
    """

    def __init__(self, logs: ClusterLogs, entries_max: int) -> None:
        self._logs = logs
        self._entries_max = entries_max

    def apply_and_compact(self, group: Group, jetstream: JetStream) -> None:
        """Apply the committed entries and compact the log if it is long. May raise ``DiskError``.

        This method returns immediately if the group has nothing to apply or compact, which is the common case.
        """
        leads = group.raft.leads() and group.state_health is not ReplicaHealth.BROKEN
        has_work = (
            group.has_changes or group.raft.state.snapshot_wanted or group.work.is_due or group.has_reclaimable_space()
        )
        if not has_work and not group.work.is_compaction_due and leads == group.was_leading:
            return
        group.was_leading = leads
        try:
            self._apply_entries_and_run_maintenance(group, jetstream)
        except (LostBodyError, DamagedPage) as error:
            self._logs.mark_damaged(group, str(error), ReplicaHealth.BROKEN)

    def compact_at_shutdown(self, jetstream: JetStream) -> None:
        """Spare the next start a replay, first for the streams without another replica. May raise ``DiskError``."""
        logs = self._logs
        due = [group for group in logs.groups.values() if group.can_checkpoint()]
        for group in sorted(due, key=_rank_for_shutdown)[:_SHUTDOWN_MAX]:
            logs.disk.refresh_free_space()
            is_applied = not group.committed and group.snapshot is None and group.raft.state.restoring is None
            if is_applied and not group.is_paused and not logs.disk.is_low:
                with suppress(LostBodyError, Unreadable):  # The next start repairs the index, or replays the log.
                    self._compact_log(group, jetstream, jetstream.stream_size_bytes(group.name))

    def _apply_entries_and_run_maintenance(self, group: Group, jetstream: JetStream) -> None:
        if group.name == META:
            jetstream.apply_committed_metadata()
        elif group.body_store is not None:
            self._apply_and_check_lost_bodies(group, group.body_store, jetstream)
        if group.dropped or group.raft.halted or group.is_paused:
            return
        if group.memory_files is not None:
            _keep_single_replica_in_memory(group, group.memory_files, jetstream)
        disk, bodies, is_low = self._logs.disk, group.body_store, False
        if bodies is not None and (disk.is_low or bodies.reclaimer is not None):
            is_low = attach_reclaimer_if_needed(disk, group, bodies, jetstream)
        if (group.erased and group.state_health is not ReplicaHealth.BROKEN) or self._can_resume_erasure(group):
            self._erase_deleted_messages(group, jetstream)
        self._transfer_and_maintain(group, jetstream, is_low=is_low)

    def _transfer_and_maintain(self, group: Group, jetstream: JetStream, *, is_low: bool) -> None:
        if group.is_paused:
            return
        if group.work.is_due:
            self._run_transfers_and_repairs(group, jetstream)
        if _can_maintain_files(group):
            self._run_storage_maintenance(group, jetstream, is_low=is_low)

    def _can_resume_erasure(self, group: Group) -> bool:
        bodies = group.body_store
        if bodies is None or not bodies.segments.usage.is_erasing:
            return False
        return bodies.room_awaited <= self._logs.disk.free_bytes_including_reserve and _can_maintain_files(group)

    def _run_storage_maintenance(self, group: Group, jetstream: JetStream, *, is_low: bool) -> None:
        """Offer a snapshot, compact, reclaim disk space and compress, as far as each is due."""
        disk, bodies = self._logs.disk, group.body_store
        if bodies is not None and bodies.has_obsolete_files:
            bodies.remove_obsolete_files()
        if group.raft.state.snapshot_wanted:
            self._offer_snapshot(group, jetstream)
        # The log must have been replayed, because a compaction forgets which groups this server has left.
        if group.work.is_compaction_due and group.raft.state.applied >= group.index_at_start and not disk.is_low:
            group.work.is_compaction_due = False
            self._compact_log(group, jetstream, 0)
        if group.exceeds_compaction_threshold(self._entries_max) and has_room_to_compact(disk, group):
            self._compact_if_worthwhile(group, jetstream)
        elif (size := group.raft.state.store.entries_size) >= disk.file_max and can_compact_early(disk, group, size):
            # A small disk could not copy a larger file.
            self._compact_log(group, jetstream, jetstream.stream_size_bytes(group.name))
        if group.is_paused:
            return
        if is_low:
            reclaim_and_compress_step(disk, group, jetstream)
            return
        if group.body_store is not None and group.body_store.has_reclaimable_space():
            self._reclaim_disk_space(group, group.body_store, jetstream)
        if group.body_store is not None and not group.raft.halted:
            self._compress_bodies(group, group.body_store, jetstream)

    def _run_transfers_and_repairs(self, group: Group, jetstream: JetStream) -> None:
        """Handle the notes from other replicas, and continue the snapshot transfers and repairs."""
        logs, work, host = self._logs, group.work, jetstream.local_replica_for_group(group.name)
        notes, work.notes, work.is_due, work.has_more = work.notes, [], False, False
        if host is None:
            return
        for note in notes:
            if group.raft.state.restoring is None and not group.raft.halted:
                with suppress(CorruptData):  # The sender repeats its request, as if the note had been lost.
                    _dispatch_replica_note(logs, group, host, note)
        if group.raft.state.restoring is not None or group.raft.halted:
            return
        if work.sources:
            snapshot_download.drop_unused_snapshots(group, logs.now)
            snapshot_download.send_snapshot_parts(logs, group, host)
        snapshot_download.start_or_retry_download(logs, group, host)
        if group.state_health is ReplicaHealth.BROKEN and not group.has_other_voters():
            work.is_due = True
            if group.raft.leads():
                salvage_broken_leader(logs, group, host)
        if group.state_health is ReplicaHealth.INCOMPLETE and work.download is None:
            message_repair.continue_repair(logs, group, host)

    def _compress_bodies(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        host = jetstream.local_replica_for_group(group.name)
        if host is None:
            body_store.is_busy = False
        else:
            body_store.compress_segments_step(host.replica)

    def _apply_and_check_lost_bodies(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        """Apply the committed entries, and raise an error if an entry needs a message that the disk has lost.

        If one replica applied an entry without a message that the other replicas have, the replicas would diverge.
        A single replica would diverge from its own past if it is replaying the entry after a restart.
        """
        body_store.is_shared = group.has_other_voters()
        first = group.applying if group.is_paused else group.committed[0].index if group.committed else 0
        is_replay = 0 < first <= group.work.replayed_to
        body_store.is_strict = body_store.is_shared or is_replay
        if group.work.download is not None or group.work.sources:
            _abort_snapshot_transfers(group)
        try:
            jetstream.apply_committed_for_stream(group.name)
        finally:
            body_store.is_strict = False

    def _compact_if_worthwhile(self, group: Group, jetstream: JetStream) -> None:
        """Compact the log if compaction is worthwhile."""
        size = jetstream.stream_size_bytes(group.name)
        is_worthwhile = group.is_worth_a_snapshot(size) and not group.has_long_unapplied_tail()
        if is_worthwhile and not self._advance_snapshot_preparation(group, jetstream):
            self._compact_log(group, jetstream, size)

    def _advance_snapshot_preparation(self, group: Group, jetstream: JetStream) -> bool:
        """Return whether to postpone compaction because the snapshot is still being prepared incrementally.

        Each call can do one step of preparing the snapshot.
        """
        host = jetstream.local_replica_for_group(group.name)
        return host is not None and group.body_store is not None and _prepare_snapshot(group.body_store, host)

    def _offer_snapshot(self, group: Group, jetstream: JetStream) -> None:
        """Provide a snapshot for the followers that need one."""
        host = jetstream.local_replica_for_group(group.name)
        if host is not None:
            snapshot_download.announce_snapshot(self._logs, group, host)
        elif group.health is not ReplicaHealth.INCOMPLETE:
            self._compact_log(group, jetstream, jetstream.stream_size_bytes(group.name))

    def _reclaim_disk_space(self, group: Group, body_store: GroupBodies, jetstream: JetStream) -> None:
        """Do one step of reclaiming the disk space of removed messages, without waiting for new log entries."""
        host = jetstream.local_replica_for_group(group.name)
        if host is None or group.health > ReplicaHealth.FENCED:
            body_store.gives_back = False
        elif not body_store.drain_sparse_segment(host.replica) and not _prepare_snapshot(body_store, host):
            group.compact_to_index_snapshot(host.replica, NO_PAST)
            body_store.give_back()

    def _erase_deleted_messages(self, group: Group, jetstream: JetStream) -> None:
        """Erase securely deleted messages from the body store, the log and the retained compacted entries.

        If the disk is too full, the erasure is postponed. A leader that must reply to the request never postpones it.
        """
        erased, group.erased = group.erased, []
        replies, group.erasure_replies = group.erasure_replies, []
        host, body_store = jetstream.local_replica_for_group(group.name), group.body_store
        if host is None or body_store is None:
            return
        store = host.replica.stream.store
        body_store.mark_for_erasure(erased)
        if not replies and not has_room_for_secure_delete(self._logs.disk, group, store):
            if erased:
                text = "the disk is too full for a secure delete, so the message stays on the disk until space is freed"
                self._logs.queue_group_log_line(group, Level.WARN, text)
            return
        # Like an entry, the erasure must not continue after a snapshot from the leader has replaced the files.
        host.pause.apply(self._erase_stray_records(group, host, replies))

    def _erase_stray_records(self, group: Group, host: StreamHost, replies: list[Callable[[], None]]) -> Steps[None]:
        body_store, store = group.stream_body_store, host.replica.stream.store
        snapshot_download.drop_unused_snapshots(group)
        yield from body_store.move_messages_before_erase(store)
        yield from host.pause.encode_ahead()
        group.compact_to_index_snapshot(host.replica, NO_PAST)
        yield from body_store.finish_secure_erase(store)
        self._logs.fetch_missing_bodies(group, host.replica)
        for reply in replies:
            reply()

    def _compact_log(self, group: Group, jetstream: JetStream, size: int) -> None:
        """Replace the applied log entries with a snapshot.

        For lagging followers, a stream keeps compacted entries on disk, up to a total of ``size`` bytes.
        """
        host = jetstream.local_replica_for_group(group.name)
        if group.name == META:
            group.raft.compact(group.raft.state.applied, jetstream.snapshot())
            if not group.raft.halted:
                self._logs.meta_compacted_at = self._logs.now
                self._logs.delete_left_group_markers()
        elif host is not None and group.body_store is not None:
            group.compact_to_index_snapshot(host.replica, size)


def _can_maintain_files(group: Group) -> bool:
    """Return whether the files belong to an intact replica. They do not while a snapshot is fetched or restored."""
    is_replaced = group.work.download is not None or group.raft.state.restoring is not None
    return not is_replaced and group.health < ReplicaHealth.BROKEN


def _prepare_snapshot(body_store: GroupBodies, host: StreamHost) -> bool:
    """Do a step of preparing a snapshot, and return whether the snapshot must wait for further steps."""
    if host.replica.encoded is not None:
        return False
    return body_store.prepare_snapshot_step(host.replica) or not host.pause.encode_checkpoint()


def _keep_single_replica_in_memory(group: Group, files: MemoryStreamFiles, jetstream: JetStream) -> None:
    """Take a memory stream off the disk once its group has one member for good, and keep its restart log current."""
    raft = group.raft
    if files.is_in_memory:
        is_due, is_moving = files.has_changes, raft.leads() and group.wanted not in ((), (raft.me,))
    else:
        is_alone = not group.wanted and not group.other_members() and raft.state.members.last_change <= raft.commit
        is_due = is_moving = is_alone and raft.leads() and group.health is ReplicaHealth.WHOLE
    if files.is_copying and not is_moving:
        files.abandon_copy()
    host = jetstream.local_replica_for_group(group.name) if is_due else None
    if host is not None and files.is_in_memory:
        files.update_restart_log(raft, host.replica)
    elif host is not None:
        files.move_to_memory(raft, host.replica)


def _rank_for_shutdown(group: Group) -> tuple[bool, int]:
    return group.has_other_voters(), -group.entries()


def _abort_snapshot_transfers(group: Group) -> None:
    """End the snapshot transfers that the next entries or the next snapshot would invalidate."""
    is_broken = group.state_health is ReplicaHealth.BROKEN
    if group.snapshot is not None:  # Restoring it resets the body store.
        group.work.download = None
        snapshot_download.drop_unused_snapshots(group)
    elif (group.committed and not is_broken) or group.raft.leads():
        snapshot_download.abandon_download(group)


def _dispatch_replica_note(logs: ClusterLogs, group: Group, host: StreamHost, note: ReplicaNote) -> None:
    """Pass a note to the module that owns its topic. A note of an unknown topic is ignored."""
    if note.topic == Topic.PART_REQUEST:
        snapshot_download.record_part_request(logs, group, host, note)
    elif note.topic == Topic.PART:
        snapshot_download.receive_snapshot_part(logs, group, host, note)
    elif note.topic == Topic.BODY_REQUEST:
        message_repair.answer_body_request(logs, group, host, note)
    elif note.topic == Topic.BODIES:
        message_repair.store_received_bodies(logs, group, host, note)
    elif note.topic == Topic.LOG_REQUEST:
        damaged_logs.send_log_report(logs, group, note)
    elif note.topic == Topic.LOG:
        damaged_logs.receive_log_report(logs, group, host, note)
