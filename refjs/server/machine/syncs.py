"""Fsyncs files and directories, and recovers a store after a failed fsync.

The kernel reports a writeback error only once and then marks the affected pages as clean. After an fsync has failed, a
second fsync of the same file succeeds even though the data may exist only in the page cache. After one failed fsync,
refjs treats the store as failed until the process exits. The paths of the files whose fsync failed are recorded in the
store directory. The next process that opens the store rewrites every file whose fsync failed before using the file.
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

from refjs.core.storage.disk import DiskError, DiskFull, NotAllowed, Unreadable

UNSYNCED: Final = ".unsynced"
"""The name of a file in the store directory that lists the files whose fsync failed.

Each entry in the list is a NUL-terminated path relative to the store directory.
"""
TEMPORARY: Final = ".tmp"
FILE_MODE: Final = 0o600
DIRECTORY_MODE: Final = 0o700
POSIX: Final = find_spec("fcntl") is not None
"""Whether the operating system has POSIX file semantics.

Windows cannot open directories, fsync read-only descriptors, or delete or replace open files.
"""
_BINARY: Final[int] = getattr(os, "O_BINARY", 0)
_NO_FULL_SYNC: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)
"""The errors from a macOS file system that does not support ``F_FULLFSYNC``."""
_CHUNK: Final = 1 << 20
_NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT)
_LOOKING: Final = ("read", "list")
_ABOUT_ONE_FILE: Final = (errno.EIO, errno.EISDIR, errno.ENOTDIR, errno.ELOOP, errno.ENXIO, errno.ESTALE, errno.EBADMSG)
"""The error codes that indicate a problem with one file rather than a lack of file descriptors or memory."""
_NO_SYNC_OF_DIRECTORIES: Final = (errno.EINVAL, errno.EBADF, errno.ENOTSUP)
"""The error codes returned by network and virtual machine file systems that cannot fsync a directory.

