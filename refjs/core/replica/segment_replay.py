"""Replays the entries that a standalone stream's segments hold after its checkpoint, and reports what is lost."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from refjs.core.replica.damaged_replay import Replay
from refjs.core.replica.damaged_state import format_ranges
from refjs.core.replica.entries import Adopt, GroupCodec, GroupEntry, PublishBatch, RestorePart
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.replica.stream_bodies import MARK, MARK_SIZE
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.records import OVERHEAD
from refjs.core.storage.segments import Hole, Opened
from refjs.core.stream.copied import Copied
from refjs.core.stream.entries import Publish
from refjs.core.types.log_line import Level
from refjs.core.types.units import Seq

ENTRY_MIN: Final = OVERHEAD + MARK_SIZE
"""A lower bound on the bytes of an entry, which bounds the number of messages in a damaged end of the log."""
_UNDONE: Final = "the deliveries and acks after the damage are undone, and removed messages may have returned"


def set_entry_location(entry: GroupEntry, location: int) -> None:
    """Give each message in ``entry`` the disk location at which the entry is stored."""
    if isinstance(entry, Publish):
        entry.location = location
    elif isinstance(entry, Copied):
        entry.message.location = location
    elif isinstance(entry, PublishBatch):
        for publish in entry.messages:
            publish.location = -location
    elif isinstance(entry, RestorePart):
        for message in entry.messages:
            message.location = -location


@final
class SegmentReplay:
    """One replay onto ``replica``. ``report`` takes the lines for the server log. ``Replay`` explains ``latest``."""

    def __init__(self, replica: Replica, latest: AssignStream | None, report: Callable[[Level, str], None]) -> None:
        self._replica = replica
        self._replay = Replay(replica, latest)
        self._report = report
        self._reported: list[range] = [range(replica.stream.store.last_seq + 1)]
        """The sequences whose loss needs no further line. The caller reports those that the checkpoint has lost."""

    def replay_entries(self, found: Opened) -> bool:
        """Apply the entries after the checkpoint. Return whether any of them was lost or depended on lost data."""
        replay, codec, expected = self._replay, GroupCodec(), found.first_index
        holes = {hole.first: hole for hole in found.holes if hole.last == 0 or hole.first <= hole.last}
        if self._replica.stream.store.lost:
            replay.stop_trusting_state()
        for position, (index, data, location) in enumerate(found.entries):
            try:
                entry = codec.decode(data[MARK_SIZE:])
            except CorruptData as error:
                self._report(Level.ERROR, f"entry {index} cannot be read and was skipped: {error}")
                continue
            if index != expected:
                self._skip_hole(
                    holes.get(expected), MARK.unpack_from(data)[0], is_restore=_is_in_restore(found, position)
                )
            expected = index + 1
            set_entry_location(entry, location)
            self._replica.applies_format_5 = index < found.format_5_end
            replay.apply_entry(entry, _last_seq_after_entry(found, position))
        self._replica.applies_format_5 = False
        # If the newest checkpoint is damaged, the segment before it can end in a hole too. Each hole hides sequences.
        self._finish_replay([hole for hole in found.holes if hole.first == expected and hole.last == 0])
        self._replica.is_emptied = False
        self._report_other_damage(found)
        return replay.is_damaged

    def _skip_hole(self, hole: Hole | None, last_seq: Seq, *, is_restore: bool) -> None:
        """Skip lost entries, after which the stream had the last sequence ``last_seq``."""
        store = self._replica.stream.store
        before = 0 if is_restore and not len(store) else store.last_seq
        self._replay.skip_lost_entries()
        self._replay.resume_at(last_seq, is_restore=is_restore)
        self._report_lost_range("log entries are missing" if hole is None else _describe_damage(hole), before)

    def _finish_replay(self, tails: list[Hole]) -> None:
        """End the replay, and skip every sequence that the damaged ends ``tails`` could have used."""
        before, where = self._replica.stream.store.last_seq, ", and ".join(map(_describe_damage, tails))
        if tails:
            self._replay.skip_lost_entries()
        self._replay.finish(sum([max(1, (tail.end - tail.at) // ENTRY_MIN) for tail in tails]))
        if tails and self._replica.stream.config.mirror is not None:
            text = f"{where}; any messages after {before} are lost, and the mirror requests them again"
            self._report(Level.ERROR, text)
        elif tails:
            self._report_lost_range(where, before)

    def _report_lost_range(self, where: str, before: Seq) -> None:
        last = self._replica.stream.store.last_seq
        what = f"messages {before + 1} to {last}" if before < last else "only changes other than new messages"
        self._report(Level.ERROR, f"{where}; {what} are lost")
        self._reported.append(range(before + 1, last + 1))

    def _report_other_damage(self, found: Opened) -> None:
        if self._replay.is_damaged and found.entries:
            lost = [seq for seq in self._replica.stream.lost if not any(seq in each for each in self._reported)]
            if lost:
                text = f"messages {format_ranges(lost)} are lost, because they depend on damaged data"
                self._report(Level.ERROR, text)
            self._report(Level.WARN, _UNDONE)
        for hole in found.holes:
            if 0 < hole.last < hole.first:
                self._report(Level.ERROR, f"{_describe_damage(hole)}; only messages stored in that range are affected")


def _is_in_restore(found: Opened, position: int) -> bool:
    """Return whether the entry before ``position`` was a part of a restore. Nothing else precedes the creation."""
    for _, data, _ in found.entries[position : position + 2]:  # A no-op entry can follow each part.
        with suppress(CorruptData):
            entry = GroupCodec().decode(data[MARK_SIZE:])
            if isinstance(entry, RestorePart) or (isinstance(entry, Adopt) and entry.revision == 1):
                return True
    return False


def _last_seq_after_entry(found: Opened, position: int) -> Seq | None:
    """Return the stream's last sequence after the entry at ``position`` was first applied, or None if it is unknown."""
    if position + 1 == len(found.entries):
        return None
    index, data, _ = found.entries[position]
    next_index, next_data, _ = found.entries[position + 1]
    after: Seq = MARK.unpack_from(next_data)[0]
    return after if next_index == index + 1 or data[:MARK_SIZE] == next_data[:MARK_SIZE] else None


def _describe_damage(hole: Hole) -> str:
    return f"{hole.file} is damaged from byte {hole.at} to {hole.end} ({hole.reason})"
