"""Log compaction: the data written for snapshots stays proportional to what clients publish."""

from itertools import pairwise
from typing import Final

import pytest

from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.replica.replica import Replica
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream import paging
from refjs.core.stream.entries import DeleteMessage, Publish
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

KIB: Final = 1 << 10
MIB: Final = 1 << 20


def publish(net: ClusterNet, client: Client, count: int, size: int) -> None:
    """Publish many messages, a few at a time."""
    for _ in range(count // 50):
        for _ in range(50):
            client.pub("s", bytes(size))
        net.run(20 * MILLISECOND)


def snapshots(net: ClusterNet, name: str) -> int:
    """Return the index of a server's latest snapshot of the stream's group, or 0."""
    snapshot = net.find_raft_groups("/S-")[name].raft.state.snapshot
    return 0 if snapshot is None else snapshot.index


@pytest.mark.req("CLU-REC-001")
def test_snapshots_get_rarer_as_the_stream_grows() -> None:
    """The gap between snapshots grows with the stream, and the members take their snapshots at different times."""
    net = cluster(compact_entries=100)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    made: dict[str, list[int]] = {name: [] for name in net.names}
    for _ in range(80):
        publish(net, client, 50, 100)
        for name, indexes in made.items():
            if snapshots(net, name) not in (0, *indexes[-1:]):
                indexes.append(snapshots(net, name))
    assert all(3 <= len(indexes) <= 12 for indexes in made.values()), made
    assert len({indexes[-1] for indexes in made.values()}) == 3
    for indexes in made.values():
        gaps = [later - earlier for earlier, later in pairwise(indexes)]
        assert gaps == sorted(gaps)


@pytest.mark.req("CLU-REC-001")
@pytest.mark.long
def test_small_stream_with_a_large_checkpoint_writes_few_snapshots() -> None:
    """The snapshots of a stream with many consumers and one message take less space than its log entries."""
    net = cluster(size=1, compact_entries=50)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "max_msgs": 1})
    for name in [f"C{number}" for number in range(100)]:
        client.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": {"durable_name": name}})
    made = {snapshots(net, "n1")}
    for _ in range(20):
        publish(net, client, 50, KIB // 2)
        made.add(snapshots(net, "n1"))
    size = net.find_raft_groups("/S-")["n1"].stream_body_store.checkpoint_size
    assert size > 32 * KIB
    assert 0 < (len(made) - 1) * size < 20 * 50 * KIB // 2


@pytest.mark.req("CLU-REC-001")
@pytest.mark.long
def test_a_log_of_large_messages_stays_short() -> None:
    """A stream that retains little has no large log, even if it gets only a few large messages."""
    net = cluster(size=1)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "max_msgs": 3})
    publish(net, client, 150, 900 * KIB)
    (log,) = [name for name in net.disks["n1"].list("") if "/S-" in name and name.endswith("/log")]
    assert len(net.disks["n1"].read(log)) < 80 * MIB
    assert client.api("STREAM.INFO.S")["state"]["last_seq"] == 150


_MANY: Final = 12_000


def _filled(bodies: GroupBodies, first: bytes = b"x") -> Replica:
    """Return a stream with nine of every ten messages in its first segment deleted, but not ``first``."""
    replica = Replica(StreamConfig(name="S", subjects=["s"], storage=StorageKind.FILE), 0, DEFAULT, bodies)
    for number in range(_MANY):
        replica.apply(Publish(b"s", 0, b"x" * 64 if number else first, 1))
        paging.make_room(replica.stream.store)
    bodies.save_index_snapshot(replica)
    for seq in range(1, _MANY):
        if seq % 10 != 1:
            replica.apply(DeleteMessage(seq, 2))
    return replica


def test_snapshot_is_prepared_incrementally() -> None:
    """Little work is left for the log rotation, and the stream is intact after each step."""
    disk = MemoryDisk()
    bodies = GroupBodies(disk, "g/shelf", None)
    replica = _filled(bodies)
    whole = replica.snapshot()
    parts = 1
    while bodies.prepare_snapshot_step(replica):
        parts += 1
        assert replica.snapshot() == whole
    assert parts > 3
    state = bodies.save_index_snapshot(replica)
    bodies.delete_unused_files()
    assert GroupBodies(disk, "g/shelf", None).restore(state, DEFAULT).snapshot() == whole


def test_snapshot_preparation_ends_under_sustained_publishing() -> None:
    """The log is rotated even if messages arrive faster than the snapshot is prepared."""
    bodies = GroupBodies(MemoryDisk(), "g/shelf", None)
    replica = _filled(bodies)
    parts = 0
    while bodies.prepare_snapshot_step(replica):
        parts += 1
        for _ in range(1100):
            replica.apply(Publish(b"s", 0, b"x", 3))
    assert parts < 100
    whole = replica.snapshot()
    assert bodies.restore(bodies.save_index_snapshot(replica), DEFAULT).snapshot() == whole


def test_secure_delete_erases_both_copies_of_a_relocated_message() -> None:
    """No copy of the message remains in the segment that was being emptied."""
    disk = MemoryDisk()
    bodies = GroupBodies(disk, "g/shelf", None)
    replica = _filled(bodies, first=b"secret")
    store = replica.stream.store
    position = store.get_existing_message(1).location
    while store.get_existing_message(1).location == position:
        assert bodies.prepare_snapshot_step(replica)
    replica.apply(DeleteMessage(1, 2, erases=True))
    bodies.mark_for_erasure(replica.erased)
    finish(bodies.move_messages_before_erase(store))
    bodies.save_index_snapshot(replica)
    finish(bodies.finish_secure_erase(store))
    assert not [name for name in disk.list("") if b"secret" in disk.read(name)]


@pytest.mark.req("STR-CRT-003")
@pytest.mark.parametrize("storage", ["file", "memory"])
def test_leader_restarted_from_a_snapshot_does_not_reannounce_creation(storage: str) -> None:
    """A server that restarts from a snapshot and then leads neither answers nor announces an earlier creation."""
    net = cluster(compact_entries=5)
    client, listener = net.connect("n1"), net.connect("n1")
    listener.sub("$JS.EVENT.ADVISORY.STREAM.CREATED.>")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, "storage": storage})
    for _ in range(20):
        client.store("s", b"x")
    net.run(SECOND)
    assert len(listener.take()) == 1
    assert all(snapshots(net, name) for name in net.names)

    net.restart("n2")
    net.restart("n3")
    led = set()
    for _ in range(4):
        client.api("STREAM.LEADER.STEPDOWN.S")
        net.run(3 * SECOND)
        led.add(net.leader("/S-"))

    assert led & {"n2", "n3"}
    assert listener.take() == []
