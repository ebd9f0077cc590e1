"""What JetStream may take of this machine where no configuration says (CFG-CLI-006).

Found out once, when a server starts: later there is less free because of what JetStream itself has stored.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, final

from refjs.engine.server_quota import REQUEST_QUEUE_LIMIT, JetStreamBounds
from refjs.lazy_dataclass import dataclass
from refjs.server.options import JetStreamConfig

_DEFAULT_MEMORY: Final = 256 << 20
"""The memory limit of JetStream if the size of the memory is unknown."""


@final
@dataclass(frozen=True, slots=True)
class Capacity:
    """Three quarters of the memory, and of what is free on the disk, in bytes."""

    memory: int
    storage: int

    def max_memory(self, js: JetStreamConfig) -> int:
        """Return what JetStream may take of the memory."""
        return self.memory if js.max_memory < 0 else js.max_memory

    def max_storage(self, js: JetStreamConfig) -> int:
        """Return what JetStream may take of the disk."""
        return self.storage if js.max_storage < 0 else js.max_storage

    def bounds(self, js: JetStreamConfig) -> JetStreamBounds:
        """Return what the core is told of all this."""
        return JetStreamBounds(
            max_memory=js.max_memory,
            max_storage=js.max_storage,
            own_memory=self.memory,
            own_storage=self.storage,
            max_ack_pending=js.max_ack_pending,
            max_request_batch=js.max_request_batch,
            duplicate_window=js.duplicate_window,
            batches=js.batches,
            request_queue_limit=js.request_queue_limit or REQUEST_QUEUE_LIMIT,
            info_queue_limit=js.info_queue_limit,
        )


def capacity_of(directory: Path) -> Capacity:
    """Return what this machine has; ``directory`` tells which disk, and need not exist yet."""
    there = directory
    while not there.exists():
        there = there.parent
    if not hasattr(os, "statvfs") or not hasattr(os, "sysconf"):  # Windows
        from shutil import disk_usage  # noqa: PLC0415 - it would slow down the start of every other server

        return Capacity(_DEFAULT_MEMORY, disk_usage(there).free // 4 * 3)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    disk = os.statvfs(there)
    return Capacity(memory // 4 * 3, disk.f_bavail * disk.f_frsize // 4 * 3)
