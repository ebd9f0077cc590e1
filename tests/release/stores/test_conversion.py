"""The files of store formats 1 to 4 are converted once, whatever goes wrong with the disk meanwhile."""

import subprocess
import sys
from pathlib import Path
from random import Random
from struct import Struct
from typing import Final, cast
from zlib import crc32

import pytest

from refjs.core.migration.salting import salt_records
from refjs.core.replica.store_opening import open_store
from refjs.core.storage.disk import Disk, DiskFull
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.records import UNSALTED, encode_record, parse_record, salt_at_offset
from refjs.core.storage.store_format import CONVERTING, FORMAT, MARKERS
from refjs.core.types.rng import Rng
from refjs.testing.virtual import EPOCH
from sim.checkers.online.replica_audit import copy_to_memory_disk
from sim.world.disk import SimDisk
from sim.world.world import World
from tests.release.stores.samples import api, lone, told, unpacked
from tests.release.stores.stored_samples import LATER, SAMPLES
from tests.support.crash_images import CrashImages, Files
from tests.support.failing_disk import FailingDisk

HOME: Final = Path(__file__).parent
UNSALTED_SAMPLES: Final = [
    pytest.param(
        home, id=f"{home.parent.name}-{home.name}", marks=pytest.mark.long if version == 1 else pytest.mark.slow
    )
    for home in SAMPLES
    if (version := int(home.parent.name.removeprefix("version_"))) < 5
]


def convert(disk: Disk) -> Files:
    """Convert a store, and return its files. A marker's name is all that counts."""
    open_store(HeadroomDisk(disk), has_raft_logs=bool(disk.list("_meta_/")))
    return {name: b"" if name.startswith(MARKERS) else disk.read(name) for name in disk.list("")}


@pytest.mark.parametrize("home", UNSALTED_SAMPLES)
def test_an_interrupted_conversion_ends_with_the_same_files(home: Path) -> None:
    """The next start finishes it after a kill, any kind of power failure or a full disk at each write."""
    old = unpacked(home / "n1.zip")
    images = CrashImages(old)
    expected = convert(cast("Disk", images))
    assert CONVERTING not in expected
    stopped = [copy_to_memory_disk(files) for _, files in images.distinct()]
    counted = FailingDisk(old.fork())
    convert(counted)
    for writes in range(-1 - counted.left):
        stopped.append(old.fork())
        with pytest.raises(DiskFull):
            convert(FailingDisk(stopped[-1], DiskFull("no space left on device"), writes))
    assert len(stopped) > 10
    for disk in stopped:
        assert convert(disk) == expected


