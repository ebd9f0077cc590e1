"""The ``Disk`` implementation for real files, including the lock that limits a store directory to one process.

Appended data is visible immediately and durable after an fsync. An fsync can run in another thread while appends
continue, because the fsync uses separate file descriptors. A file written by ``replace`` is durable when the call
returns, unless ``replace`` had to create the file's directory.

On Windows, the store directory is not locked, directories are not fsynced, and fsyncs run in the calling thread.
"""

from __future__ import annotations

import errno
import os
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, final

from refjs.core.storage.disk import DiskError, NotAllowed, Unreadable
from refjs.core.storage.store_format import MARKERS
from refjs.server.machine.space import free_and_total_disk_bytes
from refjs.server.machine.syncs import (
    DIRECTORY_MODE,
    POSIX,
    TEMPORARY,
    UNSYNCED,
    PendingSync,
    StoreSyncs,
    convert_os_to_disk_errors,
    copy_file_atomically,
    open_file,
    temp_file_for_replacement,
    write_all,
)

_OPEN_FILES_MAX: Final = 128
_PATHS_MAX: Final = 1024
"""The size of the cache that maps file names to paths.

Caching paths saves time, because the server fsyncs the same files repeatedly.
"""
_OPEN_SYNCS_MAX: Final = 32
"""The maximum number of files that one batch of fsyncs keeps open at the same time."""
_SPACE_LOW: Final = 256 << 20
"""The free bytes below which a measurement must include the space of the files that were just deleted."""
_TOO_MANY_OPEN: Final = (errno.EMFILE, errno.ENFILE)
LOCK: Final = ".lock"
_OURS: Final = (LOCK, UNSYNCED)
_LOCKED: Final = (errno.EWOULDBLOCK, errno.EACCES)
"""The error codes that ``flock`` returns if another process holds the lock.

NFS emulates ``flock`` with ``fcntl`` locks, which can fail with either EWOULDBLOCK or EACCES.
"""
_NO_LOCKS: Final = (errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP, errno.EINVAL)
"""The ``flock`` errors for a file system that does not support locks."""
_NO_HARD_LINKS: Final = (
    errno.EPERM,
    errno.EACCES,
    errno.ENOTSUP,
    errno.EOPNOTSUPP,
    errno.ENOSYS,
    errno.EINVAL,
    errno.EXDEV,
    errno.EMLINK,
)
"""The errors from file systems without hard links, such as FAT, SMB shares and some container volumes."""


def _unfinished_syncs[K](syncs: dict[K, PendingSync]) -> dict[K, PendingSync]:
    return {what: sync for what, sync in syncs.items() if not sync.is_finished}


