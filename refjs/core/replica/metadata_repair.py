"""Repairs the damaged or missing metadata log of a standalone server (CFG-JS-011, CFG-JS-012).

Each stream's own log records its configuration, and the name of its directory begins with its account. The streams'
files therefore replace the entries that were lost. A stream is deleted together with its files, so a stream without
files is taken as deleted if the entry that deleted it can be among the lost ones.

The log can also be missing without any fault. If accounts are configured, nats-server deletes every file that lies
directly in its store directory, and the metadata log of store formats 1 to 4 is such a file.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, final

from refjs.core.replica.entries import Adopt, GroupCodec
from refjs.core.replica.metadata_entries import (
    AssignStream,
    MetaEntry,
    ReassignStream,
    RemoveStream,
    sanitize_file_name,
    write_assignments,
)
from refjs.core.replica.metadata_salvage import UNASSIGNED, UNIDENTIFIED, SalvagedLog
from refjs.core.replica.replica import Replica
from refjs.core.replica.store_opening import read_old_segment_checkpoint
from refjs.core.replica.stream_bodies import MARK, StreamBodies
from refjs.core.replica.stream_files import KEPT, UNFINISHED
from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.cipher import Keyring, WrongKey
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import Disk, NotAllowed, Unreadable
from refjs.core.storage.read_only_disk import ReadOnlyDisk
from refjs.core.storage.segments import Segments
from refjs.core.storage.store_format import STANDALONE_META
from refjs.core.storage.write_ahead_log import Wal
from refjs.core.subject.interest import Interest
from refjs.core.types.config import StorageKind
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.plain import decode_stream_config, encode_config
from refjs.core.types.quoting import go_quote
from refjs.core.types.release_behaviour import DEFAULT

_STREAMS: Final = "streams/"
_DAMAGED: Final = f"{STANDALONE_META}damaged."
"""The prefix of the numbered copies of damaged metadata logs."""


class _UnknownStreamError(Exception):
    """A directory's stream cannot be identified. The message gives the reason."""


@final
class _History:
    """What the readable entries of the metadata log say about the file streams."""

    def __init__(self, entries: list[MetaEntry | None]) -> None:
        self.streams: dict[tuple[str, str], AssignStream] = {}
        """The streams that no readable entry has deleted, by account and name."""
        self.deleted: set[str] = set()
        """The groups of the streams that were deleted."""
        self.settled: set[tuple[str, str]] = set()
        """The streams whose last entry is known, because no entry after it was lost."""
        self.accounts: dict[str, None] = {}
        for entry in entries:
            if entry is None:
                self.settled.clear()
            else:
                self._apply_entry(entry)

    def _apply_entry(self, entry: MetaEntry) -> None:
        key = entry.account, entry.name
        known = self.streams.get(key)
        self.accounts[entry.account] = None
        if isinstance(entry, RemoveStream):
            if known is not None:
                self.deleted.add(self.streams.pop(key).group)
        elif not isinstance(entry, AssignStream | ReassignStream) or _is_memory_stream(entry.config):
            return
        elif isinstance(entry, AssignStream):
            if known is None or key not in self.settled:  # If two entries create a stream, the first one wins.
                self.streams[key] = entry
        elif known is not None and known.group == entry.group:
            self.streams[key] = entry.resulting_assignment(known)
        else:
            self.streams[key] = AssignStream(entry.account, entry.name, entry.config, entry.group, [], b"", 0)
        self.settled.add(key)


def _is_memory_stream(config: bytes) -> bool:
    return decode_stream_config(config).storage is StorageKind.MEMORY


def check_encryption_keys(disk: Disk, keys: Keyring) -> None:
    """Raise ``WrongKey`` if the store has streams, but none under a configured key.

    Call this function if the metadata log is missing. A new log under a wrong key would lock out the right key.
    """
    used = {directory.partition("~")[2] for directory in _list_directories(disk)}
    if used and not any(key in used for key in (keys.current, *keys.former)):
        raise WrongKey("the stored streams are encrypted with a key that is not configured")


