"""Durable Raft state, and how a server detects that it was lost."""

from random import Random
from typing import Final

import pytest

from refjs.core.raft.durable_state import NOBODY, UNTIL_CAUGHT_UP, DiskStore, HardState, Recovered, _encode_hard_state
from refjs.core.raft.messages import Entry, EntryKind, Members, Snapshot
from refjs.core.storage.disk import DiskError
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import ServerId

A: Final = ServerId("a")
LOG: Final = "group/log"
HARD_STATES: Final = ("group/ballot.a", "group/ballot.b")


def entries(*indexes: int) -> list[Entry]:
    return [Entry(index, 2, EntryKind.NORMAL, b"entry %d" % index) for index in indexes]


def kept() -> MemoryDisk:
    """Return a disk on which a server has stored a vote in term 2 and three entries."""
    disk = MemoryDisk()
    store = DiskStore(disk, "group")
    store.recover()
    store.create()
    store.save_hard_state(HardState(2, A))
    for entry in entries(1, 2, 3):
        store.append(entry)
    store.flush()
    return disk


def found(disk: MemoryDisk) -> Recovered:
    return DiskStore(disk, "group").recover()


def flip(disk: MemoryDisk, name: str, at: int) -> None:
    data = bytearray(disk.read(name))
    data[at] ^= 1
    disk.replace(name, bytes(data))


def test_term_vote_and_entries_are_recovered() -> None:
    """The term, the vote and the entries survive a restart."""
    assert found(kept()) == Recovered(HardState(2, A), None, entries(1, 2, 3), fresh=False)


def test_empty_store_is_recovered_as_fresh() -> None:
    """A server that never promised anything is not mistaken for one that lost data, even if creation was cut short."""
    disk = MemoryDisk()
    assert found(disk) == Recovered()
    DiskStore(disk, "group").create()
    assert found(disk) == Recovered()
    disk.remove(LOG)
    assert found(disk) == Recovered()


def test_truncated_entries_are_replaced_by_new_ones() -> None:
    """A truncated log continues with the new entries."""
    disk = kept()
    store = DiskStore(disk, "group")
    store.recover()
    store.truncate_from(2)
    store.append(Entry(2, 3, EntryKind.NOOP, b""))
    store.flush()
    assert found(disk).entries == [*entries(1), Entry(2, 3, EntryKind.NOOP, b"")]


def test_a_snapshot_takes_the_place_of_the_entries_before_it() -> None:
    """After a snapshot is saved, the store holds only the snapshot and the entries that follow it."""
    disk = kept()
    store = DiskStore(disk, "group")
    store.recover()
    snapshot = Snapshot(2, 2, Members((A,)), b"state")
    store.save_snapshot(snapshot, entries(3))
    size = len(disk.read(LOG))
    store.append(entries(4)[0])
    store.flush()
    assert found(disk) == Recovered(HardState(2, A), snapshot, entries(3, 4), fresh=False)
    assert store.entries_size == 2 * (len(disk.read(LOG)) - size)


@pytest.mark.parametrize("name", HARD_STATES)
def test_one_copy_of_the_vote_is_enough(name: str) -> None:
    """If one copy has a flipped bit or is lost, the other copy is used."""
    disk = kept()
    flip(disk, name, 6)
    assert found(disk).hard_state == HardState(2, A)
    disk.remove(name)
    assert (found(disk).hard_state, found(disk).hard_state_lost) == (HardState(2, A), False)


def torn(*hard_states: HardState) -> MemoryDisk:
    """Return a disk whose copies of the vote differ."""
    disk = MemoryDisk()
    for name, hard_state in zip(HARD_STATES, hard_states, strict=True):
        copy = MemoryDisk()
        DiskStore(copy, "group").save_hard_state(hard_state)
        disk.replace(name, copy.read(name))
    return disk


def test_the_newer_copy_of_the_vote_counts() -> None:
    """If a crash leaves the copies different, the later term wins, and within a term a cast vote wins."""
    for older, newer in (
        (HardState(2, A), HardState(3)),
        (HardState(3), HardState(3, A)),
        (HardState(3, fence=3), HardState(3)),
    ):
        assert found(torn(older, newer)).hard_state == found(torn(newer, older)).hard_state == newer


@pytest.mark.req("CLU-REC-001")
def test_fence_in_one_hard_state_copy_is_enough() -> None:
    """A server that has lost its log cannot vote, even if a crash left that recorded in only one copy."""
    lost, before = HardState(3, fence=UNTIL_CAUGHT_UP), HardState(3)
    assert found(torn(before, lost)).hard_state == found(torn(lost, before)).hard_state == lost


