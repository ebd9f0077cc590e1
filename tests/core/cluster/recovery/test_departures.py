"""A server that leaves a stream, deletes its replica and rejoins must not cause the loss of acknowledged data."""

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.raft.messages import AppendEntries
from refjs.core.raft.state import Role
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import Client, ClusterNet, Loses, cluster

STREAM = "/S-"


def update(client: Client, **config: object) -> None:
    """Update the stream S, or create it."""
    body = {"name": "S", "subjects": ["s"], **config}
    if "error" in client.api("STREAM.UPDATE.S", body):
        assert "error" not in client.api("STREAM.CREATE.S", body)


def settle(net: ClusterNet, client: Client) -> None:
    """Advance time until the stream's replicas are on their assigned servers."""
    for _ in range(30):
        net.run(SECOND)
        info = client.api("STREAM.INFO.S", timeout=SECOND)
        if info is not None and "desired" not in info["cluster"]:
            return
    raise AssertionError("the stream does not arrive")


def compact(net: ClusterNet, client: Client, name: str) -> None:
    """Create other streams until a server has a new snapshot of the metadata."""
    raft = net.find_raft_groups(META)[name].raft
    before = raft.state.snapshot
    while raft.state.snapshot is before:
        other = f"T{net.steps}"
        client.api(f"STREAM.CREATE.{other}", {"name": other, "subjects": [other]})


def deaf(name: str, part: str, but: str = "") -> Loses:
    """Drop one group's messages between the server ``name`` and all other servers except ``but``."""

    def loses(source: str, target: str, message: PeerMessage) -> bool:
        ends = {source, target}
        return isinstance(message, GroupMessage) and part in message.group and name in ends and but not in ends

    return loses


