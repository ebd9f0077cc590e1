"""A message is lost only if no replica can read it, and then it is logged, counted and skipped."""

import json

import pytest

from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.cluster.recovery.damaged_replicas import damage, start_consuming
from tests.core.cluster.recovery.filled_stream import STREAM, assert_whole, body, errors, restart_all
from tests.support.cluster_net import Client, ClusterNet, cluster


def filled(compact_entries: int, replicas: int = 3, **config: object) -> tuple[ClusterNet, Client]:
    """Return a cluster with 60 messages, which are in segments if ``compact_entries`` is small, or else in the log."""
    net = cluster(compact_entries=compact_entries)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas, **config})
    for seq in range(1, 61):
        client.store("s", body(seq))
    net.run(3 * SECOND)
    return net, client


@pytest.mark.req("CLU-REC-010", "STR-INF-002")
@pytest.mark.parametrize(("compact_entries", "restarts"), [(10, False), (10, True), (10_000, True)])
def test_a_message_that_no_replica_can_read_is_skipped(compact_entries: int, *, restarts: bool) -> None:
    """A consumer gets all other messages in order, and the stream's info lists the lost one."""
    net, _ = filled(compact_entries)
    for name in net.names:
        damage(net, name, body(7))
    if restarts:
        restart_all(net)
    reader = start_consuming(net, "n1")
    net.run(15 * SECOND)
    left = [seq for seq in range(1, 61) if seq != 7]
    assert reader.take() == [body(seq) for seq in left]
    assert reader.api("STREAM.INFO.S")["state"]["lost"]["msgs"] == [7]
    assert [text for text in errors(net) if "messages 7" in text and "lost" in text]
    assert reader.store("s", body(61))["seq"] == 61
    restart_all(net)
    assert_whole(net, {*left, 61})


@pytest.mark.req("CLU-REC-010")
@pytest.mark.parametrize("compact_entries", [10, 10_000])
def test_replicas_that_all_lost_different_messages_repair_each_other(compact_entries: int) -> None:
    """No message is lost, although no replica is intact."""
    net, _ = filled(compact_entries)
    for name, seq in zip(net.names, (7, 20, 33), strict=True):
        damage(net, name, body(seq))
    restart_all(net)
    net.run(15 * SECOND)
    assert_whole(net, set(range(1, 61)))


@pytest.mark.req("CLU-REC-010")
def test_a_consumer_waits_while_the_only_readable_copy_is_down() -> None:
    """The message is neither skipped nor removed, and is delivered in order after that server returns."""
    net, _ = filled(10)
    net.kill("n3")
    for name in ("n1", "n2"):
        damage(net, name, body(7))
    net.elect()
    net.elect(STREAM)
    reader = start_consuming(net, "n1")
    net.run(20 * SECOND)
    assert reader.take() == [body(seq) for seq in range(1, 7)]
    net.start("n3")
    net.run(15 * SECOND)
    assert reader.take()[-54:] == [body(seq) for seq in range(7, 61)]
    assert_whole(net, set(range(1, 61)))


@pytest.mark.req("CLU-REC-010")
def test_damaged_logs_elect_no_leader_while_a_member_is_down() -> None:
    """The stopped member may have the only copy of an entry."""
    net, _ = filled(10_000)
    for name in net.names:
        net.kill(name)
    for name in ("n1", "n2"):
        damage(net, name, body(7))
        net.start(name)
    net.run(40 * SECOND)
    assert not net.leader(STREAM)
    net.start("n3")
    net.run(30 * SECOND)
    assert_whole(net, set(range(1, 61)))


@pytest.mark.req("CLU-REC-010", "STR-SEQ-004")
@pytest.mark.parametrize("replicas", [1, 3])
def test_later_messages_keep_their_sequences_if_the_original_of_a_duplicate_is_lost(replicas: int) -> None:
    """The duplicate is not stored in the replay, although its ID is no longer known."""
    net, client = filled(10_000, replicas)
    assert [client.store("s", data, "id")["seq"] for data in (body(61), b"retry")] == [61, 61]
    assert client.store("s", body(62))["seq"] == 62
    net.run(3 * SECOND)
    for name in net.find_raft_groups(STREAM):
        damage(net, name, body(61))
    restart_all(net)
    net.run(15 * SECOND)
    assert_whole(net, {*range(1, 61), 62})


@pytest.mark.req("CLU-REC-010", "STR-SEQ-004")
@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("copies", [{"mirror": {"name": "O"}}, {"sources": [{"name": "O"}]}], ids=["mirror", "source"])
def test_copies_after_a_lost_copy_keep_their_sequences(copies: dict[str, object], replicas: int) -> None:
    """Only the damaged copy is lost, and copying continues with the origin's next message."""
    net = cluster(compact_entries=10_000)
    client = net.connect("n1")
    client.api("STREAM.CREATE.O", {"name": "O", "subjects": ["o"], "num_replicas": 3})
    client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": replicas, **copies})
    for seq in range(1, 6):
        client.store("o", body(seq))
        net.run(SECOND)
    for name in net.find_raft_groups(STREAM):
        damage(net, name, body(2), "/S-")
    restart_all(net)
    net.run(15 * SECOND)
    reader = start_consuming(net, "n1")
    net.connect("n1").store("o", body(6))
    net.run(15 * SECOND)
    assert reader.take() == [body(seq) for seq in (1, 3, 4, 5, 6)]
    assert reader.api("STREAM.INFO.S")["state"]["last_seq"] == 6


@pytest.mark.req("CLU-REC-010")
def test_a_counter_that_no_replica_can_read_does_not_stop_its_stream() -> None:
    """Every replica stops at the increment, and then all continue from the leader's state."""
    net = cluster(compact_entries=10)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "allow_msg_counter": True})

    def add(subject: str, amount: int) -> object:
        answer = client.request(subject, b"", headers.build(b"", [(b"Nats-Incr", b"%d" % amount)]))
        return None if answer is None or not answer.payload else json.loads(answer.payload).get("val")

    assert [add("s.a", 7_777_777), *[add("s.b", 1) for _ in range(30)]][-1] == "30"
    net.run(3 * SECOND)
    for name in net.names:
        damage(net, name, b'"7777777"')
    assert add("s.a", 1) is None
    net.run(30 * SECOND)
    assert [group.health for group in net.find_raft_groups(STREAM).values()] == [ReplicaHealth.WHOLE] * 3
    assert add("s.b", 1) == "31"
    net.run(2 * SECOND)
    assert len(set(net.digests("S"))) == 1
