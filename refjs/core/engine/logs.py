"""The interface through which a broker opens its JetStream logs, and the implementation for a standalone server.

``refjs.core.cluster`` provides an implementation whose logs are replicated with Raft. The storage modules are imported
only when a log is opened, so a server without JetStream never loads them.
"""

# ruff: noqa: PLC0415 - the storage modules are imported lazily

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Container, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from refjs.core.engine.cluster_view import LocalPlacement, ReplicaPlacement
from refjs.core.engine.fsync_gate import NO_STREAM, FsyncGate
from refjs.core.errors.table import ApiError
from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.cipher import Keyring, WrongKey
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import Disk, NotAllowed, Unreadable
from refjs.core.storage.headroom import HeadroomDisk, as_headroom_disk
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import Nanos

if TYPE_CHECKING:
    from refjs.core.engine.peer_repair import PeerRepair
    from refjs.core.replica.entries import GroupEntry
    from refjs.core.replica.metadata_entries import AssignStream, MetaEntry
    from refjs.core.replica.replica import Replica
    from refjs.core.replica.stream_log import StreamLog
    from refjs.core.storage.log import Log


class Logs(ABC):
    """Opens the metadata log and the stream logs, and returns each log together with its recovered contents."""

    disk: HeadroomDisk
    """The disk that holds the logs."""
    sizes: Sizes
    """The broker option of the same name."""
    gathers: bool = False
    """Whether proposed entries are buffered until ``flush`` instead of being written immediately."""
    last_checkpoint_turn: Nanos = 0
    """The latest time at which a stream has been told that it may begin a checkpoint."""
    replaces_unreadable_metadata: bool = False
    """The broker option of the same name."""
    failed_reads: list[tuple[str, str]]
    """The groups whose work was interrupted by a read error, each with that error. Their streams must be closed."""
    placement: ReplicaPlacement
    """The choice of servers for the streams of these logs."""
    peer_repair: PeerRepair | None = None
    """The repair of replicas from other servers, or None on a standalone server."""

    @abstractmethod
    def open_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        """Open the metadata log, and return the log and its recovered entries."""

    @abstractmethod
    def open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: ReleaseBehaviour
    ) -> tuple[Log[GroupEntry], Replica]:
        """Open a stream's log, and return the log and the replica recovered from it."""

    def restore(self, assignment: AssignStream, snapshot: bytes, profile: ReleaseBehaviour) -> Replica:
        """Build a replica from a snapshot that the log returned from ``pop_pending_snapshot``."""
        from refjs.core.replica.replica import Replica

        return Replica.restore(snapshot, profile, None, self.sizes)

    @abstractmethod
    def close_group(self, assignment: AssignStream) -> None:
        """Close a stream's log after a read error, as a crash would. Raise ``DiskError`` if a write fails."""

    def defer_opening(self, assignment: AssignStream) -> None:
        """Record that this server will open a stream only after JetStream is enabled for the stream's account."""

    def mark_unassigned(self, assignment: AssignStream) -> None:
        """Mark the log of a stream that is being restored from a backup and is not yet in the JetStream metadata."""

    def drop_unassigned_groups(self, known: set[str]) -> None:
        """Delete the logs of streams whose restore was interrupted by a shutdown.

        A log is deleted if ``mark_unassigned`` marked it and its group is not in ``known``.
        """

    def is_borrowed(self, assignment: AssignStream) -> bool:
        """Return whether the stream belongs to another metadata log, so that snapshots must leave it out."""
        return False

    def check_metadata_change(self, entry: MetaEntry) -> ApiError | None:
        """Return an error if ``entry`` would update or delete a stream that belongs to another metadata log."""
        return None

    def drop_deleted_groups(self, known: set[str]) -> None:
        """Delete the logs of streams that were deleted while this server was down.

        ``known`` contains the names of the Raft groups in the latest metadata snapshot.
        """

    @abstractmethod
    def drop_group(self, assignment: AssignStream) -> None:
        """Delete the log of a deleted stream."""

    @abstractmethod
    def follow_assignment(self, assignment: AssignStream) -> None:
        """Start changing the membership of a local stream's Raft group to match the stream's new ``assignment``."""

    @abstractmethod
    def take_lines(self) -> list[LogLine]:
        """Return and clear the queued lines for the server log."""

    def flush(self, gate: FsyncGate | None = None) -> None:
        """Write the buffered log entries to disk, which must happen before clients receive responses.

        Tell ``gate`` about the changes that must also be fsynced first. Raise ``DiskError`` if the write fails.
        """

    def take_fsync_request(self) -> bool:
        """Return whether the logs need an fsync before the next periodic fsync, and reset that flag."""
        return False

    def synced(self) -> None:
        """Handle the completion of the most recently requested fsync."""

    @abstractmethod
    def prepare_restart(self) -> None:
        """Write what spares the next start a replay. Raise ``DiskError`` if a write fails."""

    def end(self) -> None:
        """Stop accepting entries because the disk has failed."""


