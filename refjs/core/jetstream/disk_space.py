"""Decides which requests a full disk must refuse (STR-LIM-014)."""

from refjs.core.engine.engine import Engine
from refjs.core.stream.stream import Stream
from refjs.core.types.config import Compression, StorageKind
from refjs.core.types.log_line import Level


def has_disk_space(engine: Engine, storage: StorageKind, size: int) -> bool:
    """Return whether the disk has room for ``size`` more bytes of messages, and log it if not (STR-LIM-014)."""
    # In a cluster, the Raft log of a memory stream is on disk too.
    if (storage is StorageKind.MEMORY and engine.cluster_view.is_standalone) or engine.logs.disk.has_room_for(size):
        return True
    log_full_disk(engine)
    return False


def has_room_for_secure_delete(engine: Engine, stream: Stream) -> bool:
    """Return whether the disk has room for a secure delete, which rewrites a compressed file uncompressed."""
    disk, bodies = engine.logs.disk, stream.store.body_store
    if not disk.is_low:
        return True
    if stream.config.compression is Compression.S2 and 3 * disk.free_bytes_including_reserve < 2 * disk.margin:
        return False
    # The disk may have shrunk, or compression may have been turned off, since a file was written.
    return bodies is None or 3 * bodies.max_secure_delete_rewrite_size() <= 2 * disk.free_bytes_including_reserve


def log_full_disk(engine: Engine) -> None:
    """Log that the disk is full. Repeated lines are rate limited."""
    disk = engine.logs.disk
    text = f"JetStream refuses new messages because the disk is full ({disk.free} bytes free, {disk.margin} needed)"
    engine.log_rate_limited(Level.ERROR, text, "full disk")
