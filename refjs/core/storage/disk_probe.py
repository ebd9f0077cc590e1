"""Tells an outage of the whole disk from a bad sector in one file."""

from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.store_format import MARKERS


def is_store_readable(disk: Disk) -> bool:
    """Return whether the disk can read the store's format markers, which are written once and never changed."""
    try:
        for name in disk.list(MARKERS):
            disk.read(name)
    except DiskError:
        return False
    return True
