"""Raft log files that serve as segments, so that a replicated message is written only once (docs/decisions/0033).

The body of a message stays in the Raft log entry that published it. When compaction replaces the log file, the old file
becomes a segment of the body store. Only committed entries are ever referenced, and Raft never truncates those.

One entry can hold many messages. The location of a body therefore has the bit ``IN_ENTRY`` set, and names both the
record and the position within the record. The record's offset is counted from the end of the file's checkpoint.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.core.storage.cipher import Cipher, WrongKey
from refjs.core.storage.codec import CorruptData, read_blob_at
from refjs.core.storage.disk import Disk
from refjs.core.storage.read_cache import NO_END, ReadCache
from refjs.core.storage.segment_usage import NOTHING, SegmentUsage
from refjs.core.storage.write_ahead_log import RECORD, Wal
from refjs.core.types.internal_sizes import Sizes

IN_ENTRY: Final = 1 << (SEGMENT_SHIFT - 1)
ENTRY_SHIFT: Final = 14
ENTRY_MAX: Final = 1 << ENTRY_SHIFT
"""The exclusive upper bound on the position at which a body can start within its record."""
_RECORDS_MAX: Final = IN_ENTRY >> ENTRY_SHIFT
"""The exclusive upper bound on the offset of a record whose bodies can be referenced."""
_OFFSET: Final = (1 << SEGMENT_SHIFT) - 1
_CACHED_SIZE: Final = 2 * ENTRY_MAX


def offset_in_file(location: int, begin: int) -> int:
    """Return the file offset of the record at ``location``. The file's first record is at offset ``begin``."""
    return begin + ((location & (IN_ENTRY - 1)) >> ENTRY_SHIFT) if location & IN_ENTRY else location & _OFFSET


def entry_location(record: int, begin: int) -> int:
    """Return the location through which the bodies in the record at ``record`` are referenced, if they can be."""
    at = (record & _OFFSET) - begin
    return record if at >= _RECORDS_MAX else record & ~_OFFSET | IN_ENTRY | at << ENTRY_SHIFT


@final
class LogSegments:
    """Reads entries and bodies from the current Raft log file and from the log files that have become segments."""

    def __init__(self, disk: Disk, name: Callable[[int], str], cipher: Cipher | None, sizes: Sizes) -> None:
        """Read from ``disk``. ``name`` maps a segment number to a file name."""
        self.number = 0
        """The segment number that is reserved for the current log file."""
        self.id_seqs = NOTHING
        """The sequences of the messages whose IDs are in the checkpoint at the start of the current log file."""
        self._name = name
        self._cipher = cipher
        self._log: Wal | None = None
        """The log whose current file is referenced, or None if nothing refers to that file yet."""
        self._generation = 0
        self._end = 0
        """The end of the last referenced record. Raft may still replace the records after it."""
        self._windows = ReadCache(disk, self._segment_file_name, sizes)
        self._entries_max = max(sizes.cached_pages // 8, 1)
        self._entries: dict[tuple[int, int], bytes] = {}
        """The most recently read small entries, so that each entry is verified and decrypted only once."""

    def _segment_file_name(self, number: int) -> str:
        log = self._log
        is_current = log is not None and number == self.number and log.generation == self._generation
        return log.name if log is not None and is_current else self._name(number)

    def reserve_segment(self, number: int) -> None:
        """Reserve the segment ``number`` for the next log file that is referenced."""
        self.number, self._log = number, None

    @property
    def is_current_log_referenced(self) -> bool:
        """Whether any location refers to the current log file."""
        return self._log is not None

    def release_current_log(self) -> None:
        """Let Raft discard the current log file, because the replica that referred to it is being replaced."""
        if self._log is not None:
            self._log.keep_as = ""

    def clear_cache(self) -> None:
        """Discard all cached data, because a file has changed."""
        self._windows.clear_cache()
        self._entries = {}

    def locate_entry(self, log: Wal, index: int, usage: SegmentUsage) -> int:
        """Return the location of the committed entry ``index``, or 0 if the entry cannot be referenced.

        If the location has the bit ``IN_ENTRY``, adding a position below ``ENTRY_MAX`` gives the location of a body.
        """
        at = log.record_offset(index)
        if not at or index == log.next_index:
            return 0
        if self._log is None:
            self._log, self._generation = log, log.generation
            log.keep_as = self._name(self.number)
            usage.register_raft_log_segment(self.number, log.begin, log.salt)
            usage.record_msg_id_range(self.number, self.id_seqs)
        elif log.generation != self._generation:  # A snapshot from the leader is about to replace the replica.
            return 0
        self._end = log.record_offset(index + 1)
        return entry_location(self.number << SEGMENT_SHIFT | at, log.begin)

    def turn_log_into_segment(self, index: int, usage: SegmentUsage) -> int:
        """Turn the current log file, up to the entry ``index``, into a segment. The next fsync makes it durable.

        Return the number of the segment, or 0 if nothing refers to the log file.
        """
        log = self._log
        if log is None:
            return 0
        end = self._end
        if log.generation == self._generation:
            log.create_hard_link()
            end = max(end, log.record_offset(index + 1))
        usage.set_final_size(self.number, end)
        self._windows.clear_cache()
        return self.number

    def read_entry_at(self, location: int, usage: SegmentUsage) -> bytes:
        """Return the encoded Raft entry that holds ``location``. Raise ``LostBodyError`` if it is damaged."""
        number = location >> SEGMENT_SHIFT
        begin, salt = usage.raft_log_offset_and_salt(number)
        at = offset_in_file(location, begin)
        data = self._entries.get((number, at))
        if data is not None:
            return data
        index, data = self._windows.read_record(number, at, salt, self._end if number == self.number else NO_END)
        if not index or not begin:
            raise LostBodyError(f"{self._segment_file_name(number)} has no entry at byte {at}")
        try:
            data = self.decrypt_record(data)
        except WrongKey as error:
            raise LostBodyError(f"{self._segment_file_name(number)}: {error}") from error
        if len(data) <= _CACHED_SIZE:
            if len(self._entries) >= self._entries_max:
                del self._entries[next(iter(self._entries))]
            self._entries[number, at] = data
        return data

    def decrypt_record(self, data: bytes) -> bytes:
        """Return the plain content of a log record. Raise ``WrongKey`` if it cannot be decrypted."""
        return data if self._cipher is None else self._cipher.open(data, RECORD)

    def read_message_body(self, location: int, usage: SegmentUsage) -> bytes:
        """Return the message body at ``location``. Raise ``LostBodyError`` if the Raft entry is damaged."""
        try:
            return read_blob_at(self.read_entry_at(location, usage), location & (ENTRY_MAX - 1))
        except CorruptData as error:
            raise LostBodyError(f"{self._segment_file_name(location >> SEGMENT_SHIFT)}: {error}") from error

    def read_bodies_of_entry(self, locations: list[int], start: int, usage: SegmentUsage) -> list[bytes]:
        """Return the body at ``locations[start]``, and those that follow it in the list and in the same entry.

        Raise ``LostBodyError`` or ``CorruptData`` if the entry is damaged.
        """
        data, entry = self.read_entry_at(locations[start], usage), locations[start] & -ENTRY_MAX
        bodies: list[bytes] = []
        for at in range(start, len(locations)):
            position = locations[at] - entry
            if not 0 <= position < ENTRY_MAX:
                break
            bodies.append(read_blob_at(data, position))
        return bodies
