"""The write-ahead log keeps what it has made durable, and reports what it has lost."""

from __future__ import annotations

from random import Random
from struct import Struct
from typing import Final, final
from zlib import crc32

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.cipher import WrongKey
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.log import DurableLog
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.records import OVERHEAD, encode_record
from refjs.core.storage.write_ahead_log import Recovery, Wal
from tests.support.failing_disk import FailingDisk

NAME: Final = "group/log"
HEADER: Final = 32
RECORDS: Final = st.lists(st.binary(max_size=12), min_size=1, max_size=8)


def written(records: list[bytes], *, first_index: int = 1, checkpoint: bytes = b"") -> MemoryDisk:
    disk = MemoryDisk()
    wal = Wal(disk, NAME)
    wal.recover()
    if first_index > 1:
        wal.replace_with_checkpoint(first_index, checkpoint, [])
    for number, data in enumerate(records):
        wal.append(first_index + number, data)
    return disk


def recovered(disk: Disk) -> Recovery:
    return Wal(disk, NAME).recover()


@given(RECORDS, st.integers(1, 1000), st.binary(max_size=5))
def test_appended_records_are_recovered(records: list[bytes], first_index: int, preface: bytes) -> None:
    """An intact file returns its records, the index of the first record and the checkpoint before it."""
    found = recovered(written(records, first_index=first_index, checkpoint=preface))
    expected = preface if first_index > 1 else b""
    assert found == Recovery(first_index, expected, records, None, 0, missing=False)


@given(RECORDS, st.data())
def test_truncated_file_is_a_torn_tail_and_not_corruption(records: list[bytes], data: st.DataObject) -> None:
    """A file that is cut anywhere after its header, with or without trailing zeros, gives a prefix and no damage."""
    disk = written(records)
    whole = disk.read(NAME)
    header = len(whole) - sum(len(record) + OVERHEAD for record in records)
    size = data.draw(st.integers(header, len(whole)))
    disk.replace(NAME, whole[:size] + bytes(data.draw(st.integers(0, 40))))
    found = recovered(disk)
    assert found.damage is None
    assert found.records == records[: len(found.records)]
    assert found.torn_bytes < len(disk.read(NAME)) or found.records == records[:-1] or size < len(whole)
    assert recovered(disk) == Recovery(1, b"", found.records, None, 0, missing=False)  # Recovery removed the tail.


@given(RECORDS, st.data())
def test_flipped_bit_is_reported_and_recovery_stops_there(records: list[bytes], data: st.DataObject) -> None:
    """Wherever one bit of a complete file flips, the damage names the record and only those before it are read."""
    disk = written(records)
    whole = bytearray(disk.read(NAME))
    at = data.draw(st.integers(0, len(whole) - 1))
    whole[at] ^= 1 << data.draw(st.integers(0, 7))
    disk.replace(NAME, bytes(whole))
    found = recovered(disk)
    assert found.damage is not None
    assert found.records == records[: len(found.records)]
    assert found.damage.first_index_lost == len(found.records) + 1
    assert found.damage.at <= at
    assert disk.read(NAME) == bytes(whole)  # Unreadable data is not deleted.


@given(st.integers(1, 600_000), RECORDS, st.data())
def test_checkpoint_is_repaired_from_parity_after_losing_a_sector(
    size: int, records: list[bytes], data: st.DataObject
) -> None:
    """If any sector of a checkpoint or of its parity data is lost, everything is recovered and the file is repaired."""
    checkpoint = Random(size).randbytes(size)
    disk = written(records, first_index=7, checkpoint=checkpoint)
    whole = disk.read(NAME)
    begin = len(whole) - size - sum(len(record) + OVERHEAD for record in records)
    at = data.draw(st.integers(HEADER, begin + size - 1))
    end = min(at + data.draw(st.integers(1, 4096)), begin + size)
    disk.overwrite(NAME, at, bytes(byte ^ 0x55 for byte in whole[at:end]))
    found = recovered(disk)
    assert (found.checkpoint, found.records, found.damage) == (checkpoint, records, None)
    assert ("repaired from parity data" in found.repaired) == (end > begin)
    assert disk.read(NAME)[begin:] == whole[begin:]


def test_checkpoint_damaged_beyond_parity_repair_is_reported() -> None:
    """A checkpoint that cannot be repaired is reported as damaged, and the file is left unchanged."""
    disk = written([b"one"], first_index=7, checkpoint=bytes(range(250)) * 100)
    whole = disk.read(NAME)
    disk.replace(NAME, whole[:14_000] + b"?" * 10_000 + whole[24_000:])
    left = disk.read(NAME)
    found = recovered(disk)
    assert found.damage is not None
    assert (found.damage.reason, found.repaired, found.checkpoint) == ("the preface does not check", "", b"")
    assert disk.read(NAME) == left


