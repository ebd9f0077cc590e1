"""Each record of a segmented log can be read by its position, wherever the read-ahead buffer ends."""

from typing import Final
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.read_cache import ReadCache
from refjs.core.storage.records import OVERHEAD, salt_for_file
from refjs.core.storage.segments import Segments
from refjs.core.types.internal_sizes import DEFAULT_SIZES

AHEAD: Final = 4 << 10, 64 << 10
"""The minimum read sizes for a single lookup and for sequential reading."""
SIZES: Final = st.integers(0, 40) | st.sampled_from(AHEAD).flatmap(lambda size: st.integers(size - 70, size + 5))

_OFFSET: Final = (1 << SEGMENT_SHIFT) - 1


def filled(sizes: list[int], *, roll_after: int) -> tuple[MemoryDisk, Segments, dict[int, bytes]]:
    """Return a log with records of ``sizes`` bytes, and the records by position. The last ones are not yet flushed."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.open()
    segments.roll_segment(b"")
    pieces: dict[int, bytes] = {}
    for number, size in enumerate(sizes, 1):
        data = bytes([number]) * size
        pieces[segments.buffer_non_entry_record(data)] = data
        if number == roll_after:
            segments.roll_segment(b"state")
    return disk, segments, pieces


@given(st.lists(SIZES, min_size=1, max_size=8), st.integers(0, 8), st.data())
def test_records_are_read_back_in_any_order(sizes: list[int], roll_after: int, data: st.DataObject) -> None:
    """Each position returns the record that was written there, in any order of reads."""
    _, segments, pieces = filled(sizes, roll_after=roll_after)
    for position in data.draw(st.permutations([*pieces, *pieces])):
        assert segments.read(position) == (0, pieces[position])


@given(st.lists(SIZES, min_size=1, max_size=4), st.data())
def test_only_the_damaged_record_is_lost(sizes: list[int], data: st.DataObject) -> None:
    """A corrupt or truncated record is reported as lost, and the other records can still be read."""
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
def test_corrupt_file_with_a_torn_tail_is_read_but_not_modified(sizes: list[int], data: st.DataObject) -> None:
    """All entries but the damaged one and the one torn by a crash are read, and the file is left unchanged."""
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.open()
    segments.roll_segment(b"")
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
    again.roll_segment(b"state")
    new = again.next_index
    again.append(new, b"new")
    again.flush()
    assert disk.read("s/00000001.seg") == content

    found = Segments(disk, "s").open()
    assert (found.checkpoint, [(index, entry) for index, entry, _ in found.entries]) == (b"state", [(new, b"new")])
    assert found.holes == []
    assert disk.read("s/00000001.seg") == content


@pytest.mark.parametrize("step", [1, -1], ids=["in order", "backwards"])
def test_large_records_of_equal_size_are_read_from_disk_only_once(step: int) -> None:
    """Only the first reads, before the size is known, fetch bytes that are fetched again."""
    disk, segments, pieces = filled([20_000] * 30, roll_after=30)
    counted = Mock(wraps=disk)
    cache = ReadCache(counted, segments.name, DEFAULT_SIZES)
    for position in [*pieces][::step]:
        assert cache.read_record(1, position & _OFFSET, salt_for_file(segments.name(1))) == (0, pieces[position])
    sizes = [call.args[2] for call in counted.read_part.call_args_list]
    assert len(sizes) <= 31
    assert sum(sizes) < 35 * 20_000
