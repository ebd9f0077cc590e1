"""What a server must not forget, and how it finds out that it was lost."""

from __future__ import annotations

from random import Random
from typing import Final

import pytest

from refjs.raft.durable_state import NOBODY, UNTIL_CAUGHT_UP, DiskStore, HardState, Recovered
from refjs.raft.messages import Entry, EntryKind, Members, Snapshot
from refjs.storage.disk import DiskError
from refjs.storage.memory import MemoryDisk
from refjs.types.units import ServerId

A: Final = ServerId("a")
LOG: Final = "group/log"
HARD_STATES: Final = ("group/ballot.a", "group/ballot.b")


def entries(*indexes: int) -> list[Entry]:
    return [Entry(index, 2, EntryKind.NORMAL, b"entry %d" % index) for index in indexes]


def kept() -> MemoryDisk:
    """Return a disk on which a server kept a vote in term 2 and three entries."""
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


def test_what_was_kept_is_recovered() -> None:
    """Term, vote and entries are there after a restart."""
    assert found(kept()) == Recovered(HardState(2, A), None, entries(1, 2, 3), fresh=False)


def test_a_store_that_kept_nothing_is_fresh() -> None:
    """A server that never promised anything is told from one that has lost something, also amid its creation."""
    disk = MemoryDisk()
    assert found(disk) == Recovered()
    DiskStore(disk, "group").create()
    assert found(disk) == Recovered()
    disk.remove(LOG)
    assert found(disk) == Recovered()


def test_entries_are_replaced_from_an_index_on() -> None:
    """A truncated log goes on with other entries."""
    disk = kept()
    store = DiskStore(disk, "group")
    store.recover()
    store.truncate_from(2)
    store.append(Entry(2, 3, EntryKind.NOOP, b""))
    store.flush()
    assert found(disk).entries == [*entries(1), Entry(2, 3, EntryKind.NOOP, b"")]


def test_a_snapshot_takes_the_place_of_the_entries_before_it() -> None:
    """After a snapshot there are it and the entries handed over with it."""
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
    """A flipped bit in one copy, or its loss, is outvoted by the other."""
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
    """Of two copies, one of which a crash left behind, the later term counts, and in a term the vote once given."""
    for older, newer in (
        (HardState(2, A), HardState(3)),
        (HardState(3), HardState(3, A)),
        (HardState(3, fence=3), HardState(3)),
    ):
        assert found(torn(older, newer)).hard_state == found(torn(newer, older)).hard_state == newer


@pytest.mark.req("CLU-REC-001")
def test_one_copy_is_enough_to_keep_who_is_refilled_from_voting() -> None:
    """A server that has lost its log has no vote, though a crash kept that in one copy only."""
    lost, before = HardState(3, fence=UNTIL_CAUGHT_UP), HardState(3)
    assert found(torn(before, lost)).hard_state == found(torn(lost, before)).hard_state == lost


def test_a_store_remembers_that_it_is_as_young_as_its_group() -> None:
    """As long as there are no entries, whatever was voted; a fence, damage or a missing log end it for good."""
    disk = MemoryDisk()
    store = DiskStore(disk, "group")
    store.recover()
    store.create(is_new_group=True)
    assert found(disk) == Recovered(is_new_group=True)
    for term in range(1, 500):  # the files begin anew now and then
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


def test_votes_take_little_room_and_the_last_whole_one_counts() -> None:
    """Votes follow each other in their files; one that a crash has torn was told to nobody."""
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
    """When both copies of the vote are damaged the store says so, whether or not there are entries."""
    for disk in (kept(), MemoryDisk()):
        DiskStore(disk, "group").save_hard_state(HardState(2, A))
        for name in HARD_STATES:
            flip(disk, name, 6)
        assert found(disk).hard_state_lost
        assert found(disk).hard_state.vote == NOBODY
        assert not found(disk).fresh


def test_a_hole_in_the_log_is_reported() -> None:
    """A record that does not check is damage, from which on nothing is recovered."""
    disk = kept()
    flip(disk, LOG, len(disk.read(LOG)) // 2 + 10)
    assert "lost from index 2" in found(disk).damage
    assert found(disk).entries == entries(1)


def test_a_missing_log_is_reported() -> None:
    """A server with a vote and no log file has lost its log."""
    disk = kept()
    disk.remove(LOG)
    assert "missing" in found(disk).damage


def test_a_torn_tail_is_no_damage() -> None:
    """The last record, cut by a crash, was never acknowledged and is simply gone."""
    disk = kept()
    disk.truncate(LOG, len(disk.read(LOG)) - 3)
    assert found(disk) == Recovered(HardState(2, A), None, entries(1, 2), fresh=False)


def test_a_saved_snapshot_is_read_from_the_disk() -> None:
    """Its data take no memory; they are whole again where little is damaged, and refused where much is."""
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
    """Each copy alone looks as if a crash had torn it, and the server would vote once more in its term."""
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
