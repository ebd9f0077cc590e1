"""Syncs of files and directories, and what becomes of a store whose sync has failed.

The system tells of a write that failed once, and calls what it could not write clean from then on: a later sync of the
same file succeeds, and what is read back may be in memory alone.  So the first failure counts for good, and the files
concerned are noted beside the others; the next process that opens the store writes them anew before it relies on them.
"""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from threading import Lock
from typing import BinaryIO, Final, final

from refjs.storage.disk import DiskError, NotAllowed, Unreadable

UNSYNCED: Final = ".unsynced"
"""The note of files that a sync has failed for: their paths below the store, each ended by a NUL."""
TEMPORARY: Final = ".tmp"
FILE_MODE: Final = 0o600
DIRECTORY_MODE: Final = 0o700
POSIX: Final = find_spec("fcntl") is not None
"""False on Windows, which cannot open a directory, sync a read-only descriptor, or remove or replace an open file."""
_BINARY: Final[int] = getattr(os, "O_BINARY", 0)
_NO_FULL_SYNC: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)
"""How a file system on macOS reports that it does not support ``F_FULLFSYNC``."""
_CHUNK: Final = 1 << 20
_LOOKING: Final = ("read", "list")
_ABOUT_ONE_FILE: Final = (errno.EIO, errno.EISDIR, errno.ENOTDIR, errno.ELOOP, errno.ENXIO, errno.ESTALE, errno.EBADMSG)
"""What is wrong with a file, and not with the number of those that are open, or with memory."""
_NO_SYNC_OF_DIRECTORIES: Final = (errno.EINVAL, errno.EBADF, errno.ENOTSUP)
"""How some file systems (of networks, and of virtual machines) refuse to sync a directory; there is nothing to do."""


@contextmanager
def reported(verb: str, path: Path) -> Iterator[None]:
    """Turn the system's refusal into the one sentence an operator reads."""
    try:
        yield
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno is not None else str(error)
        kind = _kind_of(verb, error)
        raise kind(f"{verb} {path}: {reason.lower()}") from error


def _kind_of(verb: str, error: OSError) -> type[DiskError]:
    """Tell a refusal that is about this file alone from one that is about the disk or the process."""
    if isinstance(error, PermissionError):
        return NotAllowed
    return Unreadable if verb in _LOOKING and error.errno in _ABOUT_ONE_FILE else DiskError


def sync_descriptor(descriptor: int) -> None:
    """Make an open file or directory durable.

    On macOS, ``fsync`` leaves the data in the drive's cache and ``F_FULLFSYNC`` does not.  ``fsync`` is the fallback
    only if the file system lacks ``F_FULLFSYNC``: after an I/O error it would report success for lost data.
    """
    if sys.platform == "darwin":
        import fcntl  # noqa: PLC0415 - Windows has none

        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _NO_FULL_SYNC:
                raise
        else:
            return
    os.fsync(descriptor)


def open_file(path: Path, flags: int) -> int:
    """Return a descriptor of ``path`` in binary mode; a new file is private to this user."""
    return os.open(path, flags | _BINARY, FILE_MODE)


def _open_for_sync(path: Path) -> int:
    return open_file(path, os.O_RDONLY if POSIX else os.O_RDWR)


def copy_file(path: Path, target: Path) -> None:
    """Replace ``target`` atomically with a synced copy of ``path``; raise ``Unreadable`` if ``path`` cannot be read.

    The caller syncs the directory.
    """
    temporary = target.with_name(target.name + TEMPORARY)
    try:
        copy = open_file(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        try:
            with path.open("rb") as file:
                while data := _next_part(file):
                    write_all(copy, data)
            sync_descriptor(copy)
        finally:
            os.close(copy)
        temporary.replace(target)
    finally:
        temporary.unlink(missing_ok=True)


def write_all(descriptor: int, data: bytes) -> None:
    """Write all of ``data``: a single write may take only a part, as when the disk is nearly full."""
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view) :]


