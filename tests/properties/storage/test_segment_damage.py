"""What is damaged in a log of segments is told exactly, and nothing else is lost with it."""

from __future__ import annotations

from itertools import groupby
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.storage.cipher import WrongKey
from refjs.storage.memory import MemoryDisk
from refjs.storage.records import OVERHEAD
from refjs.storage.segments import Hole, Segments
from tests.support.failing_disk import FailingDisk

OFFSET: Final = (1 << SEGMENT_SHIFT) - 1
records = st.tuples(st.booleans(), st.integers(0, 9), st.booleans())
"""Whether it is an entry, its size, and whether it is damaged."""


def flipped(data: bytes, at: int) -> bytes:
    """Return ``data`` with another byte at ``at``."""
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]


@given(st.lists(records, min_size=1, max_size=9), st.data())
def test_every_hole_says_which_entries_are_missing(drawn: list[tuple[bool, int, bool]], data: st.DataObject) -> None:
    """Entries and loose pieces around damaged ones are read, and a hole ends with the first of them."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.roll(b"")
    written: list[tuple[int, int, bytes, bool]] = []
    for number, (is_entry, size, is_damaged) in enumerate(drawn, 1):
        index, piece = segments.next_index if is_entry else 0, bytes([number]) * size
        written.append((index, segments.append(index, piece) if is_entry else segments.put(piece), piece, is_damaged))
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
    """Return a log of three files, of which two are older, in use and written to their end; and their sizes."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    for state in (b"", b"state", b"another"):
        segments.roll(state)
        for data in (b"one", b"", b"three"):
            segments.usage.claim(segments.put(data), 1)
    segments.flush()
    return disk, segments, dict(segments.usage.in_use())


def test_older_files_are_told_that_miss_their_end() -> None:
    """However much is cut off, the file is named with what it has; one that cannot be read hides no other."""
    whole, segments, sizes = older_files()
    assert [*sizes] == [1, 2]
    assert (segments.shortened(), segments.check()) == ([], "")
    for number, size in sizes.items():
        for left in range(size):
            disk = FailingDisk(whole.fork())
            again = Segments(disk, "s")
            again.open()
            disk.truncate(again.name(number), left)
            (found,) = again.shortened()
            said = f"has {left} of its {size} bytes" if left else "is missing or empty"
            assert found == (number, f"{again.name(number)} {said}")
            assert again.name(number) in again.check()
            disk.broken = again.name(3 - number)
            assert again.shortened() == [found]


def test_a_damaged_byte_of_an_older_file_is_found() -> None:
    """Whichever it is of header and records, the check says in which file, and where the record with it begins."""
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


def test_a_hole_is_a_record_of_what_is_missing() -> None:
    """It names the file, the bytes and the reason."""
    disk, segments, _ = older_files()
    at = segments.append(1, b"entry") & OFFSET
    segments.flush()
    disk.replace(segments.name(3), flipped(disk.read(segments.name(3)), at + 25))
    found = Segments(disk, "s").open()
    assert found.holes == [Hole(segments.name(3), at, segments.size, 1, 0, "a record's data does not check")]


class Masked:
    """A cipher for tests: it knows what a piece belongs to."""

    def seal(self, data: bytes, context: bytes) -> bytes:
        """Return ``data`` backwards, behind what it belongs to."""
        return context + data[::-1]

    def open(self, sealed: bytes, context: bytes) -> bytes:
        """Return what was sealed."""
        if not sealed.startswith(context):
            raise WrongKey("it belongs to something else")
        return sealed[len(context) :][::-1]


def test_a_sealed_log_is_read_with_its_cipher_alone() -> None:
    """Entries, pieces and states are each sealed for their place, and none of them stands on the disk as it is."""
    disk = MemoryDisk()
    segments = Segments(disk, "s", Masked())
    segments.open()
    positions = {}
    for state in (b"", b"a state"):
        segments.roll(state)
        positions[segments.append(segments.next_index, b"an entry")] = b"an entry"
        positions.update(dict.fromkeys(segments.put_all([b"a piece"] * 2), b"a piece"))
    segments.flush()
    for reader in (segments, Segments(disk, "s", Masked())):
        if reader is not segments:
            assert reader.open().checkpoint == b"a state"
        assert {position: reader.read(position)[1] for position in positions} == positions
    written = b"".join(disk.read(name) for name in disk.list("s/"))
    assert all(each not in written for each in (b"a state", b"an entry", b"a piece"))
    with pytest.raises(WrongKey):
        Segments(disk, "s").open()