def build_unreadable_log(reason: str) -> Log[GroupEntry]:
    """Return the placeholder for the log of a stream that is closed because of the read error ``reason``."""
    from refjs.core.storage.log import ClosedLog

    return ClosedLog("its files cannot be read", hidden=True, read_error=reason)


def stream_open_error_text(error: Exception) -> str:
    """Return the error text that clients see for a stream that cannot be opened.

    The full details of the error appear only in the server log.
    """
    if isinstance(error, NotAllowed):
        return "its files may not be read and written"
    return "it needs another key or a later version" if isinstance(error, WrongKey) else "its log is damaged"


class LocalLogs(Logs):
    """The logs of a standalone server, which keeps file streams on ``disk`` and memory streams in memory."""

    gathers = True

    def __init__(
        self, disk: Disk, server_name: str, keys: Keyring, sizes: Sizes, *, accounts: Sequence[str] = ()
    ) -> None:
        """``accounts`` names the configured accounts, which a repair of the metadata log may need."""
        self._accounts = accounts
        self.sizes = sizes
        self.disk = as_headroom_disk(disk, sizes)
        self.failed_reads = []
        self._alarms = 0
        """The value of ``disk.alarms`` when all streams were last asked to free space."""
        self._deleted: set[str] = set()
        """The groups that the metadata log creates and later deletes, if the disk was low on space at startup."""
        self._keys = keys
        self._server_name = server_name
        self.placement = LocalPlacement(server_name, self._clear_unassigned_mark)
        self._lines: list[LogLine] = []
        self._streams: dict[str, StreamLog] = {}
        self._touched: list[StreamLog] = []
        self._has_dropped = False
        """Whether a stream was deleted since the last flush."""
        self._recovered: list[str] = []
        """The streams that were just opened. A killed process may have left their last entries in the page cache."""
        self._rolled: dict[StreamLog, None] = {}
        self._cleaning: list[tuple[StreamLog, list[int]]] = []
        """The logs that are waiting for an fsync, each with the files that can be deleted after the fsync."""
        self._unassigned: dict[str, str] = {}
        self._known: dict[str, AssignStream] = {}
        """The latest assignment of each stream that existed at startup, by group name."""
        self._encrypted: Container[str] | None = None
        self._emptied: dict[str, str] = {}
        """The streams whose files are missing, as a map from log group name to stream name.

        A stream stays in this map until the loss of its files has been reported in the server log.
        """

    def open_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        opened = self.open_standalone_meta()
        if self.disk.list("_meta_/"):  # A server process serves some of them (``cluster.detached``).
            text = "JetStream streams that were stored in cluster mode are not served in standalone mode"
            self._lines.append(LogLine(Level.WARN, text))
        return opened

    def open_standalone_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        """Open the standalone metadata log, and return the log and its recovered entries."""
        from refjs.core.replica.metadata_entries import MetadataCodec, read_assignments
        from refjs.core.replica.store_opening import open_standalone_meta_log
        from refjs.core.storage.log import DurableLog

        self._repair_metadata_log()
        file, cipher = open_standalone_meta_log(self.disk, self._keys)  # A repaired log may still need the current key.
        log, held = DurableLog.open(self.disk, file, MetadataCodec(), cipher, self.sizes)
        if log.torn_bytes:
            text = f"JetStream log {file}: truncated the last {log.torn_bytes} bytes, which were never fsynced"
            self._lines.append(LogLine(Level.WARN, text))
        if log.repaired:
            self._lines.append(LogLine(Level.WARN, f"JetStream log {log.repaired}"))
        known: list[tuple[int, MetaEntry]] = [(0, each) for each in read_assignments(log.snapshot)]
        self._known = _latest_assignments_by_group(known + held)
        self._deleted = _groups_of_deleted_streams(known + held) if self.disk.is_low else set()
        return log, known + held

    def _repair_metadata_log(self) -> None:
        """Repair the metadata log if it is damaged or missing (CFG-JS-011, CFG-JS-012)."""
        from refjs.core.replica.metadata_salvage import UNIDENTIFIED, SalvagedLog
        from refjs.core.replica.store_opening import has_standalone_meta_log, open_standalone_meta_log

        disk, keys = self.disk, self._keys
        if not has_standalone_meta_log(disk):
            if not disk.list("streams/"):
                return
            from refjs.core.replica.metadata_repair import check_encryption_keys

            check_encryption_keys(disk, keys)
        log = SalvagedLog(disk, *open_standalone_meta_log(disk, keys), is_replaceable=self.replaces_unreadable_metadata)
        if log.problem or log.is_torn or log.is_missing or disk.list(UNIDENTIFIED):
            from refjs.core.replica.metadata_repair import MetadataRepair

            repair = MetadataRepair(disk, keys, log, self._accounts, self._server_name, self.sizes)
            self._lines += repair.repair_log_if_damaged()

    def open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: ReleaseBehaviour
    ) -> tuple[Log[GroupEntry], Replica]:
        from refjs.core.replica.replica import Replica
        from refjs.core.replica.stream_files import StreamFiles
        from refjs.core.storage.log import ClosedLog, LocalLog

        empty = Replica(config, assignment.timestamp, profile, None, self.sizes)
        # Replaying the creation of a deleted stream would write new files.
        if config.storage is StorageKind.MEMORY or assignment.group in self._deleted:
            return LocalLog(), empty
        try:
            files = StreamFiles(self.disk, self._keys, assignment, self._known.get(assignment.group), self.sizes)
            log = files.open(config, profile, self._encrypted_groups)
        except Unreadable as failure:
            return build_unreadable_log(str(failure)), empty
        except (NotAllowed, WrongKey, LostBodyError, CorruptData) as error:
            self._lines.append(LogLine(Level.ERROR, f"JetStream stream {assignment.name!r} is offline: {error}"))
            hidden = isinstance(error, NotAllowed)
            return ClosedLog(stream_open_error_text(error), hidden=hidden), empty
        self._lines += log.lines
        log.touched = self._touched
        if not log.is_new:
            self._recovered.append(config.name)
        log.schedule_maintenance()
        self._streams[assignment.group] = log
        if log.is_new and assignment.group in self._known and assignment.group not in self._unassigned:
            self._emptied[assignment.group] = assignment.log_label
        return log, log.replica

    def _encrypted_groups(self) -> Container[str]:
        """Return the groups that had encrypted files at startup. The disk is scanned only once."""
        from refjs.core.replica.stream_files import encrypted_groups

        if self._encrypted is None:
            self._encrypted = encrypted_groups(self.disk)
        return self._encrypted

    def mark_unassigned(self, assignment: AssignStream) -> None:
        self._unassigned[assignment.group] = _unassigned_marker_file_name(assignment.group)
        self.disk.replace(self._unassigned[assignment.group], assignment.group.encode())

    def drop_unassigned_groups(self, known: set[str]) -> None:
        from refjs.core.replica.metadata_salvage import UNASSIGNED

        for note in self.disk.list(UNASSIGNED):
            with suppress(Unreadable):  # The next start tries again.
                group = self.disk.read(note).decode(errors="replace")
                # Ignore a damaged marker file, because a truncated group name could match the files of every stream.
                if group not in known and _unassigned_marker_file_name(group) == note:
                    for name in self.disk.list(f"streams/{group}"):
                        self.disk.remove(name)
                self.disk.remove(note)

    def _clear_unassigned_mark(self, group: str) -> None:
        """Delete the marker that ``mark_unassigned`` wrote for ``group``, if there is one."""
        note = self._unassigned.pop(group, "")
        if note:
            self.disk.remove(note)

    def drop_group(self, assignment: AssignStream) -> None:
        from refjs.core.replica.stream_files import StreamFiles

        self._clear_unassigned_mark(assignment.group)
        self._emptied.pop(assignment.group, None)  # a deleted stream is expected to have no files
        log = self._streams.pop(assignment.group, None)
        if log is not None:
            log.end()
        with suppress(Unreadable):  # The files of a directory that cannot be listed stay on the disk.
            StreamFiles(self.disk, self._keys, assignment).remove()
        self._has_dropped = True

    def close_group(self, assignment: AssignStream) -> None:
        log = self._streams.pop(assignment.group)
        if log.leads():  # The replies to the entries before the failed one are already queued.
            log.write()
            log.end()
        self.disk.sync_now()  # Opening the log deletes the files that its newest checkpoint does not need.

    def _end_after_read_error(self, log: StreamLog, error: Unreadable) -> None:
        """End a log whose entries are written, but whose checkpoint or erasure is half done."""
        log.end()
        self.failed_reads += [(group, str(error)) for group, each in self._streams.items() if each is log]

    def flush(self, gate: FsyncGate | None = None) -> None:
        if self._alarms != self.disk.alarms:  # Idle streams must free their unused space too.
            self._alarms = self.disk.alarms
            for log in self._streams.values():
                log.schedule_maintenance()
        if self._recovered:
            recovered, self._recovered = self._recovered, []
            for name in recovered:
                if gate is not None:
                    gate.require_fsync(name)
        if not self._touched and not self._has_dropped:
            return
        touched = self._touched.copy()
        self._touched.clear()
        if self._has_dropped and gate is not None:
            gate.require_fsync(NO_STREAM)
        self._has_dropped = False
        for log in touched:
            if log.has_promised and gate is not None:
                stream = log.replica.stream.config.name if log.has_changed_messages else NO_STREAM
                gate.require_fsync(stream, log.body_store.segments.buffered_bytes)
            try:
                if log.flush():
                    self._rolled[log] = None
            except Unreadable as error:
                self._end_after_read_error(log, error)

    def take_fsync_request(self) -> bool:
        if not self._rolled or self._cleaning:
            return False
        self._cleaning, self._rolled = [(log, log.removable_segments()) for log in self._rolled], {}
        return True

    def synced(self) -> None:
        cleaning, self._cleaning = self._cleaning, []
        # Delete only the files that were already obsolete before the fsync began. A checkpoint that was written after
        # the fsync began may not be durable yet.
        for log, unneeded in cleaning:
            log.delete_unused_segments(unneeded)

    def prepare_restart(self) -> None:
        self.flush()
        for log in self._streams.values():
            log.write()  # A paused log may be in the middle of a checkpoint.
        for _ in range(2):  # The second checkpoint stands in for the first, and must not become durable before it.
            due = [log for log in self._streams.values() if log.needs_checkpoint_at_shutdown()]
            if due:
                self.disk.sync_now()
            for log in due:
                self.disk.refresh_free_space()
                if not self.disk.is_low:
                    try:
                        log.checkpoint_at_shutdown()
                    except Unreadable:  # The next start replays the log instead.
                        log.end()

    def end(self) -> None:
        for log in self._streams.values():
            log.end()

    def follow_assignment(self, assignment: AssignStream) -> None:
        """Do nothing, because a standalone server has no membership to change."""

    def take_lines(self) -> list[LogLine]:
        for name in self._emptied.values():
            text = f"JetStream stream {name} has no files, so its messages are lost and it starts empty"
            self._lines.append(LogLine(Level.ERROR, text))
        if not self._lines:  # the common case
            return []
        self._emptied = {}
        lines, self._lines = self._lines, []
        return lines


