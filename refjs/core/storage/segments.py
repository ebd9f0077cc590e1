"""A segmented log: a series of files that each hold a checkpoint, followed by log entries and other records.

Each segment file begins with a *checkpoint*, which is a snapshot of the state at the time the file was created.
Recovery therefore needs to replay only the newest segment file. An older segment file is kept while it holds live data
(``storage.segment_usage``). The second-newest segment file is also kept, in case the newest checkpoint is damaged.

In each segment file, the checkpoint is followed by records (``storage.records``). A record is either a log entry, which
has an index, or a *loose record*, which has no index and is found only by its location on disk. Loose records can also
precede the checkpoint. They hold the second copies of index pages, whose first copies are in earlier files.

A completed segment file can be compressed (``storage.compressed_disk``), which does not change any location. In a
replica's body store, most segment files are earlier Raft log files (``storage.log_segments``).

Writes are buffered, and ``flush`` writes them to disk once per event loop turn (docs/decisions/0020). Recovery
truncates a record that was torn by a crash. Recovery reports a damaged range of a file as a ``Hole``, and still reads
the records after the damage.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field
from itertools import accumulate
from struct import Struct
from typing import Final, final
from zlib import crc32

from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.core.storage.cipher import Cipher, WrongKey
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.storage.compressed_disk import CONTEXT, CompressedDisk, Compression
from refjs.core.storage.disk import Disk, DiskFull, FileTooLarge, Unreadable
from refjs.core.storage.log_segments import IN_ENTRY, LogSegments, offset_in_file
from refjs.core.storage.read_cache import NO_END, ReadCache
from refjs.core.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    TORN,
    checksum_at,
    encode_record,
    encode_unnumbered_records,
    find_record_offset,
    merge_damaged_copies,
    next_intact_record_offset,
    parse_data_length,
    parse_record,
    salt_at_offset,
    salt_for_file,
    size_without_trailing_zeros,
)
from refjs.core.storage.segment_names import SegmentNames
from refjs.core.storage.segment_usage import EVERYTHING, SegmentUsage
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes

VERSION: Final = 3
"""The format version of a segment file. Earlier versions differ in the checkpoint, and have the same records."""
ALL: Final = 1 << 60
"""More bytes than any checkpoint has."""
_COMPRESSIBLE: Final = 2
"""The first version whose index pages compression can recognise. It keeps the two copies of a page apart."""
_MAGIC: Final = b"rjsg"
# magic, version, encrypted flag, serial, first index, size up to the end of the checkpoint, checkpoint checksum
_HEADER: Final = Struct("<4sHHQQQI")
_CHECK: Final = Struct("<I")
HEADER_SIZE: Final = _HEADER.size + _CHECK.size
_SIZE: Final = Struct("<Q")
_OFFSET: Final = (1 << SEGMENT_SHIFT) - 1

type OldCheckpointReader = Callable[["Segments", int, bytes], bytes | None]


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
    fallback_index: int = 0
    """The same index for the checkpoint before it, or 0 if that checkpoint is missing or damaged."""
    entries: list[tuple[int, bytes, int]] = field(default_factory=list)
    holes: list[Hole] = field(default_factory=list)
    torn_bytes: int = 0
    unwritten: list[str] = field(default_factory=list)
    """The segment files that were created just before a crash and never received a complete checkpoint."""
    is_new: bool = False
    format_5_end: int = 0
    """The index after the entries that were read from segments of format 5 or earlier, or 0 if none was read."""
    lacks_fallback: bool = False
    """Whether the checkpoint before the newest one may be unable to replace it, because of damage."""


@final
class Segments:
    """The segment files in ``directory`` (``storage.segment_names``). Call ``open`` once, before ``roll_segment``.

    Every method may raise ``DiskError``, except for ``append`` and ``buffer_non_entry_record``, which only buffer data.
    """

    def __init__(self, disk: Disk, directory: str, cipher: Cipher | None = None, sizes: Sizes = DEFAULT_SIZES) -> None:
        self.sizes = sizes
        self.usage = SegmentUsage()
        self.next_index = 1
        self.number = 0
        """The number of the segment that is being written, or 0 if no segment exists yet."""
        self.size = 0
        """The size of the segment that is being written, including buffered data."""
        self.salt = 0
        """The salt of the segment that is being written."""
        self.disk = disk if isinstance(disk, CompressedDisk) else CompressedDisk(disk, cipher, sizes)
        self.names = SegmentNames(directory)
        self._directory = directory
        self.former = 0
        """The number of the segment that holds the second-newest checkpoint, or 0 beside a log."""
        self._is_advanced = False
        """Whether ``advance`` has started a segment whose header and checkpoint are not written yet."""
        self._cipher = cipher
        self._gathered: list[bytes] = []
        self._locations: list[int] = []
        """The file offsets of the buffered records, computed on demand when a buffered record is read."""
        self._written = 0
        self._unwritten: deque[memoryview] = deque()
        """The rest of the newest segment's checkpoint, which ``write_checkpoint_part`` has yet to write."""
        self._file = ""
        """The file name of the segment that is being written."""
        self._windows = ReadCache(self.disk, self.name, sizes)
        self._salts: dict[int, int] = {}
        self.logs = LogSegments(self.disk, self.name, cipher, sizes)
        self._uncompressed: dict[int, None] = {}
        """The completed segments that may not be compressed yet, oldest first."""

    def name(self, number: int) -> str:
        """Return the file name of the segment ``number``."""
        return self.names.file_name_for_number(number)

    def _salt_for_segment(self, number: int) -> int:
        salt = self._salts.get(number)
        if salt is None:
            salt = self._salts[number] = salt_for_file(self.name(number))
        return salt

    def first_offset_and_salt(self, number: int) -> tuple[int, int]:
        """Return the offset of the first record after a segment's checkpoint, and the salt of the records.

        If the header is damaged, the offset is that of the header's end.
        """
        begin, salt = self.usage.raft_log_offset_and_salt(number)
        if begin:
            return begin, salt
        head = self.disk.read_part(self.name(number), 0, HEADER_SIZE)
        length: int = _HEADER.unpack_from(head)[5] if _has_intact_header(head) else 0
        return HEADER_SIZE + length, self._salt_for_segment(number)

    # -- opening ------------------------------------------------------------------------------------------------

    def open(self, read_old_checkpoint: OldCheckpointReader | None = None) -> Opened:
        """Read the newest checkpoint and all records after it.

        If the log was written with a different key, raise ``WrongKey`` without changing any file.
        ``read_old_checkpoint`` takes the number and the contents of a segment of an earlier version. It returns the
        decrypted checkpoint in the current encoding, or None if the checkpoint is damaged.
        """
        numbers = self.names.list_segment_numbers(self.disk)
        found = Opened()
        after: list[tuple[int, bytes, int]] = []
        for position, number in reversed(list(enumerate(numbers))):
            data = self.disk.read(self.name(number))
            begin, problem = self._read_checkpoint(number, data, found, read_old_checkpoint)
            self.former = numbers[position - 1] if position else 0
            if not problem and self._is_truncated(self.former):
                problem = f"the checkpoint refers to data in {self.name(self.former)} that was never synced"
                self.usage, self.next_index, found.checkpoint, found.first_index = SegmentUsage(), 1, b"", 1
            if problem and size_without_trailing_zeros(data) <= begin:  # The checkpoint was never completely written.
                found.torn_bytes += len(data)
                found.unwritten.append(self.name(number))
                # It may have been damaged instead, after the segments that an older checkpoint needs were deleted.
                found.lacks_fallback |= size_without_trailing_zeros(data) > 0
                self._remove_segment(number)
                continue
            after.append((number, data, begin))
            if not problem:
                if self.former in self.usage:
                    found.fallback_index = self._first_index_if_checkpoint_intact(self.former)
                    found.lacks_fallback |= not found.fallback_index
                self._remove_leftover_segments(numbers[:position])
                break
            found.holes.append(Hole(self.name(number), 0, begin, 2, 1, problem))
        for number, data, begin in reversed(after):
            if self.number:
                self.usage.set_final_size(self.number, self.size)
            self.number, self._file = number, self.name(number)
            self._read_records(number, data, begin, found)
            if _has_intact_header(data) and _HEADER.unpack_from(data)[1] < VERSION:
                found.format_5_end = self.next_index
        found.is_new = not after
        self._uncompressed = dict.fromkeys([number for number in numbers if self.usage.size(number)])
        return found

    def _first_index_if_checkpoint_intact(self, number: int) -> int:
        """Return the index of a segment's first entry, or 0 if its checkpoint fails its checksum."""
        name = self.name(number)
        try:
            head = self.disk.read_part(name, 0, HEADER_SIZE)
            if not _has_intact_header(head):
                return 0
            data = head + self.disk.read_part(name, HEADER_SIZE, _HEADER.unpack_from(head)[5])
        except Unreadable:
            return 0
        first_index: int = _HEADER.unpack_from(head)[4]
        is_intact = self.names.serial_for_number(number) == 1 or self._find_checkpoint(number, data) is not None
        return first_index if is_intact else 0

    def _find_checkpoint(self, number: int, data: bytes) -> bytes | None:
        """Return the stored checkpoint of a segment whose header is intact, or None if it fails its checksum."""
        _, _, _, _, _, length, checksum = _HEADER.unpack_from(data)
        checkpoint = data[HEADER_SIZE : HEADER_SIZE + length]
        if len(checkpoint) < length:
            return None
        if length >= _SIZE.size:
            start = length - _SIZE.size - _SIZE.unpack_from(checkpoint, length - _SIZE.size)[0]
            checkpoint = checkpoint[start : -_SIZE.size] if start >= 0 else b""
        return checkpoint if crc32(checkpoint, self._salt_for_segment(number)) == checksum else None

    def _is_truncated(self, number: int) -> bool:
        """Return whether a segment that holds live data exists, but lacks its end."""
        name, size = self.name(number), 0 if self.usage.is_unused(number) else self.usage.size(number)
        if self.disk.is_compressed(name):  # A file is fsynced before it is compressed, so this would be damage.
            return False
        is_there = size > 0 and len(self.disk.read_part(name, 0, 1)) > 0
        return is_there and not self.disk.read_part(name, size - 1, 1)

    def start_segment(self, usage: Reader | None, *, beside_log: bool = False) -> None:
        """Start a new segment, for a caller that stores its checkpoint elsewhere, such as in a Raft snapshot.

        Call ``start_segment`` instead of ``open`` if the checkpoint is not stored in the segment files. ``usage`` holds
        the per-segment usage counts that were saved with the checkpoint. Segments that are not listed in ``usage`` are
        deleted. If ``usage`` is None, all segments are deleted.

        If ``beside_log`` is set, a segment number is reserved for the Raft log before each new segment, and the file of
        a new segment is created only when it is needed.
        """
        self.usage, self._gathered, self._locations = SegmentUsage(), [], []
        if usage is not None:
            self.usage.decode_from(usage)
        numbers = self.names.list_segment_numbers(self.disk)
        self.names.skip_past_serial(max(self.usage.used(), default=0))
        self._remove_leftover_segments(numbers)
        self._uncompressed = dict.fromkeys([number for number in numbers if number in self.usage])
        for number in self._uncompressed:
            self.truncate_to_checkpoint(number)
        self._clear_caches()
        self.logs.release_current_log()
        self.logs.reserve_segment(0)
        self.number = 0
        self.roll_segment(b"", beside_log=beside_log)

    def truncate_to_checkpoint(self, number: int, *, is_complete: bool = False) -> None:
        """Cut off the data that was appended to a segment after the checkpoint had recorded its size.

        In an earlier log file, that data is the entries that were copied to the next log file. Call
        ``truncate_to_checkpoint`` only after the log file has been replaced, because the segment is the same file until
        then. ``is_complete`` means that the file is known to have at least the recorded size.
        """
        name, size = self.name(number), self.usage.size(number)
        if not size or self.disk.is_compressed(name):
            return
        try:
            is_longer = len(self.disk.read_part(name, size, 1)) > 0
        except Unreadable:  # A secure delete would not find the copies of messages in the rest of the file.
            is_longer = is_complete
        if is_longer:
            self.disk.truncate(name, size)

    def _clear_caches(self) -> None:
        self._windows.clear_cache()
        self.logs.clear_cache()
        self._salts = {}

    def find_damage(self) -> dict[int, str]:
        """Verify the older segments that hold live data. Return the first problem in each damaged segment."""
        damage: dict[int, str] = {}
        for number, size in self.usage.live_segments():
            try:
                problem = self._find_segment_damage(number, size)
            except Unreadable as error:
                problem = str(error)
            if problem:
                damage[number] = problem
        return damage

    def check(self) -> str:
        """Verify the older segments that hold live data. Return the first problem found, or an empty string."""
        return next(iter(self.find_damage().values()), "")

    def _find_segment_damage(self, number: int, size: int) -> str:
        name = self.name(number)
        if self.disk.is_compressed(name):
            return self.disk.check(name, size)
        data, (at, salt) = self.disk.read(name), self.usage.raft_log_offset_and_salt(number)
        if not at:
            if not _has_intact_header(data):  # Without the header, the length of the checkpoint is unknown.
                return f"{name} is damaged at byte 0"
            at, salt = HEADER_SIZE + _HEADER.unpack_from(data)[5], self._salt_for_segment(number)
        while at < size:
            record = parse_record(data, at, len(data), salt)
            if record.size < 0 or record.problem:
                return f"{name} is damaged at byte {at}"
            at += record.size + OVERHEAD
        return ""

    def find_truncated(self) -> list[tuple[int, str]]:
        """Find the completed segment files that hold live data but are truncated or missing.

        Return the number of each affected segment and a description of the problem. This check reads only the last byte
        of an intact segment, so its cost does not depend on the size of the segments.
        """
        short: list[tuple[int, str]] = []
        for number, size in self.usage.live_segments():
            name = self.name(number)
            try:
                if self.disk.read_part(name, size - 1, 1):
                    continue
                left = len(self.disk.read(name))
            except Unreadable:  # The error is reported when a message in this segment is requested.
                continue
            short.append((number, f"{name} has {left} of its {size} bytes" if left else f"{name} is missing or empty"))
        return short

    def _read_checkpoint(
        self, number: int, data: bytes, found: Opened, read_old_checkpoint: OldCheckpointReader | None
    ) -> tuple[int, str]:
        """Load the checkpoint of a segment. Return the offset of its first record and any problem found."""
        if not _has_intact_header(data):
            return len(data) if _ends_with_checkpoint(data) else HEADER_SIZE, "the header fails its checksum"
        magic, version, is_sealed, itself, first_index, length, _ = _HEADER.unpack_from(data)
        begin = HEADER_SIZE + length
        if magic != _MAGIC or itself != self.names.serial_for_number(number):
            return begin, "the file is not a segment of this log"
        if version > VERSION or (version < VERSION and read_old_checkpoint is None):
            age = "a later" if version > VERSION else "an earlier"
            raise WrongKey(f"{self.name(number)} is from {age} version (format {version}, supported: {VERSION})")
        if bool(is_sealed) != (self._cipher is not None):
            raise WrongKey(f"{self.name(number)} is {'' if is_sealed else 'not '}encrypted")
        if itself == 1:  # The first segment has no checkpoint.
            return begin, ""
        try:
            if version < VERSION and read_old_checkpoint is not None:
                checkpoint = read_old_checkpoint(self, number, data)
            else:
                stored = self._find_checkpoint(number, data)
                checkpoint = None if stored is None else self.decrypt_record(stored, number, 0)
            if checkpoint is None:
                return begin, "the checkpoint fails its checksum"
            reader = Reader(checkpoint)
            self.usage.decode_from(reader)
        except CorruptData as error:
            return begin, f"the checkpoint cannot be read: {error}"
        found.checkpoint = reader.read_remaining()
        found.first_index = self.next_index = first_index
        return begin, ""

    def _read_records(self, number: int, data: bytes, at: int, found: Opened) -> None:
        name, written, whole = self.name(number), size_without_trailing_zeros(data), _has_intact_header(data)
        salt = self.salt = self._salt_for_segment(number)
        self.usage.record_msg_id_range(number, EVERYTHING)
        if not whole:  # The file header is damaged, so the checkpoint's length is unknown. Scan for the first record.
            at = max(at, find_record_offset(data, self.next_index, at, written, salt))
        while at < len(data):
            record = parse_record(data, at, written, salt)
            if record.size == TORN:
                break
            if record.problem or (record.number and record.number < self.next_index):
                # Skip the whole damaged record if its size is known, because its end marker may be damaged too.
                after = at + 1 if record.size < 0 else at + record.size + OVERHEAD
                end = next_intact_record_offset(data, after, written, salt)
                problem = record.problem or "a record is out of order"
                found.holes.append(
                    Hole(
                        name,
                        at,
                        end,
                        self.next_index,
                        self._first_entry_index_from_offset(data, end, written) - 1,
                        problem,
                    )
                )
                whole = False
                at = end
                continue
            begin = at + FRAME_SIZE
            if record.number:
                location = (number << SEGMENT_SHIFT) | at
                content = self.decrypt_record(data[begin : begin + record.size], number, at)
                found.entries.append((record.number, content, location))
                self.next_index = record.number + 1
            else:  # The checkpoint does not refer to this record, and the replay will write it again.
                self.usage.add_stray_record_range(number, at, at)
            at += record.size + OVERHEAD
        if at < len(data) and whole:
            found.torn_bytes += len(data) - at
            self.disk.truncate(name, at)
        # A damaged file is not truncated, so new records follow its real end. A checkpoint can end in zeros.
        self.size = self._written = at if whole else len(data)
        if not whole:
            self.usage.mark_damaged(number)
            self.usage.add_stray_record_range(number, *EVERYTHING)

    def _first_entry_index_from_offset(self, data: bytes, at: int, written: int) -> int:
        """Return the index of the first entry at or after the offset ``at``, or 1 if there is none."""
        while at < written:
            record = parse_record(data, at, written, self.salt)
            if record.problem or record.size == TORN:
                break
            if record.number:
                return record.number
            at += record.size + OVERHEAD
        return 1

    def _remove_leftover_segments(self, numbers: list[int]) -> None:
        """Remove the unused segments among ``numbers``, which remain if the server stopped before deleting them."""
        for number in numbers:
            if number not in self.usage:
                self._remove_segment(number)

    def _remove_segment(self, number: int) -> None:
        self.disk.remove(self.name(number))
        self.names.release_number(number)
        self._uncompressed.pop(number, None)
        self._clear_caches()

    # -- writing ------------------------------------------------------------------------------------------------

    def append(self, index: int, data: bytes) -> int:
        """Buffer the entry ``index``, which must be the next entry, and return its location."""
        assert index == self.next_index, f"{self._directory}: entry {index} cannot follow {self.next_index - 1}"
        self.next_index = index + 1
        return self._buffer_record(index, data)

    def buffer_non_entry_record(self, data: bytes) -> int:
        """Buffer a record that is not a log entry, and return its location on disk."""
        return self._buffer_record(0, data)

    def buffer_unnumbered_records(self, pieces: list[bytes], beginning: bytes = b"") -> list[int]:
        """Buffer ``beginning + piece`` as an unnumbered record for each piece, and return the disk locations."""
        if self._cipher is not None:
            return [self._buffer_record(0, beginning + data) for data in pieces]
        records = encode_unnumbered_records(pieces, beginning, salt_at_offset(self.salt, self.size))
        locations = list(accumulate(map(len, records), initial=(self.number << SEGMENT_SHIFT) | self.size))
        self._gathered += records
        self.size = locations.pop() & _OFFSET
        return locations

    def _buffer_record(self, index: int, data: bytes) -> int:
        at = self.size
        if self._cipher is not None:
            data = self._cipher.seal(data, CONTEXT.pack(self.names.serial_for_number(self.number), at))
        record = encode_record(index, data, salt_at_offset(self.salt, at))
        self._gathered.append(record)
        self.size = at + len(record)
        return (self.number << SEGMENT_SHIFT) | at

    @property
    def buffered_bytes(self) -> int:
        """The number of buffered bytes that have not been written yet."""
        return self.size - self._written

    @property
    def is_rolling(self) -> bool:
        """Whether the newest checkpoint is only partly written. A crash would leave the one before it in use."""
        return len(self._unwritten) > 0

    def write_checkpoint_part(self, most: int) -> None:
        """Write up to ``most`` further bytes of the newest checkpoint."""
        pieces: list[memoryview] = []
        while self._unwritten and most > 0:
            piece = self._unwritten.popleft()
            if len(piece) > most:
                self._unwritten.appendleft(piece[most:])
            pieces.append(piece[:most])
            most -= len(piece)
        self.disk.append(self._file, b"".join(pieces))

    def flush(self) -> None:
        """Write the rest of the checkpoint and the buffered records to disk."""
        if self._unwritten:
            self.write_checkpoint_part(ALL)
        if self._gathered:
            gathered, self._gathered, self._locations = self._gathered, [], []
            self.disk.append(self._file, b"".join(gathered))
            self._written = self.size

    def advance(self) -> None:
        """Complete the current segment. Further records go into the next one, which ``roll_segment`` must write."""
        self.flush()
        if self.number:
            self.usage.complete_segment_and_find_dead(self.number, self.size)
            self._uncompressed[self.number] = None
        self.former, self._is_advanced = self.number, True
        self._allocate_segment()

    def _allocate_segment(self) -> None:
        self.number = self.names.allocate_number(self.usage)
        self._file, self.salt = self.name(self.number), self._salt_for_segment(self.number)
        self.size = self._written = HEADER_SIZE

    def roll_segment(self, *checkpoint: bytes, beside_log: bool = False, most: int = ALL) -> None:
        """Start a new segment file with the parts of ``checkpoint``, which is the state after all entries so far.

        ``beside_log`` has the same meaning as for ``start_segment``. Only the first ``most`` bytes are written at once.
        """
        if beside_log:
            if self.logs.is_current_log_referenced:
                self._uncompressed[self.logs.number] = None
            else:
                self.names.release_number(self.logs.number)
            self.logs.reserve_segment(self.names.allocate_number(self.usage))
        if not self._is_advanced:
            self.advance()
        self._is_advanced = False
        if beside_log:
            self._gathered, self._written, self.former = [self._encode_header(0, [])], 0, 0
            return
        content = [] if self.names.serial_for_number(self.number) == 1 else self._encode_checkpoint(checkpoint)
        parts = [*self._gathered, *content, _SIZE.pack(sum([len(part) for part in content])) if content else b""]
        size, self._gathered, self._locations = sum([len(part) for part in parts]), [], []
        self._unwritten += [memoryview(part) for part in (self._encode_header(size, content), *parts) if part]
        self.write_checkpoint_part(most)
        self.size = self._written = HEADER_SIZE + size

    def split(self) -> None:
        """Continue in a new file without a checkpoint. Use this only beside a log (see ``start_segment``)."""
        self.flush()
        self.usage.set_final_size(self.number, self.size)
        self._uncompressed[self.number] = None
        self._allocate_segment()
        self._gathered, self._written = [self._encode_header(0, [])], 0

    def encode_usage_counts(self, writer: Writer) -> None:
        """Encode the usage counts for ``start_segment``, which will treat the current segment as complete."""
        if self.usage.is_unused(self.number):
            self.usage.encode_into(writer)
            return
        self.flush()
        self.usage.set_final_size(self.number, self.size)
        self.usage.encode_into(writer)
        self.usage.mark_segment_appendable(self.number)

    def _encode_header(self, size: int, checkpoint: list[bytes]) -> bytes:
        serial, is_sealed = self.names.serial_for_number(self.number), self._cipher is not None
        checksum = self.salt
        for part in checkpoint:
            checksum = crc32(part, checksum)
        head = _HEADER.pack(_MAGIC, VERSION, is_sealed, serial, self.next_index, size, checksum)
        return head + _CHECK.pack(crc32(head))

    def _encode_checkpoint(self, state: tuple[bytes, ...]) -> list[bytes]:
        writer = Writer()
        self.usage.encode_into(writer)
        parts, context = [writer.to_bytes(), *state], CONTEXT.pack(self.names.serial_for_number(self.number), 0)
        return parts if self._cipher is None else [self._cipher.seal(b"".join(parts), context)]

    def remove_marked_for_deletion(self, among: list[int] | None = None) -> None:
        """Remove the segment files that are marked for deletion.

        Call ``remove_marked_for_deletion`` only after an fsync has made the newest checkpoint durable. If another
        checkpoint may have been written during the fsync, set ``among`` to the segments that were marked for deletion
        when the fsync began.
        """
        for number in self.usage.take_segments_to_delete(among):
            self._remove_segment(number)

    def remove_unused(self) -> None:
        """Delete the unused segment files now. They may still hold copies of moved messages."""
        self.usage.mark_unused_for_deletion(self.former)
        if self.usage.has_segments_to_delete():
            self.disk.sync_now()
            self.remove_marked_for_deletion()

    # -- compressing --------------------------------------------------------------------------------------------

    def has_uncompressed(self) -> bool:
        """Return whether ``compress_step`` has work to do."""
        return len(self._uncompressed) > 0 or self.disk.job is not None

    def compress_step(self, apart: bytes) -> None:
        """Do one step of compressing the completed segments. A record that starts with ``apart`` stays uncompressed.

        A segment stays as it is if it is damaged or its copy does not fit. Damage is reported when a message is read.
        """
        try:
            while self.disk.job is None and self._uncompressed:
                number = next(iter(self._uncompressed))
                del self._uncompressed[number]
                self.disk.job = self._plan_compression(number, apart)
            if self.disk.job is not None:
                self.disk.compress_step()
        except CorruptData, Unreadable, DiskFull, FileTooLarge:
            self.disk.abort_compression()

    def compress_whole_segment(self, number: int, apart: bytes) -> None:
        """Compress the segment ``number`` in one call. ``compress_step`` must not be working on the same segment."""
        paused, self.disk.job = self.disk.job, None
        try:
            self.disk.job = self._plan_compression(number, apart)
            while self.disk.job is not None:
                self.disk.compress_step()
        except CorruptData, Unreadable, DiskFull, FileTooLarge:
            self.disk.abort_compression()
        self.disk.job = paused

    def max_uncompressed_size(self, numbers: list[int]) -> int:
        """Return the uncompressed size of the largest compressed segment among ``numbers``, or 0."""
        return max([self.usage.size(each) for each in numbers if self.disk.is_compressed(self.name(each))], default=0)

    def abort_compression(self) -> None:
        """Remove the partly compressed file, if there is one. Its segment stays uncompressed until the next start."""
        self.disk.abort_compression()

    def _plan_compression(self, number: int, apart: bytes) -> Compression | None:
        """Return the job that compresses a segment, or None if the segment is not worth compressing."""
        name, size, layout = self.name(number), self.usage.size(number), self.usage.raft_log_offset_and_salt(number)
        is_small = size < self.sizes.compressed_block_bytes // 2  # Compression would free too few disk blocks.
        if is_small or self.usage.is_unused(number) or self.disk.is_compressed(name):
            return None
        if layout[0]:
            return Compression(name, size, layout, 0, apart)
        head = self.disk.read_part(name, 0, HEADER_SIZE)
        if not _has_intact_header(head) or _HEADER.unpack_from(head)[1] < _COMPRESSIBLE:
            return None
        begin = HEADER_SIZE + _HEADER.unpack_from(head)[5]
        return Compression(
            name, size, (begin, self._salt_for_segment(number)), self.names.serial_for_number(number), apart
        )

    # -- reading ------------------------------------------------------------------------------------------------

    def read(self, location: int) -> tuple[int, bytes]:
        """Return the index and data of the record at ``location``.

        A record that is not a log entry has an index of 0. Raise ``LostBodyError`` if the record is damaged.
        """
        number, at = location >> SEGMENT_SHIFT, location & _OFFSET
        if number != self.number or at < self._written:
            if number == self.number and self._unwritten:  # The second copies of index pages precede the checkpoint.
                self.flush()
            index, data = self._windows.read_record(number, at, self._salt_for_segment(number))
            return index, self.decrypt_record(data, number, at)
        data = self._find_buffered_record(at)
        record = parse_record(data, 0, len(data), salt_at_offset(self.salt, at))
        if record.size < 0 or record.problem:
            raise LostBodyError(f"{self.name(number)} is damaged at byte {at}")
        return record.number, self.decrypt_record(data[FRAME_SIZE : FRAME_SIZE + record.size], number, at)

    def read_cached(self, locations: list[int], start: int) -> list[tuple[int, bytes]]:
        """Return the records from ``locations[start]`` on. Stop at one that is damaged or not in the read cache."""
        if start == len(locations) or self._cipher is not None or locations[start] & IN_ENTRY or not locations[start]:
            return []
        number = locations[start] >> SEGMENT_SHIFT
        end = self._written if number == self.number else NO_END
        return self._windows.read_cached_records(locations, start, self._salt_for_segment(number), end)

    def merge_damaged_record_copies(self, location: int, other: int) -> bytes:
        """Return the data of two loose records that were equal, by taking each differing byte from one of them.

        Raise ``LostBodyError`` if no choice matches the checksum. Encrypted records are never equal.
        """
        positions = [(each >> SEGMENT_SHIFT, each & _OFFSET) for each in (location, other)]
        for number, at in positions if self._cipher is None else ():
            frame = self.disk.read_part(self.name(number), at, FRAME_SIZE)
            size = parse_data_length(frame, salt_at_offset(self._salt_for_segment(number), at))
            copies = [
                self.disk.read_part(self.name(each), begin + FRAME_SIZE, max(size, 0)) for each, begin in positions
            ]
            data = merge_damaged_copies(frame, copies[0], copies[1]) if size > 0 else None
            if data is not None:
                return data
        raise LostBodyError(f"{self.name(positions[0][0])} is damaged at byte {positions[0][1]}, and so is its copy")

    def _find_buffered_record(self, at: int) -> bytes:
        """Return the buffered record that will be written at offset ``at``, or empty bytes if there is none."""
        locations, gathered = self._locations, self._gathered
        location = locations[-1] + len(gathered[len(locations) - 1]) if locations else self._written
        for record in gathered[len(locations) :]:
            locations.append(location)
            location += len(record)
        found = bisect_left(locations, at)
        return gathered[found] if found < len(locations) and locations[found] == at else b""

    def decrypt_record(self, data: bytes, number: int, at: int) -> bytes:
        """Return the plain data of the record at offset ``at`` of a segment. A checkpoint has the offset 0."""
        return (
            data
            if self._cipher is None
            else self._cipher.open(data, CONTEXT.pack(self.names.serial_for_number(number), at))
        )

    def read_records(self, number: int) -> list[tuple[int, int, bytes]]:
        """Return the location, the index and the data of every intact record after a segment's checkpoint.

        An erased record has the index 0 and no data.
        """
        data, (at, salt) = self.disk.read(self.name(number)), self.first_offset_and_salt(number)
        found: list[tuple[int, int, bytes]] = []
        is_log = self.usage.raft_log_offset_and_salt(number)[0] > 0
        while (at := next_intact_record_offset(data, at, len(data), salt)) < len(data):
            record = parse_record(data, at, len(data), salt)
            content = data[at + FRAME_SIZE : at + FRAME_SIZE + record.size]
            with suppress(WrongKey):
                if not record.number and not size_without_trailing_zeros(content):
                    content = b""
                else:
                    content = self.logs.decrypt_record(content) if is_log else self.decrypt_record(content, number, at)
                found.append((number << SEGMENT_SHIFT | at, record.number, content))
            at += record.size + OVERHEAD
        return found

    # -- erasing ------------------------------------------------------------------------------------------------

    def mark_for_secure_erase(self, location: int) -> None:
        """Record that the record at ``location`` may hold a copy of a message that a secure delete must erase."""
        number = location >> SEGMENT_SHIFT
        if number == self.number:
            self.usage.add_used_bytes(location, 0)
        at = offset_in_file(location, self.usage.raft_log_offset_and_salt(number)[0])
        self.usage.add_stray_record_range(number, at, at)

    def is_erased(self, location: int) -> bool:
        """Return whether the record at ``location`` has been overwritten with zeros, or its file is gone."""
        number = location >> SEGMENT_SHIFT
        try:
            index, data = self._windows.read_record(number, location & _OFFSET, self._salt_for_segment(number))
        except LostBodyError:
            return number not in self.usage
        return index == 0 and not size_without_trailing_zeros(data)

    def overwrite_segment_ranges(self, number: int, patches: list[tuple[int, bytes]]) -> None:
        """Overwrite ranges of a completed segment. Each patch has a file offset and the new data."""
        assert number != self.number, "the newest segment cannot be overwritten, because a restart replays it"
        self.disk.overwrite_ranges(self.name(number), patches)
        self._uncompressed[number] = None
        self._clear_caches()


def _ends_with_checkpoint(data: bytes) -> bool:
    """Return whether a segment file ends with the size of its checkpoint. A record ends with a much larger number."""
    room = len(data) - HEADER_SIZE - _SIZE.size
    return room > 0 and 0 < _SIZE.unpack_from(data, len(data) - _SIZE.size)[0] <= room


def _has_intact_header(data: bytes) -> bool:
    """Return whether ``data`` begins with an intact segment header."""
    return len(data) >= HEADER_SIZE and crc32(data[: _HEADER.size]) == checksum_at(data, _HEADER.size)