def test_new_group_flag_persists_until_entries_or_damage() -> None:
    """Votes do not clear the flag. Entries, a fence, corruption or a missing log clear it permanently."""
    disk = MemoryDisk()
    store = DiskStore(disk, "group")
    store.recover()
    store.create(is_new_group=True)
    assert found(disk) == Recovered(is_new_group=True)
    for term in range(1, 500):  # the files are rewritten from time to time
        store.save_hard_state(HardState(term, A))
    assert found(disk) == Recovered(HardState(499, A), fresh=False, is_new_group=True)

    missing, fenced, filled = disk.fork(), disk.fork(), disk.fork()
    missing.remove(LOG)
    assert not found(missing).is_new_group
    for other, hard_state in ((fenced, HardState(500, fence=500)), (filled, HardState(500))):
        store = DiskStore(other, "group")
        store.recover()
        if other is filled:
            store.append(entries(1)[0])
            store.flush()
            assert not found(other).is_new_group
        store.save_hard_state(hard_state)
        store.truncate_from(1)
        assert found(other) == Recovered(hard_state, fresh=False)


def test_vote_files_stay_small_and_the_last_intact_record_wins() -> None:
    """Votes are appended to their files. A vote that a crash has torn was never sent to another server."""
    disk = MemoryDisk()
    store = DiskStore(disk, "group")
    store.recover()
    store.create()
    for term in range(1, 1_000):
        store.save_hard_state(HardState(term, A))
    for name in HARD_STATES:
        assert len(disk.read(name)) <= 4096
        flip(disk, name, 6)
    assert found(disk).hard_state == HardState(999, A)
    for name in HARD_STATES:
        disk.truncate(name, len(disk.read(name)) - 1)
    assert found(disk).hard_state == HardState(998, A)


def test_a_vote_that_cannot_be_read_is_reported() -> None:
    """If both copies of the vote are corrupt, the store reports it, whether or not there are entries."""
    for disk in (kept(), MemoryDisk()):
        DiskStore(disk, "group").save_hard_state(HardState(2, A))
        for name in HARD_STATES:
            flip(disk, name, 6)
        assert found(disk).hard_state_lost
        assert found(disk).hard_state.vote == NOBODY
        assert not found(disk).fresh


def test_a_hole_in_the_log_is_reported() -> None:
    """A record with a bad checksum is reported as damage, and nothing from it onwards is recovered."""
    disk = kept()
    flip(disk, LOG, len(disk.read(LOG)) // 2 + 10)
    assert "lost from index 2" in found(disk).damage
    assert found(disk).entries == entries(1)


def test_a_missing_log_is_reported() -> None:
    """A server with a vote and no log file has lost its log."""
    disk = kept()
    disk.remove(LOG)
    assert "missing" in found(disk).damage


def test_torn_tail_is_dropped_without_reporting_damage() -> None:
    """A last record that a crash cut short was never acknowledged, and is dropped."""
    disk = kept()
    disk.truncate(LOG, len(disk.read(LOG)) - 3)
    assert found(disk) == Recovered(HardState(2, A), None, entries(1, 2), fresh=False)


def test_saved_snapshot_is_read_back_and_small_damage_is_repaired() -> None:
    """A saved snapshot's data takes no memory. Small damage is repaired, and large damage raises an error."""
    disk = MemoryDisk()
    store = DiskStore(disk, "group")
    store.recover()
    snapshot = Snapshot(7, 2, Members((A,)), Random(1).randbytes(50_000))
    store.save_snapshot(snapshot, [])
    light = store.kept(snapshot)
    assert light == Snapshot(7, 2, Members((A,)), b"")
    assert store.whole(light) == snapshot
    size = len(disk.read("group/log"))
    disk.overwrite("group/log", size // 2, b"?" * 4096)
    assert store.whole(light) == snapshot
    disk.overwrite("group/log", size // 2, b"?" * 20_000)
    with pytest.raises(DiskError, match="group/log: the preface does not check"):
        store.whole(light)


@pytest.mark.parametrize("seed", range(20))
def test_a_vote_outlives_flipped_bits_in_both_of_its_copies(seed: int) -> None:
    """Each copy alone looks torn by a crash, which would let the server vote twice in its term."""
    disk, rng = kept(), Random(seed)
    store = DiskStore(disk, "group")
    store.recover()
    store.save_hard_state(HardState(3))
    before = len(disk.read(HARD_STATES[0]))
    store.save_hard_state(HardState(3, A))
    positions = rng.sample(range(before, len(disk.read(HARD_STATES[0]))), 2 + seed % 5)
    for number, at in enumerate(positions):
        flip(disk, HARD_STATES[number % 2], at)

    assert found(disk).hard_state == HardState(3, A)


def test_only_record_of_a_vote_is_reconstructed_from_two_damaged_copies() -> None:
    """Each file has one record after it was replaced. Found by ``corruption`` with seed 7012016."""
    disk = kept()
    for at, name in enumerate(HARD_STATES):
        disk.replace(name, _encode_hard_state(HardState(2, A)))
        flip(disk, name, at)

    assert (found(disk).hard_state, found(disk).hard_state_lost) == (HardState(2, A), False)


def test_vote_is_lost_if_only_an_earlier_record_can_be_reconstructed() -> None:
    """The earlier record would let the server vote twice in a term."""
    disk = kept()
    for at, name in enumerate(HARD_STATES):
        flip(disk, name, at)
        flip(disk, name, -1)

    assert found(disk).hard_state_lost