@final
class FileDisk:
    """A ``refjs.core.storage.disk.Disk`` backed by the directory ``root``.

    The constructor creates and locks the directory, and ``close`` releases the lock. With ``sync_always``, appended
    data is durable when ``append`` returns (CFG-JS-002).
    """

    def __init__(self, root: Path, *, sync_always: bool = False) -> None:
        self.root: Final = root
        self._sync_always = sync_always
        self._paths: dict[str, Path] = {}
        self._appending: dict[str, int] = {}
        self._reading: dict[str, int] = {}
        self._closer = ThreadPoolExecutor(1, "closer")
        """A thread that closes deleted files. Closing a deleted file frees its disk space, which can be slow."""
        self._closing: Future[None] | None = None
        self._unsynced: set[str] = set()
        self._syncing: dict[str, PendingSync] = {}
        """The files that another thread is currently fsyncing."""
        self._unsynced_directories: set[Path] = set()
        self._syncing_directories: dict[Path, PendingSync] = {}
        self._shrunk_directories: set[Path] = set()
        """The directories from which a file was deleted since the last fsync began."""
        try:
            _make_private_directories(root)
        except OSError as error:
            why = f"mkdir {error.filename}: {(error.strerror or '').lower()}"
            raise DiskError(f"could not create storage directory - {why}") from error
        if not os.access(root, os.W_OK | os.X_OK):
            raise DiskError("storage directory is not writable")
        self._lock = self._lock_store_directory()
        try:
            self._syncs = StoreSyncs(root, self._lock)
        except DiskError:
            os.close(self._lock)
            raise
        _remove_temp_and_empty_dirs(root / "streams")

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``. If only part of the data is written, the append is rolled back."""
        descriptor = self._appending.get(name)
        if descriptor is not None and not self._sync_always:  # Most messages are appended by this fast path.
            if name not in self._unsynced:
                self._appending[name] = self._appending.pop(name)  # Mark the file as most recently used.
                self._unsynced.add(name)
            try:
                written = os.write(descriptor, data)
            except OSError:  # A second attempt could succeed although the error was about earlier data.
                with convert_os_to_disk_errors("write", self._resolve_path(name)):
                    raise
            if written == len(data):
                return
            if written:
                _roll_back_append(descriptor, self._resolve_path(name), written)
        self._append_with_rollback(name, data)

    def _append_with_rollback(self, name: str, data: bytes) -> None:
        path = self._resolve_path(name)
        with convert_os_to_disk_errors("write", path):
            descriptor = self._get_or_open_append_descriptor(name, path)
            size = os.fstat(descriptor).st_size
            self._unsynced.add(name)
            try:
                write_all(descriptor, data)
            except OSError:
                # If the rollback fails too, the write must not be reported as one that can be retried.
                try:
                    os.ftruncate(descriptor, size)
                except OSError as error:
                    raise DiskError(f"write {path}: {(error.strerror or '').lower()}") from error
                raise
        if self._sync_always:
            self.sync_now()

    def read(self, name: str) -> bytes:
        """Return the contents of the file ``name``, or empty bytes if the file does not exist."""
        path = self._resolve_path(name)
        self._rewrite_if_fsync_failed(path)
        with convert_os_to_disk_errors("read", path):
            try:
                return path.read_bytes()
            except FileNotFoundError:
                self._check_store_present(path)
                return b""

    def _rewrite_if_fsync_failed(self, path: Path) -> None:
        if path in self._syncs.to_rewrite:
            self._syncs.rewrite_file(path)

    def _check_store_present(self, path: Path) -> None:
        """Raise ``Unreadable`` if ``path`` is missing only because the store's file system is not mounted."""
        if not (self.root / LOCK).exists() and not (self.root / MARKERS).exists():
            raise Unreadable(f"read {path}: the store directory is missing")

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Read up to ``size`` bytes from the file ``name``, starting at offset ``at``."""
        descriptor = self._reading.pop(name, None)
        if descriptor is None and (descriptor := self._open_for_reading(name)) is None:
            return b""
        self._reading[name] = descriptor  # This marks the file as most recently used.
        try:
            return _read_range(descriptor, at, size)
        except OSError:  # A stale descriptor never recovers, so the next attempt opens the file again.
            _close_read_descriptor(self._reading.pop(name))
            with convert_os_to_disk_errors("read", self._resolve_path(name)):
                raise

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite the bytes at offset ``at`` of the file ``name`` with ``data``."""
        path = self._resolve_path(name)
        with convert_os_to_disk_errors("write", path):
            descriptor = self._open_descriptor(path, os.O_WRONLY)
            try:
                self._unsynced.add(name)
                os.lseek(descriptor, at, os.SEEK_SET)
                write_all(descriptor, data)
            finally:
                os.close(descriptor)

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""
        path = self._resolve_path(name)
        with convert_os_to_disk_errors("truncate", path):
            os.ftruncate(self._get_or_open_append_descriptor(name, path), size)
            self._unsynced.add(name)

    def replace(self, name: str, data: bytes) -> None:
        """Atomically replace the contents of the file ``name`` with ``data``.

        The new contents are normally durable when ``replace`` returns. If ``replace`` had to create the file's
        directory, the new contents are not durable until the next fsync.
        """
        path = self._resolve_path(name)
        self._close_descriptors(name)
        with convert_os_to_disk_errors("write", path), temp_file_for_replacement(path) as temporary:
            self._make_dir_and_mark_unsynced(path.parent)
            descriptor = self._open_descriptor(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
            try:
                write_all(descriptor, data)
                self._syncs.fsync_file(descriptor, temporary)
            finally:
                os.close(descriptor)
            self._syncs.check()
            temporary.replace(path)
            self._syncs.sync_written_file(path.parent)
            self._syncs.check()

    def link(self, name: str, other: str) -> None:
        """Create ``other`` as a hard link to ``name``, so that the current contents survive a later ``replace``.

        If the file system does not support hard links, the file is copied.
        """
        path, target = self._resolve_path(name), self._resolve_path(other)
        self._close_descriptors(other)
        with convert_os_to_disk_errors("link", target):
            self._make_dir_and_mark_unsynced(target.parent)
            target.unlink(missing_ok=True)
            if not _try_create_hard_link(path, target):
                copy_file_atomically(path, target)
            self._unsynced_directories.add(target.parent)
        if name in self._unsynced or name in self._syncing:
            self._unsynced.add(other)  # The link must be fsynced too, because ``name`` may be replaced first.

    def remove(self, name: str) -> None:
        """Delete the file ``name`` if it exists."""
        path = self._resolve_path(name)
        self._close_descriptors(name)
        with convert_os_to_disk_errors("remove", path):
            with ExitStack() as after:
                if POSIX:
                    with suppress(OSError):  # If the file is inaccessible, the ``unlink`` call below reports the error.
                        after.callback(self._close_descriptor_in_background, open_file(path, os.O_RDONLY))
                path.unlink(missing_ok=True)
            self._unsynced_directories.add(path.parent)
            self._shrunk_directories.add(path.parent)

    def _remove_emptied_directories(self) -> None:
        """Remove the directories that have lost their last file, because they bear the name of a deleted stream."""
        while self._shrunk_directories:
            directory = self._shrunk_directories.pop()
            with suppress(OSError):  # The first directory that is not empty ends the loop.
                while directory != self.root:
                    directory.rmdir()
                    directory = directory.parent
                    self._unsynced_directories.add(directory)

    def _close_descriptor_in_background(self, descriptor: int) -> None:
        self._closing = self._closer.submit(os.close, descriptor)

    def space(self) -> tuple[int, int] | None:
        """Return the free bytes and the total bytes of the file system, or None if it does not report them."""
        space = free_and_total_disk_bytes(self.root)
        if self._closing is not None and space is not None and space[0] < _SPACE_LOW:
            wait([self._closing])  # A deleted file occupies its space until it is closed.
            self._closing, space = None, free_and_total_disk_bytes(self.root)
        return space

    def list(self, prefix: str) -> list[str]:
        """Return the sorted file names that start with ``prefix``.

        An unreadable directory raises an error instead of being treated as empty. Temporary files are removed on the
        way. A server lists its files at startup anyway, so this cleanup needs no scan of its own.
        """
        start = self.root / prefix.rpartition("/")[0]

        def unseen(error: OSError) -> None:
            directory = Path(error.filename)
            concerned = directory == start or f"{directory.relative_to(self.root).as_posix()}/".startswith(prefix)
            if isinstance(error, FileNotFoundError):
                self._check_store_present(directory)
            elif concerned:
                raise error

        beginning, names = prefix.rpartition("/")[2], list[str]()
        with convert_os_to_disk_errors("list", start):
            for directory, folders, files in os.walk(start, onerror=unseen):
                if beginning and Path(directory) == start:
                    folders[:] = [folder for folder in folders if folder.startswith(beginning)]
                relative = Path(directory).relative_to(self.root)
                names += [
                    (relative / file).as_posix() for file in _remove_temp_files(directory, files) if file not in _OURS
                ]
        return sorted(name for name in names if name.startswith(prefix))

    @property
    def is_synced(self) -> bool:
        """Whether another fsync would have nothing to do, once the latest one has finished."""
        return self._syncs.is_settled and not self._unsynced and not self._unsynced_directories

    def begin_sync(self) -> PendingSync:
        """Start an fsync of all data written so far.

        The written data is durable once the returned ``PendingSync`` and every earlier ``PendingSync`` have finished.
        """
        self._remove_emptied_directories()
        descriptors: list[tuple[int, Path]] = []
        later: list[Path] = []
        for name in sorted(self._unsynced):
            path = self._resolve_path(name)
            opened = self._reopen_for_sync(name, path) if len(descriptors) < _OPEN_SYNCS_MAX else None
            if opened is None:  # Let the fsync thread open the file, to stay within the file descriptor limit.
                later.append(path)
            else:
                descriptors.append((opened, path))
        later += sorted(self._unsynced_directories)
        pending = PendingSync(descriptors, later, self._syncs)
        self._syncing = _unfinished_syncs(self._syncing) | dict.fromkeys(self._unsynced, pending)
        if self._syncing_directories or self._unsynced_directories:
            directories = dict.fromkeys(self._unsynced_directories, pending)
            self._syncing_directories = _unfinished_syncs(self._syncing_directories) | directories
        self._unsynced.clear()
        self._unsynced_directories.clear()
        if not POSIX:  # Windows cannot delete or replace a file that another thread has open.
            pending.finish()
            return PendingSync([], [], self._syncs)
        return pending

    def _reopen_for_sync(self, name: str, path: Path) -> int | None:
        """Open a new descriptor for fsyncing the file ``name``. Return None if the file cannot be opened now.

        The kernel reports a writeback error only once for each ``open`` of a file. A descriptor created with ``dup``
        would miss a writeback error that another thread had already received on the original descriptor.
        """
        try:
            return self._open_descriptor(path, os.O_WRONLY)
        except FileNotFoundError:  # Another process deleted the file while the store had it open.
            with convert_os_to_disk_errors("sync", path):
                return os.dup(self._get_or_open_append_descriptor(name, path))
        except OSError:
            return None

    def sync_now(self) -> None:
        """Make all written data durable before returning, including data that another thread is about to fsync."""
        for pending in {*self._syncing.values(), *self._syncing_directories.values()}:
            pending.wait_if_running()  # The kernel may report a write error only to the background fsync.
        self._unsynced.update(_unfinished_syncs(self._syncing))
        self._unsynced_directories.update(_unfinished_syncs(self._syncing_directories))
        self.begin_sync().finish()

    def close(self) -> None:
        """Fsync and close all files, and release the directory lock. Raise ``DiskError`` if an fsync fails."""
        try:
            self.sync_now()
        finally:
            self._close_cached_descriptors()
            self._closer.shutdown()
            os.close(self._lock)

    def _resolve_path(self, name: str) -> Path:
        path = self._paths.get(name)
        if path is None:
            parts = name.split("/")
            ours = any(part in ("", ".", "..", *_OURS) for part in parts)
            assert not ours, f"{name!r} is not a valid store file name"
            if len(self._paths) >= _PATHS_MAX:
                self._paths.clear()
            path = self._paths[name] = self.root.joinpath(*parts)
        return path

    def _get_or_open_append_descriptor(self, name: str, path: Path) -> int:
        """Return a descriptor for appending to ``name``. Descriptors are kept in a bounded LRU cache."""
        descriptor = self._appending.pop(name, None)
        if descriptor is None:
            if len(self._appending) >= _OPEN_FILES_MAX:
                self._close_append_descriptor(next(iter(self._appending)))
            if not path.exists():
                self._make_dir_and_mark_unsynced(path.parent)
                self._unsynced_directories.add(path.parent)
            descriptor = self._open_descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self._appending[name] = descriptor
        return descriptor

    def _open_for_reading(self, name: str) -> int | None:
        """Return a new descriptor for reading from the file ``name``, or None if the file does not exist.

        Store files are opened for both reading and writing, so that a missing write permission is found at startup
        instead of during a publish.
        """
        path = self._resolve_path(name)
        self._rewrite_if_fsync_failed(path)
        if len(self._reading) >= _OPEN_FILES_MAX:
            _close_read_descriptor(self._reading.pop(next(iter(self._reading))))
        with convert_os_to_disk_errors("read", path):
            try:
                return self._open_descriptor(path, os.O_RDWR)
            except FileNotFoundError:
                self._check_store_present(path)
                return None
            except PermissionError as error:
                raise NotAllowed(f"open {path} to read and write: permission denied") from error

    def _open_descriptor(self, path: Path, flags: int) -> int:
        """Open a file. If the process is out of descriptors, close the cached descriptors and retry."""
        try:
            return open_file(path, flags)
        except OSError as error:
            if error.errno not in _TOO_MANY_OPEN:
                raise
        self._close_cached_descriptors()
        return open_file(path, flags)

    def _close_cached_descriptors(self) -> None:
        for name in list(self._appending):
            self._close_append_descriptor(name)
        while self._reading:
            _close_read_descriptor(self._reading.popitem()[1])

    def _close_append_descriptor(self, name: str) -> None:
        self._syncs.close_written_file(self._appending.pop(name), self._resolve_path(name))

    def _make_dir_and_mark_unsynced(self, directory: Path) -> None:
        """Create a directory if it does not exist. The next fsync makes the new directory entries durable."""
        if not directory.is_dir():
            _make_private_directories(directory)
            self._unsynced_directories.update(each for each in directory.parents if each.is_relative_to(self.root))

    def _close_descriptors(self, name: str) -> None:
        self._unsynced.discard(name)
        self._syncing.pop(name, None)
        if name in self._appending:
            self._close_append_descriptor(name)
        if name in self._reading:
            _close_read_descriptor(self._reading.pop(name))

    def _lock_store_directory(self) -> int:
        path = self.root / LOCK
        with convert_os_to_disk_errors("lock", path):
            descriptor = open_file(path, os.O_RDWR | os.O_CREAT)
            if not POSIX:
                return descriptor
            import fcntl  # noqa: PLC0415 - not available on Windows

            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                os.close(descriptor)
                if error.errno in _NO_LOCKS:
                    why = "so a second server could overwrite it; enable locks on its file system, or use another one"
                    raise DiskError(f"store directory {self.root} cannot be locked, {why}") from error
                if error.errno in _LOCKED:
                    raise DiskError(f"store directory {self.root} is in use by another server") from error
                raise
        return descriptor


def _close_read_descriptor(descriptor: int) -> None:
    with suppress(OSError):  # The descriptor is released anyway, and nothing was written through it.
        os.close(descriptor)


def _roll_back_append(descriptor: int, path: Path, written: int) -> None:
    """Remove the ``written`` bytes of a short write. A failure must not be reported as one that can be retried."""
    try:
        os.ftruncate(descriptor, os.fstat(descriptor).st_size - written)
    except OSError as error:
        raise DiskError(f"write {path}: {(error.strerror or '').lower()}") from error


def _read_range(descriptor: int, at: int, size: int) -> bytes:
    """Read ``size`` bytes, or up to the end of the file. A read is also cut short just before a bad sector."""
    data = b""
    while len(data) < size:
        if POSIX:
            more = os.pread(descriptor, size - len(data), at + len(data))
        else:
            os.lseek(descriptor, at + len(data), os.SEEK_SET)
            more = os.read(descriptor, size - len(data))
        if not more:
            break
        data += more
    return data


def _try_create_hard_link(path: Path, target: Path) -> bool:
    """Create ``target`` as a hard link to ``path``. Return False if the file system has no hard links."""
    if not POSIX:  # On Windows, an open hard link would prevent replacing the original file.
        return False
    try:
        os.link(path, target)
    except OSError as error:
        if error.errno in _NO_HARD_LINKS:
            return False
        raise
    return True


def _remove_temp_files(directory: str, files: list[str]) -> list[str]:
    """Remove the temporary files among ``files``, and return the other names.

    Only a killed process leaves a temporary file. The file can hold a message that has been erased since.
    """
    for file in files:
        if file.endswith(TEMPORARY):
            with suppress(OSError):  # A stream whose directory is read-only reports that itself.
                Path(directory, file).unlink()
    return [file for file in files if not file.endswith(TEMPORARY)]


def _remove_temp_and_empty_dirs(root: Path) -> None:
    """Remove the temporary files and the empty directories that deleted streams left under ``root``."""
    for directory, _, files in os.walk(root, topdown=False):
        if not _remove_temp_files(directory, files):
            with suppress(OSError):  # Removing a directory fails if it still has subdirectories.
                Path(directory).rmdir()


def _make_private_directories(directory: Path) -> None:
    """Create a directory and its parents, all accessible only to the current user.

    ``Path.mkdir`` would apply the mode only to the last directory in the path.
    """
    try:
        directory.mkdir(mode=DIRECTORY_MODE)
    except FileExistsError:
        if not directory.is_dir():
            raise
    except FileNotFoundError:
        _make_private_directories(directory.parent)
        directory.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
