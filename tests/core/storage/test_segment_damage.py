"""Damage to a segmented log is reported precisely, and undamaged records stay readable."""

from itertools import groupby
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.core.storage.cipher import WrongKey
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.records import OVERHEAD
from refjs.core.storage.segments import Hole, Segments
from tests.support.failing_disk import FailingDisk

OFFSET: Final = (1 << SEGMENT_SHIFT) - 1
records = st.tuples(st.booleans(), st.integers(0, 9), st.booleans())
"""For each record: whether it is an entry, its size, and whether it is damaged."""


def flipped(data: bytes, at: int) -> bytes:
    """Return ``data`` with one bit of the byte at ``at`` flipped."""
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]


@given(st.lists(records, min_size=1, max_size=9), st.data())
def test_each_hole_reports_the_missing_entries(drawn: list[tuple[bool, int, bool]], data: st.DataObject) -> None:
    """Entries and other records around the damage are read, and a hole ends at the first readable record."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.roll_segment(b"")
    written: list[tuple[int, int, bytes, bool]] = []
    for number, (is_entry, size, is_damaged) in enumerate(drawn, 1):
        index, piece = segments.next_index if is_entry else 0, bytes([number]) * size
        written.append(
            (
                index,
                segments.append(index, piece) if is_entry else segments.buffer_non_entry_record(piece),
                piece,
                is_damaged,
            )
        )
    segments.flush()
    name = segments.name(1)
    for _, position, piece, is_damaged in written:
        if is_damaged:
            at = (position & OFFSET) + data.draw(st.integers(0, len(piece) + OVERHEAD - 1))
            disk.replace(name, flipped(disk.read(name), at))

    holes: list[tuple[int, int, int]] = []
    read = 0
    for is_damaged, group in groupby(written, key=lambda record: record[3]):
        indexes = [index for index, *_ in group if index]
        if is_damaged:
            holes.append((read + 1, 0, 0))
        elif indexes:
            if holes and not holes[-1][2]:
                holes[-1] = (holes[-1][0], indexes[0] - 1, 1)
            read = indexes[-1]
        elif holes:
            holes[-1] = (*holes[-1][:2], 1)

    again = Segments(disk, "s")
    found = again.open()
    assert found.entries == [(index, piece, position) for index, position, piece, lost in written if index and not lost]
    assert [(hole.first, hole.last) for hole in found.holes] == [hole[:2] for hole in holes]
    assert again.next_index == read + 1
    for index, position, piece, is_damaged in written:
        try:
            assert again.read(position) == (index, piece)
            assert not is_damaged
        except LostBodyError:
            assert is_damaged


def older_files() -> tuple[MemoryDisk, Segments, dict[int, int]]:
    """Return a log of three files, and the sizes of the two older files, which are complete and still in use."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    for state in (b"", b"state", b"another"):
        segments.roll_segment(state)
        for data in (b"one", b"", b"three"):
            segments.usage.add_used_bytes(segments.buffer_non_entry_record(data), 1)
    segments.flush()
    return disk, segments, dict(segments.usage.live_segments())


def test_truncated_older_segment_is_reported() -> None:
    """A truncated file is reported with its remaining size. An unreadable file does not hide a truncated one."""
    whole, segments, sizes = older_files()
    assert [*sizes] == [1, 2]
    assert (segments.find_truncated(), segments.check()) == ([], "")
    for number, size in sizes.items():
        for left in range(size):
            disk = FailingDisk(whole.fork())
            again = Segments(disk, "s")
            again.open()
            disk.truncate(again.name(number), left)
            (found,) = again.find_truncated()
            said = f"has {left} of its {size} bytes" if left else "is missing or empty"
            assert found == (number, f"{again.name(number)} {said}")
            assert again.name(number) in again.check()
            disk.broken = again.name(3 - number)
            assert again.find_truncated() == [found]


def test_corrupt_byte_in_an_older_segment_is_located() -> None:
    """For a corrupt byte in the header or in a record, the check reports the file and the start of that record."""
    whole, segments, sizes = older_files()
    for number, size in sizes.items():
        name = segments.name(number)
        starts = [size - 3 * OVERHEAD - 8, size - 2 * OVERHEAD - 5, size - OVERHEAD - 5]
        for at in [*range(40), *range(starts[0], size)]:
            disk = whole.fork()
            again = Segments(disk, "s")
            again.open()
            disk.replace(name, flipped(disk.read(name), at))
            begin = max((start for start in starts if start <= at), default=0)
            assert again.check() == f"{name} is damaged at byte {begin}"


def test_hole_reports_file_byte_range_and_reason() -> None:
    """A hole gives the file, the byte range and the reason."""
    disk, segments, _ = older_files()
    at = segments.append(1, b"entry") & OFFSET
    segments.flush()
    disk.replace(segments.name(3), flipped(disk.read(segments.name(3)), at + 25))
    found = Segments(disk, "s").open()
    assert found.holes == [Hole(segments.name(3), at, segments.size, 1, 0, "a record's data does not check")]


class Masked:
    """A test cipher that binds the data to its context."""

    def seal(self, data: bytes, context: bytes) -> bytes:
        """Return ``context`` followed by the reversed ``data``."""
        return context + data[::-1]

    def open(self, sealed: bytes, context: bytes) -> bytes:
        """Return the plaintext."""
        if not sealed.startswith(context):
            raise WrongKey("it belongs to something else")
        return sealed[len(context) :][::-1]


def test_encrypted_log_is_readable_only_with_its_cipher() -> None:
    """Entries, other records and checkpoints are each encrypted for their position, and none is stored as plaintext."""
    disk = MemoryDisk()
    segments = Segments(disk, "s", Masked())
    segments.open()
    positions = {}
    for state in (b"", b"a state"):
        segments.roll_segment(state)
        positions[segments.append(segments.next_index, b"an entry")] = b"an entry"
        positions.update(dict.fromkeys(segments.buffer_unnumbered_records([b"a piece"] * 2), b"a piece"))
    segments.flush()
    for reader in (segments, Segments(disk, "s", Masked())):
        if reader is not segments:
            assert reader.open().checkpoint == b"a state"
        assert {position: reader.read(position)[1] for position in positions} == positions
    written = b"".join(disk.read(name) for name in disk.list("s/"))
    assert all(each not in written for each in (b"a state", b"an entry", b"a piece"))
    with pytest.raises(WrongKey):
        Segments(disk, "s").open()
