"""The migration of each earlier store format survives a kill or a power failure after any write."""

from pathlib import Path
from typing import Any, Final, cast

import pytest

from refjs.core.cluster.groups.group_bodies import open_raft_log_file
from refjs.core.cluster.groups.logs import META
from refjs.core.engine.options import BrokerOptions
from refjs.core.raft.durable_state import DiskStore, Recovered
from refjs.core.replica.store_opening import open_store
from refjs.core.storage.cipher import Keyring, WrongKey
from refjs.core.storage.disk import Disk
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.store_format import CONVERTING, FORMAT, FROM_FORMAT_5, MARKERS
from refjs.core.types.units import SECOND
from refjs.testing.virtual import EPOCH, VirtualServer
from sim.checkers.online.replica_audit import copy_to_memory_disk
from tests.release.stores.samples import keys_of, unpacked
from tests.release.stores.stored_samples import LATER, SAMPLES
from tests.support.cluster_net import ClusterNet
from tests.support.crash_images import CrashImages, Files, bodies_in, recovered_replica

QUICK: Final = ("version_1-alone-encrypted", "version_1-cluster")
MARKER: Final = f"{MARKERS}log~{FORMAT}"
EARLY_MARKERS: Final = (FROM_FORMAT_5, CONVERTING)
"""These files precede the marker, and older versions ignore them."""


def samples(kind: str) -> list[Any]:
    """Return the samples of earlier formats as test parameters. Most of them are too slow for CI."""
    homes = {f"{home.parent.name}-{home.name}": home for home in SAMPLES if home.parent.name != f"version_{FORMAT}"}
    return [
        pytest.param(home, id=name, marks=pytest.mark.long if name in QUICK else pytest.mark.slow)
        for name, home in homes.items()
        if home.name.startswith(kind)
    ]


def contents(disk: Disk, keys: Keyring) -> dict[str, object]:
    """Start a standalone server, and return the messages and the consumers of each stream."""
    jetstream = VirtualServer(BrokerOptions(server_name="n1"), now=EPOCH + LATER, disk=disk, keys=keys).broker.jetstream
    assert jetstream is not None
    hosts = [host for streams in jetstream.streams.values() for host in streams.hosts.values()]
    return {host.name: (bodies_in(host.replica), sorted(host.replica.consumers)) for host in hosts}


@pytest.mark.parametrize("home", samples("alone"))
def test_a_standalone_migration_can_be_interrupted_anywhere(home: Path) -> None:
    """Every interrupted migration is completed by the next start, and leaves no file in the store's root."""
    keys, old = keys_of(home.name), unpacked(home / "n1.zip")
    before, disk = {name: old.read(name) for name in old.list("")}, CrashImages(old)
    expected = contents(cast("Disk", disk), keys)
    assert len(expected) >= 4
    states = [files for _, files in disk.distinct()]
    if int(home.parent.name.removeprefix("version_")) < 5:
        assert len(states) > 10
    elif home.parent.name == "version_5":  # Each stream gets a checkpoint, which ends the rules of 0.3.0.
        assert len(states) > len(expected)
    else:  # These stores need only the new marker.
        assert sorted(states, key=len) == [before, before | {MARKER: disk.read(MARKER)}]
    for files in states:
        restarted = copy_to_memory_disk(files)
        assert contents(restarted, keys) == expected
        assert [name for name in restarted.list("") if "/" not in name] == []
        is_unchanged = {name: data for name, data in files.items() if name not in EARLY_MARKERS} == before
        assert MARKER in files or is_unchanged or not any(name.startswith("meta.d/") for name in files)


def converted(files: Files) -> Files:
    """Return a cluster member's files after the conversion with which each start begins."""
    disk = copy_to_memory_disk(files)
    open_store(HeadroomDisk(disk), has_raft_logs=True)
    return {name: disk.read(name) for name in disk.list("")}


def metadata(files: Files, keys: Keyring) -> Recovered:
    """Return what a server recovers of the metadata group."""
    disk = copy_to_memory_disk(converted(files))
    return DiskStore(disk, META, open_raft_log_file(disk, META, keys).open_with_current_key()).recover()


@pytest.mark.parametrize("home", samples("cluster"))
def test_a_clustered_migration_can_be_interrupted_anywhere(home: Path) -> None:
    """After any write of the migration or the first compaction, each replica is complete without other servers."""
    keys, old = keys_of(home.name), unpacked(home / "n1.zip")
    before, disk = {name: old.read(name) for name in old.list("")}, CrashImages(old)
    net = ClusterNet(keys=keys, compact_entries=1)
    net.run(LATER)
    for name in net.names:
        net.kill(name)
        net.disks[name] = unpacked(home / f"{name}.zip")
    net.disks["n1"] = cast("MemoryDisk", disk)
    for name in net.names:
        net.start(name)
    groups = sorted({name.rpartition("/")[0] for name in before if "/ballot" in name} - {META})
    for group in (META, *groups):
        net.elect(group)
    net.run(2 * SECOND)

    for group in groups:
        expected = recovered_replica(converted(before), group, keys)
        assert all(disk.read(name)[4] == 3 for name in disk.list(f"{group}/log"))
        for _, files in disk.distinct(f"{group}/"):
            replica = recovered_replica(converted(files), group, keys)
            assert (bodies_in(replica), set(replica.consumers)) == (bodies_in(expected), set(expected.consumers))
    former = metadata(before, keys)
    for _, files in disk.distinct(f"{META}/"):
        found = metadata(files, keys)
        assert (found.damage, found.hard_state_lost) == ("", False)
        is_compacted = found.snapshot is not None and found.snapshot.index >= former.entries[-1].index
        assert is_compacted or found.entries[: len(former.entries)] == former.entries
    for _, files in disk.distinct():
        assert MARKER in files or {name: data for name, data in files.items() if name not in EARLY_MARKERS} == before


def test_a_store_of_a_later_format_is_refused_unchanged() -> None:
    """Neither a standalone server nor a cluster member starts on it."""
    disk = MemoryDisk()
    disk.append(f"{MARKERS}log~{FORMAT + 1}", b"later")
    with pytest.raises(WrongKey, match="later version"):
        VirtualServer(disk=disk)
    net = ClusterNet()
    net.kill("n1")
    net.disks["n1"] = disk
    with pytest.raises(WrongKey, match="later version"):
        net.start("n1")
    assert len(disk.list("")) == 1
