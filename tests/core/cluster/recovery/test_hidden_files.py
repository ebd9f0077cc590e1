"""A clustered server starts even if a stream's files are inaccessible or unreadable."""

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND, ServerId
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.failing_disk import FailingDisk

STREAM = "/S-"
OFFLINE = "stream is offline: its files may not be read and written"


def filled(replicas: int) -> tuple[ClusterNet, Client, str]:
    """Return a cluster in which one server, a follower if there is one, restarts without access to S's files."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas})
    client.api("STREAM.CREATE.T", {"name": "T", "subjects": ["t"], "num_replicas": 3})
    for number in range(10):
        client.store("s", b"%d" % number)
    kept = sorted(net.find_raft_groups(STREAM))
    hidden = kept[-1] if replicas == 1 else next(name for name in kept if name != net.leader(STREAM))
    (group,) = {name.rpartition("/")[0] for name in net.disks[hidden].list("") if STREAM in name and "/log" in name}
    disk = FailingDisk(net.disks[hidden])
    disk.hidden = f"{group}/"
    net.kill(hidden)
    net.failing[hidden] = disk
    net.start(hidden)
    net.elect()
    net.run(10 * SECOND)
    return net, net.connect(hidden), hidden


@pytest.mark.req("CLU-REC-006", "EVT-MON-007")
def test_stream_stays_available_if_one_replica_is_inaccessible() -> None:
    """The server logs an error, serves its other streams, and catches up after a restart with access to the files."""
    net, client, hidden = filled(3)
    (line,) = [line.text for who, line in net.lines if who == hidden and line.level is Level.ERROR]
    assert line.startswith("JetStream stream '$G > S' is offline on this server because its files are unusable: ")
    assert client.store("s", b"more")["seq"] == 11
    assert client.store("t", b"more")["seq"] == 1
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 11
    health = net.nodes[hidden].page("healthz", {}, net.now)
    assert health is not None
    assert (health.status, "$G \\u003e S' is not current" in health.text) == (503, True), health.text
    net.check()

    del net.failing[hidden]
    net.restart(hidden)
    net.run(20 * SECOND)
    assert len(net.digests("S")) == 3
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-REC-001", "CLU-REC-006")
@pytest.mark.parametrize("file", ["log", "ballot.a", "since", "shelf/", "past/"])
def test_replica_with_an_unreadable_file_is_repaired_by_peers(file: str) -> None:
    """The server starts, logs the error, waits for the disk in vain, and then recovers from its peers."""
    net = cluster(compact_entries=10)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    for number in range(1, 31):
        client.store("s", b"%1000d" % number)
    net.run(2 * SECOND)
    victim = next(name for name in net.names if name not in ("n1", net.leader(STREAM)))
    disk = net.failing[victim] = FailingDisk(net.disks[victim])
    disk.broken = next(name for name in net.disks[victim].list("") if STREAM in name and f"/{file}" in name)
    net.restart(victim)
    net.run(30 * SECOND)
    assert client.store("s", b"more")["seq"] == 31
    net.run(2 * SECOND)
    reported = [line.text for who, line in net.lines if who == victim and line.level is Level.ERROR]
    assert len(reported) == {"log": 2, "since": 1, "shelf/": 1}.get(file, 0), reported
    assert len(net.digests("S")) == 3
    assert len(set(net.digests("S"))) == 1
    assert all(group.health is ReplicaHealth.WHOLE for group in net.find_raft_groups(STREAM).values())


@pytest.mark.req("CLU-REC-006", "STR-INF-015")
def test_inaccessible_single_replica_stream_is_reported_offline() -> None:
    """Requests for the stream get the reason, and other streams are still served."""
    _, client, _ = filled(1)
    assert client.api("STREAM.INFO.S")["error"]["description"] == OFFLINE
    assert client.api("STREAM.INFO.T")["state"]["messages"] == 0


@pytest.mark.req("CLU-REC-006", "STR-DEL-001")
@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize("replicas", [1, 3])
def test_stream_with_inaccessible_files_can_be_deleted(replicas: int, *, leads: bool) -> None:
    """Files that cannot be removed remain, and a new stream of the same name starts empty under any meta leader."""
    net, client, hidden = filled(replicas)
    successor = hidden if leads else next(name for name in net.names if name != hidden)
    if net.leader() != successor:
        net.find_raft_groups(META)[net.leader()].raft.transfer_leadership(ServerId(successor), net.now)
        net.run(2 * SECOND)
    assert net.leader() == successor
    assert client.api("STREAM.DELETE.S")["success"]
    assert client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas})["did_create"]
    assert client.store("s", b"new")["seq"] == 1
    net.check()
