"""Measures the free space of a file system."""

import os
from pathlib import Path


def free_and_total_disk_bytes(directory: Path) -> tuple[int, int] | None:
    """Return the free bytes and the total bytes of the file system of ``directory``, or None if they are unknown."""
    try:
        if not hasattr(os, "statvfs"):  # Windows
            from shutil import disk_usage  # noqa: PLC0415 - this import slows startup

            usage = disk_usage(directory)
            return usage.free, usage.total
        found = os.statvfs(directory)
    except OSError:
        return None
    if not found.f_blocks:  # Some network and virtual file systems report only zeros.
        return None
    return found.f_bavail * found.f_frsize, found.f_blocks * found.f_frsize
