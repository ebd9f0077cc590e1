"""The log of a stream on a standalone server, which stores the entries, their messages and the resulting state.

A proposed entry is committed immediately. ``flush`` writes the entry at the end of the event loop turn, before any
response is sent. Each new segment begins with a checkpoint of the state, so a restart has few entries to replay.
Segments that are no longer needed are deleted. If a lot of space becomes unused at once, the log reclaims the space
without waiting for further entries.

Each entry is prefixed with the stream's last sequence, so a hole in the log does not shift the sequences of later
messages. The sequences in the hole are lost and are never reused. The server logs the lost sequences for the operator
(docs/decisions/0020).
"""

from __future__ import annotations

from typing import Final, final

from refjs.consumer.entries import Deliver
from refjs.replica.damaged_state import go_on_without_lost, recount
from refjs.replica.entries import ForConsumer, GroupCodec, GroupEntry, PublishBatch, Publishes
from refjs.replica.replica import Replica
from refjs.replica.stream_bodies import MARK, StreamBodies
from refjs.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.storage.cipher import Cipher
from refjs.storage.codec import CorruptData
from refjs.storage.disk import Disk
from refjs.storage.log import Log
from refjs.storage.records import OVERHEAD, Damage
from refjs.storage.segments import Hole, Opened, Segments
from refjs.stream import compaction, paging
from refjs.stream.copied import Copied
from refjs.stream.entries import MessageLost, Publish
from refjs.types.config import StreamConfig
from refjs.types.log_line import Level, LogLine
from refjs.types.message import StoredMessage
from refjs.types.profile import Profile
from refjs.types.units import Nanos, Seq

SEGMENT_MIN: Final = 3 << 20
"""The minimum size of a full segment, in bytes.

Smaller segments would cause too many fsyncs. A restart replays about one segment, whose size is this value or a small
multiple of the checkpoint size.
"""
_PAGES: Final = 8
"""The number of index pages that are written in one event loop turn."""
_POSTPONED_MAX: Final = 16
_MOVED_MIN: Final = 48
_MOVED_MAX: Final = 256
"""Compaction moves one message per log entry in each event loop turn, within these lower and upper bounds."""
_CHECKPOINTS: Final = 4
"""A segment grows to this multiple of its checkpoint's size, which keeps the cost of checkpoints low."""
_WASTED: Final = 3
"""The tolerated unused space, in segments. This much is normal if messages are added and removed at the same rate."""
_STATES_KEPT: Final = 2


