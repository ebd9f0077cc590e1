"""Where a lone server keeps a stream: in a directory whose name tells the key that it is encrypted with, if any.

A stream that is still where an earlier version or another key has put it is copied to its new place.  A directory that
is being written or removed is marked as unfinished, and means nothing; one that is not marked is never removed unread.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Final, final

from refjs.replica.entries import GroupCodec
from refjs.replica.metadata_entries import AssignStream
from refjs.replica.stream_log import StreamLog
from refjs.storage.cipher import Keyring, WrongKey
from refjs.storage.disk import Disk
from refjs.storage.log import DurableLog
from refjs.types.config import StreamConfig
from refjs.types.profile import Profile

_UNFINISHED: Final = "unfinished"
_KEPT: Final = "kept"
"""What marks a directory that was left although it was copied: not all of it could be read."""


def encrypted_groups(disk: Disk) -> Container[str]:
    """Return the groups of which there are encrypted files."""
    directories = {name.rpartition("/")[0].removeprefix("streams/") for name in disk.list("streams/")}
    return {directory.rpartition("~")[0] for directory in directories if "~" in directory}


@final
class StreamFiles:
    """The directories of one stream."""

    def __init__(self, disk: Disk, keys: Keyring, assignment: AssignStream) -> None:
        self._disk = disk
        self._keys = keys
        self._assignment = assignment
        self._called = assignment.label

    def open(self, config: StreamConfig, profile: Profile, encrypted: Callable[[], Container[str]]) -> StreamLog:
        """Find the stream's log, or begin it; ``encrypted`` returns the groups of which files are, with whatever key.

        Raises, with nothing changed, ``WrongKey`` where it needs another key, ``NotAllowed`` where a file may not be
        read and written.
        """
        self._look_at_files()
        if not self._is_there(self._keys.current):
            for key in self._keys.former:
                if self._is_there(key):
                    return self._move(key, config, profile)
            if self._disk.read_part(self._first_format(), 0, 1):
                return self._adopt(config, profile)
            self._look_for_others(encrypted)
        else:
            self._clear_former()
        log = self._log(self._keys.current)
        log.open(config, self._assignment.timestamp, profile)
        return log

    def _look_at_files(self) -> None:
        """Raise ``NotAllowed`` where a file may not be read and written, also one that is not needed yet."""
        for key in (self._keys.current, *self._keys.former):
            for name in self._files(key):
                self._disk.read_part(name, 0, 1)

    def remove(self) -> None:
        """Remove everything of the stream: it was deleted."""
        for key in (self._keys.current, *self._keys.former):
            for name in self._files(key):
                self._disk.remove(name)

    def _files(self, key: str) -> list[str]:
        return self._disk.list(f"{self._directory(key)}/")

    def _is_there(self, key: str) -> bool:
        """Tell whether the stream is kept under ``key``, whole."""
        files = self._files(key)
        return bool(files) and f"{self._directory(key)}/{_UNFINISHED}" not in files

    def _look_for_others(self, encrypted: Callable[[], Container[str]]) -> None:
        """Raise ``WrongKey`` where a stream that is not new is kept under a key that we do not know."""
        if not self._assignment.reply and self._assignment.group in encrypted():
            raise WrongKey(f"JetStream stream {self._called} is encrypted with a key that is not configured")

    def _directory(self, key: str) -> str:
        return f"streams/{self._assignment.group}" + (f"~{key}" if key else "")

    def _first_format(self) -> str:
        return f"streams/{self._assignment.group}.log"

    def _log(self, key: str) -> StreamLog:
        cipher = self._keys.cipher(key, self._assignment.group)
        return StreamLog(self._disk, self._directory(key), self._called, cipher)

    def _move(self, key: str, config: StreamConfig, profile: Profile) -> StreamLog:
        """Copy the stream from where another key, or none, has put it."""
        former = self._log(key)
        former.open(config, self._assignment.timestamp, profile)
        log = self._begin(config, profile)
        if not log.take_over(former):
            self._disk.replace(f"{self._directory(key)}/{_KEPT}", b"1")
        self._finish(log)
        self._clear_former()
        return log

    def _adopt(self, config: StreamConfig, profile: Profile) -> StreamLog:
        """Take the stream over from the one file that earlier versions kept it in."""
        old = self._first_format()
        former, held = DurableLog.open(self._disk, old, GroupCodec())
        log = self._begin(config, profile)
        log.adopt(held, former.damage)
        self._finish(log)
        if former.damage is not None:
            self._disk.replace(f"{old}.damaged", self._disk.read(old))
        self._disk.remove(old)
        return log

    def _begin(self, config: StreamConfig, profile: Profile) -> StreamLog:
        """Begin at the right place, from which what an end in the middle left is removed."""
        key = self._keys.current
        self._clear(key)
        self._disk.replace(f"{self._directory(key)}/{_UNFINISHED}", b"1")
        log = self._log(key)
        log.open(config, self._assignment.timestamp, profile)
        return log

    def _finish(self, log: StreamLog) -> None:
        """Let the new place be good, once all of it is durable."""
        log.write()
        self._disk.sync_now()
        self._disk.remove(f"{self._directory(self._keys.current)}/{_UNFINISHED}")
        self._disk.sync_now()

    def _clear_former(self) -> None:
        """Remove what was copied to its new place, unless it is kept for what could not be read."""
        for key in self._keys.former:
            files = self._files(key)
            if files and f"{self._directory(key)}/{_KEPT}" not in files:
                self._clear(key)

    def _clear(self, key: str) -> None:
        """Remove a directory, the mark that it means nothing last."""
        marker = f"{self._directory(key)}/{_UNFINISHED}"
        files = [name for name in self._files(key) if name != marker]
        if files:
            self._disk.replace(marker, b"1")
            for name in files:
                self._disk.remove(name)
            self._disk.sync_now()
        self._disk.remove(marker)
