"""Earlier versions of a log file, from before its most recent snapshots.

The old files provide records that compaction has removed from the log, and can be used to repair a damaged log. Each
old file is a hard link to a former log file, so keeping it requires no extra writes.
"""

from __future__ import annotations

from typing import final

from refjs.storage.disk import Disk
from refjs.storage.records import RecordReader
from refjs.storage.write_ahead_log import Recovery, Wal


@final
class CompactedLog:
    """The files ``<directory>/<first index>``, oldest first. After a restart, only the newest old file is useful."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        names = sorted(disk.list(f"{directory}/"), key=lambda name: int(name.rpartition("/")[2]))
        self.stretches = [RecordReader(name, 0, [], 0) for name in names]

    def keep(self, log: Wal, index: int, size: int) -> None:
        """Keep the records of ``log`` up to ``index`` before the log file is replaced.

        Older files are deleted until the kept records total at most ``size`` bytes.
        """
        stretch = log.stretch().up_to(index, f"{self._directory}/{log.first_index}")
        self._disk.link(log.name, stretch.name)
        self.stretches = [each for each in self.stretches if each.name != stretch.name]
        sizes = [each.size_after(0) for each in self.stretches]
        while self.stretches and (sizes[0] == 0 or sum(sizes) + stretch.size_after(0) > size):
            self._disk.remove(self.stretches.pop(0).name)
            del sizes[0]
        self.stretches.append(stretch)

    def forget(self) -> None:
        """Delete all kept files, because the new log does not continue from them."""
        for stretch in self.stretches:
            self._disk.remove(stretch.name)
        self.stretches = []

    def repair(self, log: Wal, recovery: Recovery) -> Recovery:
        """Recover ``log`` from a kept file if its checkpoint is damaged. Otherwise return ``recovery`` unchanged."""
        if recovery.damage is not None and recovery.damage.at == 0:
            for stretch in reversed(self.stretches):
                repaired = log.recover_from(stretch.name)
                if repaired is not None:
                    return repaired
        return recovery