@final
class StreamLog(Log[GroupEntry]):
    """The log of one stream. ``called`` is the stream's name in log messages, and ``replica`` is the log's state."""

    def __init__(self, disk: Disk, directory: str, called: str, cipher: Cipher | None) -> None:
        """Create the log object. The caller must call ``open`` before using the log."""
        self.replica: Replica
        self.lines: list[LogLine] = []
        self.touched: list[StreamLog] = []
        """The list of logs that need a flush. This log adds itself to the list at most once between flushes."""
        self._called = called
        self.is_new = True
        """Whether the stream had no data on disk when the log was opened."""
        self._segments = Segments(disk, directory, cipher)
        self.body_store = StreamBodies(self._segments)
        self._codec = GroupCodec()
        self._committed: list[tuple[int, GroupEntry]] = []
        self._is_touched = False
        self.has_promised = False
        """Whether a client will receive a confirmation for an entry that is not flushed yet.

        Deliveries do not count.
        """
        self._erased: list[int] = []
        """The locations of the messages that must be overwritten before any response is sent."""
        self._checkpoint_size = 0
        self._ended = False
        self._sparse = 0
        """The number of the segment that is being compacted, or 0 if there is none."""
        self._emptied_to: Seq = 0
        self._flushed_to = 0
        """The index of the first entry that was proposed after the last flush."""
        self._postponed = 0
        self._has_moved = False
        """Whether messages have moved since the newest checkpoint, which still refers to their old segments."""
        self._to_empty: list[int] = []
        self._states_due = 0
        """The number of checkpoints still needed to reclaim space, after the segments in ``_to_empty`` are compacted.
        """

    # -- opening ------------------------------------------------------------------------------------------------

    def open(self, config: StreamConfig, created: Nanos, profile: Profile) -> None:
        """Recover or create ``replica``. Raise ``WrongKey`` if the stream was written with a different key."""
        found = self._segments.open()
        self.is_new = found.is_new
        self.replica = Replica(config, created, profile, self.body_store)
        if found.is_new:
            self._segments.roll(b"")
        elif found.checkpoint:
            self.replica = Replica.from_index(found.checkpoint, profile, self.body_store)
            self._checkpoint_size = len(found.checkpoint)
        lost = go_on_without_lost(self.replica)
        self._replay(found)
        if self.lines:  # The replay reported damage.
            recount(self.replica)
        if found.torn_bytes:
            text = f"truncated {found.torn_bytes} bytes at the end of its log, which were never synced"
            self._log_line(Level.WARN, text)
        elif found.unwritten:
            self._log_line(Level.WARN, f"{', '.join(found.unwritten)} is empty because its data was never synced")
        if lost:
            self._log_line(Level.ERROR, lost)
        if self._leave_out_missing() or found.holes or lost:
            self.checkpoint()

    def _leave_out_missing(self) -> bool:
        """Remove and log the messages lost from truncated or missing older segments. Return whether any were lost.

        Older segments are not otherwise read at startup, so other damage is detected only when a message is requested.
        """
        store, is_any = self.replica.stream.store, False
        for number, what in self._segments.shortened():
            messages = [
                message for seq in compaction.seqs_in_segment(store, number) if (message := store.get(seq)) is not None
            ]
            lost = [message.seq for message in messages if message.find_loss() is not None]
            for seq in lost:
                self.replica.apply(MessageLost(seq, self.replica.stream.timestamp))
            if lost:
                is_any = True
                self._log_line(Level.ERROR, f"{what}; {_messages(lost)} lost")
        self.replica.terminated.clear()
        return is_any

    def adopt(self, entries: list[tuple[int, GroupEntry]], damage: Damage | None = None) -> None:
        """Import the entries of a log in the old single-file format, up to its ``damage``, into this new log."""
        self.is_new = False
        for index, entry in entries:
            self.replica.apply(entry)
            paging.make_room(self.replica.stream.store)
            self._segments.next_index = index + 1
        self.replica.terminated.clear()
        if damage is not None:
            self._log_line(
                Level.ERROR, f"{damage}; all messages from {self.replica.stream.store.last_seq + 1} are lost"
            )
        self.checkpoint()

    def take_over(self, former: StreamLog) -> bool:
        """Copy the state and messages of ``former`` into this new log. Return whether every message was readable."""
        self.replica, lost = former.replica.copied_to(self.body_store)
        self.is_new = former.is_new
        self._segments.next_index = former._segments.next_index
        self.lines += former.lines
        for error in lost:
            self._log_line(Level.ERROR, error)
        self.checkpoint()
        return not lost

    def _replay(self, found: Opened) -> None:
        expected = found.first_index
        holes = {hole.first: hole for hole in found.holes if hole.last == 0 or hole.first <= hole.last}
        for index, data, location in found.entries:
            last: Seq = MARK.unpack_from(data)[0]
            if index != expected:
                self._skip_to(last, holes.get(expected))
            # This can happen if a counter increment was accepted originally but rejected during the replay.
            elif self.replica.revision and last > self.replica.stream.store.last_seq:
                self._skip_to(last, None, "a log entry depends on a lost message")
            expected = index + 1
            try:
                entry = self._codec.decode(data[MARK.size :])
            except CorruptData as error:
                self._log_line(Level.ERROR, f"entry {index} cannot be read and was skipped: {error}")
                continue
            self._set_locations(entry, location)
            self.replica.apply(entry)
            paging.make_room(self.replica.stream.store)
        self.replica.terminated.clear()
        self.replica.erased.clear()
        self.replica.is_emptied = False
        tail = holes.get(expected)
        if tail is not None and tail.last == 0:
            most = max(1, (tail.end - tail.at) // (OVERHEAD + MARK.size))
            self._skip_to(self.replica.stream.store.last_seq + most, tail)
        for hole in found.holes:
            if 0 < hole.last < hole.first:
                self._log_line(Level.ERROR, f"{_where(hole)}; only messages stored in that range are affected")

    def _skip_to(self, last: Seq, hole: Hole | None, why: str = "log entries are missing") -> None:
        """Continue after a hole in the log, and report the sequences in the hole as lost."""
        first = self.replica.stream.store.last_seq + 1
        self.replica.stream.lose(last)
        where = why if hole is None else _where(hole)
        what = (
            f"messages {first} to {last} are lost" if first <= last else "only changes other than new messages are lost"
        )
        self._log_line(Level.ERROR, f"{where}; {what}")

    def _log_line(self, level: Level, text: str) -> None:
        self.lines.append(LogLine(level, f"JetStream stream {self._called}: {text}"))

    def _set_locations(self, entry: GroupEntry, location: int) -> None:
        """Record the disk location of ``entry`` in each message that the entry contains."""
        if isinstance(entry, Publish):
            entry.location = location
        elif isinstance(entry, Copied):
            entry.message.location = location
        elif isinstance(entry, PublishBatch):
            for message in entry.messages:
                message.location = -location

    # -- proposing ----------------------------------------------------------------------------------------------

    def propose(self, entry: GroupEntry) -> int:
        if self._ended:
            return 0
        segments = self._segments
        index = segments.next_index
        mark = self.replica.stream.store.last_seq.to_bytes(MARK.size, "little")
        if isinstance(entry, Publish):
            entry.location = segments.append(index, mark + self._codec.publishes.encode(entry))
        elif isinstance(entry, Publishes):
            index = self._append_row(entry.messages)
        else:
            self._set_locations(entry, segments.append(index, mark + self._codec.encode(entry)))
        self._committed.append((index, entry))
        if not self.has_promised and not (isinstance(entry, ForConsumer) and isinstance(entry.entry, Deliver)):
            self.has_promised = True
        if not self._is_touched:
            self._is_touched = True
            self.touched.append(self)
        return index

    def _append_row(self, messages: list[Publish]) -> int:
        """Append one entry per message, so that each message has its own location. Return the last index."""
        segments, publishes, last_seq = self._segments, self._codec.publishes, self.replica.stream.store.last_seq
        index = segments.next_index
        for message in messages:
            mark = last_seq.to_bytes(MARK.size, "little")
            message.location = segments.append(index, mark + publishes.encode(message))
            index += 1
            last_seq += 1
        return index - 1

    def takes_rows(self) -> bool:
        """Return whether consecutive publishes will be stored, so that their sequences are known in advance."""
        return self.replica.stream.takes_any

    def take_committed(self) -> list[tuple[int, GroupEntry]]:
        committed = self._committed
        if committed:
            self._committed = []
        return committed

    def leads(self) -> bool:
        return not self._ended

    def erase(self, message: StoredMessage) -> None:
        if message.location:
            self._erased.append(abs(message.location))

    # -- writing and compaction ----------------------------------------------------------------------------------

    def flush(self) -> bool:
        """Write the proposed entries, and return whether an fsync is needed so that ``clean`` can free space."""
        self._is_touched = self.has_promised = False
        if self._ended:
            return False
        entries, self._flushed_to = self._segments.next_index - self._flushed_to, self._segments.next_index
        # Allow a larger segment during compaction, so that the moved messages do not end up in another sparse segment.
        size_max = self._size_max() * (2 if self._states_due else 1)
        if self._sparse:
            self._empty(min(max(entries, _MOVED_MIN), _MOVED_MAX))
        self.write()
        newest = self._segments.number
        if self._erased:
            self._overwrite()
        is_emptied, self.replica.is_emptied = self.replica.is_emptied, False
        is_due = is_emptied or (self._segments.size >= size_max and not self._postpones())
        if is_due:
            self.checkpoint()
        if is_emptied:
            self._leave(newest)
        # This is rarely true, so the check usually saves a call.
        may_waste = self._states_due or self._segments.usage.released > SEGMENT_MIN
        if not (may_waste and self._has_waste()):
            return is_due
        self._give_back()
        return True

    def _size_max(self) -> int:
        return max(SEGMENT_MIN, _CHECKPOINTS * self._checkpoint_size)

    def _has_waste(self) -> bool:
        """Return whether there is unused disk space that should be reclaimed."""
        usage = self._segments.usage
        if not self._states_due and usage.is_wasteful(_WASTED * self._size_max()):
            self._to_empty, self._states_due = usage.all_sparse(), _STATES_KEPT
        return self._states_due > 0

    def _give_back(self) -> None:
        """Do one step of reclaiming disk space. ``clean`` triggers the next step after the fsync."""
        if not self._sparse and self._to_empty:
            self._sparse, self._emptied_to = self._to_empty.pop(), 0
        if self._sparse:
            self._empty(_MOVED_MAX)
            self.write()
        elif not self._postpones():
            self.checkpoint()
            self._states_due -= 1
            self._segments.usage.put_up_with_waste()

    def go_on(self) -> None:
        """Request a flush if there is disk space to reclaim."""
        if self._has_waste() and not self._is_touched:
            self._is_touched = True
            self.touched.append(self)

    def _postpones(self) -> bool:
        """If many index pages have changed, write some of them. Return whether the checkpoint should be postponed."""
        if self._postponed < _POSTPONED_MAX and paging.save_index(self.replica.stream.store, _PAGES):
            self._postponed += 1
            return True
        self._postponed = 0
        return False

    def _leave(self, segment: int) -> None:
        """Stop using ``segment`` and all earlier segments, which hold purged messages (STR-PRG-011)."""
        if len(self.replica.stream.store):  # Messages were published after the purge, in the same turn.
            compaction.empty_segment(self.replica.stream.store, segment)
            self.checkpoint()
        self.checkpoint()  # The segments that the second-newest checkpoint needs are also kept.

    def write(self) -> None:
        """Write the proposed entries to disk."""
        self._segments.flush()

    def _overwrite(self) -> None:
        """Overwrite the securely deleted messages. If a restart would replay them, write a checkpoint first."""
        erased, self._erased = self._erased, []
        if self._sparse:  # Compaction may have left copies of the moved messages.
            self._empty(1 << 60)
        if self._has_moved or any(location >> SEGMENT_SHIFT == self._segments.number for location in erased):
            self.checkpoint()
        for location in erased:
            self.body_store.erase(location)
        self._segments.remove_copies()

    def checkpoint(self) -> None:
        """Start a new segment that begins with a checkpoint of the current state."""
        if not self._sparse and not self._states_due:
            self._sparse, self._emptied_to = self._segments.usage.sparse(), 0
        self._has_moved = False
        checkpoint = self.replica.index()
        self._checkpoint_size = len(checkpoint)
        self._segments.roll(checkpoint)

    def _empty(self, most: int) -> None:
        """Move at most ``most`` messages out of the sparse segment, so that the segment can be deleted."""
        self._has_moved = True
        try:
            self._emptied_to = compaction.empty_segment(self.replica.stream.store, self._sparse, self._emptied_to, most)
        except LostBodyError:  # An index page is lost that no client has requested. The next startup reports the loss.
            self._emptied_to = 0
        if not self._emptied_to:
            self._sparse = 0

    def unneeded(self) -> list[int]:
        """Return the segments that can be removed after the data written by ``flush`` is durable."""
        return self._segments.usage.dead()

    def clean(self, among: list[int] | None = None) -> None:
        """Remove the unneeded segments, or only the segments listed in ``among``.

        The writes that made these segments unneeded must already be durable.
        """
        if not self._ended:
            self._segments.clean(among)
            self.go_on()

    def end(self) -> None:
        """Stop accepting and writing entries, because the stream was deleted."""
        self._ended = True


def _messages(seqs: list[Seq]) -> str:
    """Describe ``seqs`` as the subject and verb of a log message, such as "message 5 is"."""
    return f"message {seqs[0]} is" if len(seqs) == 1 else f"{len(seqs)} messages from {seqs[0]} to {seqs[-1]} are"


def _where(hole: Hole) -> str:
    return f"{hole.file} is damaged from byte {hole.at} to {hole.end} ({hole.reason})"
