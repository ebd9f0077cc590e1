"""The log of a stream on a lone server: it keeps the entries, the messages in them, and the state they lead to.

What is proposed is committed at once and written at the end of the turn (``flush``), before any answer leaves.  Now
and then a new segment begins with the state so far, so that a restart reads little, and what is not needed any more is
given back to the disk.  Where much is not needed at once, that does not wait for more entries to come.

Before each entry stands the stream's last sequence.  So a hole in the log does not move what follows: the sequences
that were in it are lost, are never given to others, and the operator is told which (docs/decisions/0020).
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
"""What a restart reads again is less than this, or a part of what it reads anyway; below it, syncs would be many."""
_PAGES: Final = 8
"""How many pages of the index are written in a turn."""
_POSTPONED_MAX: Final = 16
_MOVED_MIN: Final = 48
_MOVED_MAX: Final = 256
"""How many messages are moved in a turn: as many as may have to be for those that it stores, within these bounds."""
_CHECKPOINTS: Final = 4
"""A segment grows to as many times the size of its preface, so that writing states costs little."""
_WASTED: Final = 3
"""So many whole segments may be unused: as many are while messages come and go at one pace."""
_STATES_KEPT: Final = 2


@final
class StreamLog(Log[GroupEntry]):
    """The log of the stream ``called`` so in what the operator reads; ``replica`` is the state it leads to."""

    def __init__(self, disk: Disk, directory: str, called: str, cipher: Cipher | None) -> None:
        """Make a log that ``open`` must find first."""
        self.replica: Replica
        self.lines: list[LogLine] = []
        self.touched: list[StreamLog] = []
        """Where it enters itself, once until it is flushed, when there is something to flush."""
        self._called = called
        self.is_new = True
        """Whether there was nothing of it."""
        self._segments = Segments(disk, directory, cipher)
        self.body_store = StreamBodies(self._segments)
        self._codec = GroupCodec()
        self._committed: list[tuple[int, GroupEntry]] = []
        self._is_touched = False
        self.has_promised = False
        """Whether a client is told that an entry is kept that was not flushed yet; deliveries are no promise."""
        self._erased: list[int] = []
        """Where messages are that must be overwritten before any answer leaves."""
        self._checkpoint_size = 0
        self._ended = False
        self._sparse = 0
        """The segment that is being emptied, 0 for none."""
        self._emptied_to: Seq = 0
        self._flushed_to = 0
        """The index of the first entry that came after the last flush."""
        self._postponed = 0
        self._has_moved = False
        """Whether messages are elsewhere than the newest preface says, which has the older segments still."""
        self._to_empty: list[int] = []
        self._states_due = 0
        """Which segments are still to be emptied, and how many states to be written then, until the waste is gone."""

    # -- opening ------------------------------------------------------------------------------------------------

    def open(self, config: StreamConfig, created: Nanos, profile: Profile) -> None:
        """Find ``replica`` again, or begin it; raise ``WrongKey`` where the stream was written with another key."""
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
        if self.lines:  # of damage
            recount(self.replica)
        if found.torn_bytes:
            text = f"{found.torn_bytes} bytes at the end of its log were never synced and are cut off"
            self._log_line(Level.WARN, text)
        elif found.unwritten:
            self._log_line(
                Level.WARN, f"{', '.join(found.unwritten)} is empty: what was written there was never synced"
            )
        if lost:
            self._log_line(Level.ERROR, lost)
        if self._leave_out_missing() or found.holes or lost:
            self.checkpoint()

    def _leave_out_missing(self) -> bool:
        """Lose the messages of older files of which a part is missing, and tell; what else is damaged shows itself.

        Those files are not read otherwise before a message is asked for.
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
        """Take over what a log of the first format held, up to its ``damage``, into a new one."""
        self.is_new = False
        for index, entry in entries:
            self.replica.apply(entry)
            paging.make_room(self.replica.stream.store)
            self._segments.next_index = index + 1
        self.replica.terminated.clear()
        if damage is not None:
            self._log_line(Level.ERROR, f"{damage}; messages from {self.replica.stream.store.last_seq + 1} on are lost")
        self.checkpoint()

    def take_over(self, former: StreamLog) -> bool:
        """Take over everything that ``former`` has into a new log; return whether all of it could be read."""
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
            elif self.replica.revision and last > self.replica.stream.store.last_seq:  # as of an increment, refused now
                self._skip_to(last, None, "an entry of its log needs a message that is lost")
            expected = index + 1
            try:
                entry = self._codec.decode(data[MARK.size :])
            except CorruptData as error:
                self._log_line(Level.ERROR, f"entry {index} cannot be read and is left out: {error}")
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
                self._log_line(Level.ERROR, f"{_where(hole)}; what the stream holds is complete but for messages there")

    def _skip_to(self, last: Seq, hole: Hole | None, why: str = "entries of its log are missing") -> None:
        """Go on behind a hole; the sequences in it are lost."""
        first = self.replica.stream.store.last_seq + 1
        self.replica.stream.lose(last)
        where = why if hole is None else _where(hole)
        what = f"messages {first} to {last} are lost" if first <= last else "no message is lost, but what befell some"
        self._log_line(Level.ERROR, f"{where}; {what}")

    def _log_line(self, level: Level, text: str) -> None:
        self.lines.append(LogLine(level, f"JetStream stream {self._called}: {text}"))

    def _set_locations(self, entry: GroupEntry, location: int) -> None:
        """Let those who store what is in ``entry`` know where it is on disk."""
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
        """Append an entry for each of ``messages``, so that each has a place; return the index of the last one."""
        segments, publishes, last_seq = self._segments, self._codec.publishes, self.replica.stream.store.last_seq
        index = segments.next_index
        for message in messages:
            mark = last_seq.to_bytes(MARK.size, "little")
            message.location = segments.append(index, mark + publishes.encode(message))
            index += 1
            last_seq += 1
        return index - 1

    def takes_rows(self) -> bool:
        """Tell whether what comes in a row will be stored, so that the mark of each entry is known before."""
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

    # -- keeping ------------------------------------------------------------------------------------------------

    def flush(self) -> bool:
        """Write what was proposed; return whether a sync is wanted, after which ``clean`` gives space back."""
        self._is_touched = self.has_promised = False
        if self._ended:
            return False
        entries, self._flushed_to = self._segments.next_index - self._flushed_to, self._segments.next_index
        size_max = self._size_max() * (2 if self._states_due else 1)  # what is moved is not to be sparse again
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
        may_waste = self._states_due or self._segments.usage.released > SEGMENT_MIN  # seldom, and else no call is made
        if not (may_waste and self._has_waste()):
            return is_due
        self._give_back()
        return True

    def _size_max(self) -> int:
        return max(SEGMENT_MIN, _CHECKPOINTS * self._checkpoint_size)

    def _has_waste(self) -> bool:
        """Tell whether there is work to be done so that space is given back."""
        usage = self._segments.usage
        if not self._states_due and usage.is_wasteful(_WASTED * self._size_max()):
            self._to_empty, self._states_due = usage.all_sparse(), _STATES_KEPT
        return self._states_due > 0

    def _give_back(self) -> None:
        """Do a part of that work; the next one follows the sync (``clean``)."""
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
        """Ask to be flushed where space is to be given back."""
        if self._has_waste() and not self._is_touched:
            self._is_touched = True
            self.touched.append(self)

    def _postpones(self) -> bool:
        """Write some of the index before the state, where much of it has changed, and tell whether that has time."""
        if self._postponed < _POSTPONED_MAX and paging.save_index(self.replica.stream.store, _PAGES):
            self._postponed += 1
            return True
        self._postponed = 0
        return False

    def _leave(self, segment: int) -> None:
        """Need nothing of a ``segment`` with what a purge removed, nor of those before it (STR-PRG-011)."""
        if len(self.replica.stream.store):  # published behind the purge, in the same turn
            compaction.empty_segment(self.replica.stream.store, segment)
            self.checkpoint()
        self.checkpoint()  # what the newest state but one needs is kept, too

    def write(self) -> None:
        """Write what was proposed."""
        self._segments.flush()

    def _overwrite(self) -> None:
        """Overwrite what was erased; where the next start would read it, the state is written first."""
        erased, self._erased = self._erased, []
        if self._sparse:  # there may be copies of what was moved
            self._empty(1 << 60)
        if self._has_moved or any(location >> SEGMENT_SHIFT == self._segments.number for location in erased):
            self.checkpoint()
        for location in erased:
            self.body_store.erase(location)
        self._segments.remove_copies()

    def checkpoint(self) -> None:
        """Begin a new segment with the state so far."""
        if not self._sparse and not self._states_due:
            self._sparse, self._emptied_to = self._segments.usage.sparse(), 0
        self._has_moved = False
        checkpoint = self.replica.index()
        self._checkpoint_size = len(checkpoint)
        self._segments.roll(checkpoint)

    def _empty(self, most: int) -> None:
        """Move as many messages at ``most`` out of a segment that has few left, so that it can go."""
        self._has_moved = True
        try:
            self._emptied_to = compaction.empty_segment(self.replica.stream.store, self._sparse, self._emptied_to, most)
        except LostBodyError:  # a page of the index, which no client has asked for: the next start tells of it
            self._emptied_to = 0
        if not self._emptied_to:
            self._sparse = 0

    def unneeded(self) -> list[int]:
        """Return the segments that are not needed once what ``flush`` wrote is durable."""
        return self._segments.usage.dead()

    def clean(self, among: list[int] | None = None) -> None:
        """Remove unneeded segments, all or those ``among``; what was written when they died is durable."""
        if not self._ended:
            self._segments.clean(among)
            self.go_on()

    def end(self) -> None:
        """Keep nothing any more: the stream was deleted."""
        self._ended = True


def _messages(seqs: list[Seq]) -> str:
    """Return how many messages there are, and where; with the verb."""
    return f"message {seqs[0]} is" if len(seqs) == 1 else f"{len(seqs)} messages from {seqs[0]} to {seqs[-1]} are"


def _where(hole: Hole) -> str:
    return f"{hole.file} is damaged from byte {hole.at} to {hole.end} ({hole.reason})"
