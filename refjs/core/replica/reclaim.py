"""Frees a stream's unused disk space while the disk is full or nearly full (STR-LIM-014).

Ordinary compaction tolerates megabytes of unused space, and copies all live data before it deletes any file. Here, each
step copies no more than the disk has room for, and deletes the emptied segments before the next step begins.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.replica.replica import Replica
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.storage.segments import Segments
from refjs.core.stream import compaction, paging
from refjs.core.types.config import Compression

_TOLERATED_SHARE: Final = 32
"""A stream may leave this fraction of the remaining room unused, because each step waits for several fsyncs."""
_SPARSE_SHARE: Final = 4
"""A segment is worth copying if at least this fraction of it is unused."""
_ESTIMATE_ERROR: Final = 2
"""The factor by which files can be larger than their messages, because of the frame of each record."""
_CHECKPOINTS: Final = 2
"""The number of checkpoints after which a segment can be deleted."""
_CHECKPOINT_SLACK_SHARE: Final = 8
"""A checkpoint can exceed its estimate by this fraction."""
_COPY_ROOM_SHARE: Final = 2
"""Copies may take this fraction of the room. The rest is for the changed index pages and for the other streams."""
_STEP_SHARE: Final = 16
"""A step stops copying after this fraction of the disk's margin, which keeps its turn short."""
_COMPRESSION_MARGIN_SHARE: Final = 4
"""Compression must leave this fraction of the disk's margin free."""
_COMPRESSION_RATIO: Final = 4
"""The assumed ratio of compression. Copies are not compressed at first, so they can be larger than their segment."""


def has_room_to_compress(disk: HeadroomDisk) -> bool:
    """Return whether the disk has room for a step of compression, without its reserve."""
    return not disk.is_low or disk.free > max(
        disk.margin // _COMPRESSION_MARGIN_SHARE, min(disk.file_max, disk.sizes.count_bytes_per_step())
    )


