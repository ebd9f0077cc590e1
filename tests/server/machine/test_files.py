"""``FileDisk`` implements the contract of the ``Disk`` interface on real files."""

import errno
import os
import resource
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from refjs.core.storage.disk import DiskError, Unreadable
from refjs.server.machine.files import FileDisk


def open_descriptors() -> int:
    """Count this process's open files. Return 0 if the system does not list them."""
    directory = Path("/proc/self/fd")
    return len(list(directory.iterdir())) if directory.exists() else 0


@pytest.fixture(name="disk")
def _disk(tmp_path: Path) -> Iterator[FileDisk]:
    disk = FileDisk(tmp_path / "store")
    yield disk
    disk.close()


def test_written_data_survives_reopening(tmp_path: Path) -> None:
    """Written data is present when the directory is opened again."""
    first = FileDisk(tmp_path)
    first.append("streams/a/log", b"one")
    first.append("streams/a/log", b"two")
    first.replace("meta", b"m")
    first.close()

    second = FileDisk(tmp_path)
    found = {name: second.read(name) for name in second.list("")}
    second.close()
    assert found == {"meta": b"m", "streams/a/log": b"onetwo"}


def test_store_directory_cannot_be_opened_twice(disk: FileDisk) -> None:
    """Opening a directory that is in use fails with a clear error."""
    with pytest.raises(DiskError, match=r"store directory .* is in use by another server"):
        FileDisk(disk.root)


def test_os_errors_name_the_file_and_the_reason(disk: FileDisk) -> None:
    """An operating system error becomes a one-sentence error with the file and the reason."""
    (disk.root / "file").write_bytes(b"")
    with pytest.raises(DiskError, match=r"write .*/file/below: (not a directory|file exists)"):
        disk.append("file/below", b"x")
    (disk.root / "directory").mkdir()
    with pytest.raises(DiskError, match=r"read .*/directory: is a directory"):
        disk.read("directory")


def test_failed_append_is_reported_and_leaves_no_partial_data(disk: FileDisk) -> None:
    """A write that does not fit fails with the system's reason and leaves the file unchanged."""
    disk.append("log", b"12345678")
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (10, hard))
    try:
        with pytest.raises(DiskError, match=r"write .*/log: file too large"):
            disk.append("log", b"12345678")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    assert disk.read("log") == b"12345678"


@pytest.mark.parametrize("name", ["", "../x", "/etc/x", "a//b", ".", ".lock"])
def test_path_outside_the_store_fails_an_assertion(disk: FileDisk, name: str) -> None:
    """A name that leads out of the directory is a bug in the caller."""
    with pytest.raises(AssertionError):
        disk.append(name, b"x")


def test_pending_sync_of_removed_files_finishes_without_a_leak(disk: FileDisk) -> None:
    """A sync that began before its files were removed still finishes, and leaks no descriptor."""
    before = open_descriptors()
    for number in range(200):
        disk.append(f"f/{number}", b"x")
    pending = disk.begin_sync()
    for number in range(200):
        disk.remove(f"f/{number}")
    pending.finish()
    assert open_descriptors() == before
    assert disk.list("") == []


