"""Replicated file streams keep message bodies on disk: memory use, corruption, secure deletes and followers."""

import json
import tracemalloc
from base64 import b64decode
from typing import Any, Final

import pytest

from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.messages import InstallSnapshot, Snapshot
from refjs.core.types.log_line import Level
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import headers
from tests.support.cluster_net import Client, ClusterNet, cluster

STREAM: Final = "/S-"
KIB: Final = 1 << 10
MIB: Final = 1 << 20


def body(seq: int) -> bytes:
    return b"%1000d" % seq


def filled(count: int = 60, *, replicas: int = 3, **options: int) -> tuple[ClusterNet, Client]:
    """Return a cluster with a stream whose messages are in the body stores, except for the last few."""
    net = cluster(compact_entries=10, **options)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas})
    for seq in range(1, count + 1):
        assert client.store("s", body(seq))["seq"] == seq
    net.run(2 * SECOND)
    return net, client


def damage(net: ClusterNet, server: str, seq: int) -> None:
    """Corrupt a message in a server's body store."""
    struck = 0
    for name in net.disks[server].list(""):
        at = net.disks[server].read(name).find(body(seq)) if "/shelf/" in name else -1
        if at >= 0:
            net.disks[server].overwrite(name, at, b"?")
            struck += 1
    assert struck


def read(client: Client, seq: int) -> bytes:
    """Return a message's body, retrying until a replica can serve it."""
    while True:
        answer = client.api("STREAM.MSG.GET.S", {"seq": seq})
        if answer is not None and "message" in answer:
            return b64decode(answer["message"]["data"])
        assert answer is None or answer["error"]["code"] in {500, 503}, answer


def healed(net: ClusterNet) -> bool:
    return all(group.health <= ReplicaHealth.FENCED for group in net.find_raft_groups(STREAM).values())