@final
class Reclaimer:
    """Frees the unused space in the ``segments`` of one stream. It is needed only while ``disk`` is low on space."""

    def __init__(self, disk: HeadroomDisk, segments: Segments, replica: Replica, log_size: Callable[[], int]) -> None:
        """``log_size`` returns the size of the stream's newest log file, which is not a completed segment yet."""
        self._disk = disk
        self._segments = segments
        self._log_size = log_size
        self._completed = -1, 0
        """The number of the newest segment, and the total size of the segments before it."""
        self._unused = self._measure_unused_bytes(replica)
        """The unused bytes at the end of the last step."""
        sizes = [(segments.usage.size(number), used) for number, used in segments.usage.used().items()]
        completed = sum([size - used for size, used in sizes if _is_sparse(size, used)])
        self._newly_unused = completed + max(0, log_size() - _ESTIMATE_ERROR * replica.stream.store.bytes)
        """An estimate of the bytes that have become unused since the last round of steps began."""
        self._allowance = 0
        """The unused bytes that copying may still free. Without this bound, the same data could be copied for ever."""
        self._checkpoint_size = 0
        self._last_seq = replica.stream.store.last_seq
        """The stream's last sequence when the disk was last low on space."""
        self._retry_at = 0
        """The stream size at which a checkpoint that was too large is tried again."""
        self._to_empty: list[int] = []

    @property
    def needs_another_step(self) -> bool:
        """Whether ``reclaim_space_if_due`` must be called again, even if the stream does not change."""
        return len(self._to_empty) > 0

    def can_resume_normal_compaction(self, replica: Replica) -> bool:
        """Return whether ordinary compaction can take over again.

        A large purge takes many entries, and the disk has room again before the last one. Waiting for a new message
        lets the rest of the purge free its space too.
        """
        if self._disk.is_low:
            self._last_seq = replica.stream.store.last_seq
        return not self._to_empty and replica.stream.store.last_seq != self._last_seq

    def reclaim_space_if_due(self, replica: Replica, checkpoint: Callable[[], object]) -> None:
        """Free some space, if enough is unused. ``checkpoint`` writes a checkpoint and starts a new log file."""
        self._newly_unused = max(0, self._newly_unused + self._measure_unused_bytes(replica) - self._unused)
        if self._to_empty or self._is_reclaim_due(replica.stream.store.bytes):
            self._reclaim_disk_space(replica, checkpoint)
        self._unused = self._measure_unused_bytes(replica)

    def _measure_unused_bytes(self, replica: Replica) -> int:
        """Return by how many bytes the stream's files exceed its messages."""
        number, usage = self._segments.number, self._segments.usage
        if self._completed[0] != number:
            self._completed = number, sum([usage.size(each) for each in usage.used()])
        return self._completed[1] + self._log_size() - replica.stream.store.bytes

    def _reclaim_disk_space(self, replica: Replica, checkpoint: Callable[[], object]) -> None:
        is_first = not self._to_empty
        if is_first:
            self._allowance, self._newly_unused = self._allowance + _ESTIMATE_ERROR * self._newly_unused, 0
        else:
            self._compact_segments(replica)
        if not self._checkpoint_and_delete_unused(replica, checkpoint):
            self._to_empty = []
        elif is_first:
            self._choose_segments_to_compact(replica)

    def _is_reclaim_due(self, stored: int) -> bool:
        disk = self._disk
        if stored > self._retry_at and not self._has_room_for_checkpoint():
            return False  # Each attempt writes index pages, which would use up the remaining room.
        if disk.is_full and not stored:
            return self._newly_unused >= disk.sizes.disk_block_bytes
        tolerated = min(disk.free_bytes_including_reserve, disk.margin) // _TOLERATED_SHARE
        return self._newly_unused >= max(disk.sizes.disk_block_bytes, self._checkpoint_size, tolerated)

    def _has_room_for_checkpoint(self) -> bool:
        return (
            self._checkpoint_size + self._checkpoint_size // _CHECKPOINT_SLACK_SHARE
            <= self._disk.free_bytes_including_reserve
        )

    def _checkpoint_and_delete_unused(self, replica: Replica, checkpoint: Callable[[], object]) -> bool:
        """Write checkpoints and delete the segments that they do not need. Return False if none would fit.

        A damaged checkpoint falls back to the one before it, so two are written. If only one fits, the other has to
        wait for the space that the deletion frees.
        """
        if not self._try_checkpoint(replica, checkpoint):
            self._retry_at = replica.stream.store.bytes // 2  # Halving keeps the attempts few.
            return False
        if not self._try_checkpoint(replica, checkpoint):
            self._remove_unused_segments()
            self._try_checkpoint(replica, checkpoint)
        self._remove_unused_segments()
        return True

    def _try_checkpoint(self, replica: Replica, checkpoint: Callable[[], object]) -> bool:
        """Write a checkpoint if it fits, and return whether it did."""
        self._checkpoint_size = paging.save_and_estimate_index_size(replica.stream.store) + sum(
            map(len, replica.checkpoint_prefix_and_suffix())
        )
        self._segments.flush()
        self._disk.reserve_for_checkpoint(self._checkpoint_size)
        self._disk.refresh_free_space()
        if not self._has_room_for_checkpoint():
            return False
        checkpoint()
        return True

    def _remove_unused_segments(self) -> None:
        self._segments.remove_unused()
        self._disk.refill_reserve()

    def _choose_segments_to_compact(self, replica: Replica) -> None:
        """List the segments that are worth emptying. The one that is cheapest to empty comes last."""
        usage, is_compressed = self._segments.usage, replica.stream.config.compression is Compression.S2
        sizes = dict(usage.live_segments())
        for used, number in sorted([(used, number) for number, used in usage.used().items() if number in sizes]):
            unused = sizes[number] - used
            copied = used * _COMPRESSION_RATIO if is_compressed else used
            if unused <= self._allowance and _is_sparse(sizes[number], copied):
                self._allowance -= unused
                self._to_empty.append(number)
        self._to_empty.reverse()

    def _compact_segments(self, replica: Replica) -> None:
        """Move the live data out of as many segments as there is room for."""
        self._disk.refresh_free_space()
        room = (self._disk.free_bytes_including_reserve - _CHECKPOINTS * self._checkpoint_size) // _COPY_ROOM_SHARE
        used, moved_max = self._segments.usage.used(), self._disk.margin // _STEP_SHARE
        if used.get(self._to_empty[-1], 0) > room:  # A later round may have more room, or less to copy.
            self._allowance += sum([self._segments.usage.size(each) - used.get(each, 0) for each in self._to_empty])
            self._to_empty = []
        moved = 0
        while self._to_empty and moved + used.get(self._to_empty[-1], 0) <= room and moved < moved_max:
            number = self._to_empty.pop()
            moved += used.get(number, 0)
            compaction.empty_segment(replica.stream.store, number)


def _is_sparse(size: int, used: int) -> bool:
    return size > 0 and (size - used) * _SPARSE_SHARE >= size