@pytest.mark.parametrize("seed", range(40))
def test_salting_keeps_each_record_intact_or_damaged(seed: int) -> None:
    """A record inside a message is left alone, and a torn end stays torn."""
    rng, salt = Random(seed), 77
    bodies = [rng.choice([rng.randbytes(30), b"<" + encode_record(5, b"inner") + b">"]) for _ in range(6)]
    records = [encode_record(number, body) for number, body in enumerate(bodies)]
    old = bytearray(b"".join(records))
    old[rng.randrange(len(old) // 2)] ^= 1 << rng.randrange(8)
    del old[len(old) - rng.randrange(20) :]
    new, at = salt_records(bytes(old), salt), 0
    for number, body in enumerate(bodies):
        before, after = parse_record(bytes(old), at, len(old), UNSALTED), parse_record(new, at, len(new), salt)
        assert (after.size, after.problem) == (before.size, before.problem)
        if before.size >= 0 and not before.problem:
            assert new[at:].startswith(encode_record(number, body, salt_at_offset(salt, at)))
        at += len(records[number])
    assert salt_records(new, salt) == new


def test_old_segments_are_converted_in_a_store_with_a_later_marker() -> None:
    """Versions 0.3.0 to 0.5.0 have marked such a store without rewriting its segments."""
    disk = unpacked(HOME / "version_1/alone/n1.zip")
    expected = {name: data for name, data in convert(disk.fork()).items() if not name.startswith(MARKERS)}
    disk.append(f"{MARKERS}log~10", b"marker")
    assert convert(disk) == expected | {f"{MARKERS}log~10": b"", f"{MARKERS}log~{FORMAT}": b""}


def test_an_unsalted_raft_log_that_became_a_segment_is_left_alone() -> None:
    """Up to 0.5.0, a damaged log kept its format. The usage counts of such a segment say that it has no salt."""
    head, disk = Struct("<4sIQQI").pack(b"rjwl", 2, 1, 0, 0), MemoryDisk()
    data = head + crc32(head).to_bytes(4, "little") + encode_record(1, b"one") + encode_record(2, b"two")
    disk.append("_meta_/ballot.a", b"")
    disk.append("$G/S-1/shelf/00000001.seg", data)
    assert convert(disk)["$G/S-1/shelf/00000001.seg"] == data


@pytest.mark.long
def test_a_bad_sector_in_an_old_segment_costs_no_other_message() -> None:
    """The stream is served without the conversion, which a start after the disk's recovery finishes."""
    old, disk = unpacked(HOME / "version_1/alone/n1.zip"), SimDisk(World(1), Rng(1))
    expected = told(lone(old.fork(), "alone", EPOCH + LATER))
    for name in old.list(""):
        disk.append(name, old.read(name))
    (segment,) = [name for name in old.list("streams/$G/ORDERS") if name.endswith("1.seg")]
    at = old.read(segment).index(b"order 19 ")
    disk.bad_range = segment, at, at + 1

    ask = lone(cast("MemoryDisk", disk), "alone", EPOCH + LATER)
    for message in expected["ORDERS"][1]:
        if message["seq"] != 20:
            assert api(ask, "STREAM.MSG.GET.ORDERS", {"seq": message["seq"]})["message"] == message
    assert disk.list(CONVERTING)

    disk.bad_range = "", 0, 0
    assert told(lone(cast("MemoryDisk", disk), "alone", EPOCH + LATER)) == expected
    assert not disk.list(CONVERTING)


@pytest.mark.parametrize("fault", ["hidden", "broken"])
def test_files_that_cannot_be_read_at_the_start_are_converted_when_they_can(fault: str) -> None:
    """A stream that is opened again must not take its old files for damaged ones."""
    old = unpacked(HOME / "version_1/cluster-encrypted/n1.zip")
    expected, failing = convert(old.fork()), FailingDisk(old)
    setattr(failing, fault, "$G/SUMS")
    disk = HeadroomDisk(failing)
    open_store(disk, has_raft_logs=True)
    setattr(failing, fault, "")
    names = old.list("$G/SUMS")
    assert any(old.read(name) != expected[name] for name in names)
    assert all(disk.disk_for_writes.read(name) == expected[name] for name in names)
    assert old.list(CONVERTING)
    assert convert(old) == expected


@pytest.mark.req("STR-MDEL-001")
def test_a_secure_delete_after_the_conversion_leaves_no_copy() -> None:
    """The old format does not say where the copies are. The other messages survive the search for them."""
    disk = unpacked(HOME / "version_1/alone/n1.zip")
    ask = lone(disk, "alone", EPOCH + LATER)
    others = [each for each in told(ask)["ORDERS"][1] if each["seq"] != 20]
    assert api(ask, "STREAM.MSG.DELETE.ORDERS", {"seq": 20})["success"]
    files = b"".join(disk.read(name) for name in disk.list(""))
    assert [text for text in (b"order 19 ", b"order-19", b"order 18 ") if text in files] == [b"order 18 "]
    assert told(lone(disk, "alone", EPOCH + LATER))["ORDERS"][1] == others


@pytest.mark.long
def test_a_store_of_the_current_format_does_not_load_the_migration() -> None:
    """Neither a new store nor a used one pays for the earlier formats."""
    program = """
import sys
from tests.release.stores.samples import MemoryDisk, lone
from tests.release.stores.stored_samples import VERSIONS, reopened
lone(MemoryDisk(), "alone")
for home in VERSIONS[-1].iterdir():
    reopened(home)
assert "refjs.core.migration" not in sys.modules
reopened(VERSIONS[0] / "alone")
assert "refjs.core.migration" in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True, cwd=HOME.parents[2])
