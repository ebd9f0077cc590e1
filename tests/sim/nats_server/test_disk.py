"""A power failure returns each file of a real server to an earlier content that its last fsync allows."""

import os
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest

from refjs.core.types.rng import Rng
from sim.nats_server.disk import Disk
from sim.world.disk import Fate


class _Server:
    """Changes files and reports that as ``go/os.go`` does. ``versions`` has each file's contents since its fsync."""

    def __init__(self, folder: Path, seed: int) -> None:
        self.disk = Disk(folder, Rng(seed))
        self.versions: dict[Path, list[bytes]] = {}
        self._random = Random(seed)
        self._root = folder / "jetstream"
        self._root.mkdir()

    def change_random_file(self) -> None:
        path, other = (self._root / name for name in self._random.sample("abcd", 2))
        if path not in self.versions:
            path.touch()
            self.disk.record_sync(path.stat().st_ino, is_new=True)
            self.versions[path] = [b""]
        old, inode = self.versions[path][-1], path.stat().st_ino
        at, data = self._random.choice([len(old), self._random.randint(0, len(old))]), self._random.randbytes(9)
        match self._random.randrange(9):
            case 0:
                self.disk.record_sync(inode, is_new=False)
                self.versions[path] = [old]
            case 1:
                self.versions[path.replace(other)] = self.versions.pop(path)
            case 2:
                path.unlink()
                del self.versions[path]
            case 3 if at < len(old):
                self.disk.record_change(inode, len(old), at, len(old), old[at:])
                os.truncate(path, at)
                self.versions[path].append(old[:at])
            case _:
                self.write(path, at, data)

    def write(self, path: Path, at: int, data: bytes) -> None:
        old = self.versions[path][-1]
        self.disk.record_change(path.stat().st_ino, len(old), at, at + len(data), old[at : at + len(data)])
        self.versions[path].append(old[:at] + data + old[at + len(data) :])
        path.write_bytes(self.versions[path][-1])


def _is_torn(content: bytes, versions: list[bytes]) -> bool:
    appends = [(old, new) for old, new in pairwise(versions) if new.startswith(old)]
    return any(
        content in (new[:end], new[:end].ljust(len(new), b"\0"))
        for old, new in appends
        for end in range(len(old), len(new))
    )


@pytest.mark.parametrize("fate", Fate)
def test_power_failure_leaves_each_file_as_it_was_since_its_fsync(tmp_path: Path, fate: Fate) -> None:
    """Files are renamed and removed, so inodes are used again. At most one write is torn."""
    outcomes = set()
    for seed in range(25):
        (folder := tmp_path / str(seed)).mkdir()
        server = _Server(folder, seed)
        for _ in range(30):
            server.change_random_file()
        lost = server.disk.fail_power(fate)
        contents = {path: path.read_bytes() for path in server.versions}
        torn = [path for path, content in contents.items() if content not in server.versions[path]]
        assert all(_is_torn(contents[path], server.versions[path]) for path in torn)
        assert len(torn) <= (fate is Fate.TORN)
        unsynced = sum(len(versions) - 1 for versions in server.versions.values())
        if fate is Fate.LOST:
            assert (contents, lost) == ({path: each[0] for path, each in server.versions.items()}, unsynced)
        outcomes.add("torn" if torn else "some kept" if lost < unsynced else "all lost")
        assert server.disk.fail_power(Fate.LOST) == 0
    assert {Fate.LOST: "all lost", Fate.PARTLY_KEPT: "some kept", Fate.TORN: "torn"}[fate] in outcomes


def test_misdirected_append_is_missing_after_a_power_failure(tmp_path: Path) -> None:
    """The append was fsynced, but its bytes went elsewhere."""
    server, path = _Server(tmp_path, 1), tmp_path / "jetstream" / "a"
    path.write_bytes(b"." * 1000)
    server.versions[path] = [path.read_bytes()]
    server.disk.misdirect_appends(1)
    server.write(path, 1000, b"stray")
    server.write(path, 1005, b"right")
    server.disk.record_sync(path.stat().st_ino, is_new=False)
    server.disk.fail_power(Fate.LOST)
    content = path.read_bytes()
    assert (b"stray" in content[:1000], content[1000:]) == (True, bytes(5) + b"right")