@pytest.mark.parametrize(("version", "age"), [(2, "an earlier"), (4, "a later")])
def test_log_of_another_version_is_refused_unchanged(version: int, age: str) -> None:
    """Its records would look damaged, so only the migration may read an earlier version."""
    head = Struct("<4sIQQI").pack(b"rjwl", version, 1, 0, 0)
    disk, data = MemoryDisk(), head + crc32(head).to_bytes(4, "little") + encode_record(1, b"one")
    disk.replace(NAME, data)
    with pytest.raises(WrongKey, match=f"written by {age} version"):
        recovered(disk)
    assert disk.read(NAME) == data


@given(RECORDS, st.data())
def test_repeated_or_missing_record_is_reported_as_damage(records: list[bytes], data: st.DataObject) -> None:
    """A record that is repeated or left out is damage, although every checksum holds."""
    disk = written([*records, b"last"])
    whole = disk.read(NAME)
    lost = data.draw(st.integers(0, len(records) - 1))
    begin = len(whole) - sum(len(record) + OVERHEAD for record in [*records, b"last"][lost:])
    end = begin + len(records[lost]) + OVERHEAD
    repeat = data.draw(st.booleans())
    disk.replace(NAME, whole[:end] + whole[begin:] if repeat else whole[:begin] + whole[end:])
    found = recovered(disk)
    assert found.damage is not None
    assert found.records == records[: lost + 1 if repeat else lost]


@given(RECORDS, st.data())
def test_truncate_removes_records_from_the_given_index(records: list[bytes], data: st.DataObject) -> None:
    """Truncation keeps the records before the index, and the log continues at that index."""
    disk = written(records)
    index = data.draw(st.integers(1, len(records) + 1))
    wal = Wal(disk, NAME)
    wal.recover()
    wal.truncate_from(index)
    wal.append(index, b"new")
    assert recovered(disk).records == [*records[: index - 1], b"new"]


@given(RECORDS, RECORDS)
def test_reset_replaces_the_checkpoint_and_all_records(records: list[bytes], kept: list[bytes]) -> None:
    """After a reset, the file holds the given checkpoint and records, numbered from the new first index."""
    disk = written(records)
    wal = Wal(disk, NAME)
    wal.recover()
    wal.replace_with_checkpoint(50, b"snapshot", kept)
    wal.append(50 + len(kept), b"more")
    assert recovered(disk) == Recovery(50, b"snapshot", [*kept, b"more"], None, 0, missing=False)
    assert wal.size == len(disk.read(NAME))


def test_log_with_a_corrupt_header_is_set_aside_and_restarted() -> None:
    """Truncating a log with an unreadable header sets the file aside and leaves an empty, writable log."""
    disk = written([b"one", b"two"])
    broken = b"?" + disk.read(NAME)[1:]
    disk.replace(NAME, broken)
    wal = Wal(disk, NAME)
    found = wal.recover()
    assert found.damage is not None
    assert (found.damage.at, found.damage.first_index_lost) == (0, 1)
    wal.truncate_from(1)
    wal.append(1, b"anew")
    assert disk.read(f"{NAME}.damaged") == broken
    assert recovered(disk).records == [b"anew"]


def test_missing_file_is_distinguished_from_an_existing_log() -> None:
    """A log that was never created, or that holds only zeros, is missing. A log with a valid header is not."""
    disk = MemoryDisk()
    assert recovered(disk).missing
    disk.append(NAME, bytes(100))
    assert recovered(disk).missing
    assert not recovered(written([b"one"], first_index=2)).missing


def test_damaged_log_is_copied_aside_before_truncation() -> None:
    """Truncating a damaged log keeps its unreadable content under another name."""
    disk = written([b"one", b"two", b"three"])
    broken = bytearray(disk.read(NAME))
    broken[-20 - len(b"three") - OVERHEAD + 18] ^= 1
    disk.replace(NAME, bytes(broken))
    wal = Wal(disk, NAME)
    found = wal.recover()
    assert found.damage is not None
    with pytest.raises(AssertionError):
        wal.append(wal.next_index, b"blind")
    wal.truncate_from(found.damage.first_index_lost)
    assert disk.read(f"{NAME}.damaged") == bytes(broken)
    wal.append(wal.next_index, b"healed")
    assert recovered(disk).records[-1] == b"healed"


