"""Temporary."""

from refjs.storage.compressed_disk import CompressedDisk
from sim.checkers.online.replica_audit import disk_of


def plain_contents(files, keys):
    if keys.current:
        return files
    d = CompressedDisk(disk_of(files), None)
    return {n: d.read(n) for n in d.list("")}
