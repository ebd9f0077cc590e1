"""Keeps a follower within its own ``max_file_store`` and ``max_memory_store``, and its disk (CLU-REC-009).

A leader checks only its own limits. A follower that is over its limit therefore discards entries with messages before
Raft sees them, so it neither stores nor acknowledges them. To Raft, this is the same as a lost network message.

A purge comes after the discarded entries in the log, so the follower cannot wait for the purge to free space. Instead,
it asks the leader for the stream's current size. If that size fits, the follower catches up with the committed entries.

If the leader cannot commit without this follower, the follower also ignores the leader's heartbeats. It can then win an
election. As leader, it rejects publishes with an error and serves the purges and deletes that free space.

A full disk has no room to replay the discarded entries, even if a purge follows them. Such a follower requests a
snapshot instead, once the stream has become small enough (CLU-REC-011).
"""

from functools import partial
from typing import Final, final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.groups.replica_work import IN_PARTS, Topic
from refjs.core.cluster.routes.messages import GroupMessage, ReplicaNote
from refjs.core.engine.server_quota import ServerQuota
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.jetstream.disk_space import log_full_disk
from refjs.core.jetstream.streams.admission import log_server_limit_exceeded
from refjs.core.raft.election_hints import handle_lost_connection
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, InstallSnapshot, RequestVote
from refjs.core.raft.recovery import request_snapshot
from refjs.core.raft.state import Role
from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.locations import has_messages
from refjs.core.types.config import StorageKind
from refjs.core.types.steps import Steps

_TOLERATED_SHARE: Final = 8
"""A follower may exceed its limit by this fraction of the limit, or of ``FlowLimits.held_bytes`` if that is less.

A leader exceeds its own limit by the messages in flight. Followers with the same limit must accept these messages too.
"""


@final
class _Backlog:
    """What a follower that may be short of space knows about the part of a stream that it lacks."""

    def __init__(self, storage: StorageKind) -> None:
        self.storage = storage
        self.commit = 0
        """The commit index in the last message that the follower had no room for."""
        self.admitted = 0
        """The last index that the follower accepts even though it is over its limit."""
        self.size = 0
        """The stream's size on the leader, or 0 if the leader has not reported it."""
        self.fits = True
        """Whether the server's limit had room for ``size`` bytes when the leader reported them."""
        self.fits_disk = True
        """Whether the disk had room for a second copy of the whole stream at that time."""
        self.part_size = 0
        """The size of the last snapshot part that the disk had no room for."""
        self.is_offered_snapshot = False
        """Whether the leader is sending a snapshot. A request for another one would keep that transfer alive."""


