"""A follower fetches a snapshot in parts, and only what it has missed (docs/decisions/0035)."""

import tracemalloc
from typing import Final

import pytest

from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.routes.messages import PeerMessage, ReplicaNote
from refjs.core.types.units import MILLISECOND, SECOND
from tests.core.cluster.recovery.filled_stream import STREAM, assert_whole, body, burst, filled, stored
from tests.support.cluster_net import Client, ClusterNet, cluster

MIB: Final = 1 << 20


def stop_follower(net: ClusterNet) -> str:
    """Stop a follower that the test's client is not connected to."""
    name = next(each for each in net.followers(STREAM) if each != "n1")
    net.kill(name)
    net.elect()
    net.sent.clear()
    return name


def parts_sent(net: ClusterNet) -> list[bytes]:
    return [each.body for _, _, each in net.sent if isinstance(each, ReplicaNote) and each.topic == Topic.PART]


def is_part_request(_source: str, _target: str, message: PeerMessage) -> bool:
    return isinstance(message, ReplicaNote) and message.topic == Topic.PART_REQUEST


def erase(client: Client, seq: int) -> None:
    assert client.api("STREAM.MSG.DELETE.S", {"seq": seq})["success"]


@pytest.mark.req("CLU-REC-001", "STR-MDEL-001")
def test_a_follower_that_missed_a_secure_delete_receives_only_the_new_messages() -> None:
    """It also erases its own copy of the message."""
    net, client = filled()
    net.run(2 * SECOND)
    late = stop_follower(net)
    burst(client, 201, 210)
    erase(client, 7)
    net.start(late)
    net.run(15 * SECOND)
    sent = b"".join(parts_sent(net))
    assert [seq for seq in range(1, 211) if body(seq) in sent] == list(range(201, 211))
    assert body(7) not in stored(net, late)
    assert_whole(net, set(range(1, 211)) - {7})


@pytest.mark.req("CLU-REC-001")
def test_a_download_that_secure_deletes_interrupt_keeps_its_progress() -> None:
    """Each secure delete ends the leader's snapshot, but no message is sent twice or stays on the follower's disk."""
    net, client = filled(1_200)
    late = stop_follower(net)
    erase(client, 1)
    net.wipe_disk(late)
    net.start(late)
    for seq in (2, 3):
        count = len(parts_sent(net))
        assert net.run_until(lambda count=count: any(len(each) > 1_000 for each in parts_sent(net)[count:]))
        net.loses = is_part_request  # The download would otherwise end before the delete does.
        erase(client, seq)
        net.loses = lambda *_: False
    net.run(15 * SECOND)
    assert_whole(net, set(range(4, 1_201)))
    assert b"".join(parts_sent(net)).count(body(10)) == 1
    assert body(2) not in stored(net, late)


@pytest.mark.req("CLU-REC-001")
def test_lost_snapshot_chunk_is_requested_again() -> None:
    """The follower catches up although every third note is lost."""
    net, client = filled(600)
    late, count = stop_follower(net), [0]

    def loses(_source: str, _target: str, message: PeerMessage) -> bool:
        count[0] += isinstance(message, ReplicaNote)
        return isinstance(message, ReplicaNote) and count[0] % 3 == 0

    erase(client, 1)
    net.loses = loses
    net.wipe_disk(late)
    net.start(late)
    net.run(30 * SECOND)
    assert_whole(net, set(range(2, 601)))


@pytest.mark.req("CLU-REC-001")
def test_a_stopped_follower_does_not_keep_purged_messages_on_the_leader() -> None:
    """The leader takes no snapshot, and keeps no files for one, until the follower asks."""
    net, client = filled()
    stop_follower(net)
    erase(client, 1)
    net.run(30 * SECOND)
    assert not net.find_raft_groups(STREAM)[net.leader(STREAM)].work.sources


def start_empty_follower(parts: int) -> tuple[ClusterNet, str]:
    """Start a follower that must fetch a snapshot with about this many parts of 256 KiB."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    late = stop_follower(net)
    for number in range(parts):
        client.store("s", bytes([number]) * (MIB // 4))
    erase(client, 1)
    net.wipe_disk(late)
    net.start(late)
    return net, late


def has_applied(net: ClusterNet, server: str, index: int) -> bool:
    group = net.find_raft_groups(STREAM).get(server)
    return group is not None and group.raft.state.applied >= index


@pytest.mark.req("CLU-REC-001")
def test_a_distant_follower_receives_many_parts_in_each_round_trip() -> None:
    """With a round trip of 100 ms, 25 MiB take about a second, and no part is sent twice."""
    net, late = start_empty_follower(100)
    net.latency = 50 * MILLISECOND
    assert net.run_until(lambda: bool(parts_sent(net)))
    began = net.now
    assert net.run_until(lambda: has_applied(net, late, 100))
    assert net.now - began < 1_200 * MILLISECOND
    assert len(parts_sent(net)) == 100
    net.run(2 * SECOND)
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-REC-001")
def test_a_distant_follower_catches_up_after_a_part_of_a_full_window_is_lost() -> None:
    """The leader goes back to the lost part."""
    net, late = start_empty_follower(60)
    net.latency = 50 * MILLISECOND
    net.loses = lambda _source, _target, message: (
        isinstance(message, ReplicaNote) and message.topic == Topic.PART and len(parts_sent(net)) == 20
    )
    assert net.run_until(lambda: has_applied(net, late, 60))
    net.run(2 * SECOND)
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-REC-001")
def test_catching_up_with_a_large_stream_needs_little_memory() -> None:
    """Apart from the follower's disk, the three servers together allocate less than a third of the stream's size."""
    net, late = start_empty_follower(192)
    disk, peak = net.disks[late], 0
    tracemalloc.start()
    try:
        while len(net.find_raft_groups(STREAM)) < 3 or net.find_raft_groups(STREAM)[late].raft.state.applied < 192:
            tracemalloc.reset_peak()
            net.sent.clear()
            net.run(5 * MILLISECOND)
            peak = max(peak, tracemalloc.get_traced_memory()[1] - sum(map(len, disk._files.values())))
    finally:
        tracemalloc.stop()
    assert peak < 16 * MIB
    net.run(2 * SECOND)
    assert len(set(net.digests("S"))) == 1
