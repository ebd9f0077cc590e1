"""Recovery of servers that restart, lag behind, are wiped or have corrupt disks."""

import json
from typing import Any

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.engine.events import DeadlineReached
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.election_hints import step_down
from refjs.core.raft.messages import InstallSnapshot, VoteReply
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualServer
from tests.support.cluster_net import Client, ClusterNet, cluster

STREAM = "/S-"
NEXT = "$JS.API.CONSUMER.MSG.NEXT.S.c"


def fill(net: ClusterNet, count: int, **config: object) -> Client:
    """Create the stream S with the consumer c, and publish ``count`` messages."""
    client = net.connect("n1")
    wanted = {"name": "S", "subjects": ["s"], "num_replicas": 3, **config}
    assert "error" not in client.api("STREAM.CREATE.S", wanted)
    durable = {"durable_name": "c", "ack_policy": "explicit", "ack_wait": 5 * SECOND}
    assert "error" not in client.api("CONSUMER.DURABLE.CREATE.S.c", {"stream_name": "S", "config": durable})
    publish(client, count)
    return client


def publish(client: Client, count: int) -> None:
    for number in range(count):
        assert "seq" in client.store("s", b"%d" % number)


def living(net: ClusterNet) -> Client:
    """Return a client of the first running server, once all servers know the stream's leader."""
    net.elect()
    net.elect(STREAM)
    net.run(2 * SECOND)
    return net.connect(min(net.nodes))


def agree(net: ClusterNet, stream: str = "S") -> None:
    """Let the cluster settle, and assert that its invariants hold and that all replicas are equal."""
    net.run(4 * SECOND)
    net.check()
    assert len(net.digests(stream)) == 3
    assert len(set(net.digests(stream))) == 1


def spare(net: ClusterNet) -> str:
    """Return a follower of the stream that has no clients and is not the meta leader."""
    while net.leader() != "n1" and len(set(net.followers(STREAM)) - {"n1", net.leader()}) == 0:
        meta = net.find_raft_groups(META)[net.leader()]
        step_down(meta.raft, net.now)
        meta.schedule_processing()
        net.step(meta.raft.me, DeadlineReached())
        net.elect()
    net.run(SECOND)
    return min(set(net.followers(STREAM)) - {"n1", net.leader()})


def snapshots(net: ClusterNet, part: str) -> set[str]:
    """Return the servers to which a snapshot of the group was sent."""
    return {
        target
        for _, target, message in net.sent
        if isinstance(message, GroupMessage) and part in message.group and isinstance(message.message, InstallSnapshot)
    }


def state(client: Client) -> Any:  # noqa: ANN401 - JSON
    return client.api("STREAM.INFO.S")["state"]


@pytest.mark.req("CLU-REC-001", "STR-SEQ-001")
def test_full_cluster_restart_preserves_streams_and_consumers() -> None:
    """Streams, messages, consumers, their positions and known message IDs survive a restart of all servers."""
    net = cluster()
    client = fill(net, 6)
    client.store("s", b"id", msg_id="known")
    client.sub("pulled")
    client.pub(NEXT, b"3", "pulled")
    net.run(SECOND)
    client.request(client.messages[0].reply.decode(), b"+ACK")
    net.run(2 * SECOND)
    before = net.digests("S")
    for name in net.names:
        net.kill(name)
    for name in net.names:
        net.start(name)

    client = living(net)
    assert state(client)["messages"] == 7
    assert client.store("s", b"id", msg_id="known")["duplicate"]
    shown = client.api("CONSUMER.INFO.S.c")
    assert (shown["delivered"]["stream_seq"], shown["ack_floor"]["stream_seq"]) == (3, 1)
    assert client.store("s", b"more")["seq"] == 8
    agree(net)
    assert before != net.digests("S")


