"""Fsyncs files and directories, and recovers a store after a failed fsync.

The kernel reports a writeback error only once and then marks the affected pages as clean. After an fsync has failed, a
second fsync of the same file succeeds even though the data may exist only in the page cache. After one failed fsync,
refjs treats the store as failed until the process exits. The paths of the files whose fsync failed are recorded in the
store directory. The next process that opens the store rewrites every file whose fsync failed before using the file.
"""

import ctypes
import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from threading import Lock
from typing import BinaryIO, Final, final

from refjs.core.storage.disk import DiskError, DiskFull, FileTooLarge, NotAllowed, Unreadable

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
_OUT_OF_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)
_NO_SYNC_OF_DIRECTORIES: Final = (errno.EINVAL, errno.EBADF, errno.ENOTSUP)
"""The error codes returned by network and virtual machine file systems that cannot fsync a directory.

refjs does not treat an unsupported directory fsync as a failure.
"""
_SYNCFS: Final = getattr(ctypes.CDLL(None, use_errno=True), "syncfs", None) if POSIX else None
"""Linux's call that fsyncs a whole file system, given any file in it."""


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
    """Return the ``DiskError`` subclass that says how the store treats an ``OSError``.

    A failed read has changed nothing, so it can be repeated whatever its cause. A write is repeated only if it lacked
    space. Any other error of a write can be the kernel's only report that earlier data did not reach the disk.
    """
    if isinstance(error, PermissionError):
        return NotAllowed
    if verb in _LOOKING:
        return Unreadable
    if verb == "sync":  # A failed fsync may have lost data, and cannot be retried.
        return DiskError
    if error.errno == errno.EFBIG:
        return FileTooLarge
    return DiskFull if error.errno in _NO_SPACE else DiskError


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


