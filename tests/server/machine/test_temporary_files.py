"""A store keeps no temporary files, and the path to a new store is durable."""

import errno
import os
from contextlib import closing
from pathlib import Path

import pytest

from refjs.core.storage.disk import DiskError
from refjs.server.machine.files import FileDisk


def _temporary_files(root: Path) -> list[Path]:
    return list(root.rglob("*.tmp"))


@pytest.mark.parametrize("call", ["write", "fsync", "replace"])
def test_a_failed_replace_leaves_no_temporary_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str) -> None:
    """Whichever system call fails, the file keeps its old contents and the partial copy is removed."""

    def fail(*_: object) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    disk = FileDisk(tmp_path)
    disk.replace("streams/a/1.seg", b"old")
    with monkeypatch.context() as patch:
        patch.setattr(os, call, fail)
        with pytest.raises(DiskError):
            disk.replace("streams/a/1.seg", b"new")
    assert _temporary_files(tmp_path) == []
    assert disk.read("streams/a/1.seg") == b"old"


@pytest.mark.req("STR-DEL-001")
@pytest.mark.parametrize(
    ("name", "listed"),
    [("streams/$G/S-1/1.seg.tmp", "meta"), ("meta.d/log.tmp", "meta"), ("$G/S-1/shelf/1.seg.tmp", "")],
)
def test_a_killed_replace_is_cleaned_up_at_the_next_start(tmp_path: Path, name: str, listed: str) -> None:
    """The listing with which a server starts removes the temporary file, even if its stream was deleted."""
    (tmp_path / name).parent.mkdir(parents=True)
    (tmp_path / name).write_bytes(b"an erased message")
    with closing(FileDisk(tmp_path)) as disk:
        assert disk.list(listed) == []
    assert _temporary_files(tmp_path) == []


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("is_killed", [False, True])
def test_the_first_fsync_covers_the_parents_of_the_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_killed: bool
) -> None:
    """The parents are fsynced even if they were created by a process that was killed before its first fsync."""
    root, synced = tmp_path / "a/b/jetstream", set[int]()
    if is_killed:
        root.mkdir(parents=True)
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    with closing(FileDisk(root)) as disk:
        disk.append("meta.d/log", b"entry")
        disk.sync_now()
        assert {each.stat().st_ino for each in (root, root.parent, root.parent.parent, tmp_path)} <= synced
