"""Rebuilds the missing metadata log of a standalone server from the logs of its streams (CFG-JS-011).

If accounts are configured, nats-server deletes every file that lies directly in its store directory, and the metadata
log of store formats 1 to 4 is such a file. The streams are in subdirectories and survive. Each stream's log records its
configuration, and the name of its directory begins with its account.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from refjs.jetstream.api.account_streams import legible
from refjs.replica.entries import Adopt, GroupCodec
from refjs.replica.metadata_entries import AssignStream, MetadataCodec
from refjs.replica.replica import Replica
from refjs.replica.stream_bodies import MARK, StreamBodies
from refjs.storage.body_store import LostBodyError
from refjs.storage.cipher import Keyring, WrongKey
from refjs.storage.codec import CorruptData
from refjs.storage.disk import Disk, DiskError
from refjs.storage.segments import Segments
from refjs.storage.store_format import standalone_meta
from refjs.storage.write_ahead_log import Wal
from refjs.types.plain import decode_stream_config, encode_config
from refjs.types.profile import DEFAULT
from refjs.types.quoting import go_quote

_STREAMS: Final = "streams/"
_IGNORED: Final = frozenset(("unfinished", "kept"))
"""The marker files of a directory that is not the current copy of its stream (``replica.stream_files``)."""


class _UnknownStreamError(Exception):
    """A directory's stream cannot be identified. The message gives the reason."""


def rebuild_metadata(disk: Disk, keys: Keyring, accounts: Iterable[str], server_name: str) -> int:
    """Write a new metadata log for the streams on ``disk``, and return their number.

    Call this function only if the store has no metadata log. ``accounts`` names the configured accounts. If any stream
    cannot be identified, raise ``DiskError`` and change no file.
    """
    known = list(accounts)
    found: dict[tuple[str, str], AssignStream] = {}
    for directory in _directories(disk, keys):
        try:
            assignment = _read_stream(_ReadOnly(disk), keys, directory, known, server_name)
            if assignment is not None:
                other = found.setdefault((assignment.account, assignment.name), assignment)
                _check_unique(assignment, other)
        except (_UnknownStreamError, CorruptData, LostBodyError, WrongKey, DiskError) as error:
            raise DiskError(
                f"the metadata log is missing, probably because nats-server was started on this store, and the stream "
                f"in {go_quote(_STREAMS + directory)} cannot be recovered: {error}; restore the metadata log from a "
                "backup, or move that directory out of the store; no file was changed"
            ) from error
    if found:
        file, cipher = standalone_meta(disk, keys)
        oldest_first = sorted(found.values(), key=lambda each: each.timestamp)
        Wal(disk, file, cipher).reset(1, b"", [MetadataCodec().encode(each) for each in oldest_first])
    return len(found)


def _check_unique(assignment: AssignStream, other: AssignStream) -> None:
    if other.group != assignment.group:
        raise _UnknownStreamError(f"{go_quote(_STREAMS + other.group)} holds a stream of the same name")


def _directories(disk: Disk, keys: Keyring) -> list[str]:
    """Return the streams' directories below ``streams/``. Those written with the current key come first."""
    restoring = {disk.read(name).decode(errors="replace") for name in disk.list("unborn/")}
    files: dict[str, set[str]] = {}
    for name in disk.list(_STREAMS):
        account, _, rest = name.removeprefix(_STREAMS).partition("/")
        stream, _, file = rest.partition("/")
        is_group = "-" in stream  # In a cluster, an account named "streams" has other directories here.
        if is_group and (file.endswith(".seg") or file in _IGNORED or (not file and stream.endswith(".log"))):
            files.setdefault(f"{account}/{stream}", set()).add(file)
    current = [each for each in files if not files[each] & _IGNORED and each.partition("~")[0] not in restoring]
    return sorted(current, key=lambda each: each.partition("~")[2] != keys.current)


def _read_stream(disk: Disk, keys: Keyring, directory: str, accounts: list[str], server: str) -> AssignStream | None:
    """Return the assignment of the stream in ``directory``, or None if its creation never reached the disk."""
    group, _, key = directory.partition("~")
    if directory.endswith(".log"):
        raise _UnknownStreamError("it has the file format of an early version")
    if key not in (keys.current, *keys.former):
        raise _UnknownStreamError("it is encrypted with a key that is not configured")
    segments = Segments(disk, _STREAMS + directory, keys.cipher(key, group))
    opened = segments.open()
    created = 0
    latest: Adopt | None = None
    if opened.checkpoint:
        replica = Replica.from_index(opened.checkpoint, DEFAULT, StreamBodies(segments))
        created, latest = replica.stream.created, Adopt(encode_config(replica.stream.config), replica.revision, 0)
    codec = GroupCodec()
    for _, data, _ in opened.entries:
        entry = codec.decode(data[MARK.size :])
        if isinstance(entry, Adopt):
            created, latest = created or entry.timestamp, entry
    if latest is None:
        if opened.entries or opened.holes:
            raise _UnknownStreamError("the record of its configuration is damaged")
        return None
    account, name = _account(group.partition("/")[0], accounts), decode_stream_config(latest.config).name
    return AssignStream(account, name, latest.config, group, [server], b"", created, max(latest.revision, 1))


def _account(directory: str, accounts: list[str]) -> str:
    """Return the account that owns a directory. Directory names have underscores in place of special characters."""
    matching = {name for name in accounts if legible(name) == directory}
    if len(matching) == 1:
        return matching.pop()
    if not matching and "_" not in directory and legible(directory + "_") != directory:  # The name is unaltered.
        return directory
    raise _UnknownStreamError(f"{'several' if matching else 'no'} configured accounts match the directory's name")


@final
class _ReadOnly:
    """A ``Disk`` that ignores writes, so that opening a stream's log does not repair or remove its files."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk

    def read(self, name: str) -> bytes:
        return self._disk.read(name)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        return self._disk.read_part(name, at, size)

    def list(self, prefix: str) -> list[str]:
        return self._disk.list(prefix)

    def append(self, name: str, data: bytes) -> None: ...
    def overwrite(self, name: str, at: int, data: bytes) -> None: ...
    def sync_now(self) -> None: ...
    def truncate(self, name: str, size: int) -> None: ...
    def replace(self, name: str, data: bytes) -> None: ...
    def link(self, name: str, other: str) -> None: ...
    def remove(self, name: str) -> None: ...