def sync_path(path: Path) -> None:
    """Fsync a file or a directory that no open store uses. Raise ``OSError`` if that fails."""
    descriptor = _open_for_sync(path)
    try:
        sync_descriptor(descriptor)
    except OSError as error:
        if error.errno not in _NO_SYNC_OF_DIRECTORIES or not path.is_dir():
            raise
    finally:
        os.close(descriptor)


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
            with convert_os_to_disk_errors("read", path):
                file = path.open("rb")
            with file:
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

    def __init__(self, root: Path, anchor: int) -> None:
        """Rewrite the files that the previous process failed to fsync. Raise ``DiskError`` if rewriting fails.

        ``anchor`` is the descriptor of a file that stays open as long as the store.
        """
        self.root = root
        self._anchor = anchor
        self.failure = ""
        self._lock = Lock()
        self._are_remains_durable = False
        self._skipped: list[Path] = []
        """The existing files that could not be opened for their first fsync. Each batch of fsyncs tries them again."""
        self.to_rewrite = _list_failed_fsync_files(root)
        """The files whose fsync has failed, and which could not be read since. They must not be used yet."""
        for path in list(self.to_rewrite):
            with suppress(NotAllowed, Unreadable):  # The error is reported when the store reads the file.
                self.rewrite_file(path)
        self._remove_note_if_done()

    def rewrite_file(self, path: Path) -> None:
        """Rewrite a file of ``to_rewrite``, so that its contents really reach the disk. May raise ``Unreadable``.

        The contents are read from the page cache, or from the disk if the pages have been evicted.
        """
        with convert_os_to_disk_errors("read", path):
            exists = path.exists()
        if exists:
            with convert_os_to_disk_errors("sync", path):
                _replace_with_fsynced_copy(path)
        self.to_rewrite.remove(path)
        self._remove_note_if_done()

    def _remove_note_if_done(self) -> None:
        if not self.to_rewrite and not self.failure:
            with convert_os_to_disk_errors("remove", self.root / UNSYNCED):
                (self.root / UNSYNCED).unlink(missing_ok=True)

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
            self._record_failure("sync", path, error.errno or 0)

    @property
    def is_settled(self) -> bool:
        """Whether no fsync has failed, and ``sync_existing_files`` has nothing left to do."""
        return self._are_remains_durable and not self._skipped and not self.failure

    def sync_existing_files(self) -> None:
        """Fsync all existing files of the store once, because a killed process may have left unsynced data.

        The store's parent directories are fsynced too, because this process or a killed one may have created them.

        No batch of fsyncs finishes until all existing files have been fsynced. A file that cannot be opened is left to
        the next batch. Raise ``DiskError`` if the process cannot open files at all, and has no other way to sync them.
        """
        with self._lock:
            if self._are_remains_durable and not self._skipped:
                return
            with convert_os_to_disk_errors("sync", self.root):
                paths = self._skipped if self._are_remains_durable else self._list_existing_paths()
                self._skipped = [path for path in paths if not self._try_sync_path(path)]
            self._are_remains_durable = True

    def _list_existing_paths(self) -> list[Path]:
        paths: list[Path] = []
        for directory, _, files in os.walk(self.root):
            paths += [Path(directory), *(Path(directory) / file for file in files)]
        return paths + list_same_device_parents(self.root)

    def sync_written_file(self, path: Path) -> None:
        """Fsync a file that this process has written. Raise ``DiskError`` if there is no way to do so."""
        if not POSIX and path.is_dir():
            return
        with convert_os_to_disk_errors("sync", path):
            try:
                descriptor = _open_for_sync(path)
            except FileNotFoundError:
                return
            except OSError:  # No data was lost, so the store can continue if it gets the file synced otherwise.
                if _SYNCFS is None:
                    raise
                if _SYNCFS(self._anchor):
                    self._record_failure("sync", path, ctypes.get_errno())
                return
        try:
            self.fsync_file(descriptor, path)
        finally:
            self.close_written_file(descriptor, path)

    def close_written_file(self, descriptor: int, path: Path) -> None:
        """Close a file. A network file system can report a failed writeback here, which counts as a failed fsync."""
        try:
            os.close(descriptor)
        except OSError as error:
            self._record_failure("close", path, error.errno or 0)

    def _try_sync_path(self, path: Path) -> bool:
        """Fsync a file or directory that the store may use. Return False if it cannot be opened at present."""
        try:
            descriptor = _open_for_sync(path)
        except FileNotFoundError, PermissionError:
            return True
        except OSError as error:
            if error.errno not in _OUT_OF_RESOURCES:
                return False
            self.sync_written_file(path)
            return True
        try:
            self.fsync_file(descriptor, path)
        finally:
            os.close(descriptor)
        return True

    def _record_failure(self, verb: str, path: Path, number: int) -> None:
        """Record a file whose fsync failed, so that the next server process rewrites the file.

        The list of failed fsyncs does not have to survive a power failure. A power failure clears the page cache, so
        the next process can read only data that really reached the disk.
        """
        self.failure = self.failure or f"{verb} {path}: {os.strerror(number).lower()}"
        if not path.is_relative_to(self.root):  # A parent of the store is fsynced again at every start.
            return
        with suppress(OSError):
            descriptor = open_file(self.root / UNSYNCED, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            try:
                write_all(descriptor, os.fsencode(path.relative_to(self.root)) + b"\0")
            finally:
                os.close(descriptor)


def list_same_device_parents(root: Path) -> list[Path]:
    """Return the directories above ``root`` on the same file system. Another file system may not support fsync."""
    try:
        device = root.stat().st_dev
        return [parent for parent in root.resolve().parents if parent.stat().st_dev == device]
    except FileNotFoundError, PermissionError:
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
                for descriptor, path in self._descriptors:
                    self._syncs.close_written_file(descriptor, path)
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


def _list_failed_fsync_files(root: Path) -> list[Path]:
    """Return the files whose fsync failed in an earlier process."""
    note, found = root / UNSYNCED, dict[Path, None]()
    with convert_os_to_disk_errors("read", note):
        try:
            names = note.read_bytes().split(b"\0")
        except FileNotFoundError:
            return []
        for name in sorted(set(names[:-1])):
            path = root / os.fsdecode(name)
            paths = [path] if path.is_file() else sorted(path.iterdir()) if path.is_dir() else []
            for each in paths:  # If a directory's fsync failed, rewrite its files to recreate the directory entries.
                if each.is_file() and each != note:
                    found[each] = None
    return list(found)


def _replace_with_fsynced_copy(path: Path) -> None:
    """Replace ``path`` with an fsynced copy of itself. Raise ``Unreadable`` if it cannot be read."""
    copy_file_atomically(path, path)
    if POSIX:
        sync_path(path.parent)


def _read_chunk(file: BinaryIO) -> bytes:
    with convert_os_to_disk_errors("read", Path(file.name)):
        return file.read(_CHUNK)
