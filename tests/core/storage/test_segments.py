"""A segmented log can be reopened, whatever a crash or the disk has done to its newest file."""

from typing import Final

import pytest

from refjs.core.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.core.storage.codec import Reader, Writer
from refjs.core.storage.erasure import erase_unused_records_in_range
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segment_usage import SegmentUsage
from refjs.core.storage.segments import Hole, Opened, Segments
from tests.support.failing_disk import FailingDisk

HEADER: Final = 40
"""The size of a file's header in bytes, whatever its preface is."""
ENTRIES: Final = {index: b"%d" % index * index for index in range(1, 8)}


def three_files() -> tuple[MemoryDisk, int]:
    """Return a disk with files of the entries 1 to 3, 4 to 5 and 6 to 7, and the last file's first record offset."""
    disk, begin = MemoryDisk(), 0
    segments = Segments(disk, "s")
    assert segments.open().is_new
    for state, indexes in ((b"", (1, 2, 3)), (b"after 3", (4, 5)), (b"after 5", (6, 7))):
        segments.roll_segment(state)
        begin = segments.size
        for index in indexes:
            segments.usage.add_used_bytes(segments.append(index, ENTRIES[index]), 1)
        segments.flush()
    return disk, begin


def reopened(disk: MemoryDisk) -> tuple[Segments, Opened, dict[int, bytes]]:
    segments = Segments(disk, "s")
    found = segments.open()
    for index, entry, position in found.entries:
        assert segments.read(position) == (index, entry)
    assert not found.is_new
    return segments, found, {index: entry for index, entry, _ in found.entries}


def between(first: int, last: int) -> dict[int, bytes]:
    return {index: ENTRIES[index] for index in range(first, last + 1)}


def goes_on(disk: MemoryDisk, segments: Segments, last: int) -> None:
    """Check that entries written after ``last`` following a restart are read at the next restart."""
    segments.append(last + 1, b"new")
    segments.roll_segment(b"later")
    segments.append(last + 2, b"newer")
    segments.flush()
    _, found, entries = reopened(disk)
    assert (found.checkpoint, found.first_index, entries, found.holes) == (b"later", last + 2, {last + 2: b"newer"}, [])


def test_truncating_the_newest_file_loses_only_the_truncated_records() -> None:
    """A file cut before its first record is deleted, and the previous one is read. A later cut keeps whole records."""
    whole, begin = three_files()
    newest = whole.read("s/00000003.seg")
    for size in range(len(newest) + 1):
        disk = whole.fork()
        disk.truncate("s/00000003.seg", size)
        segments, found, entries = reopened(disk)
        assert found.holes == []
        if size < begin:
            assert (found.checkpoint, found.first_index, entries) == (b"after 3", 4, between(4, 5))
            assert (found.torn_bytes, found.unwritten, segments.number) == (size, ["s/00000003.seg"], 2)
            assert disk.list("s/") == ["s/00000001.seg", "s/00000002.seg"]
        else:
            last = 5 + len(entries)
            assert (found.checkpoint, found.first_index, entries) == (b"after 5", 6, between(6, last))
            assert (found.unwritten, segments.number) == ([], 3)
            assert len(disk.read("s/00000003.seg")) == segments.size == size - found.torn_bytes
        goes_on(disk, segments, segments.next_index - 1)


def test_corrupt_start_of_the_newest_file_loses_no_entry() -> None:
    """Its records are read after those of the previous file. It is left unchanged, forever if its header is corrupt."""
    whole, begin = three_files()
    for at in range(begin):
        disk = whole.fork()
        damaged = bytearray(disk.read("s/00000003.seg"))
        damaged[at] ^= 1
        disk.replace("s/00000003.seg", bytes(damaged))
        segments, found, entries = reopened(disk)
        assert (found.checkpoint, found.first_index, entries) == (b"after 3", 4, between(4, 7))
        (hole,) = [hole for hole in found.holes if hole.at == 0]
        assert (hole.file, hole.first, hole.last) == ("s/00000003.seg", 2, 1)
        assert isinstance(hole, Hole)
        assert disk.read("s/00000003.seg") == damaged
        assert (3 in segments.usage and segments.usage._uses[3].is_kept) == (at < HEADER)
        goes_on(disk, segments, 7)