def test_restart_does_not_repeat_old_advisories() -> None:
    """A restarted cluster does not announce earlier creations or updates again."""
    net = cluster()
    client = fill(net, 1)
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, "max_msgs": 9})
    net.run(2 * SECOND)
    for name in net.names:
        net.kill(name)
    for name in net.names:
        net.start(name)
    net.run(SECOND // 2)
    listener = net.connect("n1")
    listener.sub("_INBOX.>")
    listener.sub("$JS.EVENT.ADVISORY.STREAM.>")
    client = living(net)
    client.store("s", b"x")
    net.run(SECOND)

    advisories = [json.loads(message.payload) for message in listener.messages if b"ADV" in message.subject]
    assert [each for each in advisories if "action" in each] == []  # the new leader's election is announced
    assert state(client)["messages"] == 2
    agree(net)


@pytest.mark.req("CLU-REC-001")
def test_a_server_that_was_away_catches_up_from_the_log() -> None:
    """A follower that missed a few entries gets them, and no snapshot."""
    net = cluster()
    client = fill(net, 3)
    away = spare(net)
    net.kill(away)
    publish(client, 5)
    net.start(away)

    agree(net)
    assert snapshots(net, STREAM) == set()


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("wiped", [False, True], ids=["lagging", "wiped"])
def test_a_server_far_behind_gets_a_snapshot(wiped: bool) -> None:  # noqa: FBT001 - a parameter
    """A follower that needs compacted entries receives a snapshot, and then matches the other replicas."""
    net = cluster(compact_entries=10, retain_entries=4)
    client = fill(net, 15)
    away = spare(net)
    net.kill(away)
    if wiped:
        net.wipe_disk(away)
    publish(client, 40)
    client.api("STREAM.DELETE.GONE")
    net.sent.clear()
    net.start(away)
    net.elect()
    net.run(12 * SECOND)

    assert snapshots(net, STREAM) == {away}
    agree(net)
    publish(client, 3)
    agree(net)


@pytest.mark.req("CLU-REC-001", "CLU-REC-004")
def test_stream_survives_leader_loss_while_a_wiped_replica_catches_up() -> None:
    """A wiped server reports that it is not current while it catches up. If the leader dies, the third one leads."""
    net = cluster()
    fill(net, 300)
    leader, away = net.leader(STREAM), spare(net)
    net.kill(away)
    net.wipe_disk(away)
    net.start(away)
    full = net.find_raft_groups(STREAM)[leader].raft.commit
    assert net.run_until(
        lambda: away in net.find_raft_groups(STREAM) and 0 < net.find_raft_groups(STREAM)[away].raft.commit < full
    )
    assert _health(net, away) == (503, "JetStream stream '$G > S' is not current: group node unhealthy")

    net.kill(leader)
    assert net.elect(STREAM) not in (leader, away)
    net.start(leader)
    agree(net)
    assert _health(net, away) == (200, "")


def _health(net: ClusterNet, server: str) -> tuple[int, str]:
    answer = net.nodes[server].page("healthz", {}, net.now)
    assert answer is not None
    return answer.status, json.loads(answer.text).get("error", "")


@pytest.mark.req("CLU-REC-001")
def test_the_metadata_is_caught_up_by_a_snapshot() -> None:
    """A server that missed compacted creations, updates and deletions ends up with exactly the existing streams."""
    net = cluster(compact_entries=6, retain_entries=2)
    client = fill(net, 3)
    away = spare(net)
    for name in ("OLD", "BACK"):
        client.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name], "num_replicas": 3})
        client.store(name, b"of the first")
    net.run(SECOND)
    net.kill(away)
    net.elect("/BACK-")
    net.elect("/OLD-")
    net.run(SECOND)
    client.api("STREAM.DELETE.OLD")
    client.api("STREAM.DELETE.BACK")
    client.api("STREAM.CREATE.BACK", {"name": "BACK", "subjects": ["BACK"], "num_replicas": 3})
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, "max_msgs": 2})
    for number in range(12):
        client.api(f"STREAM.CREATE.T{number}", {"name": f"T{number}", "subjects": [f"t{number}"], "num_replicas": 3})
    net.sent.clear()
    net.start(away)
    net.run(20 * SECOND)

    assert snapshots(net, META) == {away}
    assert net.nodes[away].stream_replica_digests().keys() == net.nodes["n1"].stream_replica_digests().keys()
    assert "OLD" not in net.nodes[away].stream_replica_digests()
    assert net.connect(away).api("STREAM.INFO.S")["config"]["max_msgs"] == 2
    for stream in net.nodes["n1"].stream_replica_digests():
        agree(net, stream)


