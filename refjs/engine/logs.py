"""Where a broker's logs come from: its own disk and memory here, groups of servers in ``refjs.cluster``.

What a log consists of is loaded when one is opened: a server without JetStream has none.
"""

# ruff: noqa: PLC0415 - see above

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Container, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, final

from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.storage.body_store import LostBodyError
from refjs.storage.cipher import Keyring, WrongKey
from refjs.storage.codec import CorruptData
from refjs.storage.disk import Disk, NotAllowed, Unreadable
from refjs.types.config import StorageKind, StreamConfig
from refjs.types.log_line import Level, LogLine
from refjs.types.profile import Profile

if TYPE_CHECKING:
    from refjs.replica.entries import GroupEntry
    from refjs.replica.metadata_entries import AssignStream, MetaEntry
    from refjs.replica.replica import Replica
    from refjs.replica.stream_log import StreamLog
    from refjs.storage.log import Log


class Logs(ABC):
    """Opens the log of the metadata and those of the groups; what a log held before is returned beside it."""

    gathers: bool = False
    """Whether what is proposed is written by ``flush``, and not at once."""

    @abstractmethod
    def open_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        """Return the metadata log and what it holds."""

    @abstractmethod
    def open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: Profile
    ) -> tuple[Log[GroupEntry], Replica]:
        """Return the log of a stream's group and the state that it leads to."""

    def restore(self, assignment: AssignStream, snapshot: bytes, profile: Profile) -> Replica:
        """Return the state that a log has handed out (``take_snapshot``); nothing stands for that of a new stream."""
        from refjs.replica.replica import Replica

        return Replica.restore(snapshot, profile)

    def gives_up(self, assignment: AssignStream) -> bool:
        """Tell whether others have what the disk has lost of a stream; then they bring it back, and lead meanwhile."""
        return False

    def mark_unassigned(self, assignment: AssignStream) -> None:  # noqa: B027 - only a lone server restores streams
        """Note that a log is filled whose stream is not assigned yet."""

    def clear_unassigned(self, known: set[str]) -> None:  # noqa: B027 - as above
        """Remove what is left of logs that were announced so and whose groups are not ``known``: the server ended."""

    def has_kept(self, assignment: AssignStream) -> bool:
        """Tell whether the disk has a replica that this server came to keep in an earlier revision of the stream."""
        return False

    def drop_deleted(self, known: set[str]) -> None:  # noqa: B027 - a lone server misses no deletion
        """Remove the logs of streams that were deleted while this server was down: a snapshot has ``known`` groups."""

    @abstractmethod
    def drop_group(self, assignment: AssignStream) -> None:
        """Remove a group's log: its stream was deleted."""

    @abstractmethod
    def choose(
        self, config: StreamConfig, keep: list[str], without: Sequence[str] = (), beside: Sequence[str] = ()
    ) -> list[str] | ApiError:
        """Return the servers, ``without`` some, that would keep a stream: ``keep`` first; or why there are too few.

        They join those ``beside``, if any.
        """

    @abstractmethod
    def count_assignment(self, assignment: AssignStream, delta: int) -> None:
        """Note that a stream was assigned to its servers (+1) or removed from them (-1)."""

    @abstractmethod
    def follow(self, assignment: AssignStream) -> None:
        """Give the group of a stream that is kept here the members that its new ``assignment`` names."""

    @abstractmethod
    def keeps(self, assignment: AssignStream, adopted: int | None = None) -> bool:
        """Tell whether this server is one of those that keep the stream.

        So it is, too, where the metadata are late, as its log can tell: that has ``adopted`` a later revision, or begun
        in one.  A server that has no log yet cannot know.
        """

    @abstractmethod
    def take_lines(self) -> list[LogLine]:
        """Return, once, what the operator must know."""

    def flush(self) -> None:  # noqa: B027 - most logs write at once
        """Write what was proposed and not written yet; no client is told of it before.  May raise ``DiskError``."""

    def take_sync(self) -> bool:
        """Tell, once, whether a sync is wanted earlier than usual."""
        return False

    def synced(self) -> None:  # noqa: B027 - nothing waits for it
        """Take notice that everything is durable that was written when the last sync was asked for."""

    def end(self) -> None:  # noqa: B027 - groups halt themselves
        """Take no entry any more: the disk is lost."""


