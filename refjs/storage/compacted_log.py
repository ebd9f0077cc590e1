"""What a log was before its last snapshots: for who needs records that it has no more, and in case that it is damaged.

The files share their bytes with what the log was, so that keeping them costs no writes.
"""

from __future__ import annotations

from typing import final

from refjs.storage.disk import Disk
from refjs.storage.records import RecordReader
from refjs.storage.write_ahead_log import Recovery, Wal


@final
class CompactedLog:
    """The files ``<directory>/<first index>``, oldest first; of those from before a restart only the last is of use."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        names = sorted(disk.list(f"{directory}/"), key=lambda name: int(name.rpartition("/")[2]))
        self.stretches = [RecordReader(name, 0, [], 0) for name in names]

    def keep(self, log: Wal, index: int, size: int) -> None:
        """Keep ``log`` up to ``index`` before something else takes its place, and of what was before ``size`` bytes."""
        stretch = log.stretch().up_to(index, f"{self._directory}/{log.first_index}")
        self._disk.link(log.name, stretch.name)
        self.stretches = [each for each in self.stretches if each.name != stretch.name]
        sizes = [each.size_after(0) for each in self.stretches]
        while self.stretches and (sizes[0] == 0 or sum(sizes) + stretch.size_after(0) > size):
            self._disk.remove(self.stretches.pop(0).name)
            del sizes[0]
        self.stretches.append(stretch)

    def forget(self) -> None:
        """Keep nothing: what comes now does not follow from it."""
        for stretch in self.stretches:
            self._disk.remove(stretch.name)
        self.stretches = []

    def repair(self, log: Wal, recovery: Recovery) -> Recovery:
        """Return ``recovery``, or a better one where ``log`` has only lost the state that it begins with."""
        if recovery.damage is not None and recovery.damage.at == 0:
            for stretch in reversed(self.stretches):
                repaired = log.recover_from(stretch.name)
                if repaired is not None:
                    return repaired
        return recovery
