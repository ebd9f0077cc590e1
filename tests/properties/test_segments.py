"""What was put into a log in segments is read again by its place, wherever reading ahead ends."""

from __future__ import annotations

from typing import Final

from hypothesis import given
from hypothesis import strategies as st

from refjs.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.storage.memory import MemoryDisk
from refjs.storage.records import OVERHEAD
from refjs.storage.segments import Segments

AHEAD: Final = 4 << 10, 64 << 10
"""How many bytes are read at least where somebody asks for one place, and where somebody goes on."""
SIZES: Final = st.integers(0, 40) | st.sampled_from(AHEAD).flatmap(lambda size: st.integers(size - 70, size + 5))

_OFFSET: Final = (1 << SEGMENT_SHIFT) - 1


def filled(sizes: list[int], *, roll_after: int) -> tuple[MemoryDisk, Segments, dict[int, bytes]]:
    """Return a log with pieces of ``sizes`` bytes, by place; the last of them are still to be written."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.open()
    segments.roll(b"")
    pieces: dict[int, bytes] = {}
    for number, size in enumerate(sizes, 1):
        data = bytes([number]) * size
        pieces[segments.put(data)] = data
        if number == roll_after:
            segments.roll(b"state")
    return disk, segments, pieces


@given(st.lists(SIZES, min_size=1, max_size=8), st.integers(0, 8), st.data())
def test_every_piece_is_read_again(sizes: list[int], roll_after: int, data: st.DataObject) -> None:
    """In whatever order somebody asks, each place has what was put there."""
    _, segments, pieces = filled(sizes, roll_after=roll_after)
    for position in data.draw(st.permutations([*pieces, *pieces])):
        assert segments.read(position) == (0, pieces[position])


@given(st.lists(SIZES, min_size=1, max_size=4), st.data())
def test_a_damaged_piece_is_lost_and_no_other(sizes: list[int], data: st.DataObject) -> None:
    """A piece of which one byte is another one, or which is cut off, is told as lost; the others are there."""
    disk, segments, pieces = filled(sizes, roll_after=len(sizes))
    position = data.draw(st.sampled_from([*pieces]))
    name, begin = segments.name(1), position & _OFFSET
    at = data.draw(st.integers(begin, begin + len(pieces[position]) + OVERHEAD - 1))
    content = disk.read(name)
    is_cut = position == max(pieces) and data.draw(st.booleans())
    disk.replace(name, content[:at] + (b"" if is_cut else bytes([content[at] ^ 1]) + content[at + 1 :]))
    for each, piece in pieces.items():
        try:
            assert segments.read(each) == (0, piece)
            assert each != position
        except LostBodyError:
            assert each == position


@given(st.lists(st.integers(0, 40), min_size=3, max_size=7), st.data())
def test_a_damaged_file_keeps_its_torn_tail(sizes: list[int], data: st.DataObject) -> None:
    """All is read but the damaged entry and the one that a crash cut off, and the file stays as it was found."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.open()
    segments.roll(b"")
    entries = {index: bytes([index]) * size for index, size in enumerate(sizes, 1)}
    positions = {index: segments.append(index, entry) & _OFFSET for index, entry in entries.items()}
    segments.flush()
    damaged, torn = data.draw(st.integers(1, len(sizes) - 1)), len(sizes)
    at = data.draw(st.integers(positions[damaged], positions[damaged + 1] - 1))
    end = data.draw(st.integers(positions[torn] + 1, segments.size - 1))
    content = bytearray(disk.read("s/00000001.seg")[:end]) + bytes(data.draw(st.integers(0, 3)))
    content[at] ^= 1
    disk.replace("s/00000001.seg", bytes(content))

    again = Segments(disk, "s")
    found = again.open()
    left = {index: entry for index, entry in entries.items() if index not in (damaged, torn)}
    assert {index: entry for index, entry, _ in found.entries} == left
    assert [again.read(position) for _, _, position in found.entries] == [*left.items()]
    (hole,) = found.holes
    assert (hole.at, hole.first, hole.last) == (positions[damaged], damaged, damaged if damaged + 1 < torn else 0)
    assert found.torn_bytes == 0
    again.roll(b"state")
    new = again.next_index
    again.append(new, b"new")
    again.flush()
    assert disk.read("s/00000001.seg") == content

    found = Segments(disk, "s").open()
    assert (found.checkpoint, [(index, entry) for index, entry, _ in found.entries]) == (b"state", [(new, b"new")])
    assert found.holes == []
    assert disk.read("s/00000001.seg") == content