def test_checkpoint_bytes_are_not_taken_for_records_after_a_bad_header() -> None:
    """The first entry is found even if the checkpoint before it is full of its index, or is skipped if corrupt."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.open()
    segments.roll_segment(b"")
    segments.append(1, b"one")
    segments.roll_segment((2).to_bytes(8, "little") * 9)
    positions = [segments.append(index, b"more") & 0xFFFF for index in (2, 3, 4)]
    segments.flush()
    data = bytearray(disk.read("s/00000002.seg"))
    for at, left in ((0, [1, 2, 3, 4]), (positions[0] + 21, [1, 3, 4])):
        data[at] ^= 1
        disk.replace("s/00000002.seg", bytes(data))
        assert [*reopened(disk)[2]] == left


def test_resume_from_an_external_checkpoint_never_reuses_a_location() -> None:
    """Data that the checkpoint refers to stays readable, the rest is deleted, and no location is reused."""
    disk = MemoryDisk()
    segments, pieces = Segments(disk, "s"), dict[int, bytes]()
    for data in (b"one", b"two", b"three"):
        segments.roll_segment(b"")
        position = segments.buffer_non_entry_record(data)
        segments.usage.add_used_bytes(position, len(data))
        pieces[position] = data
    segments.roll_segment(b"")
    known = Writer()
    segments.usage.encode_into(known)
    unknown = [segments.buffer_non_entry_record(b"unknown")]
    segments.roll_segment(b"")
    unknown.append(segments.buffer_non_entry_record(b"unknown, too"))
    segments.flush()

    for _ in range(2):  # the second time, the checkpoint does not know the file that the first time started
        segments.buffer_non_entry_record(b"gathered, and given up")
        segments.start_segment(Reader(known.to_bytes()))
        assert {position: segments.read(position) for position in pieces} == {
            position: (0, data) for position, data in pieces.items()
        }
        assert disk.list("s/") == [segments.name(number) for number in (1, 2, 3, segments.number)]
        new = segments.buffer_non_entry_record(b"new")
        assert new > max(unknown)
        unknown.append(new)
        segments.flush()
        assert segments.read(new) == (0, b"new")
    again = Segments(disk, "s")
    again.start_segment(None)
    assert disk.list("s/") == [again.name(again.number)]
    assert again.buffer_non_entry_record(b"new") > max(unknown)


def test_erasing_a_record_zeroes_it_and_keeps_its_neighbours() -> None:
    """Only the one record in an older file is overwritten, even if it was read just before."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.roll_segment(b"")
    positions = segments.buffer_unnumbered_records([b"one", b"secret", b"three"])
    segments.roll_segment(b"")
    assert [segments.read(position)[1] for position in positions] == [b"one", b"secret", b"three"]
    offsets = [position & ((1 << SEGMENT_SHIFT) - 1) for position in positions]
    erase_unused_records_in_range(segments, 1, (offsets[1], offsets[1]), [offsets[0], offsets[2]])
    assert [segments.read(position)[1] for position in positions] == [b"one", bytes(6), b"three"]
    assert b"secret" not in disk.read("s/00000001.seg")


class CountingDisk(FailingDisk):
    """Counts how often a part of a file is read."""

    def __init__(self) -> None:
        super().__init__(MemoryDisk())
        self.reads = 0

    def read_part(self, name: str, at: int, size: int) -> bytes:
        self.reads += 1
        return super().read_part(name, at, size)


def test_sequential_reads_are_served_mostly_from_read_ahead() -> None:
    """Several readers, each in its own file, get most of their records from data that was already read."""
    disk = CountingDisk()
    segments = Segments(disk, "s")
    positions: list[list[int]] = []
    for _ in range(4):
        segments.roll_segment(b"")
        positions.append(segments.buffer_unnumbered_records([b"%d" % number * 25 for number in range(1000)]))
    segments.roll_segment(b"")
    size = segments.size + sum(len(disk.read(segments.name(number))) for number in range(1, 5))
    for number, row in enumerate(zip(*positions, strict=True)):
        for position in row:
            assert segments.read(position) == (0, b"%d" % number * 25)
    assert disk.reads <= size // (16 << 10)
    disk.reads = 0
    assert segments.read(positions[2][999]) == (0, b"999" * 25)
    assert disk.reads == 0


