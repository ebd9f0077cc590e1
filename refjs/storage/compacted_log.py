"""Earlier versions of a log file, which are kept after compaction has replaced them.

The old log files still hold the records that compaction has removed, and can be used to repair a damaged log. Each old
log file is kept as a hard link, so keeping it requires no copying.
"""

from __future__ import annotations

from typing import final

from refjs.storage.disk import Disk
from refjs.storage.records import RecordReader
from refjs.storage.write_ahead_log import Recovery, Wal


@final
class CompactedLog:
    """The old log files that are kept after compaction, named ``<directory>/<first index>``, oldest first.

    After a restart, only the newest of the old log files can still be used.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        names = sorted(disk.list(f"{directory}/"), key=lambda name: int(name.rpartition("/")[2]))
        self.stretches = [RecordReader(name, 0, [], 0) for name in names]

    def keep(self, log: Wal, index: int, size: int) -> None:
        """Keep the records of ``log`` up to ``index`` before compaction replaces the log file.

        The oldest retained log files are deleted until the retained records total at most ``size`` bytes.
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
        """Delete all old log files, because the current log no longer continues where they end."""
        for stretch in self.stretches:
            self._disk.remove(stretch.name)
        self.stretches = []

    def repair(self, log: Wal, recovery: Recovery) -> Recovery:
        """Rebuild ``log`` from an old log file if the checkpoint at the start of ``log`` is damaged.

        If no repair is needed or possible, return ``recovery`` unchanged.
        """
        if recovery.damage is not None and recovery.damage.at == 0:
            for stretch in reversed(self.stretches):
                repaired = log.recover_from(stretch.name)
                if repaired is not None:
                    return repaired
        return recovery
