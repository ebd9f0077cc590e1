"""Tracks how much of each completed segment file is still in use, and decides when the file can be deleted.

It also tracks where a secure delete must look for copies of a message. A *stray* record is an unused record that may
hold the same data as a stored message: a refused or repeated publish, or the old record of a message that was moved.
"""

from typing import Final, final

from refjs.core.storage.body_store import SEGMENT_SHIFT
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.internal_sizes import Sizes

_SPARSE: Final = 2
"""A segment is worth compacting if the fraction in use is below ``1 / _SPARSE``."""
_WASTED: Final = 4
"""Reclaiming disk space is worthwhile if the unused bytes exceed ``1 / _WASTED`` of the bytes in use."""
_UNKNOWN: Final = 1 << 60
_MERGED_MIN: Final = 3
_ERASING: Final = 0
"""The number of a pseudo-segment whose presence in a checkpoint means that a secure delete may be unfinished."""
EVERYTHING: Final = (1, (1 << 64) - 1)
NOTHING: Final = (0, 0)


@final
class _Use:
    __slots__ = ("begin", "end", "id_seqs", "is_kept", "salt", "size", "strays", "used", "was_dead")

    def __init__(self) -> None:
        self.size = 0
        """The size of the segment file, or 0 while the segment is still being written."""
        self.used = 0
        self.is_kept = False
        """Whether the segment is damaged and must be kept. Unreadable data is never deleted."""
        self.was_dead = False
        """Whether the segment was already completely unused when the second-newest checkpoint was written."""
        self.begin = 0
        """The offset of the first record if the segment is a Raft log file, or else 0."""
        self.salt = 0
        """The salt of the records if the segment is a Raft log file."""
        self.strays = NOTHING
        """The file offsets of the first and the last stray record."""
        self.id_seqs = NOTHING
        """The first and last sequence of the messages whose ``Nats-Msg-Id`` may be in the segment's checkpoint."""
        self.end = NOTHING
        """The next entry's index and the stream's last sequence at the end of a standalone stream's segment."""

    def is_dead(self) -> bool:
        return self.size > 0 and self.used == 0 and not self.is_kept

    def is_sparse(self) -> bool:
        return 0 < self.used * _SPARSE < self.size and not self.is_kept


