"""A failed sync is permanent, and the next process rewrites the affected files."""

import errno
import fcntl
import os
import resource
import stat
import sys
from collections.abc import Callable
from contextlib import closing, nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from refjs.core.storage.disk import DiskError
from refjs.server.machine import syncs
from refjs.server.machine.files import FileDisk
from refjs.server.machine.syncs import sync_descriptor


@pytest.fixture(name="fail_once")
def _fail_once(monkeypatch: pytest.MonkeyPatch) -> Callable[[Path, int], None]:
    """Return a function that makes the next sync of a path fail. Later syncs succeed, as on Linux."""
    failing: dict[int, int] = {}
    fsync = os.fsync

    def sync(descriptor: int) -> None:
        number = failing.pop(os.fstat(descriptor).st_ino, 0)
        if number:
            raise OSError(number, os.strerror(number))
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", sync)
    return lambda path, number: failing.update({path.stat().st_ino: number})


def test_every_sync_fails_after_one_has_failed(tmp_path: Path, fail_once: Callable[[Path, int], None]) -> None:
    """After a failure, no sync reports success, even if the system call succeeds."""
    disk = FileDisk(tmp_path)
    disk.append("log", b"one")
    disk.append("other", b"two")
    pending = disk.begin_sync()
    fail_once(tmp_path / "log", errno.EIO)
    with pytest.raises(DiskError, match=r"sync .*/log: input/output error"):
        pending.finish()
    disk.append("other", b"three")
    with pytest.raises(DiskError, match=r"sync .*/log: input/output error"):
        disk.sync_now()
    with pytest.raises(DiskError):
        disk.close()


def test_restart_rewrites_files_whose_sync_failed(tmp_path: Path, fail_once: Callable[[Path, int], None]) -> None:
    """A file whose data may exist only in memory is rewritten to new blocks. Other files are left alone."""
    disk = FileDisk(tmp_path)
    disk.append("streams/a/log", b"one")
    disk.append("streams/b/log", b"two")
    fail_once(tmp_path / "streams/a/log", errno.ENOSPC)
    with pytest.raises(DiskError, match="no space left"):
        disk.sync_now()
    with pytest.raises(DiskError):
        disk.close()
    before = {name: (tmp_path / name).stat().st_ino for name in ("streams/a/log", "streams/b/log")}

    again = FileDisk(tmp_path)
    after = {name: (tmp_path / name).stat().st_ino for name in before}
    assert [before[name] == after[name] for name in before] == [False, True]
    assert {name: again.read(name) for name in again.list("")} == {"streams/a/log": b"one", "streams/b/log": b"two"}
    again.sync_now()
    again.close()
    FileDisk(tmp_path).close()
    assert (tmp_path / "streams/a/log").stat().st_ino == after["streams/a/log"]


def test_unsupported_directory_sync_is_not_an_error(tmp_path: Path, fail_once: Callable[[Path, int], None]) -> None:
    """Some network file systems refuse to sync directories, and do not need it."""
    disk = FileDisk(tmp_path)
    disk.append("log", b"one")
    fail_once(tmp_path, errno.EINVAL)
    disk.sync_now()
    disk.close()


@pytest.mark.parametrize(
    ("number", "said"),
    [
        (errno.EWOULDBLOCK, "is in use by another server"),
        (errno.EIO, r"lock .*/.lock: input/output error"),
        *((number, "cannot be locked") for number in (errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP)),
    ],
)
def test_lock_failure_reports_its_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, said: str
) -> None:
    """A store opens only with a lock. The error blames another server only if another process holds the lock."""

    def refuse(_descriptor: int, _operation: int) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(fcntl, "flock", refuse)
    with pytest.raises(DiskError, match=said):
        FileDisk(tmp_path)


def test_store_files_are_private_to_the_user(tmp_path: Path) -> None:
    """Directories, including the store's parents, have mode 0700 and files have 0600, whatever the umask."""
    umask = os.umask(0)
    try:
        disk = FileDisk(tmp_path / "a" / "b")
        disk.append("c/log", b"one")
        disk.replace("d/meta", b"two")
        disk.close()
    finally:
        os.umask(umask)
    modes = {path.relative_to(tmp_path).as_posix(): stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")}
    assert {modes[name] for name in ("a", "a/b", "a/b/c", "a/b/d")} == {0o700}
    assert {modes[name] for name in ("a/b/c/log", "a/b/d/meta", "a/b/.lock")} == {0o600}


@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="the system does not list open files")
def test_sync_works_with_more_files_than_the_open_file_limit(tmp_path: Path) -> None:
    """A server writes and syncs all of its streams, even if they outnumber the open file limit."""
    disk = FileDisk(tmp_path)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    taken = {int(each.name) for each in Path("/proc/self/fd").iterdir()}
    free = [number for number in range(len(taken) + 21) if number not in taken]
    resource.setrlimit(resource.RLIMIT_NOFILE, (free[20], hard))
    try:
        for number in range(200):
            disk.append(f"streams/{number}", b"x")
            assert disk.read_part(f"streams/{number}", 0, 1) == b"x"
        disk.begin_sync().finish()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    disk.close()


def _on_macos(monkeypatch: pytest.MonkeyPatch, number: int) -> list[int]:
    """Make ``F_FULLFSYNC`` fail with ``number``; return the list of descriptors that get a plain fsync."""
    synced: list[int] = []
    monkeypatch.setattr("refjs.server.machine.syncs.sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", Mock(side_effect=OSError(number, os.strerror(number))))
    monkeypatch.setattr(os, "fsync", synced.append)
    return synced


@pytest.mark.parametrize("number", [errno.EIO, errno.ENOSPC])
def test_a_failed_full_sync_is_reported(monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    """An I/O error of ``F_FULLFSYNC`` is not hidden by an fsync that succeeds."""
    _on_macos(monkeypatch, number)
    with pytest.raises(OSError, match=os.strerror(number)):
        sync_descriptor(7)


def test_fsync_replaces_an_unsupported_full_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    """A file system without ``F_FULLFSYNC`` gets an fsync."""
    synced = _on_macos(monkeypatch, errno.ENOTSUP)
    sync_descriptor(7)
    assert synced == [7]


@pytest.mark.skipif(sys.platform != "linux", reason="needs syncfs")
@pytest.mark.parametrize("number", [errno.EIO, errno.EMFILE, errno.ENFILE, errno.ESTALE, errno.EACCES])
@pytest.mark.parametrize("result", [0, -1])
def test_directory_that_cannot_be_opened_is_synced_with_its_file_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, result: int
) -> None:
    """A failed ``open`` has lost nothing, so the store fails only if the other way of syncing fails too."""
    disk, open_path, synced = FileDisk(tmp_path), os.open, list[int]()
    syncfs = syncs._SYNCFS
    assert syncfs is not None

    def open_only_files(path: Path, flags: int, mode: int) -> int:
        if path.is_dir():
            raise OSError(number, os.strerror(number))
        return open_path(path, flags, mode)

    def sync_file_system(descriptor: int) -> int:
        synced.append(syncfs(descriptor))
        return result

    monkeypatch.setattr(os, "open", open_only_files)
    monkeypatch.setattr(syncs, "_SYNCFS", sync_file_system)
    with pytest.raises(DiskError) if result else nullcontext(), closing(disk):
        disk.append("a/new", b"x")
        disk.replace("a/replaced", b"y")
    assert set(synced) == {0}