@final
class MetadataRepair:
    """One repair of the metadata log. ``accounts`` names the configured accounts."""

    def __init__(
        self, disk: Disk, keys: Keyring, log: SalvagedLog, accounts: Sequence[str], server: str, sizes: Sizes
    ) -> None:
        self._sizes = sizes
        self._disk = disk
        self._keys = keys
        self._log = log
        self._server = server
        self._history = _History(log.entries)
        self._has_loss = any(entry is None for entry in log.entries)
        self._accounts = [*accounts, *self._history.accounts]
        self._directories = _list_directories(disk)
        self._changes: list[str] = []
        """A sentence about each stream in which the repaired log differs from the readable entries."""
        self._unidentified: dict[str, str] = {}
        """The directories whose stream is unknown, each with the reason."""
        self._deleted: list[str] = []
        """The groups of deleted streams that still have files."""
        self._superseded: list[str] = []
        """The groups of streams whose name or subjects belong to a newer stream."""

    def repair_log_if_damaged(self) -> list[LogLine]:
        """Replace the log if it has lost anything, and return the lines for the server log."""
        log = self._log
        streams = self._drop_conflicting_streams(self._recover_known_streams() + self._find_orphaned_streams())
        lines: list[LogLine] = []
        # After a mere power failure, the log is torn but agrees with the streams' files.
        if log.problem or self._changes:
            lines.append(LogLine(Level.WARN, self._clean_up_dirs_and_rewrite_log(streams)))
            lines += [LogLine(Level.WARN, f"JetStream stream {change}") for change in self._changes]
        else:
            self._write_unidentified_stream_list()
        if not self._unidentified:
            self._disk.remove(UNIDENTIFIED)
        for directory, reason in self._unidentified.items():
            text = f"JetStream stream in {go_quote(_STREAMS + directory)} cannot be recovered: {reason}"
            lines.append(LogLine(Level.ERROR, f"{text}; its files are left untouched, and the next start tries again"))
        return lines

    # -- deciding -----------------------------------------------------------------------------------------------

    def _recover_known_streams(self) -> list[AssignStream]:
        """Return the streams of the readable entries, with the updates and deletions that were lost."""
        groups = {_group_name_of_directory(directory) for directory in self._directories}
        current = self._current_directory_by_group()
        streams: list[AssignStream] = []
        for key, known in self._history.streams.items():
            if known.group not in groups and key not in self._history.settled:
                self._changes.append(f"{known.log_label} has no files, so it is taken as deleted")
                continue
            own = None
            if known.group in current and self._has_loss:
                with suppress(_UnknownStreamError):  # Opening the stream reports the problem.
                    own = self._read_assignment_from_log(current[known.group], known)
            if own is None or (own.config, own.revision) == (known.config, known.revision):
                streams.append(known if known.peers else own or self._copy_assignment_for_this_server(known))
            else:
                self._changes.append(f"{known.log_label} has the configuration that its own files record")
                streams.append(own)
        return streams

    def _copy_assignment_for_this_server(self, known: AssignStream) -> AssignStream:
        return AssignStream(known.account, known.name, known.config, known.group, [self._server], b"", known.timestamp)

    def _find_orphaned_streams(self) -> list[AssignStream]:
        """Return the streams that have files but no readable entry."""
        history, streams = self._history, list[AssignStream]()
        known = {each.group for each in history.streams.values()}
        restoring = {self._read_text(name) for name in self._disk.list(UNASSIGNED)}
        retried = self._read_text(UNIDENTIFIED).split()
        self._deleted = [
            group for group in map(_group_name_of_directory, self._directories) if group in history.deleted
        ]
        for group, directory in self._current_directory_by_group().items():
            if group in known or group in restoring or group in history.deleted:
                continue
            if directory not in retried and not self._has_loss:
                continue
            try:
                own = self._read_assignment_from_log(directory, None)
            except _UnknownStreamError as error:
                self._unidentified[directory] = str(error)
                continue
            if own is None:
                continue
            key = own.account, own.name
            if key in history.settled and key not in history.streams and directory not in retried:
                self._deleted.append(group)
            else:
                streams.append(own)
        return streams

    def _drop_conflicting_streams(self, streams: list[AssignStream]) -> list[AssignStream]:
        """Leave out each stream whose name or subjects a newer stream has. Return the others, oldest first."""
        kept: dict[tuple[str, str], AssignStream] = {}
        taken: dict[str, Interest[str]] = {}
        known = {each.group for each in self._history.streams.values()}
        for stream in sorted(streams, key=lambda each: -each.timestamp):
            subjects = [subject.encode() for subject in decode_stream_config(stream.config).subjects]
            captured = taken.setdefault(stream.account, Interest())
            overlaps = any(list(captured.overlapping_patterns(subject)) for subject in subjects)
            if overlaps or (stream.account, stream.name) in kept:
                where = go_quote(_STREAMS + stream.group)
                text = f"{stream.log_label} in {where} is left out, because a newer stream has its name or subjects"
                self._changes.append(text)
                self._superseded.append(stream.group)
                continue
            kept[stream.account, stream.name] = stream
            for subject in subjects:
                captured.insert(subject, stream.name)
            if stream.group not in known:
                self._changes.append(f"{stream.log_label} was recovered from its own files")
        return sorted(kept.values(), key=lambda each: each.timestamp)

    # -- reading ------------------------------------------------------------------------------------------------

    def _current_directory_by_group(self) -> dict[str, str]:
        """Return the directory with the current copy of each group. A copy under the current key is preferred."""
        chosen: dict[str, str] = {}
        for directory, files in self._directories.items():
            is_preferred = directory.partition("~")[2] == self._keys.current
            if (
                UNFINISHED not in files
                and KEPT not in files
                and (is_preferred or _group_name_of_directory(directory) not in chosen)
            ):
                chosen[_group_name_of_directory(directory)] = directory
        return chosen

    def _read_text(self, name: str) -> str:
        try:
            return self._disk.read(name).decode(errors="replace")
        except Unreadable:
            if not self._log.is_replaceable:
                raise
            return ""

    def _read_assignment_from_log(self, directory: str, known: AssignStream | None) -> AssignStream | None:
        """Return the assignment that a stream's own log records, or None if it has none or ``known`` is newer."""
        group, _, key = directory.partition("~")
        if key != self._keys.current and key not in self._keys.former:
            raise _UnknownStreamError("it is encrypted with a key that is not configured")
        segments = Segments(ReadOnlyDisk(self._disk), _STREAMS + directory, self._keys.cipher(key, group), self._sizes)
        try:
            latest, created, has_holes = _read_latest_stream_config(segments)
        except (CorruptData, LostBodyError, WrongKey, NotAllowed, Unreadable) as error:
            if isinstance(error, Unreadable) and not self._log.is_replaceable:
                raise
            raise _UnknownStreamError(str(error)) from error
        if latest is None or (has_holes and known is not None and known.revision > latest.revision):
            return None
        account = (
            _find_account_of_directory(group.partition("/")[0], self._accounts) if known is None else known.account
        )
        name, revision = decode_stream_config(latest.config).name, max(latest.revision, 1)
        created = created if known is None else known.timestamp or created
        return AssignStream(account, name, latest.config, group, [self._server], b"", created, revision)

    # -- writing ------------------------------------------------------------------------------------------------

    def _clean_up_dirs_and_rewrite_log(self, streams: list[AssignStream]) -> str:
        """Write the new log, and return a description of the repair.

        The log is replaced last, so an interrupted repair starts again from the same entries.
        """
        disk, log = self._disk, self._log
        for directory in self._directories:
            if _group_name_of_directory(directory) in self._deleted:
                for name in disk.list(_STREAMS + directory):
                    disk.remove(name)
            elif _group_name_of_directory(directory) in self._superseded:
                disk.replace(f"{_STREAMS}{directory}/{KEPT}", b"1")
        self._write_unidentified_stream_list()
        copy = f"; the old file is kept as {self._back_up_damaged_log()}" if log.problem or log.is_torn else ""
        disk.sync_now()
        Wal(disk, log.file, log.cipher).replace_with_checkpoint(log.next_index + 1, write_assignments(streams), [])
        disk.sync_now()
        count = f"{len(streams)} stream{'' if len(streams) == 1 else 's'}"
        if log.is_missing:
            text = "JetStream metadata log was missing, possibly because nats-server was started on this store"
            return f"{text}; it was rebuilt from the files of {count}"
        problem = log.problem or ("has lost its end" if log.is_torn else "is incomplete")
        return f"JetStream log {log.file} {problem}; it was rewritten with {count}{copy}"

    def _write_unidentified_stream_list(self) -> None:
        text = "\n".join(self._unidentified)
        if text and text != self._read_text(UNIDENTIFIED):
            self._disk.replace(UNIDENTIFIED, text.encode(errors="replace"))

    def _back_up_damaged_log(self) -> str:
        """Keep the damaged file under a new name, and return that name."""
        taken, number = self._disk.list(_DAMAGED), 1
        while f"{_DAMAGED}{number}" in taken:
            number += 1
        self._disk.link(self._log.file, f"{_DAMAGED}{number}")  # A link needs neither space nor a readable file.
        return f"{_DAMAGED}{number}"