@final
class SegmentUsage:
    """The number of bytes in use in each segment file.

    A segment file is deleted when neither of the two newest checkpoints refers to it.
    """

    def __init__(self) -> None:
        self._uses: dict[int, _Use] = {}
        self._dead: list[int] = []
        self.released = 0
        """The number of bytes that have become unused since the wasted space was last calculated."""
        self._used_then = 0
        """The number of bytes that were in use when the wasted space was last calculated."""
        self.is_erasing = False
        """Whether a secure delete has removed a message, and the stray records have not been overwritten yet."""
        self._is_pinned = False
        """Whether unused segments must be kept, because a snapshot that is being sent still reads from them."""

    def __contains__(self, number: int) -> bool:
        return number in self._uses

    def add_used_bytes(self, location: int, size: int) -> None:
        """Record that ``size`` more bytes are in use in the segment of ``location``."""
        number = location >> SEGMENT_SHIFT
        use = self._uses.get(number)
        if use is None:
            use = self._uses[number] = _Use()
        use.used += size

    def release_used_bytes(self, location: int, size: int) -> None:
        """Record that ``size`` bytes are no longer in use in the segment of ``location``."""
        use = self._uses.get(location >> SEGMENT_SHIFT)
        if use is not None:
            use.used -= size
            self.released += size
            if use.used < 0:  # Only a damaged index can cause negative usage, so keep the segment.
                use.used, use.is_kept, use.strays = 0, True, EVERYTHING

    def mark_all_unused(self) -> None:
        """Record that no data in any segment is still in use."""
        for use in self._uses.values():
            use.used = 0
            if use.is_kept:  # The file stays, and its messages may get new records elsewhere.
                use.strays = EVERYTHING
        self.released = _UNKNOWN

    def mark_damaged(self, number: int) -> None:
        """Mark a segment as damaged, so that it is never deleted."""
        self.add_used_bytes(number << SEGMENT_SHIFT, 0)
        self._uses[number].is_kept = True

    def add_stray_record_range(self, number: int, first: int, last: int) -> None:
        """Record that a segment may have stray records that start between the offsets ``first`` and ``last``."""
        use = self._uses.get(number)
        if use is not None:
            known = use.strays
            use.strays = (min(known[0], first), max(known[1], last)) if known[1] else (first, last)

    def stray_record_ranges(self) -> list[tuple[int, int, int]]:
        """Return the number of each segment that has stray records, with the offsets of the first and the last."""
        return [(number, use.strays[0], use.strays[1]) for number, use in self._uses.items() if use.strays[1]]

    def clear_stray_record_range(self, number: int) -> None:
        """Record that the stray records of a segment have been overwritten."""
        self._uses[number].strays = NOTHING

    def record_msg_id_range(self, number: int, seqs: tuple[int, int]) -> None:
        """Record the first and last sequence of the messages whose IDs are in the checkpoint of a segment."""
        self.add_used_bytes(number << SEGMENT_SHIFT, 0)
        self._uses[number].id_seqs = seqs

    def record_end_index_and_seq(self, number: int, next_index: int, last_seq: int) -> None:
        """Record where the log and the stream stand at the end of a segment."""
        self.add_used_bytes(number << SEGMENT_SHIFT, 0)
        self._uses[number].end = next_index, last_seq

    def end_index_and_seq(self, number: int) -> tuple[int, int]:
        """Return what ``record_end_index_and_seq`` has recorded, or zeros."""
        return self._uses[number].end

    def mark_all_unused_as_stray(self) -> None:
        """Record that any unused record may be a stray, because a damaged copy no longer names its original."""
        for use in self._uses.values():
            use.strays = EVERYTHING

    def mark_checkpoints_stray(self, first: int, last: int) -> bool:
        """Mark as stray each checkpoint that may hold the ID of one of these messages. Return whether there is any."""
        numbers = [number for number, use in self._uses.items() if use.id_seqs[0] <= last and first <= use.id_seqs[1]]
        for number in numbers:
            self._uses[number].id_seqs = NOTHING
            self.add_stray_record_range(number, 1, 1)
        return len(numbers) > 0

    def register_raft_log_segment(self, number: int, begin: int, salt: int) -> None:
        """Record that the segment ``number`` is a Raft log file whose records start at offset ``begin``."""
        self.add_used_bytes(number << SEGMENT_SHIFT, 0)
        self._uses[number].begin, self._uses[number].salt = begin, salt

    def raft_log_offset_and_salt(self, number: int) -> tuple[int, int]:
        """Return the offset of the first record and the salt of a Raft log file, or zeros for any other segment."""
        use = self._uses.get(number)
        return (0, 0) if use is None else (use.begin, use.salt)

    def size(self, number: int) -> int:
        """Return the size of a completed segment, or 0 if the segment is unknown or still being written."""
        use = self._uses.get(number)
        return 0 if use is None else use.size

    def set_final_size(self, number: int, size: int) -> None:
        """Record the final size of a segment."""
        self.add_used_bytes(number << SEGMENT_SHIFT, 0)
        self._uses[number].size = size
        self.released += max(size - self._uses[number].used, 0)

    def complete_segment_and_find_dead(self, number: int, size: int) -> None:
        """Complete a segment, and find the segments that can now be deleted. Call this once for each checkpoint."""
        self.set_final_size(number, size)
        for known, use in list(self._uses.items()):
            if use.is_dead() and use.was_dead and not self._is_pinned:
                self._dead.append(known)
                del self._uses[known]
            use.was_dead = use.is_dead()

    def mark_segment_appendable(self, number: int) -> None:
        """Record that more data will be appended to a segment."""
        self._uses[number].size = 0

    def mark_unused_for_deletion(self, kept: int) -> None:
        """Mark every unused segment except ``kept`` for deletion, without waiting for more checkpoints."""
        dead = [number for number in self._uses if self.is_deletable(number) and number != kept]
        for number in dead:
            del self._uses[number]
        self._dead += dead

    def is_unused(self, number: int) -> bool:
        """Return whether no data in the segment ``number`` is in use."""
        use = self._uses.get(number)
        return use is None or use.used == 0

    def is_deletable(self, number: int) -> bool:
        """Return whether ``mark_unused_for_deletion`` may mark the segment ``number`` for deletion."""
        return self._uses[number].is_dead() and not self._is_pinned

    def prevent_deletion(self) -> None:
        """Keep all segments until ``allow_deletion``."""
        self._is_pinned = True

    def allow_deletion(self) -> None:
        """Allow segments to be deleted again."""
        self._is_pinned, self.released = False, _UNKNOWN

    def has_segments_to_delete(self) -> bool:
        """Return whether any segments are marked for deletion."""
        return bool(self._dead)

    def segments_to_delete(self) -> list[int]:
        """Return the segments that can be deleted after the newest checkpoint is durable."""
        return list(self._dead)

    def take_segments_to_delete(self, among: list[int] | None) -> list[int]:
        """Return the segments that are marked for deletion, and remove them from the deletion list.

        If ``among`` is given, only the segments listed in ``among`` are returned.
        """
        chosen = set(self._dead if among is None else among)
        taken = [number for number in self._dead if number in chosen]
        self._dead = [number for number in self._dead if number not in chosen]
        return taken

    def live_segments(self) -> list[tuple[int, int]]:
        """Return the number and size of each older segment that still holds live data."""
        return [(number, use.size) for number, use in self._uses.items() if use.used and use.size]

    def next_segment_to_compact(self) -> int:
        """Return the number of a segment that is worth compacting, or 0 if there is none."""
        for number, use in self._uses.items():
            if use.is_sparse():
                return number
        return 0

    def segments_to_compact(self) -> list[int]:
        """Return the numbers of all segments that are worth compacting."""
        return [number for number, use in self._uses.items() if use.is_sparse()]

    def segments_to_merge(self, sizes: Sizes) -> list[int]:
        """Return the small segments that are worth merging.

        A segment is included only if it is not much larger than the smaller ones together. Each message is therefore
        moved a logarithmic number of times.
        """
        chosen, total = list[int](), 0
        candidates = [(use.used, number) for number, use in self._uses.items() if use.size and not use.is_kept]
        for used, number in sorted(candidates):
            if 0 < used < min(sizes.merged_bytes, 2 * total + sizes.always_merged_bytes):
                chosen.append(number)
                total += used
        return chosen if len(chosen) >= _MERGED_MIN else []

    def is_wasteful(self, least: int) -> bool:
        """Return whether unused and mostly unused segments waste enough disk space to justify compaction.

        Compaction is justified if the wasted space exceeds both ``least`` bytes and a quarter of the bytes in use. To
        keep this check cheap, the wasted space is recalculated only after another ``least / 2`` bytes have become
        unused.
        """
        if 2 * self.released < least:
            return False
        self.released = 0
        uses = self._uses.values()
        waste = sum([use.size - use.used for use in uses if use.is_dead() or use.is_sparse()])
        self._used_then = sum([use.used for use in uses])
        return waste > max(least, self._used_then // _WASTED)

    def mark_compaction_finished(self) -> None:
        """Record that compaction has finished, so that space which cannot be reclaimed does not restart it.

        For example, compaction cannot reclaim a segment that holds unreadable data. If many messages were removed while
        compaction was running, another compaction can start, because the newly written segments may already be mostly
        unused.
        """
        removed = self._used_then - sum([use.used for use in self._uses.values()])
        self.released = _UNKNOWN if removed * _WASTED > self._used_then else max(removed, 0)

    def used(self) -> dict[int, int]:
        """Return the number of bytes in use in each segment that is not marked for deletion."""
        return {number: use.used for number, use in self._uses.items()}

    def encode_into(self, writer: Writer) -> None:
        """Encode the size and the bytes in use of every segment into ``writer``."""
        writer.u64(len(self._uses) + self.is_erasing)
        for number, use in self._uses.items():
            fields = [number, use.size, use.used, int(use.is_kept), int(use.was_dead), use.begin, use.salt]
            writer.u64s([*fields, *use.strays, *use.id_seqs, *use.end])
        if self.is_erasing:
            writer.u64s([_ERASING])

    def decode_from(self, reader: Reader) -> None:
        """Load the usage counts that ``encode_into`` encoded."""
        self._uses, self.released, self.is_erasing = {}, _UNKNOWN, False
        for _ in range(reader.count()):
            fields = reader.u64s()
            if fields == [_ERASING]:
                self.is_erasing = True
                continue
            use = self._uses[fields[0]] = _Use()
            use.size, use.used, use.is_kept, use.was_dead = fields[1], fields[2], fields[3] == 1, fields[4] == 1
            use.begin, use.salt = fields[5], fields[6]
            use.strays, use.id_seqs, use.end = (fields[7], fields[8]), (fields[9], fields[10]), (fields[11], fields[12])