refjs does not treat an unsupported directory fsync as a failure.
"""


@contextmanager
def convert_os_to_disk_errors(verb: str, path: Path) -> Iterator[None]:
    """Convert an ``OSError`` into a ``DiskError`` with a one-line message for the log."""
    try:
        yield
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno is not None else str(error)
        kind = _disk_error_class_for(verb, error)
        raise kind(f"{verb} {path}: {reason.lower()}") from error


def _disk_error_class_for(verb: str, error: OSError) -> type[DiskError]:
    """Return the ``DiskError`` subclass that says whether an ``OSError`` affects one file or the whole store."""
    if isinstance(error, PermissionError):
        return NotAllowed
    if error.errno in _NO_SPACE and verb != "sync":  # A failed fsync may have lost data, and cannot be retried.
        return DiskFull
    return Unreadable if verb in _LOOKING and error.errno in _ABOUT_ONE_FILE else DiskError


def sync_descriptor(descriptor: int) -> None:
    """Fsync an open file or directory.

    On macOS, ``F_FULLFSYNC`` is used because ``fsync`` leaves the data in the drive's cache. refjs falls back to plain
    ``fsync`` on macOS only if the file system does not support ``F_FULLFSYNC``. If ``F_FULLFSYNC`` fails with an I/O
    error, a fallback to ``fsync`` would report success even though data was lost.
    """
    if sys.platform == "darwin":
        import fcntl  # noqa: PLC0415 - not available on Windows

        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _NO_FULL_SYNC:
                raise
        else:
            return
    os.fsync(descriptor)


def open_file(path: Path, flags: int) -> int:
    """Open ``path`` in binary mode and return the descriptor. A new file is accessible only to the current user."""
    return os.open(path, flags | _BINARY, FILE_MODE)


def _open_for_sync(path: Path) -> int:
    return open_file(path, os.O_RDONLY if POSIX else os.O_RDWR)


@contextmanager
def temp_file_for_replacement(path: Path) -> Iterator[Path]:
    """Yield the path of the file that will replace ``path``. If the block fails, remove that file."""
    temporary = path.with_name(path.name + TEMPORARY)
    try:
        yield temporary
    except BaseException:
        with suppress(OSError):  # The first error is the one to report.
            temporary.unlink()
        raise


def copy_file_atomically(path: Path, target: Path) -> None:
    """Atomically replace ``target`` with an fsynced copy of ``path``.

    Raise ``Unreadable`` if ``path`` cannot be read. To make the replacement durable, the caller must fsync the
    directory that contains ``target``.
    """
    with temp_file_for_replacement(target) as temporary:
        copy = open_file(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        try:
            with path.open("rb") as file:
                while data := _read_chunk(file):
                    write_all(copy, data)
            sync_descriptor(copy)
        finally:
            os.close(copy)
        temporary.replace(target)


def write_all(descriptor: int, data: bytes) -> None:
    """Write all of ``data``, retrying after short writes, which can happen when the disk is nearly full."""
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view) :]


@final
class StoreSyncs:
    """Performs the fsyncs of one store directory for all threads. ``failure`` holds the first fsync error."""

    def __init__(self, root: Path) -> None:
        """Rewrite the files that the previous process failed to fsync. Raise ``DiskError`` if rewriting fails."""
        self.root = root
        self.failure = ""
        self._lock = Lock()
        self._are_remains_durable = False
        _rewrite_failed_fsync_files(root)

    def check(self) -> None:
        """Raise ``DiskError`` if any fsync of this store has ever failed."""
        if self.failure:
            raise DiskError(self.failure)

    def fsync_file(self, descriptor: int, path: Path) -> None:
        """Fsync an open file.

        If the fsync fails, record ``path`` for recovery at the next start, and make every later call to ``check`` raise
        an error.
        """
        try:
            sync_descriptor(descriptor)
        except OSError as error:
            if error.errno in _NO_SYNC_OF_DIRECTORIES and path.is_dir():
                return
            self.failure = self.failure or f"sync {path}: {os.strerror(error.errno or 0).lower()}"
            self._record_failed_sync(path)

    def sync_existing_files(self) -> None:
        """Fsync all existing files of the store once, because a killed process may have left unsynced data.

        The store's parent directories are fsynced too, because this process or a killed one may have created them.

        No batch of fsyncs finishes until all existing files have been fsynced. An unreadable file is skipped, and its
        error is reported when the store later reads the file. Raise ``DiskError`` if the process cannot open files at
        all.
        """
        with self._lock:
            if self._are_remains_durable:
                return
            with convert_os_to_disk_errors("sync", self.root):
                for directory, _, files in os.walk(self.root):
                    for path in (Path(directory), *(Path(directory) / file for file in files)):
                        self.sync_path_if_exists(path)
                for parent in _same_device_parents(self.root):
                    self.sync_path_if_exists(parent)
            self._are_remains_durable = True

    def sync_written_file(self, path: Path) -> None:
        """Fsync a file that this process has written. Raise ``DiskError`` if the file can no longer be opened."""
        if not POSIX and path.is_dir():
            return
        with convert_os_to_disk_errors("sync", path):
            try:
                descriptor = _open_for_sync(path)
            except FileNotFoundError:
                return
        try:
            self.fsync_file(descriptor, path)
        finally:
            os.close(descriptor)

    def sync_path_if_exists(self, path: Path) -> None:
        """Fsync a file or directory if it exists and can be opened."""
        try:
            descriptor = _open_for_sync(path)
        except FileNotFoundError:
            return  # The file was deleted after its fsync was requested.
        except OSError as error:
            if isinstance(error, PermissionError) or error.errno in _ABOUT_ONE_FILE:
                return
            raise
        try:
            self.fsync_file(descriptor, path)
        finally:
            os.close(descriptor)

    def _record_failed_sync(self, path: Path) -> None:
        """Record a file whose fsync failed, so that the next server process rewrites the file.

        The list of failed fsyncs does not have to survive a power failure. A power failure clears the page cache, so
        the next process can read only data that really reached the disk.
        """
        if not path.is_relative_to(self.root):  # A parent of the store is fsynced again at every start.
            return
        with suppress(OSError):
            descriptor = open_file(self.root / UNSYNCED, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            try:
                write_all(descriptor, os.fsencode(path.relative_to(self.root)) + b"\0")
            finally:
                os.close(descriptor)


def _same_device_parents(root: Path) -> list[Path]:
    """Return the directories above ``root`` on the same file system. Another file system may not support fsync."""
    try:
        device = root.stat().st_dev
        return [parent for parent in root.resolve().parents if parent.stat().st_dev == device]
    except (FileNotFoundError, PermissionError):
        return []


@final
class PendingSync:
    """A batch of files to fsync. The batch has its own file descriptors, so it can run in another thread.

    The files listed in ``later`` have no descriptor yet, and the fsync thread opens them one at a time. A file is
    skipped if it was deleted before the fsync thread could open it.
    """

    def __init__(self, descriptors: list[tuple[int, Path]], later: list[Path], syncs: StoreSyncs) -> None:
        self._descriptors = descriptors
        self._later = later
        self._syncs = syncs
        self._running = Lock()
        self.is_finished = False

    def finish(self) -> None:
        """Fsync and close all files in the batch.

        Raise ``DiskError`` if an fsync fails, in which case the server must not acknowledge any more writes. One failed
        fsync does not stop the batch, so every file ends up either durable or recorded for recovery.
        """
        with self._running:
            try:
                for descriptor, path in self._descriptors:
                    self._syncs.fsync_file(descriptor, path)
            finally:
                for descriptor, _ in self._descriptors:
                    os.close(descriptor)
            self._syncs.sync_existing_files()  # This needs the descriptors that were just closed.
            for path in self._later:
                self._syncs.sync_written_file(path)
            self._syncs.check()
            self.is_finished = True

    def wait_if_running(self) -> None:
        """Wait for a running ``finish`` call to return. Return immediately if ``finish`` is not running."""
        with self._running:
            pass


# -- recovery after a failed fsync ---------------------------------------------------------------------------------


def _rewrite_failed_fsync_files(root: Path) -> None:
    """Rewrite the files whose fsync failed, so that their contents really reach the disk.

    Each file's contents are read from the page cache, or from the disk if the pages have been evicted.
    """
    note = root / UNSYNCED
    try:
        names = note.read_bytes().split(b"\0")
    except FileNotFoundError:
        return
    with convert_os_to_disk_errors("sync", root):
        for name in sorted(set(names[:-1])):
            path = root / os.fsdecode(name)
            paths = [path] if path.is_file() else sorted(path.iterdir()) if path.is_dir() else []
            for each in paths:  # If a directory's fsync failed, rewrite its files to recreate the directory entries.
                if each.is_file() and each != note:
                    _replace_with_fsynced_copy(each)
        note.unlink()


def _replace_with_fsynced_copy(path: Path) -> None:
    """Replace ``path`` with an fsynced copy of itself.

    An unreadable file is left unchanged, and its error is reported when the store later reads the file.
    """
    try:
        copy_file_atomically(path, path)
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


def _read_chunk(file: BinaryIO) -> bytes:
    with convert_os_to_disk_errors("read", Path(file.name)):
        return file.read(_CHUNK)
