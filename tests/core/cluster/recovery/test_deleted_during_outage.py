"""A stream that is deleted or moved while a server is down is removed from its disk, however it learns of that."""

import pytest

from refjs.core.cluster.groups.logs import LEFT, META
from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster


def files(net: ClusterNet, server: str, stream: str) -> list[str]:
    return [name for name in net.disks[server].list("") if f"/{stream}-" in name and not name.startswith(LEFT)]


def away_from_two_streams() -> tuple[ClusterNet, Client, str]:
    """Return a cluster with the streams S and T, a client, and a server that is down and leads neither."""
    net = cluster(compact_entries=10, retain_entries=1)
    client = net.connect(net.leader())
    for name in "ST":
        client.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name], "num_replicas": 3})
        client.store(name, b"kept")
        net.crown(net.leader(), f"/{name}-")
    away = net.followers()[0]
    net.kill(away)
    return net, client, away


def outdate_the_log(net: ClusterNet, client: Client, away: str) -> None:
    """Change the metadata until the stopped server needs a snapshot, and then restart that server."""
    for number in range(40):
        client.api("STREAM.UPDATE.T", {"name": "T", "subjects": ["T"], "num_replicas": 3, "max_msgs": 5 + number})
    net.start(away)
    net.run(20 * SECOND)
    assert net.find_raft_groups(META)[away].raft.state.snapshot is not None


@pytest.mark.req("STR-DEL-001", "CLU-REC-001")
def test_deletion_learned_from_a_metadata_snapshot_removes_the_files() -> None:
    """The stream's creation was only in the server's log, and the server never applies that entry again."""
    net, client, away = away_from_two_streams()
    assert client.api("STREAM.DELETE.S")["success"]
    assert files(net, away, "S")
    outdate_the_log(net, client, away)

    assert files(net, away, "S") == []
    assert len(set(net.digests("T"))) == 1 < len(net.digests("T"))
    assert files(net, away, "T")


@pytest.mark.req("STR-DEL-001", "CLU-REC-001")
def test_scale_down_learned_from_a_metadata_snapshot_removes_the_files() -> None:
    """The snapshot assigns the stream to other servers, and no entry says that this server has left."""
    net, client, away = away_from_two_streams()
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["S"], "num_replicas": 1})
    net.run(20 * SECOND)
    outdate_the_log(net, client, away)

    assert files(net, away, "S") == []
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1
