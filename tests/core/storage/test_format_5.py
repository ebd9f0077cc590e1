"""Salted checksums, compact index pages and compressed segments (docs/decisions/0033)."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.body_store import REDUNDANT, LostBodyError
from refjs.core.storage.cipher import Cipher
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from refjs.core.storage.write_ahead_log import Wal
from refjs.core.stream.page_encoding import decode_page, encode_page
from sim.deployments.keys import Keys


def written(disk: MemoryDisk, directory: str, data: bytes) -> list[int]:
    segments = Segments(disk, directory)
    segments.roll_segment(b"")
    locations = [segments.append(1, data), *segments.buffer_unnumbered_records([data + b"1", data + b"2"])]
    segments.flush()
    return locations


@pytest.mark.req("STR-SEQ-004")
def test_record_from_another_stream_is_detected_as_corrupt() -> None:
    """A misdirected write is detected even if it lands at the same offset and has the expected number."""
    disk = MemoryDisk()
    written(disk, "a", b"mine")
    locations = written(disk, "b", b"your")
    disk.replace("a/00000001.seg", disk.read("b/00000001.seg"))
    segments = Segments(disk, "a")
    found = segments.open()
    assert (found.entries, len(found.holes)) == ([], 1)
    for location in locations:
        with pytest.raises(LostBodyError):
            segments.read(location)


@pytest.mark.req("STR-SEQ-004")
def test_record_at_the_wrong_offset_is_detected_as_corrupt() -> None:
    """A misdirected write within one file cannot give a message another message's body."""
    disk = MemoryDisk()
    _, first, second = written(disk, "a", b"mine")
    disk.overwrite("a/00000001.seg", first & 0xFFFF, disk.read("a/00000001.seg")[second & 0xFFFF :])
    with pytest.raises(LostBodyError):
        Segments(disk, "a").read(first)


@pytest.mark.req("CLU-REC-006")
@pytest.mark.parametrize("is_whole_file", [False, True])
def test_data_from_another_raft_log_is_detected_as_corrupt(*, is_whole_file: bool) -> None:
    """Neither a record nor a checkpoint of another Raft group is accepted."""
    disk, begin = MemoryDisk(), 0
    for name in ("a", "b"):
        wal = Wal(disk, name)
        wal.replace_with_checkpoint(5, b"state " + name.encode(), [name.encode()])
        begin = 0 if is_whole_file else wal.begin
    disk.overwrite("a", begin, disk.read("b")[begin:])
    recovery = Wal(disk, "a").recover()
    assert recovery.damage is not None
    assert (recovery.checkpoint, recovery.records) == (b"" if is_whole_file else b"state a", [])


@given(st.lists(st.binary(min_size=5, max_size=5), min_size=1, max_size=20), st.booleans())
def test_index_page_encoding_round_trips(rows: list[bytes], deflate: bool) -> None:  # noqa: FBT001 - generated
    """Any rows survive the encoding."""
    assert decode_page(encode_page(b"".join(rows), 5, deflate=deflate), 5) == b"".join(rows)


def compressed(cipher: Cipher | None) -> tuple[MemoryDisk, dict[int, tuple[int, bytes]]]:
    """Return a disk whose second segment is compressed, and the number and data of each record in that segment."""
    disk, records = MemoryDisk(), dict[int, tuple[int, bytes]]()
    segments = Segments(disk, "s", cipher)
    segments.roll_segment(b"")
    segments.roll_segment(b"state" * 10_000)
    for index in range(1, 151):
        data = b"%1000d" % index
        records[segments.append(index, data)] = (index, data)
    for _ in range(2):
        records[segments.buffer_non_entry_record(REDUNDANT + b"page")] = (0, REDUNDANT + b"page")
    segments.usage.add_used_bytes(min(records), 1)
    segments.roll_segment(b"later")
    while segments.has_uncompressed():
        segments.compress_step(REDUNDANT)
    assert disk.list("s/")[1:] == ["s/00000002.segz", "s/00000003.seg"]
    return disk, records


def readable(disk: MemoryDisk, cipher: Cipher | None, records: dict[int, tuple[int, bytes]]) -> list[int]:
    """Return the locations that can be read, after asserting that each has the right data."""
    segments, found = Segments(disk, "s", cipher), list[int]()
    segments.open()
    for location, record in records.items():
        try:
            assert segments.read(location) == record
        except LostBodyError:
            continue
        found.append(location)
    assert len(found) == len(records) or segments.check()
    return found


@pytest.mark.req("STR-CFG-021")
@pytest.mark.parametrize("key", ["", "secret"])
def test_compressed_segment_keeps_its_record_locations(key: str) -> None:
    """It is much smaller even if it is encrypted, and its checkpoint can still stand in for a damaged newer one."""
    cipher = Keys().cipher(key, "s")
    disk, records = compressed(cipher)
    assert len(disk.read("s/00000002.segz")) < 5_000 + (50_000 if key else 0)  # An encrypted checkpoint stays large.
    assert (b"page" in disk.read("s/00000002.segz")) == (cipher is None)
    assert readable(disk, cipher, records) == [*records]
    disk.overwrite("s/00000003.seg", 50, b"?")
    disk.append("s/00000003.seg", b"?")
    found = Segments(disk, "s", cipher).open()
    assert (found.checkpoint, len(found.entries)) == (b"state" * 10_000, 150)


@pytest.mark.req("STR-CFG-021", "STR-SEQ-004")
def test_damage_to_a_compressed_segment_costs_one_block() -> None:
    """No record is read wrongly, the damage is found, and one copy of a redundant record always survives."""
    whole, records = compressed(None)
    data = whole.read("s/00000002.segz")
    for at in range(0, len(data), 23):
        disk = whole.fork()
        disk.overwrite("s/00000002.segz", at, bytes([data[at] ^ 1]))
        found = readable(disk, None, records)
        assert len(found) >= len(records) - 33
        assert set(found) & set([*records][-2:])
