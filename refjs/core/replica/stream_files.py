"""The directory of a stream on a standalone server. The directory name identifies the encryption key, if any.

A stream that was written with a previous encryption key is copied to a new directory. While a stream's directory is
being copied or removed, it contains an "unfinished" marker file and its contents are ignored. A directory without the
"unfinished" marker is never removed before its contents have been read.
"""

from collections.abc import Callable, Container
from contextlib import suppress
from typing import Final, final

from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.stream_log import StreamLog
from refjs.core.storage.cipher import Keyring, WrongKey
from refjs.core.storage.disk import Disk, Unreadable
from refjs.core.types.config import StreamConfig
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.release_behaviour import ReleaseBehaviour

UNFINISHED: Final = "unfinished"
KEPT: Final = "kept"
"""The name of the marker file for an old directory that is not served, but may hold the only copy of some data."""


def encrypted_groups(disk: Disk) -> Container[str]:
    """Return the group names of the streams that have encrypted files on ``disk``."""
    directories = {name.rpartition("/")[0].removeprefix("streams/") for name in disk.list("streams/")}
    return {directory.rpartition("~")[0] for directory in directories if "~" in directory}


@final
class StreamFiles:
    """The directories of one stream. ``latest`` is its assignment after the updates that follow ``assignment``."""

    def __init__(
        self,
        disk: Disk,
        keys: Keyring,
        assignment: AssignStream,
        latest: AssignStream | None = None,
        sizes: Sizes = DEFAULT_SIZES,
    ) -> None:
        self._disk = disk
        self._keys = keys
        self._assignment = assignment
        self._latest = latest
        self._sizes = sizes
        self._called = assignment.log_label

    def open(
        self, config: StreamConfig, profile: ReleaseBehaviour, encrypted: Callable[[], Container[str]]
    ) -> StreamLog:
        """Open the stream's log, or create it if it does not exist.

        ``encrypted`` is a function that returns the group names of all streams with encrypted files. Raise ``WrongKey``
        if the stream needs a different key, and ``NotAllowed`` if a file lacks read or write permission. If
        ``WrongKey`` or ``NotAllowed`` is raised, no file has been modified.
        """
        self._check_file_permissions()
        if not self._has_complete_copy(self._keys.current):
            for key in self._keys.former:
                if self._has_complete_copy(key):
                    return self._copy_from_old_key(key, config, profile)
            self._check_for_unknown_key(encrypted)
        else:
            self._remove_old_directories()
        log = self._open_log(self._keys.current)
        log.open(config, self._assignment.timestamp, profile, self._latest)
        return log

    def _check_file_permissions(self) -> None:
        """Raise ``NotAllowed`` if any file of the stream lacks read or write permission, even an unused file."""
        for key in (self._keys.current, *self._keys.former):
            for name in self._list_files(key):
                with suppress(Unreadable):  # A bad sector matters only if the stream needs its data.
                    self._disk.read_part(name, 0, 1)

    def remove(self) -> None:
        """Remove all files of a deleted stream."""
        for key in (self._keys.current, *self._keys.former):
            for name in self._list_files(key):
                self._disk.remove(name)

    def _list_files(self, key: str) -> list[str]:
        return self._disk.list(f"{self._directory_for_key(key)}/")

    def _has_complete_copy(self, key: str) -> bool:
        """Return whether a complete copy of the stream is stored under ``key``."""
        files = self._list_files(key)
        return bool(files) and f"{self._directory_for_key(key)}/{UNFINISHED}" not in files

    def _check_for_unknown_key(self, encrypted: Callable[[], Container[str]]) -> None:
        """Raise ``WrongKey`` if an existing stream is encrypted with a key that is not configured."""
        if not self._assignment.reply and self._assignment.group in encrypted():
            raise WrongKey(f"JetStream stream {self._called} is encrypted with a key that is not configured")

    def _directory_for_key(self, key: str) -> str:
        return f"streams/{self._assignment.group}" + (f"~{key}" if key else "")

    def _open_log(self, key: str) -> StreamLog:
        cipher = self._keys.cipher(key, self._assignment.group)
        return StreamLog(self._disk, self._directory_for_key(key), self._called, cipher, self._sizes)

    def _copy_from_old_key(self, key: str, config: StreamConfig, profile: ReleaseBehaviour) -> StreamLog:
        """Copy the stream from the directory of a previous key, or from its unencrypted directory."""
        former = self._open_log(key)
        former.open(config, self._assignment.timestamp, profile, self._latest)
        log = self._create_empty_log(config, profile)
        if not log.copy_from(former):
            self._disk.replace(f"{self._directory_for_key(key)}/{KEPT}", b"1")
        self._finish_copy(log)
        self._remove_old_directories()
        return log

    def _create_empty_log(self, config: StreamConfig, profile: ReleaseBehaviour) -> StreamLog:
        """Create an empty log under the current key, after removing any files left by an interrupted copy."""
        key = self._keys.current
        self._remove_directory(key)
        self._disk.replace(f"{self._directory_for_key(key)}/{UNFINISHED}", b"1")
        log = self._open_log(key)
        log.open(config, self._assignment.timestamp, profile)
        return log

    def _finish_copy(self, log: StreamLog) -> None:
        """Fsync the stream's new directory, and then remove the file that marks the copy as unfinished."""
        log.write()
        self._disk.sync_now()
        self._disk.remove(f"{self._directory_for_key(self._keys.current)}/{UNFINISHED}")
        self._disk.sync_now()

    def _remove_old_directories(self) -> None:
        """Remove the stream's directories for previous keys, unless they hold data that could not be copied."""
        for key in self._keys.former:
            files = self._list_files(key)
            if files and f"{self._directory_for_key(key)}/{KEPT}" not in files:
                self._remove_directory(key)

    def _remove_directory(self, key: str) -> None:
        """Remove a stream's directory, marking it as unfinished first so that a partly removed copy is ignored."""
        marker = f"{self._directory_for_key(key)}/{UNFINISHED}"
        files = [name for name in self._list_files(key) if name != marker]
        if files:
            self._disk.replace(marker, b"1")
            for name in files:
                self._disk.remove(name)
            self._disk.sync_now()
        self._disk.remove(marker)