def _latest_assignments_by_group(entries: list[tuple[int, MetaEntry]]) -> dict[str, AssignStream]:
    """Return the assignment of each stream that ``entries`` create, with its updates applied."""
    from refjs.core.replica.metadata_entries import AssignStream, ReassignStream

    latest: dict[str, AssignStream] = {}
    for _, entry in entries:
        if isinstance(entry, AssignStream):
            latest.setdefault(entry.group, entry)
        elif isinstance(entry, ReassignStream) and entry.group in latest and not entry.is_stale(latest[entry.group]):
            latest[entry.group] = entry.resulting_assignment(latest[entry.group])
    return latest


def _groups_of_deleted_streams(entries: list[tuple[int, MetaEntry]]) -> set[str]:
    """Return the groups of the streams that ``entries`` create and then delete."""
    from refjs.core.replica.metadata_entries import AssignStream, RemoveStream

    created: dict[tuple[str, str], list[AssignStream]] = {}
    deleted: set[str] = set()
    for _, entry in entries:
        if isinstance(entry, AssignStream):
            created.setdefault((entry.account, entry.name), []).append(entry)
        elif isinstance(entry, RemoveStream):
            deleted.update(
                [each.group for each in created.pop((entry.account, entry.name), []) if entry.is_for_same_stream(each)]
            )
    return deleted


def _unassigned_marker_file_name(group: str) -> str:
    """Return the name of the marker file for a group whose stream is not in the metadata yet."""
    from refjs.core.replica.metadata_salvage import UNASSIGNED

    return f"{UNASSIGNED}{group.rpartition('-')[2]}"
