"""A segmented log: a series of files that each hold a checkpoint, followed by log entries and other records.

Each segment file begins with a *checkpoint*, which is a snapshot of the state at the time the file was created.
Recovery therefore needs to replay only the newest segment file. An older segment file is kept while it holds live data
(``storage.segment_usage``). The second-newest segment file is also kept, in case the newest checkpoint is damaged.

In each segment file, the checkpoint is followed by records (``storage.records``). A record is either a log entry, which
has an index, or a *loose record*, which has no index and is found only by its location on disk.

Writes are buffered, and ``flush`` writes them to disk once per event loop turn (docs/decisions/0020). Recovery
truncates a record that was torn by a crash. Recovery reports a damaged range of a file as a ``Hole``, and still reads
the records after the damage.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from dataclasses import field
from itertools import accumulate
from struct import Struct
from typing import Final, final
from zlib import crc32

from refjs.lazy_dataclass import dataclass
from refjs.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.storage.cipher import Cipher, WrongKey
from refjs.storage.codec import CorruptData, Reader, Writer
from refjs.storage.disk import Disk, Unreadable
from refjs.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    TORN,
    Found,
    find_record,
    length,
    look,
    next_record,
    number_at,
    pack,
    pack_loose,
    written_size,
)
from refjs.storage.segment_usage import SegmentUsage

VERSION: Final = 1
_MAGIC: Final = b"rjsg"
# magic, version, encrypted flag, segment number, first index, checkpoint length, checkpoint checksum
_HEADER: Final = Struct("<4sHHQQQI")
_CHECK: Final = Struct("<I")
_CONTEXT: Final = Struct("<QQ")
_HEADER_SIZE: Final = _HEADER.size + _CHECK.size
_OFFSET: Final = (1 << SEGMENT_SHIFT) - 1
_WINDOWS_MAX: Final = 8
_NEAR: Final = 4 << 10
_AHEAD: Final = 64 << 10


@final
@dataclass(frozen=True, slots=True)
class Hole:
    """A damaged range of ``file``, from byte ``at`` to byte ``end``, which held the entries ``first`` to ``last``.

    If no readable entry follows the damaged range, the number of lost entries is unknown and ``last`` is 0. If the
    damaged range held no log entries, ``last`` is less than ``first``.
    """

    file: str
    at: int
    end: int
    first: int
    last: int
    reason: str


@final
@dataclass(slots=True)
class Opened:
    """The result of opening a segmented log: the newest readable checkpoint and the entries that follow it.

    Each item of ``entries`` holds an index, the entry's data and its location.
    """

    checkpoint: bytes = b""
    first_index: int = 1
    """The index of the first entry after the checkpoint."""
    entries: list[tuple[int, bytes, int]] = field(default_factory=list)
    holes: list[Hole] = field(default_factory=list)
    torn_bytes: int = 0
    unwritten: list[str] = field(default_factory=list)
    """The segment files that were created just before a crash and never received a complete checkpoint."""
    is_new: bool = False


@final
class ReadCache:
    """A read-ahead cache for numbered files.

    The cache keeps recently read ranges, so reading messages in order rarely needs disk access. The caller must clear
    the cache with ``forget`` if any existing bytes of a file change.
    """

    def __init__(self, disk: Disk, name: Callable[[int], str]) -> None:
        """Create a cache that reads from ``disk``. ``name`` maps a file number to a file name."""
        self._disk = disk
        self._name = name
        self._windows: list[tuple[int, int, bytes]] = []

    def forget(self) -> None:
        """Discard all cached data."""
        self._windows = []

    def around(self, number: int, at: int, size: int) -> tuple[bytes, int]:
        """Return a buffer of bytes from the file ``number``, and the position of file offset ``at`` in the buffer.

        The returned buffer holds at least ``size`` bytes from offset ``at``, unless the file ends earlier.
        """
        ahead = _NEAR
        for index, (file, begin, data) in enumerate(self._windows):
            if file == number and begin <= at <= begin + len(data):
                if at + size <= begin + len(data):
                    return data, at - begin
                ahead = _AHEAD  # The access is sequential, so read further ahead.
                del self._windows[index]
                break
        data = self._disk.read_part(self._name(number), at, max(size, ahead))
        self._windows.insert(0, (number, at, data))
        del self._windows[_WINDOWS_MAX:]
        return data, 0


@final
class Segments:
    """The segment files ``<directory>/<number>.seg``. Call ``open`` once, before the first ``roll``.

    Every method may raise ``DiskError``, except for ``append`` and ``put``, which only buffer data.
    """

    def __init__(self, disk: Disk, directory: str, cipher: Cipher | None = None) -> None:
        self.usage = SegmentUsage()
        self.next_index = 1
        self.number = 0
        """The number of the segment that is being written, or 0 if no segment exists yet."""
        self.size = 0
        """The size of the segment that is being written, including buffered data."""
        self._disk = disk
        self._directory = directory
        self._cipher = cipher
        self._gathered: list[bytes] = []
        self._locations: list[int] = []
        """The file offsets of the buffered records, computed on demand when a buffered record is read."""
        self._written = 0
        self._windows = ReadCache(disk, self.name)

    def name(self, number: int) -> str:
        """Return the file name of the segment ``number``."""
        return f"{self._directory}/{number:08d}.seg"

    # -- opening ------------------------------------------------------------------------------------------------

    def open(self) -> Opened:
        """Read the newest checkpoint and all records after it.

        If the log was written with a different key, raise ``WrongKey`` without changing any file.
        """
        numbers = self._numbers()
        found = Opened()
        after: list[tuple[int, bytes, int]] = []
        for number in reversed(numbers):
            self.number = max(self.number, number)
            data = self._disk.read(self.name(number))
            begin, problem = self._read_checkpoint(number, data, found)
            if not problem and self._outlives_former(number):
                problem = f"the checkpoint refers to data in {self.name(number - 1)} that was never synced"
                self.usage, self.next_index, found.checkpoint, found.first_index = SegmentUsage(), 1, b"", 1
            if problem and written_size(data) <= begin:  # The checkpoint was never completely written.
                found.torn_bytes += len(data)
                found.unwritten.append(self.name(number))
                self._disk.remove(self.name(number))
                continue
            after.append((number, data, begin))
            if not problem:
                self._remove_unknown(numbers, number)
                break
            found.holes.append(Hole(self.name(number), 0, begin, 2, 1, problem))
        for number, data, begin in reversed(after):
            self._read_records(number, data, begin, found)
        found.is_new = not after
        if after:  # Append to the newest segment file that recovery did not remove.
            self.number = after[0][0]
        return found

    def _outlives_former(self, number: int) -> bool:
        """Return whether a segment's checkpoint reached the disk although the end of the previous segment did not."""
        former, size = self.name(number - 1), dict(self.usage.in_use()).get(number - 1, 0)
        try:
            is_there = size > 0 and len(self._disk.read_part(former, 0, 1)) > 0
            return is_there and not self._disk.read_part(former, size - 1, 1)
        except Unreadable:
            return False

    def _numbers(self) -> list[int]:
        return [int(name[-12:-4]) for name in self._disk.list(f"{self._directory}/") if name.endswith(".seg")]

    def resume(self, usage: Reader | None) -> None:
        """Start a new segment, for a caller that stores its checkpoint elsewhere, such as in a Raft snapshot.

        Call ``resume`` instead of ``open`` if the checkpoint is not stored in the segment files. ``usage`` holds the
        per-segment usage counts that were saved with the checkpoint. Segments that are not listed in ``usage`` are
        deleted. If ``usage`` is None, all segments are deleted.
        """
        self.usage, self._gathered, self._locations = SegmentUsage(), [], []
        if usage is not None:
            self.usage.read(usage)
        numbers = self._numbers()
        self.number = max([self.number, *numbers])
        self._remove_unknown(numbers, self.number + 1)
        self._windows.forget()
        self._begin(b"")

    def check(self) -> str:
        """Verify the older segments that hold live data. Return the first problem found, or an empty string."""
        for number, size in self.usage.in_use():
            try:
                data = self._disk.read(self.name(number))
            except Unreadable as error:
                return str(error)
            if not _has_header(data):  # Without the header, the length of the checkpoint is unknown.
                return f"{self.name(number)} is damaged at byte 0"
            at = _HEADER_SIZE + _HEADER.unpack_from(data)[5]
            while at < size:
                record = look(data, at, len(data))
                if record.size < 0 or record.problem:
                    return f"{self.name(number)} is damaged at byte {at}"
                at += record.size + OVERHEAD
        return ""

    def shortened(self) -> list[tuple[int, str]]:
        """Find the completed segment files that hold live data but are truncated or missing.

        Return the number of each affected segment and a description of the problem. This check reads only the last byte
        of an intact segment, so its cost does not depend on the size of the segments.
        """
        short: list[tuple[int, str]] = []
        for number, size in self.usage.in_use():
            name = self.name(number)
            try:
                if self._disk.read_part(name, size - 1, 1):
                    continue
                left = len(self._disk.read(name))
            except Unreadable:  # The error is reported when a message in this segment is requested.
                continue
            short.append((number, f"{name} has {left} of its {size} bytes" if left else f"{name} is missing or empty"))
        return short

    def _read_checkpoint(self, number: int, data: bytes, found: Opened) -> tuple[int, str]:
        """Load the checkpoint of a segment. Return the offset of its first record and any problem found."""
        if not _has_header(data):
            return _HEADER_SIZE, "the header fails its checksum"
        magic, version, is_sealed, itself, first_index, length, checksum = _HEADER.unpack_from(data)
        begin = _HEADER_SIZE + length
        if magic != _MAGIC or itself != number:
            return begin, "the file is not a segment of this log"
        if version > VERSION:
            raise WrongKey(f"{self.name(number)} was written by a later version (format {version}, known: {VERSION})")
        if bool(is_sealed) != (self._cipher is not None):
            raise WrongKey(f"{self.name(number)} is {'' if is_sealed else 'not '}encrypted")
        if number == 1:  # The first segment has no checkpoint.
            return begin, ""
        checkpoint = data[_HEADER_SIZE:begin]
        if len(checkpoint) != length or crc32(checkpoint) != checksum:
            return begin, "the checkpoint fails its checksum"
        reader = Reader(self._open_sealed(checkpoint, number, 0))
        try:
            self.usage.read(reader)
        except CorruptData as error:
            return begin, f"the checkpoint cannot be read: {error}"
        found.checkpoint = reader.rest()
        found.first_index = self.next_index = first_index
        return begin, ""

    def _read_records(self, number: int, data: bytes, at: int, found: Opened) -> None:
        name, written, whole = self.name(number), written_size(data), _has_header(data)
        if not whole:  # The file header is damaged, so the checkpoint's length is unknown. Scan for the first record.
            at = max(at, find_record(data, self.next_index, at, written))
        while at < len(data):
            record = look(data, at, written)
            if record.size == TORN:
                break
            if record.problem or (record.number and record.number < self.next_index):
                # Skip the whole damaged record if its size is known, because its end marker may be damaged too.
                after = at + 1 if record.size < 0 else at + record.size + OVERHEAD
                end = next_record(data, after, written)
                problem = record.problem or "a record is out of order"
                found.holes.append(
                    Hole(name, at, end, self.next_index, self._index_at(data, end, written) - 1, problem)
                )
                whole = False
                at = end
                continue
            begin = at + FRAME_SIZE
            if record.number:
                location = (number << SEGMENT_SHIFT) | at
                content = self._open_sealed(data[begin : begin + record.size], number, at)
                found.entries.append((record.number, content, location))
                self.next_index = record.number + 1
            at += record.size + OVERHEAD
        if at < len(data) and whole:
            found.torn_bytes += len(data) - at
            self._disk.truncate(name, at)
        self.size = self._written = at
        if not whole:
            self.usage.keep(number)

    def _index_at(self, data: bytes, at: int, written: int) -> int:
        """Return the index of the first entry at or after the offset ``at``, or 1 if there is none."""
        while at < written:
            record = look(data, at, written)
            if record.problem or record.size == TORN:
                break
            if record.number:
                return record.number
            at += record.size + OVERHEAD
        return 1

    def _remove_unknown(self, numbers: list[int], newest: int) -> None:
        """Remove the unused segments before ``newest``, which remain if the server stopped before deleting them."""
        for number in numbers:
            if number < newest and number not in self.usage:
                self._disk.remove(self.name(number))

    # -- writing ------------------------------------------------------------------------------------------------

    def append(self, index: int, data: bytes) -> int:
        """Buffer the entry ``index``, which must be the next entry, and return its location."""
        assert index == self.next_index, f"{self._directory}: entry {index} cannot follow {self.next_index - 1}"
        self.next_index = index + 1
        return self._gather(index, data)

    def put(self, data: bytes) -> int:
        """Buffer a record that is not a log entry, and return its location on disk."""
        return self._gather(0, data)

    def put_all(self, pieces: list[bytes], beginning: bytes = b"") -> list[int]:
        """Buffer ``beginning + piece`` as an unnumbered record for each piece, and return the disk locations."""
        if self._cipher is not None:
            return [self._gather(0, beginning + data) for data in pieces]
        records = pack_loose(pieces, beginning)
        locations = list(accumulate(map(len, records), initial=(self.number << SEGMENT_SHIFT) | self.size))
        self._gathered += records
        self.size = locations.pop() & _OFFSET
        return locations

    def _gather(self, index: int, data: bytes) -> int:
        at = self.size
        if self._cipher is not None:
            data = self._cipher.seal(data, _CONTEXT.pack(self.number, at))
        record = pack(index, data)
        self._gathered.append(record)
        self.size = at + len(record)
        return (self.number << SEGMENT_SHIFT) | at

    @property
    def gathered(self) -> int:
        """The number of buffered bytes that have not been written yet."""
        return self.size - self._written

    def flush(self) -> None:
        """Write the buffered records to disk."""
        if self._gathered:
            gathered, self._gathered, self._locations = self._gathered, [], []
            self._disk.append(self.name(self.number), b"".join(gathered))
            self._written = self.size

    def roll(self, checkpoint: bytes) -> None:
        """Start a new segment file with ``checkpoint``, which is the state after applying all entries so far."""
        self.flush()
        if self.number:
            self.usage.close(self.number, self.size)
        self._begin(checkpoint)

    def _begin(self, checkpoint: bytes) -> None:
        number = self.number + 1
        content = b"" if number == 1 else self._checkpoint(number, checkpoint)
        head = _HEADER.pack(
            _MAGIC, VERSION, self._cipher is not None, number, self.next_index, len(content), crc32(content)
        )
        data = b"".join((head, _CHECK.pack(crc32(head)), content))
        self._disk.append(self.name(number), data)
        self.number, self.size, self._written = number, len(data), len(data)

    def _checkpoint(self, number: int, state: bytes) -> bytes:
        writer = Writer()
        self.usage.write(writer)
        content = writer.done() + state
        return content if self._cipher is None else self._cipher.seal(content, _CONTEXT.pack(number, 0))

    def clean(self, among: list[int] | None = None) -> None:
        """Remove the segment files that are marked for deletion.

        Call ``clean`` only after an fsync has made the newest checkpoint durable. If another checkpoint may have been
        written during the fsync, set ``among`` to the segments that were marked for deletion when the fsync began.
        """
        for number in self.usage.take_dead(among):
            self._disk.remove(self.name(number))
            self._windows.forget()

    # -- reading ------------------------------------------------------------------------------------------------

    def read(self, location: int) -> tuple[int, bytes]:
        """Return the index and data of the record at ``location``.

        A record that is not a log entry has an index of 0. Raise ``LostBodyError`` if the record is damaged.
        """
        number, at = location >> SEGMENT_SHIFT, location & _OFFSET
        if number == self.number and at >= self._written:
            data, begin = self._find_gathered(at), 0
            record = look(data, begin, len(data))
        else:
            data, begin, record = self._read_record(number, at)
        if record.size < 0 or record.problem:
            raise LostBodyError(f"{self.name(number)} is damaged at byte {at}")
        begin += FRAME_SIZE
        return record.number, self._open_sealed(data[begin : begin + record.size], number, at)

    def _find_gathered(self, at: int) -> bytes:
        """Return the buffered record that will be written at offset ``at``, or empty bytes if there is none."""
        locations, gathered = self._locations, self._gathered
        location = locations[-1] + len(gathered[len(locations) - 1]) if locations else self._written
        for record in gathered[len(locations) :]:
            locations.append(location)
            location += len(record)
        found = bisect_left(locations, at)
        return gathered[found] if found < len(locations) and locations[found] == at else b""

    def _read_record(self, number: int, at: int) -> tuple[bytes, int, Found]:
        """Read the record at ``at``. Return a buffer, the record's position in the buffer, and the parse result."""
        try:
            data, begin = self._windows.around(number, at, OVERHEAD)
            record = look(data, begin, len(data))
            if record.size == TORN:  # The record may be complete but longer than the bytes read so far.
                size = length(data[begin : begin + FRAME_SIZE])
                data, begin = self._windows.around(number, at, max(size, 0) + OVERHEAD)
                record = look(data, begin, len(data))
        except Unreadable as error:
            raise LostBodyError(str(error)) from error
        return data, begin, record

    def _open_sealed(self, data: bytes, number: int, at: int) -> bytes:
        return data if self._cipher is None else self._cipher.open(data, _CONTEXT.pack(number, at))

    # -- erasing ------------------------------------------------------------------------------------------------

    def erase(self, location: int) -> None:
        """Overwrite the record at ``location`` with zeros.

        A record in the newest segment cannot be erased, because the newest segment is replayed at the next startup.
        """
        number, at = location >> SEGMENT_SHIFT, location & _OFFSET
        assert number < self.number, "a record in the newest segment cannot be erased, because a restart replays it"
        size = length(self._disk.read_part(self.name(number), at, FRAME_SIZE))
        if size > 0:
            self._disk.overwrite(self.name(number), at, pack(0, bytes(size)))
            self._windows.forget()

    def remove_copies(self) -> None:
        """Delete compacted segment files immediately, because they still hold copies of the moved messages."""
        self.usage.drop_unused(self.number - 1)
        if self.usage.has_dead():
            self._disk.sync_now()
            self.clean()


def _has_header(data: bytes) -> bool:
    """Return whether ``data`` begins with an intact segment header."""
    return len(data) >= _HEADER_SIZE and crc32(data[: _HEADER.size]) == number_at(data, _HEADER.size)