@final
class StoreSyncs:
    """The syncs of the store in the directory ``root``, of all threads; ``failure`` is the first that failed."""

    def __init__(self, root: Path) -> None:
        """Write anew what the process before could not sync; raise ``DiskError`` where that cannot be either."""
        self.root = root
        self.failure = ""
        self._lock = Lock()
        self._are_remains_durable = False
        _renew(root)

    def check(self) -> None:
        """Raise ``DiskError`` where a sync has failed, be it another one."""
        if self.failure:
            raise DiskError(self.failure)

    def sync(self, descriptor: int, path: Path) -> None:
        """Make what is open as ``descriptor`` durable; where that fails ``path`` is noted, and ``check`` raises."""
        try:
            sync_descriptor(descriptor)
        except OSError as error:
            if error.errno in _NO_SYNC_OF_DIRECTORIES and path.is_dir():
                return
            self.failure = self.failure or f"sync {path}: {os.strerror(error.errno or 0).lower()}"
            self._note(path)

    def sync_remains(self) -> None:
        """Make durable, once, what was in the directory before: a process that was killed may not have synced it.

        Other syncs wait for that.  What cannot be read is left to its readers.  Raise ``DiskError`` where files cannot
        be opened at all.
        """
        with self._lock:
            if self._are_remains_durable:
                return
            with reported("sync", self.root):
                for directory, _, files in os.walk(self.root):
                    for path in (Path(directory), *(Path(directory) / file for file in files)):
                        self.sync_path(path)
            self._are_remains_durable = True

    def sync_written(self, path: Path) -> None:
        """Make durable what this process has written; raise ``DiskError`` where it cannot open it any more."""
        if not POSIX and path.is_dir():
            return
        with reported("sync", path):
            try:
                descriptor = _open_for_sync(path)
            except FileNotFoundError:
                return
        try:
            self.sync(descriptor, path)
        finally:
            os.close(descriptor)

    def sync_path(self, path: Path) -> None:
        """Make a file or a directory durable as it is, if it is there and can be opened."""
        try:
            descriptor = _open_for_sync(path)
        except FileNotFoundError:
            return  # removed meanwhile
        except OSError as error:
            if isinstance(error, PermissionError) or error.errno in _ABOUT_ONE_FILE:
                return
            raise
        try:
            self.sync(descriptor, path)
        finally:
            os.close(descriptor)

    def _note(self, path: Path) -> None:
        """Note a file for the next process.

        The note need not be durable: after a power failure memory holds nothing that the disk does not.
        """
        with suppress(OSError):
            descriptor = open_file(self.root / UNSYNCED, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            try:
                write_all(descriptor, os.fsencode(path.relative_to(self.root)) + b"\0")
            finally:
                os.close(descriptor)


@final
class PendingSync:
    """What has to reach the platter: open files of its own, so that another thread may wait for it.

    Those of ``later`` are opened by that thread, one after the other; what is gone by then needs no sync.
    """

    def __init__(self, descriptors: list[tuple[int, Path]], later: list[Path], syncs: StoreSyncs) -> None:
        self._descriptors = descriptors
        self._later = later
        self._syncs = syncs
        self._running = Lock()
        self.is_finished = False

    def finish(self) -> None:
        """Sync all and let go; raise ``DiskError``, after which nothing may be acknowledged any more.

        After a failure the others are synced as well, since each of them may be well, or has to be noted.
        """
        with self._running:
            try:
                self._syncs.sync_remains()
                for descriptor, path in self._descriptors:
                    self._syncs.sync(descriptor, path)
            finally:
                for descriptor, _ in self._descriptors:
                    os.close(descriptor)
            for path in self._later:
                self._syncs.sync_written(path)
            self._syncs.check()
            self.is_finished = True

    def wait(self) -> None:
        """Return once the thread that syncs has come to an end; at once where none has begun."""
        with self._running:
            pass


# -- after a failure -------------------------------------------------------------------------------------------------


def _renew(root: Path) -> None:
    """Write the files anew that are noted, as memory has them or, if it has let go of them, the disk."""
    note = root / UNSYNCED
    try:
        names = note.read_bytes().split(b"\0")
    except FileNotFoundError:
        return
    with reported("sync", root):
        for name in sorted(set(names[:-1])):
            path = root / os.fsdecode(name)
            paths = [path] if path.is_file() else sorted(path.iterdir()) if path.is_dir() else []
            for each in paths:  # for a directory its files, so that it gets new entries
                if each.is_file() and each != note:
                    _rewrite(each)
        note.unlink()


def _rewrite(path: Path) -> None:
    """Put a copy into the place of ``path``; one that cannot be read stays, and its readers are told."""
    try:
        copy_file(path, path)
    except Unreadable:
        return
    if not POSIX:
        return
    directory = _open_for_sync(path.parent)
    try:
        sync_descriptor(directory)
    except OSError as error:
        if error.errno not in _NO_SYNC_OF_DIRECTORIES:
            raise
    finally:
        os.close(directory)


def _next_part(file: BinaryIO) -> bytes:
    with reported("read", Path(file.name)):
        return file.read(_CHUNK)