@pytest.mark.req("CLU-CHG-005", "CLU-PUB-004")
@pytest.mark.parametrize("has_died", [False, True])
def test_rejoined_server_does_not_elect_a_stale_replica(*, has_died: bool) -> None:
    """A rejoining server cannot vote until it hears from the leader, even if it crashed while rejoining."""
    net = cluster(size=4)
    client = net.connect("n1")
    update(client, num_replicas=3)
    leader, gone, late = sorted(net.find_raft_groups(STREAM))
    first_file = f"{net.find_raft_groups(STREAM)[gone].name}/since"
    net.crown(leader, STREAM)
    net.loses = deaf(late, STREAM, but=gone)
    client.api("STREAM.PEER.REMOVE.S", {"peer": gone})
    net.run(20 * SECOND)
    net.crown(gone)
    acked = [client.store("s")["seq"] for _ in range(5)]
    if has_died:
        net.disks[gone].replace(first_file, b"3")
    update(client, num_replicas=4)
    net.run(15 * SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == len(acked)


@pytest.mark.req("CLU-CHG-003", "CLU-PUB-001")
@pytest.mark.parametrize("is_damaged", [False, True])
def test_server_with_stale_metadata_does_not_lead_a_moved_stream(*, is_damaged: bool) -> None:
    """A server whose metadata predates a stream's move acknowledges nothing that the new replicas lack.

    This also holds if the server's record of the move is corrupt.
    """
    net = cluster(compact_entries=6, tags={"n1": ["a"], "n2": ["b"]})
    net.crown("n2")
    client = net.connect("n2")
    update(client, placement={"tags": ["a"]})
    compact(net, client, "n1")
    update(client, placement={"tags": ["b"]})
    net.run(5 * SECOND)
    (left,) = net.disks["n1"].list("left.d/")
    if is_damaged:
        net.disks["n1"].replace(left, b"\xce")
    net.loses = deaf("n1", META)
    net.restart("n1")
    late = net.connect("n1")
    net.run(20 * MILLISECOND)
    answer = late.store("s", timeout=100 * MILLISECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == (0 if answer is None else 1)


@pytest.mark.req("CLU-CHG-005", "CLU-REC-001")
def test_late_removal_entry_does_not_delete_a_rejoined_replica() -> None:
    """A server that rejoins a stream and only then learns of its earlier removal keeps all that it acknowledged."""
    net = cluster(size=4, compact_entries=8)
    net.crown("n2")
    client = net.connect("n2")
    update(client, num_replicas=3)
    gone = next(name for name in net.followers(STREAM) if name != "n2")
    compact(net, client, gone)
    net.kill(gone)
    client.api("STREAM.PEER.REMOVE.S", {"peer": gone})
    settle(net, client)
    update(client, num_replicas=4)
    net.loses = deaf(gone, META)
    net.start(gone)
    settle(net, client)
    client.store("s")
    held = net.find_raft_groups(STREAM)[gone].raft.last_index
    net.loses = deaf(gone, STREAM)
    metadata = net.find_raft_groups(META)
    assert net.run_until(lambda: metadata[gone].raft.commit == metadata["n2"].raft.commit)
    assert net.find_raft_groups(STREAM)[gone].raft.last_index >= held


@pytest.mark.req("STR-DEL-001", "CLU-REC-001")
def test_rejoined_replica_of_a_stream_deleted_offline_is_removed() -> None:
    """A server that left and rejoined a stream removes its files when it learns that the stream was deleted."""
    net = cluster(compact_entries=7, retain_entries=0)
    net.crown("n2")
    client = net.connect("n2")
    update(client, num_replicas=3)
    net.crown("n2", STREAM)
    compact(net, client, "n1")
    for replicas in (1, 3):
        update(client, num_replicas=replicas)
        settle(net, client)
    files = f"{net.find_raft_groups(STREAM)['n1'].name}/"
    net.kill("n1")
    client.api("STREAM.DELETE.S")
    compact(net, client, "n2")
    net.start("n1")
    net.run(20 * SECOND)
    assert net.disks["n1"].list(files) == []


@pytest.mark.req("CLU-CHG-005", "CLU-PUB-004")
def test_rejoined_server_gives_no_quorum_to_a_stale_leader() -> None:
    """A partitioned leader of an earlier term cannot form a quorum with a server that has deleted its Raft state."""
    net = cluster(haste=4)
    client = net.connect("n2")
    update(client, num_replicas=3)
    net.crown("n2")
    net.crown("n3", STREAM)
    stale = net.connect("n3")
    net.isolate("n3")
    net.crown("n2", STREAM)
    update(client, num_replicas=1)
    assert net.run_until(lambda: "n1" not in net.find_raft_groups(STREAM), 5 * SECOND)
    net.cut = {("n2", "n3"), ("n3", "n2")}
    net.loses = deaf("n1", STREAM, "n3")
    update(client, num_replicas=3)
    assert net.find_raft_groups(STREAM)["n3"].raft.role is Role.LEADER
    assert stale.store("s", timeout=2 * SECOND) is None
    net.heal()
    net.loses = lambda _source, _target, _message: False
    net.run(20 * SECOND)
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-CHG-005", "CLU-REC-001")
def test_new_replica_is_not_a_voter_until_it_has_caught_up() -> None:
    """A server that lacks the end of the log is not a voter yet, or the pair could elect no leader after a restart."""
    net = cluster()
    client = net.connect("n1")
    update(client, num_replicas=1)
    for _ in range(300):
        client.store("s")
    old = net.leader(STREAM)

    def is_late(_source: str, _target: str, message: PeerMessage) -> bool:
        """Return whether the message carries a batch after the first to the joining server."""
        append = message.message if isinstance(message, GroupMessage) and STREAM in message.group else None
        return isinstance(append, AppendEntries) and len(append.entries) > 1 and append.prev_index > 0

    net.loses = is_late
    update(client, num_replicas=2)
    net.run(5 * SECOND)
    new = next(name for name in net.find_raft_groups(STREAM) if name != old)
    net.loses = lambda _source, _target, _message: False
    net.kill(old)
    net.restart(new)
    net.start(old)
    assert net.elect(STREAM)
    settle(net, net.connect(new))


@pytest.mark.req("CLU-CHG-005", "CLU-REC-001")
@pytest.mark.parametrize("count", [5, 60])
def test_replayed_removal_entry_does_not_delete_a_rejoined_replica(count: int) -> None:
    """After a restart, a server keeps all that it acknowledged, although the metadata replays its earlier removal.

    The evidence that it rejoined is in its log or, with many messages, in the snapshot that precedes the log.
    """
    net = cluster(compact_entries=20)
    net.crown("n2")
    client = net.connect("n2")
    update(client, num_replicas=3)
    net.crown("n2", STREAM)
    net.loses = deaf("n1", META)
    update(client, num_replicas=1)
    settle(net, client)
    update(client, num_replicas=3)
    net.run(10 * SECOND)
    net.kill("n3")
    acked = [client.store("s")["seq"] for _ in range(count)]
    net.kill("n1")
    net.restart("n2")
    net.start("n1")
    net.loses = lambda _source, _target, _message: False
    assert net.elect(STREAM)
    assert net.connect("n2").api("STREAM.INFO.S")["state"]["messages"] == len(acked)


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("replicas", [1, 3])
def test_corrupt_since_file_does_not_block_startup_or_lose_messages(replicas: int) -> None:
    """A corrupt ``since`` file beside a group's log neither stops the server nor loses a message."""
    net = cluster()
    client = net.connect("n1")
    update(client, num_replicas=replicas)
    for _ in range(3):
        client.store("s")
    victim = net.followers(STREAM)[0] if replicas > 1 else net.leader(STREAM)
    net.disks[victim].replace(f"{net.find_raft_groups(STREAM)[victim].name}/since", b"\xce")
    net.restart(victim)
    net.run(20 * SECOND)
    assert net.connect(victim).store("s")["seq"] == 4
    net.run(2 * SECOND)
    assert len(net.digests("S")) == replicas
    assert len(set(net.digests("S"))) == 1