def fault_of(error: Exception) -> str:
    """Return what clients are told of a stream that cannot be opened; the log says more."""
    if isinstance(error, NotAllowed):
        return "its files may not be read and written"
    if isinstance(error, Unreadable):
        return "its files cannot be read"
    return "it needs another key or a later version" if isinstance(error, WrongKey) else "its log is damaged"


_UNASSIGNED: Final = "unborn/"
"""Where it is noted which logs have no stream yet."""


@final
class LocalLogs(Logs):
    """The logs of a single server: file streams on ``disk``, memory streams in memory.

    With ``sync_always`` what is promised is durable when ``flush`` returns, by one sync for all streams (CFG-JS-002).
    """

    gathers = True

    def __init__(self, disk: Disk, server_name: str, keys: Keyring, *, sync_always: bool = False) -> None:
        self._disk = disk
        self._keys = keys
        self._server_name = server_name
        self._sync_always = sync_always
        self._lines: list[LogLine] = []
        self._streams: dict[str, StreamLog] = {}
        self._touched: list[StreamLog] = []
        self._has_dropped = False
        """Whether a stream was deleted of which the disk may still know."""
        self._rolled: list[StreamLog] = []
        self._cleaning: list[tuple[StreamLog, list[int]]] = []
        """Whose files a sync is under way for, and which of them can go after it."""
        self._unassigned: dict[str, str] = {}
        self._known: set[str] = set()
        """The groups of the streams that were there at the start."""
        self._encrypted: Container[str] | None = None
        self._emptied: dict[str, str] = {}
        """The names of streams that were there and have no files, by group, until the operator knows."""

    def open_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        from refjs.replica.metadata_entries import AssignStream, MetadataCodec, read_assignments
        from refjs.storage.encrypted_log import open_sealed

        log, held = open_sealed(self._disk, "meta", self._keys, MetadataCodec())
        if log.damage is not None:
            self._lines.append(LogLine(Level.ERROR, f"JetStream log {log.damage}; it takes nothing new"))
        elif log.torn_bytes:
            text = f"JetStream log meta.log: {log.torn_bytes} bytes at its end were never synced and are cut off"
            self._lines.append(LogLine(Level.WARN, text))
        elif not log.last_index and self._disk.list("streams/"):
            text = "JetStream log meta.log is gone: nobody knows the streams whose files are in streams/"
            self._lines.append(LogLine(Level.ERROR, f"{text}; they are left as they are"))
        if log.repaired:
            self._lines.append(LogLine(Level.WARN, f"JetStream log {log.repaired}"))
        if self._disk.list("_meta_/"):
            text = "JetStream streams that were kept here as a member of a cluster are not served without it"
            self._lines.append(LogLine(Level.WARN, text))
        known: list[tuple[int, MetaEntry]] = [(0, each) for each in read_assignments(log.snapshot)]
        self._known = {entry.group for _, entry in known + held if isinstance(entry, AssignStream)}
        return log, known + held

    def open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: Profile
    ) -> tuple[Log[GroupEntry], Replica]:
        from refjs.replica.replica import Replica
        from refjs.replica.stream_files import StreamFiles
        from refjs.storage.log import ClosedLog, LocalLog

        if config.storage is StorageKind.MEMORY:
            return LocalLog(), Replica(config, assignment.timestamp, profile)
        try:
            log = StreamFiles(self._disk, self._keys, assignment).open(config, profile, self._encrypted_groups)
        except (NotAllowed, Unreadable, WrongKey, LostBodyError, CorruptData) as error:
            self._lines.append(LogLine(Level.ERROR, f"JetStream stream {assignment.name!r} is offline: {error}"))
            hidden = isinstance(error, (NotAllowed, Unreadable))
            return ClosedLog(fault_of(error), hidden=hidden), Replica(config, assignment.timestamp, profile)
        self._lines += log.lines
        log.touched = self._touched
        log.go_on()
        self._streams[assignment.group] = log
        if log.is_new and assignment.group in self._known and assignment.group not in self._unassigned:
            self._emptied[assignment.group] = assignment.label
        return log, log.replica

    def _encrypted_groups(self) -> Container[str]:
        """Return the groups of which there were encrypted files at the start; it is looked for once, not for each."""
        from refjs.replica.stream_files import encrypted_groups

        if self._encrypted is None:
            self._encrypted = encrypted_groups(self._disk)
        return self._encrypted

    def mark_unassigned(self, assignment: AssignStream) -> None:
        self._unassigned[assignment.group] = _note_of(assignment.group)
        self._disk.replace(self._unassigned[assignment.group], assignment.group.encode())

    def clear_unassigned(self, known: set[str]) -> None:
        for note in self._disk.list(_UNASSIGNED):
            with suppress(Unreadable):
                group = self._disk.read(note).decode(errors="replace")
                if group not in known and _note_of(group) == note:  # else it is damaged, and may name all there are
                    for name in self._disk.list(f"streams/{group}"):
                        self._disk.remove(name)
            self._disk.remove(note)

    def _clear_unassigned_mark(self, group: str) -> None:
        """Take back what ``mark_unassigned`` noted, if it did."""
        note = self._unassigned.pop(group, "")
        if note:
            self._disk.remove(note)

    def drop_group(self, assignment: AssignStream) -> None:
        from refjs.replica.stream_files import StreamFiles

        self._clear_unassigned_mark(assignment.group)
        self._emptied.pop(assignment.group, None)  # of what was deleted later the metadata tells, too
        log = self._streams.pop(assignment.group, None)
        if log is not None:
            log.end()
        StreamFiles(self._disk, self._keys, assignment).remove()
        self._has_dropped = self._sync_always

    def flush(self) -> None:
        if not self._touched and not self._has_dropped:
            return
        touched = self._touched.copy()
        self._touched.clear()
        promised, self._has_dropped = self._has_dropped, False
        for log in touched:
            promised = log.has_promised or promised
            if log.flush():
                self._rolled.append(log)
        if promised and self._sync_always:
            self._disk.sync_now()

    def take_sync(self) -> bool:
        if not self._rolled or self._cleaning:
            return False
        self._cleaning, self._rolled = [(log, log.unneeded()) for log in self._rolled], []
        return True

    def synced(self) -> None:
        cleaning, self._cleaning = self._cleaning, []
        for log, unneeded in cleaning:  # it may have written a newer state since, which is not durable
            log.clean(unneeded)

    def end(self) -> None:
        for log in self._streams.values():
            log.end()

    def choose(
        self, config: StreamConfig, keep: list[str], without: Sequence[str] = (), beside: Sequence[str] = ()
    ) -> list[str] | ApiError:
        return [self._server_name] if config.num_replicas <= 1 else table.STREAM_REPLICAS_NOT_SUPPORTED

    def count_assignment(self, assignment: AssignStream, delta: int) -> None:
        self._clear_unassigned_mark(assignment.group)

    def follow(self, assignment: AssignStream) -> None:
        """Nothing to do: there is one server."""

    def keeps(self, assignment: AssignStream, adopted: int | None = None) -> bool:
        return True

    def take_lines(self) -> list[LogLine]:
        for name in self._emptied.values():
            text = f"JetStream stream {name} has no files: what it held is lost, and it begins anew"
            self._lines.append(LogLine(Level.ERROR, text))
        if not self._lines:  # as in almost every turn
            return []
        self._emptied = {}
        lines, self._lines = self._lines, []
        return lines


def _note_of(group: str) -> str:
    """Return the file that holds the name of a group whose stream is not born yet."""
    return f"{_UNASSIGNED}{group.rpartition('-')[2]}"