@pytest.mark.req("CLU-REC-001")
def test_file_stream_replicas_keep_little_data_in_memory() -> None:
    """Three replicas of a 64 MiB stream keep only a small part of it in memory, including logs and snapshots."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    tracemalloc.start()
    try:
        for number in range(256):
            client.pub("s", b"%d" % number * (256 * KIB // len(b"%d" % number)))
            net.sent.clear()
            net.run(20 * MILLISECOND)
        net.run(2 * SECOND)
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    on_disk = sum(len(disk.read(name)) for disk in net.disks.values() for name in disk.list(""))
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 256
    assert on_disk > 3 * 60 * MIB
    assert used - on_disk < 3 * 16 * MIB


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
@pytest.mark.parametrize("running", [True, False])
def test_message_corrupted_on_one_replica_is_repaired(running: bool) -> None:  # noqa: FBT001 - a parameter of the test
    """A replica with an intact copy takes the lead and repairs the damaged one, whenever the damage is found."""
    net, client = filled()
    hurt = net.leader(STREAM)
    reader = net.connect(next(name for name in net.names if name != hurt))
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    if running:
        damage(net, hurt, 7)
    else:
        net.kill(hurt)
        damage(net, hurt, 7)
        net.start(hurt)
        net.elect(STREAM)
    reader.sub("got")
    reader.pub("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":60,"expires":20000000000}', "got")
    assert read(reader, 7) == body(7)
    net.run(20 * SECOND)
    assert healed(net)
    assert len(set(net.digests("S"))) == 1
    assert len(net.digests("S")) == 3
    assert [line.level for who, line in net.lines if who == hurt and "requesting a snapshot" in line.text] == [
        Level.ERROR
    ]
    damage(net, next(name for name in net.names if name != hurt), 7)
    net.run(SECOND)
    assert [read(reader, seq) for seq in range(1, 61)] == [body(seq) for seq in range(1, 61)]
    net.check()


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
def test_two_replicas_with_different_corrupt_messages_are_repaired() -> None:
    """If each message has an intact copy, every replica is repaired and the stream stays available meanwhile."""
    net, client = filled()
    for name in net.names:
        net.kill(name)
    damage(net, "n2", 5)
    damage(net, "n3", 9)
    for name in net.names:
        net.start(name)
    net.elect()
    net.elect(STREAM)
    client = net.connect("n1")
    assert client.store("s", body(61), timeout=20 * SECOND)["seq"] == 61
    assert net.run_until(lambda: healed(net))
    net.run(2 * SECOND)
    assert len(set(net.digests("S"))) == 1
    assert len(net.digests("S")) == 3
    net.check()


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
@pytest.mark.parametrize("at", range(0, 40, 4))
def test_corrupt_message_is_found_despite_a_corrupt_file_header(at: int) -> None:
    """At startup, corruption at the start of a file does not hide a corrupt message later in it.

    ``chaos`` with seed 201661 found this case: a corrupt header length pointed past all the messages.
    """
    net, _ = filled()
    hurt = next(name for name in net.names if name not in ("n1", net.leader(STREAM)))
    net.kill(hurt)
    damage(net, hurt, 7)
    for name in net.disks[hurt].list(""):
        if "/shelf/" in name:
            net.disks[hurt].overwrite(name, at, b"\xff")
    net.start(hurt)
    net.run(20 * SECOND)
    assert [line.level for who, line in net.lines if who == hurt and "requesting a snapshot" in line.text]
    assert healed(net)
    assert len(set(net.digests("S"))) == 1
    assert len(net.digests("S")) == 3


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
def test_single_replica_continues_without_a_corrupt_message() -> None:
    """If no other replica has a corrupt message, the stream continues without it, as on a standalone server."""
    net, client = filled(replicas=1)
    keeper = net.leader(STREAM)
    damage(net, keeper, 7)
    assert client.api("STREAM.MSG.GET.S", {"seq": 7})["error"]["code"] == 503
    net.run(SECOND)
    assert client.api("STREAM.MSG.GET.S", {"seq": 7})["error"]["code"] == 404
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 59
    net.restart(keeper)
    net.elect()
    net.elect(STREAM)
    assert net.connect(keeper).api("STREAM.INFO.S")["state"]["messages"] == 59


@pytest.mark.req("CLU-REC-001")
def test_lagging_follower_catches_up_from_old_logs_without_snapshot() -> None:
    """The leader keeps compacted entries on disk for as long as they are smaller than the state."""
    net, client = filled(200, retain_entries=0)
    late = next(name for name in net.names if name not in ("n1", net.leader(STREAM), net.leader()))
    net.kill(late)
    for seq in range(201, 251):
        client.store("s", body(seq))
    net.sent.clear()
    net.start(late)
    net.run(10 * SECOND)
    assert not [m for _, _, m in net.sent if isinstance(m, GroupMessage) and isinstance(m.message, InstallSnapshot)]
    assert len(set(net.digests("S"))) == 1
    assert len(net.digests("S")) == 3


@pytest.mark.req("STR-MDEL-001")
@pytest.mark.parametrize("seq", [3, 60])
def test_securely_deleted_message_is_erased_from_every_disk(seq: int) -> None:
    """An old or new message is off the leader's disk before the response, and off the other disks soon after."""
    net, client = filled()
    leader = net.leader(STREAM)

    def keepers() -> list[str]:
        return [who for who, disk in net.disks.items() if any(body(seq) in disk.read(name) for name in disk.list(""))]

    assert keepers() == net.names
    assert client.api("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})["success"]
    assert keepers() == net.names
    other = seq - 1
    to_remove = body(other)
    assert client.api("STREAM.MSG.DELETE.S", {"seq": other})["success"]
    assert not any(to_remove in net.disks[leader].read(name) for name in net.disks[leader].list(""))
    net.run(2 * SECOND)
    assert not any(to_remove in disk.read(name) for disk in net.disks.values() for name in disk.list(""))
    for name in net.names:
        net.restart(name)
    net.elect(STREAM)
    net.run(2 * SECOND)
    assert healed(net)
    assert len(set(net.digests("S"))) == 1


def as_before(net: ClusterNet, server: str) -> None:
    """Stop a server, and store its whole stream in the log, as versions without a body store did."""
    group, node, disk = net.find_raft_groups(STREAM)[server], net.nodes[server], net.disks[server]
    assert node.broker.jetstream is not None
    host = node.broker.jetstream.local_replica_for_group(group.name)
    assert host is not None
    state = group.raft.state
    data, applied = host.replica.snapshot(), state.applied
    snapshot = Snapshot(applied, state.memory_log.term_at(applied), state.members.members_at_index(applied), data)
    after = state.memory_log.slice(applied + 1, state.memory_log.last_index)
    net.kill(server)
    for name in disk.list(f"{group.name}/"):
        if "/shelf/" in name or "/past/" in name:
            disk.remove(name)
    former = DiskStore(disk, group.name)
    former.recover()
    former.save_snapshot(snapshot, after)


@pytest.mark.req("CLU-REC-001", "STR-SEQ-004")
@pytest.mark.parametrize("replicas", [1, 3])
def test_stream_in_the_old_format_is_migrated_to_the_body_store(replicas: int) -> None:
    """The messages move from the log to the body store, where a second restart finds them."""
    net, _ = filled(replicas=replicas)
    keepers = sorted(net.find_raft_groups(STREAM))
    for name in keepers:
        as_before(net, name)
    for name in keepers:
        net.start(name)
    for stored in (60, 80):
        net.elect()
        net.elect(STREAM)
        client = net.connect("n1")
        assert [read(client, seq) for seq in range(1, stored + 1)] == [body(seq) for seq in range(1, stored + 1)]
        for seq in range(stored + 1, stored + 21):
            assert client.store("s", body(seq))["seq"] == seq
        net.run(2 * SECOND)
        assert len(set(net.digests("S"))) == 1
        assert not any(
            body(7) in net.disks[name].read(f"{net.find_raft_groups(STREAM)[name].name}/log") for name in keepers
        )
        for name in keepers:
            net.restart(name)
    net.check()


@pytest.mark.req("CLU-REC-006", "CLU-PUB-006")
@pytest.mark.parametrize("who", ["leader", "follower"])
def test_counter_stays_correct_if_one_replica_has_corrupt_values(who: str) -> None:
    """The other replicas keep incrementing a counter that one replica lost, and that replica matches after repair."""
    net = cluster(compact_entries=10)
    client = net.connect("n1")
    config = {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "allow_msg_counter": True}
    client.api("STREAM.CREATE.S", config)

    def add(subject: str) -> Any:  # noqa: ANN401 - JSON
        block = headers.build(b"", [(b"Nats-Incr", b"7")])
        answer = client.request(subject, b"", block, timeout=20 * SECOND)
        return None if answer is None else json.loads(answer.payload)

    for number in range(30):
        assert add(f"s.{number}")["val"] == "7"
    net.run(2 * SECOND)
    leader = net.leader(STREAM)
    hurt = leader if who == "leader" else next(name for name in net.names if name not in ("n1", leader))
    (name, *_) = [
        name for name in net.disks[hurt].list("") if "/shelf/" in name and len(net.disks[hurt].read(name)) > 99
    ]
    net.disks[hurt].overwrite(name, 60, b"?" * (len(net.disks[hurt].read(name)) - 60))
    net.run(SECOND)
    sums = [add(f"s.{number}") for number in range(30)]
    assert {each["val"] for each in sums if each is not None and "val" in each} <= {"14"}
    net.run(20 * SECOND)
    assert healed(net)
    assert len(set(net.digests("S"))) == 1
    assert not [each for each in sums if each is not None and "error" in each]