@final
class FullDisk:
    """A disk that refuses an append after having written a part of it, once."""

    def __init__(self, inner: MemoryDisk) -> None:
        self.inner = inner
        self.full = False

    def append(self, name: str, data: bytes) -> None:
        if self.full:
            self.inner.append(name, data[: len(data) // 2])
            raise DiskError("no space left on the disk")
        self.inner.append(name, data)

    def read(self, name: str) -> bytes:
        return self.inner.read(name)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        return self.inner.read_part(name, at, size)

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        self.inner.overwrite(name, at, data)

    def sync_now(self) -> None:
        self.inner.sync_now()

    def truncate(self, name: str, size: int) -> None:
        self.inner.truncate(name, size)

    def replace(self, name: str, data: bytes) -> None:
        self.inner.replace(name, data)

    def link(self, name: str, other: str) -> None:
        self.inner.link(name, other)

    def remove(self, name: str) -> None:
        self.inner.remove(name)

    def list(self, prefix: str) -> list[str]:
        return self.inner.list(prefix)


def test_failed_append_leaves_no_partial_record() -> None:
    """A record that the disk refused is not in the log, and the next one takes its place."""
    disk = FullDisk(written([b"one"]))
    wal = Wal(disk, NAME)
    wal.recover()
    disk.full = True
    with pytest.raises(DiskError):
        wal.append(2, b"refused")
    disk.full = False
    wal.append(2, b"two")
    assert recovered(disk) == Recovery(1, b"", [b"one", b"two"], None, 0, missing=False)


class TextCodec:
    """A codec whose entries are strings."""

    def encode(self, entry: str) -> bytes:
        return entry.encode()

    def decode(self, data: bytes) -> str:
        if data.startswith(b"?"):
            raise CorruptData("not a word")
        return data.decode()


@given(st.lists(st.text("abc"), max_size=6), st.integers(0, 6))
def test_durable_log_entries_survive_a_restart(words: list[str], compact_after: int) -> None:
    """Entries that were proposed before a restart are found after the snapshot, with their indexes."""
    disk = MemoryDisk()
    log, entries = DurableLog.open(disk, NAME, TextCodec())
    assert entries == []
    for number, word in enumerate(words, 1):
        assert log.propose(word) == number
        if number == compact_after:
            log.compact(b"state")
    assert log.take_committed() == list(enumerate(words, 1))
    assert log.take_committed() == []
    log, entries = DurableLog.open(disk, NAME, TextCodec())
    first = compact_after if 0 < compact_after <= len(words) else 0
    assert entries == list(enumerate(words, 1))[first:]
    assert log.snapshot == (b"state" if first else b"")
    assert log.last_index == len(words)


def test_durable_log_with_lost_entries_refuses_proposals() -> None:
    """A log that has lost entries, by damage or by an unknown format, takes no new ones."""
    for disk in (written([b"one", b"?", b"three"]), written([b"one", b"two", b"three"])):
        if b"?" not in disk.read(NAME):
            data = bytearray(disk.read(NAME))
            data[-len(b"three") - OVERHEAD - 2] ^= 1
            disk.replace(NAME, bytes(data))
        log, entries = DurableLog.open(disk, NAME, TextCodec())
        assert entries == [(1, "one")]
        assert log.damage is not None
        assert "lost from index 2" in str(log.damage)
        assert not log.leads()
        assert log.propose("blind") == 0


@given(st.lists(st.lists(st.binary(max_size=20), max_size=4), max_size=6))
def test_buffered_records_are_written_in_order_on_flush(turns: list[list[bytes]]) -> None:
    """The records that are buffered in a turn are on disk after ``flush``, and not before."""
    disk = MemoryDisk()
    wal = Wal(disk, NAME)
    wal.recover()
    wal.replace_with_checkpoint(1, b"", [])
    kept: list[bytes] = []
    for turn in turns:
        for data in turn:
            wal.buffer_record(wal.next_index, data)
        assert Wal(disk, NAME).recover().records == kept
        wal.flush()
        kept += turn
        assert Wal(disk, NAME).recover().records == kept


def test_unreadable_damaged_log_is_set_aside_untruncated() -> None:
    """If a damaged log can no longer be read, the file itself is set aside at its full length."""
    disk = written([b"%d" % number * 50 for number in range(1, 6)])
    before = disk.read(NAME)
    disk.overwrite(NAME, before.index(b"3333"), b"!")
    failing = FailingDisk(disk)
    wal = Wal(failing, NAME)
    wal.recover()
    failing.unreadable = NAME
    wal.truncate_from(wal.next_index)
    assert len(disk.read(f"{NAME}.damaged")) == len(before)
    assert recovered(disk).records == [b"1" * 50, b"2" * 50]
