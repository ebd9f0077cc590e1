"""Real files behind the ``Disk`` seam, and the lock that keeps a store directory to one process.

Appended data is visible at once and durable after a sync; a sync may run in another thread while appending goes on,
because it opens the files for itself.  ``replace`` is durable when it returns, but for a directory that it
had to make.

On Windows the directory is not locked, directories are not synced, and syncs run in the calling thread.
"""

from __future__ import annotations

import errno
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, TypeVar, final

from refjs.server.machine.syncs import (
    DIRECTORY_MODE,
    POSIX,
    TEMPORARY,
    UNSYNCED,
    PendingSync,
    StoreSyncs,
    copy_file,
    open_file,
    reported,
    write_all,
)
from refjs.storage.disk import DiskError, NotAllowed

_OPEN_FILES_MAX: Final = 128
_PATHS_MAX: Final = 1024
"""Of how many names the paths are remembered: a file is synced again and again."""
_OPEN_SYNCS_MAX: Final = 32
"""How many files one sync opens at once."""
_TOO_MANY_OPEN: Final = (errno.EMFILE, errno.ENFILE)
_LOCK: Final = ".lock"
_OURS: Final = (_LOCK, UNSYNCED)
_LOCKED: Final = (errno.EWOULDBLOCK, errno.EACCES)
"""How ``flock`` says that another process has the lock; over NFS it is ``fcntl``'s, which may say either."""
_NO_LOCKS: Final = (errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP, errno.EINVAL)
"""How it says that this file system has no locks."""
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
"""How file systems refuse a hard link: FAT, SMB shares and some container volumes have none."""

K = TypeVar("K")


def _unfinished(syncs: dict[K, PendingSync]) -> dict[K, PendingSync]:
    return {what: sync for what, sync in syncs.items() if not sync.is_finished}