def test_compaction_bounds_the_log_length() -> None:
    """However much is published, a snapshot replaces a log's entries once they reach the compaction threshold."""
    net = cluster(compact_entries=20, retain_entries=5)
    client = fill(net, 0, max_msgs=3)
    publish(client, 300)

    assert all(group.entries() <= 20 for group in net.find_raft_groups(STREAM).values())
    sizes = [len(disk.read(f"{net.find_raft_groups(STREAM)['n1'].name}/log")) for disk in net.disks.values()]
    assert max(sizes) < 10_000


def test_restart_from_snapshots_preserves_streams_and_messages() -> None:
    """Servers that restart from stream and metadata snapshots continue as if they had the whole log."""
    net = cluster(compact_entries=5, retain_entries=0)
    client = fill(net, 33)
    for number in range(8):
        client.api(f"STREAM.CREATE.T{number}", {"name": f"T{number}", "subjects": [f"t{number}"], "num_replicas": 1})
    net.run(2 * SECOND)
    for name in net.names:
        net.restart(name)

    client = living(net)
    assert state(client)["messages"] == 33
    assert len(client.api("STREAM.NAMES")["streams"]) == 9
    publish(client, 2)
    agree(net)


@pytest.mark.req("CLU-REC-001")
def test_server_with_a_corrupt_log_does_not_vote_until_repaired() -> None:
    """A server with a corrupt log logs an error and grants no votes until the log is repaired."""
    net = cluster()
    fill(net, 8)
    net.run(2 * SECOND)
    hurt = spare(net)
    name = net.find_raft_groups(STREAM)[hurt].name
    net.kill(hurt)
    data = bytearray(net.disks[hurt].read(f"{name}/log"))
    data[len(data) // 2] ^= 0x10
    net.disks[hurt].replace(f"{name}/log", bytes(data))

    leader = net.leader(STREAM)
    net.kill(leader)
    net.sent.clear()
    net.start(hurt)
    net.run(30 * SECOND)

    (line,) = [line for server, line in net.lines if server == hurt and line.level is Level.ERROR]
    assert name in line.text
    assert net.find_raft_groups(STREAM)[hurt].raft.fenced
    assert net.leader(STREAM) == ""
    healed = (hurt, f"JetStream group {name} is healed")
    assert healed not in [(server, line.text) for server, line in net.lines]
    votes = [
        m.message for source, _, m in net.sent if source == hurt and isinstance(m, GroupMessage) and m.group == name
    ]
    assert not [vote for vote in votes if isinstance(vote, VoteReply) and vote.granted]

    net.start(leader)
    net.elect(STREAM)
    net.run(3 * SECOND)
    assert not net.find_raft_groups(STREAM)[hurt].raft.fenced
    assert [(server, line.text) for server, line in net.lines].count(healed) == 1
    client = living(net)
    publish(client, 2)
    assert state(client)["messages"] == 10
    agree(net)


@pytest.mark.req("CLU-PUB-004", "CLU-REC-001")
def test_new_stream_survives_one_corrupt_log_and_one_empty_log() -> None:
    """A stream elects a leader after one log is corrupted and another server restarts with nothing stored.

    An exploration of whether groups recover found this case.
    """
    net = cluster()
    net.run(10 * SECOND)  # the clock decides whether a stream is new, and it may be slightly off
    young, hurt = net.followers()
    net.loses = lambda _source, target, message: (
        target == young and isinstance(message, GroupMessage) and message.group != META
    )
    client = net.connect(net.leader())
    assert "error" not in client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    publish(client, 3)
    for name in (hurt, net.leader()):
        net.crown(name, STREAM)
    net.restart(young)
    name = net.find_raft_groups(STREAM)[hurt].name
    net.kill(hurt)
    data = bytearray(net.disks[hurt].read(f"{name}/log"))
    data[len(data) // 2] ^= 0x10
    net.disks[hurt].replace(f"{name}/log", bytes(data))

    # The empty server hears once that its group has a log. The leader that tells it then steps down because of the
    # server that lost its log.
    net.loses = lambda source, _target, message: (
        source == young and isinstance(message, GroupMessage) and message.group != META
    )
    net.start(hurt)
    net.run(3 * SECOND)
    assert net.find_raft_groups(STREAM)[young].raft.last_index == 0
    net.loses = lambda _source, _target, _message: False

    net.run(20 * SECOND)  # only a leader of a later term can repair it
    client = living(net)
    publish(client, 1)
    assert state(client)["messages"] == 4
    agree(net)


@pytest.mark.req("CLU-REC-001")
def test_emptied_log_is_reported_as_missing_and_repaired() -> None:
    """A server with an emptied log reports the missing file instead of a key problem, starts and is repaired.

    ``silent_corruption`` with seed 9 found this case, with logs that were compacted every 30 entries.
    """
    net = cluster()
    fill(net, 8)
    hurt = spare(net)
    name = net.find_raft_groups(STREAM)[hurt].name
    net.kill(hurt)
    net.disks[hurt].truncate(f"{name}/log", 0)
    net.start(hurt)

    net.run(20 * SECOND)  # only a leader of a later term can repair it
    living(net)
    agree(net)
    (line,) = [line for server, line in net.lines if server == hurt and line.level is Level.ERROR]
    assert f"{name}/log: the file is missing" in line.text


@pytest.mark.req("CLU-REC-001")
def test_leader_replaces_its_corrupt_snapshot_for_a_follower() -> None:
    """A follower that needs the snapshot gets the leader's current state, and the leader's disk is repaired."""
    net = cluster(compact_entries=20, retain_entries=5)
    client = fill(net, 10)
    net.run(2 * SECOND)
    late = spare(net)
    net.kill(late)
    publish(client, 100)
    leader = net.leader(STREAM)
    store = net.find_raft_groups(STREAM)[leader].raft.state.store
    assert isinstance(store, DiskStore)
    net.disks[leader].overwrite(store.wal.name, 0, b"?" * store.wal.begin)
    net.start(late)
    net.run(12 * SECOND)  # messages sent before the server joined are resent after ten heartbeats
    agree(net)
    assert net.leader(STREAM) == leader
    net.restart(leader)
    living(net)
    agree(net)
    assert not [line for server, line in net.lines if server == leader and line.level is Level.ERROR]


def test_raft_message_for_an_unknown_group_is_ignored() -> None:
    """A Raft message has no effect on a server that does not currently host its group."""
    net = cluster()
    client = fill(net, 2, num_replicas=1)
    (home,) = net.find_raft_groups(STREAM)
    elsewhere = next(name for name in net.names if name != home)
    digest = net.digests("S")

    group = net.find_raft_groups(STREAM)[home]
    vote = VoteReply(group.raft.me, group.raft.me, 99, granted=True, pre=False, empty=False)
    net.deliver(elsewhere, GroupMessage(group.name, vote))
    net.run(SECOND)

    assert net.digests("S") == digest
    publish(client, 1)
    net.check()


@pytest.mark.req("CLU-REC-001", "CLU-PUB-001")
def test_single_replica_stream_is_served_promptly_after_a_restart() -> None:
    """A stream with one replica is served as soon as its server hears from the meta leader again."""
    net = cluster()
    net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    alone = net.leader(STREAM)
    net.crown(next(name for name in net.names if name != alone))
    net.restart(alone)
    assert net.run_until(lambda: net.leader(STREAM) == alone, 2 * SECOND)


@pytest.mark.req("CLU-MET-001", "CFG-JS-001")
def test_switching_cluster_mode_logs_that_streams_are_not_served() -> None:
    """A member started standalone, or a standalone server started in a cluster, logs the streams it cannot serve."""
    disk = MemoryDisk()
    VirtualServer(disk=disk).connect().send(wire.pub(b"$JS.API.STREAM.CREATE.OLD", b'{"name":"OLD"}'))
    net = cluster()
    member = net.names[0]
    net.kill(member)
    before = net.disks[member]
    net.disks[member] = disk
    net.start(member)
    net.run(SECOND)
    reported = [line.text for name, line in net.lines if name == member and "not served" in line.text]
    assert reported == ["JetStream streams that were stored in standalone mode are not served in cluster mode"]
    alone = VirtualServer(disk=before)
    alone.connect()
    reported = [line.text for line in alone.log if "not served" in line.text]
    assert reported == ["JetStream streams that were stored in cluster mode are not served in standalone mode"]