@final
class StorageLimits:
    """Filters the Raft messages for the replicas on one server by the space that the server has left."""

    def __init__(self, logs: ClusterLogs, jetstream: JetStream) -> None:
        self._logs = logs
        self._jetstream = jetstream
        self.quota: ServerQuota = jetstream.server_quota
        self.backlogs: dict[str, _Backlog] = {}
        """The streams that are behind.

        Without any, only snapshots must pass ``trim_raft_message_to_fit`` while there is space.
        """

    def trim_raft_message_to_fit(self, received: GroupMessage) -> GroupMessage | None:
        """Return the part of a Raft message that the server has room for, or None to ignore the message."""
        message, group = received.message, self._logs.groups.get(received.group)
        host = self._jetstream.local_replica_for_group(received.group)
        if group is None or host is None or message.term < group.raft.term:
            return received
        storage = host.replica.stream.config.storage
        if isinstance(message, AppendEntries) and message.entries:
            return self._admit_entries_that_fit(group, storage, received, message)
        if isinstance(message, InstallSnapshot):
            # A discarded chunk is resent only after several seconds, so accept chunks until the leader has replied.
            backlog = self._get_or_create_backlog(group, storage)
            backlog.is_offered_snapshot = True
            if not backlog.fits or not self._has_room_for_snapshot(backlog, message, host.replica.stream.store.bytes):
                return self._mark_full_and_build_heartbeat(group, storage, message)
            group.lacks_space = False
        elif isinstance(message, RequestVote) and group.lacks_space and group.raft.leader:
            # This follower does not help its leader to commit, so it must not shield the leader from an election.
            handle_lost_connection(group.raft, group.raft.leader, self._logs.now)
        return received

    def should_accept_replica_note(self, note: ReplicaNote) -> bool:
        """Return whether to handle ``note``. A part of a snapshot is discarded if the stream does not fit."""
        group, host = self._logs.groups.get(note.group), self._jetstream.local_replica_for_group(note.group)
        if note.topic != Topic.PART or group is None or host is None:
            return True
        storage = host.replica.stream.config.storage
        if self.quota.configured_limit(storage) < 0 and not self.quota.disk.is_low:
            return True
        backlog = self._get_or_create_backlog(group, storage)
        group.lacks_space = not backlog.fits or not self._has_room_for_snapshot_part(backlog, len(note.body))
        if group.lacks_space:  # Further requests would keep the leader at this snapshot, even after a purge.
            backlog.part_size, group.work.offer = len(note.body), None
        return not group.lacks_space

    def _has_room_for_snapshot(self, backlog: _Backlog, message: InstallSnapshot, stored: int) -> bool:
        """Return whether the disk has room to continue with a snapshot for a replica of ``stored`` bytes."""
        if message.snapshot.data == IN_PARTS:
            return self._has_room_for_snapshot_part(backlog, backlog.part_size)
        size = max(message.parts - 1, 1) * len(message.snapshot.data)  # The snapshot can be older than a purge.
        return backlog.fits_disk and self._has_disk_room(size, size - stored)

    def _has_room_for_snapshot_part(self, backlog: _Backlog, size: int) -> bool:
        """Return whether to store a part. It may use the whole margin only if the rest of the stream is sure to fit."""
        return size < self._measure_disk_room() or (
            backlog.fits_disk and 2 * min(size, backlog.size) < self.quota.disk.free_bytes_including_reserve
        )

    def _admit_entries_that_fit(
        self, group: Group, storage: StorageKind, received: GroupMessage, message: AppendEntries
    ) -> GroupMessage | None:
        entries = message.entries
        size = sum([len(entry.data) for entry in entries])
        is_limited = self.quota.configured_limit(storage) >= 0
        if is_limited and self.quota.is_exhausted(storage, size) and not self._has_room(storage, 0):
            backlog = self.backlogs.get(group.name)
            entries = entries[: _count_entries_that_fit(group, entries, 0 if backlog is None else backlog.admitted, 0)]
        if self.quota.disk.is_low and size > (room := self._measure_disk_room()):
            entries = entries[: _count_entries_that_fit(group, entries, 0, room)]
        is_next = message.prev_index <= group.raft.last_index
        # Stored entries can free space, so the follower must still learn that they are committed.
        commits_more = is_next and min(message.commit, message.prev_index) > group.raft.commit
        if not entries and not commits_more:
            backlog = self._get_or_create_backlog(group, storage)
            backlog.commit, backlog.is_offered_snapshot = message.commit, False
            heartbeat = self._mark_full_and_build_heartbeat(group, storage, message)
            is_committed_elsewhere = message.commit > message.prev_index
            return heartbeat if is_committed_elsewhere else None
        if entries and is_next:
            group.lacks_space = False
        if entries is message.entries:
            return received
        source, target, term = message.source, message.target, message.term
        part = AppendEntries(source, target, term, message.prev_index, message.prev_term, message.commit, entries)
        return GroupMessage(group.name, part)

    def _measure_disk_room(self) -> int:
        """Return the bytes of messages that the disk can still take.

        A follower uses half of the margin, so that it accepts whatever a leader with an equal disk has accepted.
        """
        disk = self.quota.disk
        disk.refresh_free_space()
        return disk.free - disk.margin // 2

    def _has_disk_room(self, size: int, growth: int) -> bool:
        """Return whether the disk has room for a snapshot of ``size`` bytes that grows the replica by ``growth``.

        The snapshot is stored beside the old replica, and then copied into the space that the old replica has freed.
        """
        needed = size + size // 16 + max(growth, 0)
        return needed <= self.quota.disk.free_bytes_including_reserve and (
            growth <= 0 or growth <= self._measure_disk_room()
        )

    def _mark_full_and_build_heartbeat(
        self, group: Group, storage: StorageKind, message: AppendEntries | InstallSnapshot
    ) -> GroupMessage:
        """Mark a replica as out of space, and return a heartbeat that keeps it from starting an election."""
        group.lacks_space = True
        host = self._jetstream.local_replica_for_group(group.name)
        if host is not None and (self.quota.disk.is_low or self.quota.configured_limit(storage) < 0):
            log_full_disk(host.engine)
        elif host is not None:
            log_server_limit_exceeded(host.engine, storage)
        return GroupMessage(group.name, AppendEntries(message.source, message.target, message.term, 0, 0, 0, []))

    def _has_room(self, storage: StorageKind, size: int) -> bool:
        tolerance = min(self.quota.configured_limit(storage), self._logs.flow.held_bytes) // _TOLERATED_SHARE
        return self.quota.configured_limit(storage) < 0 or self.quota.has_room(storage, size - tolerance)

    # -- the stream's size on the leader ----------------------------------------------------------------------------

    def recheck_lagging_streams(self) -> Steps[None]:
        """Ask again for the size of each stream that is behind, and forget the streams that have caught up."""
        for name in list(self.backlogs):
            yield 1
            group, backlog = self._logs.groups.get(name), self.backlogs.get(name)
            if backlog is None:
                continue
            if group is not None and group.raft.role is Role.LEADER:
                group.lacks_space = False
            if group is None or (not group.lacks_space and group.catch_up.is_current(self._logs.now)):
                del self.backlogs[name]
            else:
                self._request_stream_size(name, backlog)

    def _get_or_create_backlog(self, group: Group, storage: StorageKind) -> _Backlog:
        """Return the backlog of ``group``. If it has none yet, create one and ask the leader for the stream's size."""
        backlog = self.backlogs.get(group.name)
        if backlog is None:
            backlog = self.backlogs[group.name] = _Backlog(storage)
            backlog.fits_disk = not self.quota.disk.is_low
            self._request_stream_size(group.name, backlog)
        return backlog

    def _request_stream_size(self, name: str, backlog: _Backlog) -> None:
        from refjs.core.jetstream.api.leader_info import USAGE  # noqa: PLC0415 - rarely needed

        host = self._jetstream.local_replica_for_group(name)
        if host is not None:
            note = partial(self._record_whether_stream_fits, name, backlog, backlog.commit)
            host.engine.cluster_view.ask(host.account.name, USAGE, [host.name], note)

    def _record_whether_stream_fits(self, name: str, backlog: _Backlog, commit: int, replies: dict[str, bytes]) -> None:
        """Decide whether a stream fits. The leader's reply includes the effect of all entries up to ``commit``."""
        from refjs.core.jetstream.api.leader_info import decode_usage_reply  # noqa: PLC0415 - rarely needed

        # A leader that needs this follower for its first commit cannot reply, so an unknown size must not block it.
        backlog.size = max([decode_usage_reply(reply).size for reply in replies.values()], default=0)
        others = [each for each, known in self.backlogs.items() if known.fits and known.storage is backlog.storage]
        growth = self._bytes_needed_to_catch_up(name, backlog)
        promised = sum(
            [max(0, self._bytes_needed_to_catch_up(each, self.backlogs[each])) for each in others if each != name]
        )
        if replies:
            backlog.fits = growth <= 0 or self._has_room(backlog.storage, growth + promised)
            backlog.admitted = commit if backlog.fits else 0
            backlog.fits_disk = self._has_disk_room(backlog.size, growth)
            group = self._logs.groups.get(name)
            is_worth_asking = backlog.fits and backlog.fits_disk and growth <= 0 and not backlog.is_offered_snapshot
            # If nothing more is committed, a snapshot is useless, and its transfer would prevent an election.
            is_behind = group is not None and group.lacks_space and backlog.commit > group.raft.commit
            if group is not None and is_behind and self.quota.disk.is_low and is_worth_asking:
                request_snapshot(group.raft, self._logs.now)
                group.schedule_processing()
        else:
            backlog.fits, backlog.fits_disk = self._has_room(backlog.storage, 0), not self.quota.disk.is_full

    def _bytes_needed_to_catch_up(self, name: str, backlog: _Backlog) -> int:
        """Return by how many bytes the local replica would grow if it caught up. The result can be negative."""
        host = self._jetstream.local_replica_for_group(name)
        return 0 if host is None else backlog.size - host.replica.stream.store.bytes


def _count_entries_that_fit(group: Group, entries: list[Entry], admitted: int, room: int) -> int:
    """Return how many of the first ``entries`` to accept, if those after ``admitted`` have ``room`` for messages."""
    log, codec, admitted = group.raft.state.memory_log, GroupCodec(), max(group.raft.commit, admitted)
    for count, entry in enumerate(entries):
        if entry.index <= admitted or log.term_at(entry.index) == entry.term:
            continue
        room -= len(entry.data)
        if room < 0 and entry.kind is EntryKind.NORMAL and has_messages(codec.decode(entry.data)):
            return count
    return len(entries)