@final
class FileDisk:
    """``refjs.storage.disk.Disk`` on the directory ``root``, which is created and locked; ``close`` lets it go.

    With ``sync_always``, what is appended is durable when ``append`` returns (CFG-JS-002).
    """

    def __init__(self, root: Path, *, sync_always: bool = False) -> None:
        self.root: Final = root
        self._sync_always = sync_always
        self._paths: dict[str, Path] = {}
        self._appending: dict[str, int] = {}
        self._reading: dict[str, int] = {}
        self._closer = ThreadPoolExecutor(1, "closer")
        """Closes removed files: only then the system gives back what they took, which takes a while."""
        self._unsynced: set[str] = set()
        self._syncing: dict[str, PendingSync] = {}
        """What is being synced by others than us."""
        self._unsynced_directories: set[Path] = set()
        self._syncing_directories: dict[Path, PendingSync] = {}
        try:
            _make_directories(root)
        except OSError as error:
            why = f"mkdir {error.filename}: {(error.strerror or '').lower()}"
            raise DiskError(f"could not create storage directory - {why}") from error
        if not os.access(root, os.W_OK | os.X_OK):
            raise DiskError("storage directory is not writable")
        self.is_locked = True
        """Whether the directory is ours alone; there are file systems without locks."""
        self._lock = self._take_lock()
        try:
            self._syncs = StoreSyncs(root)
        except DiskError:
            os.close(self._lock)
            raise
        _remove_empty_directories(root / "streams")

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to ``name``; a write that fails half-way is taken back."""
        descriptor = self._appending.get(name)
        if descriptor is not None and not self._sync_always:  # as for most messages
            if name not in self._unsynced:
                self._appending[name] = self._appending.pop(name)  # the one that was used last
                self._unsynced.add(name)
            try:
                written = os.write(descriptor, data)
            except OSError:
                written = 0  # what is wrong is found out below
            if written == len(data):
                return
            if written:
                os.ftruncate(descriptor, os.fstat(descriptor).st_size - written)
        self._append_with_care(name, data)

    def _append_with_care(self, name: str, data: bytes) -> None:
        path = self._path(name)
        with reported("write", path):
            descriptor = self._appender(name, path)
            size = os.fstat(descriptor).st_size
            self._unsynced.add(name)
            try:
                write_all(descriptor, data)
            except OSError:
                with suppress(OSError):
                    os.ftruncate(descriptor, size)
                raise
        if self._sync_always:
            self.sync_now()

    def read(self, name: str) -> bytes:
        """Return the whole content of ``name``; empty where it does not exist."""
        path = self._path(name)
        with reported("read", path):
            try:
                return path.read_bytes()
            except FileNotFoundError:
                return b""

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return ``size`` bytes of ``name`` from byte ``at`` on; fewer where it ends before."""
        path = self._path(name)
        with reported("read", path):
            try:
                descriptor = self._reader(name, path)
            except FileNotFoundError:
                return b""
            if POSIX:
                return os.pread(descriptor, size, at)
            os.lseek(descriptor, at, os.SEEK_SET)
            return os.read(descriptor, size)

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Put ``data`` in the place of the bytes that stand at ``at`` in ``name``."""
        path = self._path(name)
        with reported("write", path):
            descriptor = self._open(path, os.O_WRONLY)
            try:
                self._unsynced.add(name)
                os.lseek(descriptor, at, os.SEEK_SET)
                write_all(descriptor, data)
            finally:
                os.close(descriptor)

    def truncate(self, name: str, size: int) -> None:
        """Cut ``name`` to ``size`` bytes."""
        path = self._path(name)
        with reported("truncate", path):
            os.ftruncate(self._appender(name, path), size)
            self._unsynced.add(name)

    def replace(self, name: str, data: bytes) -> None:
        """Put ``data`` in the place of ``name``'s content, whole or not at all.

        It is durable on return, or in a directory that is new with the next sync.
        """
        path = self._path(name)
        self._forget(name)
        temporary = path.with_name(path.name + TEMPORARY)
        with reported("write", path):
            self._make_directory(path.parent)
            descriptor = self._open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
            try:
                write_all(descriptor, data)
                self._syncs.sync(descriptor, temporary)
            finally:
                os.close(descriptor)
            self._syncs.check()
            temporary.replace(path)
            self._syncs.sync_path(path.parent)
            self._syncs.check()

    def link(self, name: str, other: str) -> None:
        """Let ``other`` be what ``name`` is now, and stay so once ``replace`` puts something else into its place.

        If the file system has no hard links, ``other`` is a copy.
        """
        path, target = self._path(name), self._path(other)
        self._forget(other)
        with reported("link", target):
            self._make_directory(target.parent)
            target.unlink(missing_ok=True)
            if not _hard_link(path, target):
                copy_file(path, target)
            self._unsynced_directories.add(target.parent)
        if name in self._unsynced or name in self._syncing:
            self._unsynced.add(other)  # for it has the old content alone once there is another one under ``name``

    def remove(self, name: str) -> None:
        """Remove ``name``; nothing happens where it does not exist."""
        path = self._path(name)
        self._forget(name)
        with reported("remove", path):
            with ExitStack() as after:
                if POSIX:
                    with suppress(OSError):  # ``unlink`` reports the error if it matters
                        after.callback(self._closer.submit, os.close, open_file(path, os.O_RDONLY))
                path.unlink(missing_ok=True)
            self._unsynced_directories.add(path.parent)

    def list(self, prefix: str) -> list[str]:
        """Return the names that start with ``prefix``, sorted; one that cannot be seen is no name that is missing."""
        start = self.root / prefix.rpartition("/")[0]

        def unseen(error: OSError) -> None:
            directory = Path(error.filename)
            concerned = directory == start or f"{directory.relative_to(self.root).as_posix()}/".startswith(prefix)
            if concerned and not isinstance(error, FileNotFoundError):
                raise error

        beginning, names = prefix.rpartition("/")[2], list[str]()
        with reported("list", start):
            for directory, folders, files in os.walk(start, onerror=unseen):
                if beginning and Path(directory) == start:
                    folders[:] = [folder for folder in folders if folder.startswith(beginning)]
                relative = Path(directory).relative_to(self.root)
                names += [(relative / file).as_posix() for file in files if file not in _OURS]
        return sorted(name for name in names if name.startswith(prefix) and not name.endswith(TEMPORARY))

    def begin_sync(self) -> PendingSync:
        """Return what makes all appended so far durable once it, and every sync that began before, is finished."""
        descriptors: list[tuple[int, Path]] = []
        later: list[Path] = []
        for name in sorted(self._unsynced):
            path = self._path(name)
            with reported("sync", path):
                opened = self._reopened(name, path) if len(descriptors) < _OPEN_SYNCS_MAX else None
            if opened is None:  # there may be more streams than files that a process may open
                later.append(path)
            else:
                descriptors.append((opened, path))
        later += sorted(self._unsynced_directories)
        pending = PendingSync(descriptors, later, self._syncs)
        self._syncing = _unfinished(self._syncing) | dict.fromkeys(self._unsynced, pending)
        self._syncing_directories = _unfinished(self._syncing_directories) | dict.fromkeys(
            self._unsynced_directories, pending
        )
        self._unsynced.clear()
        self._unsynced_directories.clear()
        if not POSIX:  # a file that another thread holds open could not be removed or replaced
            pending.finish()
            return PendingSync([], [], self._syncs)
        return pending

    def _reopened(self, name: str, path: Path) -> int | None:
        """Return another open file of ``name``; None where the process may open no more.

        The system tells each open file once of a write that failed; a duplicate of a descriptor is the same open file,
        and would hear nothing where another thread has heard it.
        """
        try:
            return self._open(path, os.O_WRONLY)
        except FileNotFoundError:  # removed behind our back, and still open
            return os.dup(self._appender(name, path))
        except OSError as error:
            if error.errno in _TOO_MANY_OPEN:
                return None
            raise

    def sync_now(self) -> None:
        """Make everything written so far durable before returning, also what another thread is about to sync."""
        for pending in {*self._syncing.values(), *self._syncing_directories.values()}:
            pending.wait()  # it may be the one that hears of a failure
        self._unsynced.update(_unfinished(self._syncing))
        self._unsynced_directories.update(_unfinished(self._syncing_directories))
        self.begin_sync().finish()

    def close(self) -> None:
        """Sync, close every file and let the directory go; raise ``DiskError`` where something was not synced."""
        try:
            self.sync_now()
        finally:
            for descriptor in (*self._appending.values(), *self._reading.values()):
                os.close(descriptor)
            self._appending.clear()
            self._reading.clear()
            self._closer.shutdown()
            os.close(self._lock)

    def _path(self, name: str) -> Path:
        path = self._paths.get(name)
        if path is None:
            parts = name.split("/")
            ours = any(part in ("", ".", "..", *_OURS) for part in parts)
            assert not ours, f"{name!r} does not name a file of the store"
            if len(self._paths) >= _PATHS_MAX:
                self._paths.clear()
            path = self._paths[name] = self.root.joinpath(*parts)
        return path

    def _appender(self, name: str, path: Path) -> int:
        """Return the open descriptor of ``name``; few stay open, the one used longest ago goes first."""
        descriptor = self._appending.pop(name, None)
        if descriptor is None:
            if len(self._appending) >= _OPEN_FILES_MAX:
                os.close(self._appending.pop(next(iter(self._appending))))
            if not path.exists():
                self._make_directory(path.parent)
                self._unsynced_directories.add(path.parent)
            descriptor = self._open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self._appending[name] = descriptor
        return descriptor

    def _reader(self, name: str, path: Path) -> int:
        """Return the descriptor by which parts of ``name`` are read.

        What may not be written either is better known at the start than when a client's message has to be.
        """
        descriptor = self._reading.pop(name, None)
        if descriptor is None:
            if len(self._reading) >= _OPEN_FILES_MAX:
                os.close(self._reading.pop(next(iter(self._reading))))
            try:
                descriptor = self._open(path, os.O_RDWR)
            except PermissionError as error:
                raise NotAllowed(f"open {path} to read and write: permission denied") from error
        self._reading[name] = descriptor
        return descriptor

    def _open(self, path: Path, flags: int) -> int:
        """Open a file; where the process has too many open, those that are kept open for later make room."""
        try:
            return open_file(path, flags)
        except OSError as error:
            if error.errno not in _TOO_MANY_OPEN:
                raise
        for opened in (self._appending, self._reading):
            while opened:
                os.close(opened.popitem()[1])
        return open_file(path, flags)

    def _make_directory(self, directory: Path) -> None:
        """Make a directory where there is none; from the next sync on those above it know of it for good."""
        if not directory.is_dir():
            _make_directories(directory)
            self._unsynced_directories.update(each for each in directory.parents if each.is_relative_to(self.root))

    def _forget(self, name: str) -> None:
        self._unsynced.discard(name)
        self._syncing.pop(name, None)
        for opened in (self._appending, self._reading):
            descriptor = opened.pop(name, None)
            if descriptor is not None:
                os.close(descriptor)

    def _take_lock(self) -> int:
        path = self.root / _LOCK
        with reported("lock", path):
            descriptor = open_file(path, os.O_RDWR | os.O_CREAT)
            if not POSIX:
                self.is_locked = False
                return descriptor
            import fcntl  # noqa: PLC0415 - Windows has none

            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                if error.errno in _NO_LOCKS:
                    self.is_locked = False
                    return descriptor
                os.close(descriptor)
                if error.errno in _LOCKED:
                    raise DiskError(f"store directory {self.root} is in use by another server") from error
                raise
        return descriptor


def _hard_link(path: Path, target: Path) -> bool:
    """Make ``target`` a hard link to ``path``; return False if the file system does not support that."""
    if not POSIX:  # an open link would keep the other name from being replaced
        return False
    try:
        os.link(path, target)
    except OSError as error:
        if error.errno in _NO_HARD_LINKS:
            return False
        raise
    return True


def _remove_empty_directories(root: Path) -> None:
    """Remove the directories that streams which were deleted have left below ``root``."""
    for directory, _, files in os.walk(root, topdown=False):
        if not files:
            with suppress(OSError):  # it has others in it
                Path(directory).rmdir()


def _make_directories(directory: Path) -> None:
    """Make a directory, and those above it, for this user alone; ``Path.mkdir`` gives its mode to the last one only."""
    try:
        directory.mkdir(mode=DIRECTORY_MODE)
    except FileExistsError:
        if not directory.is_dir():
            raise
    except FileNotFoundError:
        _make_directories(directory.parent)
        directory.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