def test_previous_checkpoint_is_used_if_the_previous_file_is_truncated() -> None:
    """If a crash keeps the newest file but not all that its checkpoint needs, the previous checkpoint is used."""
    whole, begin = three_files()
    size = len(whole.read("s/00000002.seg"))
    for cut in range(27):  # bytes cut from the last entry, which is 26 bytes long
        disk = whole.fork()
        disk.truncate("s/00000002.seg", size - cut)
        _, found, entries = reopened(disk)
        if cut:
            assert (found.checkpoint, [*entries]) == (b"after 3", [4, 6, 7])
        else:
            assert (found.checkpoint, [*entries], found.holes) == (b"after 5", [6, 7], [])
    disk = whole.fork()
    disk.truncate("s/00000002.seg", size - 1)
    disk.truncate("s/00000003.seg", begin)  # nothing was written to it yet
    _, found, entries = reopened(disk)
    assert (found.checkpoint, [*entries], found.holes) == (b"after 3", [4], [])
    for left in (1, HEADER):  # these cuts also destroy the second file's checkpoint
        disk = whole.fork()
        disk.truncate("s/00000002.seg", left)
        assert reopened(disk)[1].checkpoint == b""


@pytest.mark.parametrize("is_written", [False, True])
def test_read_from_the_middle_of_a_record_fails(*, is_written: bool) -> None:
    """A location at which no record starts cannot be read, whether or not the data has been flushed."""
    segments = Segments(MemoryDisk(), "s")
    segments.open()
    segments.roll_segment(b"")
    positions = segments.buffer_unnumbered_records([b"one", b"other"])
    if is_written:
        segments.flush()
    assert [segments.read(position) for position in positions] == [(0, b"one"), (0, b"other")]
    for position in (positions[0] + 1, positions[1] + 1):
        with pytest.raises(LostBodyError):
            segments.read(position)


def test_segment_copied_over_another_yields_no_duplicate_entries() -> None:
    """The file's number and the indexes of its entries both show that it does not belong there."""
    disk, _ = three_files()
    disk.replace("s/00000003.seg", disk.read("s/00000002.seg"))
    _, found, entries = reopened(disk)
    assert (found.checkpoint, entries, len(found.entries)) == (b"after 3", between(4, 5), 2)
    assert {hole.file for hole in found.holes} == {"s/00000003.seg"}
    assert found.holes[0].reason == "the file is not a segment of this log"


@pytest.mark.parametrize("is_there", [False, True])
def test_losing_a_whole_older_file_keeps_the_newest_checkpoint(*, is_there: bool) -> None:
    """A crash cannot cause such a loss, so the newest checkpoint is still valid."""
    disk, _ = three_files()
    if is_there:
        disk.truncate("s/00000002.seg", 0)
    else:
        disk.remove("s/00000002.seg")
    _, found, entries = reopened(disk)
    assert (found.checkpoint, [*entries], found.holes) == (b"after 5", [6, 7], [])


def test_unused_segments_are_deleted_at_the_next_start() -> None:
    """Unused files that a crash left behind are deleted at startup, and all other files stay."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    kept = 0
    for number in range(1, 8):
        segments.roll_segment(b"")
        position = segments.buffer_non_entry_record(b"%d" % number)
        if number == 2:
            kept = position
            segments.usage.add_used_bytes(position, 1)
    segments.flush()
    assert len(disk.list("s/")) == 7
    again = Segments(disk, "s")
    again.open()
    left = [number for number in range(1, 8) if again.name(number) in disk.list("s/")]
    assert left == [number for number in range(1, 8) if number in again.usage or number == 7]
    assert 2 in left
    assert len(left) <= 4
    assert again.read(kept) == (0, b"2")


@pytest.mark.parametrize("left", [HEADER - 1, HEADER, HEADER + 1])
def test_log_exists_once_its_first_header_is_complete(left: int) -> None:
    """If a crash leaves only the header, the log exists and is empty. Without a whole header, the log is new."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.open()
    segments.roll_segment(b"")
    segments.flush()
    disk.truncate("s/00000001.seg", left)
    found = Segments(disk, "s").open()
    assert (found.is_new, found.entries, found.holes) == (left < HEADER, [], [])


def test_segment_with_more_released_than_claimed_is_not_deleted() -> None:
    """Only a corrupt index causes this. The usage counts can still be written, and the segment is not deleted."""
    usage, position = SegmentUsage(), 1 << SEGMENT_SHIFT
    usage.add_used_bytes(position, 10)
    usage.complete_segment_and_find_dead(1, 100)
    usage.release_used_bytes(position, 11)
    usage.complete_segment_and_find_dead(2, 100)
    usage.complete_segment_and_find_dead(3, 100)

    usage.encode_into(Writer())
    assert usage.segments_to_delete() == [2]