@pytest.fixture(name="synced")
def _synced(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that collects the inodes passed to fsync."""
    inodes, fsync = list[int](), os.fsync

    def note(descriptor: int) -> None:
        inodes.append(os.fstat(descriptor).st_ino)
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", note)
    return inodes


def test_first_sync_covers_files_left_by_a_killed_process(tmp_path: Path, synced: list[int]) -> None:
    """Data that one process wrote and the next process reads is durable after the second one's first sync."""
    first = FileDisk(tmp_path)
    first.append("streams/log", b"acknowledged")
    os.close(first._lock)  # The exit of a process releases the lock in the same way.

    second = FileDisk(tmp_path)
    assert second.read("streams/log") == b"acknowledged"
    second.begin_sync().finish()
    assert {(tmp_path / name).stat().st_ino for name in (".", "streams", "streams/log")} <= set(synced)
    synced.clear()
    second.sync_now()
    assert synced == []


def test_a_sync_covers_the_directories_above_a_replaced_file(disk: FileDisk, synced: list[int]) -> None:
    """The first file in a new directory survives a power failure after a sync."""
    disk.sync_now()
    disk.replace("groups/one/ballot", b"vote")
    synced.clear()
    disk.sync_now()
    assert {(disk.root / name).stat().st_ino for name in (".", "groups")} <= set(synced)


@pytest.mark.parametrize("is_syncing", [False, True])
def test_sync_covers_the_hard_link_of_a_replaced_file(disk: FileDisk, synced: list[int], is_syncing: bool) -> None:  # noqa: FBT001 - a parameter of the test
    """Data appended to a file that is then linked and replaced becomes durable under the link's name."""
    disk.append("log", b"entry")
    pending = disk.begin_sync() if is_syncing else None
    disk.link("log", "past/1")
    disk.replace("log", b"snapshot")
    synced.clear()
    disk.sync_now()
    assert (disk.root / "past/1").stat().st_ino in synced
    if pending is not None:
        pending.finish()


NAMES = st.sampled_from(["a", "b", "d/a", "d/b", "d/e/a"])
DATA = st.binary(max_size=6)


class FilesMatchDict(RuleBasedStateMachine):
    """The disk behaves like a dictionary of byte strings."""

    def __init__(self) -> None:
        super().__init__()
        self.home = tempfile.TemporaryDirectory()
        self.disk = FileDisk(Path(self.home.name))
        self.expected: dict[str, bytes] = {}

    @rule(name=NAMES, data=DATA)
    def append(self, name: str, data: bytes) -> None:
        self.disk.append(name, data)
        self.expected[name] = self.expected.get(name, b"") + data

    @rule(name=NAMES, data=DATA)
    def replace(self, name: str, data: bytes) -> None:
        self.disk.replace(name, data)
        self.expected[name] = data

    @rule(name=NAMES, other=NAMES, data=DATA)
    def link(self, name: str, other: str, data: bytes) -> None:
        if name in self.expected and name != other:
            self.disk.link(name, other)
            self.disk.replace(name, data)
            self.expected[other], self.expected[name] = self.expected[name], data

    @rule(name=NAMES)
    def remove(self, name: str) -> None:
        self.disk.remove(name)
        self.expected.pop(name, None)

    @rule(name=NAMES, size=st.integers(0, 6))
    def truncate(self, name: str, size: int) -> None:
        if name in self.expected and size <= len(self.expected[name]):
            self.disk.truncate(name, size)
            self.expected[name] = self.expected[name][:size]

    @rule(name=NAMES, at=st.integers(0, 6), data=st.binary(min_size=1, max_size=3))
    def overwrite(self, name: str, at: int, data: bytes) -> None:
        known = self.expected.get(name, b"")
        if at + len(data) <= len(known):
            self.disk.overwrite(name, at, data)
            self.expected[name] = known[:at] + data + known[at + len(data) :]

    @rule(name=NAMES, at=st.integers(0, 8), size=st.integers(1, 8))
    def read_part(self, name: str, at: int, size: int) -> None:
        assert self.disk.read_part(name, at, size) == self.expected.get(name, b"")[at : at + size]

    @rule()
    def sync(self) -> None:
        self.disk.sync_now()

    @invariant()
    def contents_agree(self) -> None:
        assert {name: self.disk.read(name) for name in self.disk.list("")} == self.expected
        assert self.disk.list("d/") == sorted(name for name in self.expected if name.startswith("d/"))

    def teardown(self) -> None:
        self.disk.close()
        self.home.cleanup()


FilesMatchDict.TestCase.settings = settings(max_examples=25, stateful_step_count=25, deadline=None)
TestFilesMatchDict = FilesMatchDict.TestCase


@pytest.mark.req("CFG-JS-002")
def test_sync_always_leaves_nothing_to_sync_after_an_append(tmp_path: Path) -> None:
    """A disk that always syncs has nothing left to sync after an append."""
    lazy, eager = FileDisk(tmp_path / "lazy"), FileDisk(tmp_path / "eager", sync_always=True)
    for disk in (lazy, eager):
        disk.append("a/b", b"x")
    pending = [disk.begin_sync() for disk in (lazy, eager)]
    assert [len(each._descriptors) > 0 for each in pending] == [True, False]
    assert [len(each._later) > 0 for each in pending] == [True, False]
    for disk, each in zip((lazy, eager), pending, strict=True):
        each.finish()
        disk.close()


def test_unreadable_file_is_distinguished_from_a_disk_failure(tmp_path: Path) -> None:
    """Reading a bad file (here a directory) raises ``Unreadable``. Writing to it raises a plain ``DiskError``."""
    disk = FileDisk(tmp_path)
    (tmp_path / "a").mkdir()
    with pytest.raises(Unreadable, match="is a directory"):
        disk.read("a")
    with pytest.raises(Unreadable, match="is a directory"):
        disk.read_part("a", 0, 1)
    with pytest.raises(DiskError, match="is a directory") as refused:
        disk.append("a", b"x")
    assert not isinstance(refused.value, Unreadable)
    disk.close()


def test_sync_now_also_covers_an_unfinished_background_sync(disk: FileDisk, synced: list[int]) -> None:
    """``sync_now`` syncs a new file's directory even if a background sync of it has begun and not finished."""
    disk.sync_now()
    disk.append("streams/2", b"begun")
    disk.begin_sync()
    disk.append("streams/2", b"acknowledged")
    synced.clear()
    disk.sync_now()
    assert {(disk.root / name).stat().st_ino for name in ("streams", "streams/2")} <= set(synced)


def test_a_short_overwrite_is_reported(tmp_path: Path) -> None:
    """If the system writes only part of an overwrite, the caller gets an error."""
    with closing(FileDisk(tmp_path)) as disk:
        disk.append("log", b"secret" * 4)
        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.setrlimit(resource.RLIMIT_FSIZE, (10, hard))
        try:
            with pytest.raises(DiskError, match="file too large"):
                disk.overwrite("log", 6, bytes(12))
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


@pytest.mark.parametrize("number", [errno.EPERM, errno.ENOTSUP, errno.ENOSYS])
def test_link_copies_without_hard_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    """On a file system without hard links, the second name is a copy that outlives a replacement of the first."""
    monkeypatch.setattr(os, "link", Mock(side_effect=OSError(number, os.strerror(number))))
    with closing(FileDisk(tmp_path)) as disk:
        disk.append("log", b"old")
        disk.link("log", "kept/1")
        disk.replace("log", b"new")
        assert {name: disk.read(name) for name in disk.list("")} == {"kept/1": b"old", "log": b"new"}


def test_an_io_error_of_link_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only a lack of hard links leads to a copy."""
    monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EIO, "")))
    with closing(FileDisk(tmp_path)) as disk:
        disk.append("log", b"old")
        with pytest.raises(DiskError, match="input/output error"):
            disk.link("log", "kept/1")


@pytest.mark.parametrize("group", ["streams/$G/S-1", "$G/S-1"], ids=["standalone", "cluster"])
def test_directory_is_removed_by_the_fsync_after_its_last_file(disk: FileDisk, group: str) -> None:
    """A deleted stream leaves no trace of its name, and the name can be used again."""
    for _ in range(2):
        disk.append(f"{group}/log", b"x")
        disk.append(f"{group}0/log", b"x")
        disk.remove(f"{group}/log")
        disk.sync_now()
        assert [each.name for each in (disk.root / group).parent.iterdir()] == ["S-10"]
        disk.remove(f"{group}0/log")
        disk.sync_now()
        assert [each for each in disk.root.iterdir() if each.is_dir()] == []