def _list_directories(disk: Disk) -> dict[str, list[str]]:
    """Return the streams' directories below ``streams/``, each with its files."""
    directories: dict[str, list[str]] = {}
    for name in disk.list(_STREAMS):
        account, _, rest = name.removeprefix(_STREAMS).partition("/")
        stream, _, file = rest.partition("/")
        # In a cluster, an account named "streams" has other directories here.
        if "-" in stream.partition("~")[0] and file:
            directories.setdefault(f"{account}/{stream}", []).append(file)
    return directories


def _group_name_of_directory(directory: str) -> str:
    return directory.partition("~")[0]


def _read_latest_stream_config(segments: Segments) -> tuple[Adopt | None, int, bool]:
    """Return a stream's latest configuration, its creation time, and whether its log is damaged.

    The configuration is None if the stream's creation never reached the disk.
    """
    opened, created = segments.open(read_old_segment_checkpoint), 0
    latest: Adopt | None = None
    if opened.checkpoint:
        replica = Replica.from_index_checkpoint(opened.checkpoint, DEFAULT, StreamBodies(segments))
        created, latest = replica.stream.created, Adopt(encode_config(replica.stream.config), replica.revision, 0)
    codec = GroupCodec()
    for _, data, _ in opened.entries:
        entry = codec.decode(data[MARK.size :])
        if isinstance(entry, Adopt):
            created, latest = created or entry.timestamp, entry
    if latest is None and (opened.entries or opened.holes):
        raise _UnknownStreamError("the record of its configuration is damaged")
    return latest, created, len(opened.holes) > 0


def _find_account_of_directory(directory: str, accounts: list[str]) -> str:
    """Return the account that owns a directory. Directory names have underscores in place of special characters."""
    matching = {name for name in accounts if sanitize_file_name(name) == directory}
    if len(matching) == 1:
        return matching.pop()
    if (
        not matching and "_" not in directory and sanitize_file_name(directory + "_") != directory
    ):  # The name is unaltered.
        return directory
    raise _UnknownStreamError(f"{'several' if matching else 'no'} configured accounts match the directory's name")
