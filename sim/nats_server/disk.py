"""The disk of a real server: its files, and the changes that no fsync has covered yet.

A power failure undoes those changes. The names of files are durable at once, as in the LazyFS of Jepsen's tests, so a
file that was renamed before its fsync is empty afterwards.
"""

from pathlib import Path
from typing import Final, NamedTuple, final

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, Nanos
from sim.faults.store_folder import StoreFolder
from sim.world.choices import pick_one
from sim.world.cues import Cue
from sim.world.disk import Fate

FILE_EVENTS: Final = (Cue.SYNCS, Cue.CREATES_A_FILE, Cue.REPLACES_A_FILE, Cue.TRUNCATES_A_FILE, Cue.REMOVES_A_FILE)
"""The events of ``go/os.go``, by number."""


class _Change(NamedTuple):
    """A write or a truncation of the range from ``at`` to ``end``, in a file that had ``size`` bytes."""

    number: int
    size: int
    at: int
    end: int
    old: bytes


@final
class Disk:
    """Implements ``FaultyDisk`` for the files in ``directory``."""

    def __init__(self, directory: Path, rng: Rng) -> None:
        self.sync_ns: Nanos = MILLISECOND
        self.full = False
        self.left = -1
        self.bytes_per_second = 0
        self.busy_until: Nanos = 0
        self.files = StoreFolder(directory, before_damage=self._forget_changes)
        self._rng = rng
        self._changes = 0
        self._unsynced: dict[int, list[_Change]] = {}
        """The changes of each inode. Inode numbers differ between runs, so nothing may depend on their order."""
        self._strays_left = 0
        self._strays: dict[int, list[_Change]] = {}

    def record_change(self, inode: int, size: int, at: int, end: int, old: bytes) -> None:
        """Remember how to undo a change."""
        self._changes += 1
        change = _Change(self._changes, size, at, end, old)
        self._unsynced.setdefault(inode, []).append(change)
        if self._strays_left and at == size < end:
            self._strays_left -= 1
            self._strays.setdefault(inode, []).append(change)

    def record_sync(self, inode: int, *, is_new: bool) -> None:
        """Make a file's changes durable. A new file can reuse an inode, so forget the changes of its old owner."""
        self._unsynced.pop(inode, None)
        if is_new:
            self._strays.pop(inode, None)

    def write_back(self) -> None:
        """Make all changes durable, as the operating system eventually does without an fsync."""
        self._unsynced = {}

    def misdirect_appends(self, count: int) -> None:
        """Send the next ``count`` appends to wrong locations. The damage becomes visible after a power failure."""
        self._strays_left = count

    def fail_power(self, fate: Fate) -> int:
        """Undo the unsynced changes, except those that ``fate`` keeps, and return the number of lost writes."""
        paths = {path.stat().st_ino: path for path in self.files.list_paths()}
        pending = _order_changes(self._unsynced, paths)
        kept = 0 if fate is Fate.LOST else self._rng.below(len(pending) + 1)
        for index in reversed(range(kept, len(pending))):
            change, path = pending[index]
            if fate is Fate.TORN and index == kept and change.at == change.size < change.end:
                self._tear_append(change, path)
            else:
                _write_range(path, change.at, change.old, size=change.size)
        for change, path in _order_changes(self._strays, paths):
            self._misdirect_append(change, path, list(paths.values()))
        self._forget_changes()
        self.left = -1
        return len(pending) - kept

    def _forget_changes(self) -> None:
        self._unsynced, self._strays = {}, {}

    def _tear_append(self, change: _Change, path: Path) -> None:
        """Keep a part of an append. The file's new size may be durable without the data, which then reads as zeros."""
        end = change.at + self._rng.below(change.end - change.at)
        _write_range(path, end, bytes(change.end - end), size=pick_one(self._rng, (end, change.end)))

    def _misdirect_append(self, change: _Change, path: Path, paths: list[Path]) -> None:
        data, victim = path.read_bytes()[change.at : change.end], pick_one(self._rng, paths)
        size, self.files.is_damaged = victim.stat().st_size, True
        _write_range(path, change.at, bytes(len(data)), size=path.stat().st_size)
        _write_range(victim, self._rng.below(size + 1), data, size=size)


def _order_changes(changes: dict[int, list[_Change]], paths: dict[int, Path]) -> list[tuple[_Change, Path]]:
    """Return the changes of the files that still exist, oldest first."""
    return sorted((change, path) for inode, path in paths.items() for change in changes.get(inode, ()))


def _write_range(path: Path, at: int, data: bytes, *, size: int) -> None:
    with path.open("r+b") as file:
        file.seek(at)
        file.write(data)
        file.truncate(size)
