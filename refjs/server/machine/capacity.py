"""Computes JetStream's default memory and storage limits from the machine's resources (CFG-CLI-006).

JetStream's default limits are computed only once, at startup. Recomputing the storage limit later would lower it,
because JetStream's own files reduce the free disk space.
"""

import os
from pathlib import Path
from typing import Final, final

from refjs.configuration.options import JetStreamConfig
from refjs.core.lazy_dataclass import dataclass

_DEFAULT_MEMORY: Final = 256 << 20
"""JetStream's memory limit if the size of the physical memory is unknown."""


@final
@dataclass(frozen=True, slots=True)
class Capacity:
    """JetStream's default limits in bytes: 75% of the physical memory and 75% of the free disk space."""

    memory: int
    storage: int

    def max_memory(self, js: JetStreamConfig) -> int:
        """Return JetStream's memory limit, which is the configured value or the default."""
        return self.memory if js.max_memory < 0 else js.max_memory

    def max_storage(self, js: JetStreamConfig) -> int:
        """Return JetStream's storage limit, which is the configured value or the default."""
        return self.storage if js.max_storage < 0 else js.max_storage


def measure_default_limits(directory: Path) -> Capacity:
    """Return JetStream's default limits for this machine.

    The storage limit is based on the file system that contains ``directory``, which need not exist yet.
    """
    there = directory
    while not os.path.exists(there):  # noqa: PTH110 - ``Path.exists`` raises an error in another user's home
        there = there.parent
    if not hasattr(os, "statvfs") or not hasattr(os, "sysconf"):  # Windows
        from shutil import disk_usage  # noqa: PLC0415 - this import slows startup

        return Capacity(_DEFAULT_MEMORY, disk_usage(there).free // 4 * 3)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    disk = os.statvfs(there)
    return Capacity(memory // 4 * 3, disk.f_bavail * disk.f_frsize // 4 * 3)
