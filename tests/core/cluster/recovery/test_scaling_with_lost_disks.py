"""The first servers of a scaled stream do not create it again after they have lost their disks."""

from typing import Final

import pytest

from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import ClusterNet, cluster

CONFIG: Final = {"name": "S", "subjects": ["s"]}


def found_stream(net: ClusterNet, replicas: int) -> tuple[str, str]:
    """Store five messages on one replica, and scale the stream. Return its first server and another one."""
    founder = net.connect("n1").api("STREAM.CREATE.S", CONFIG)["cluster"]["leader"]
    other = next(each for each in net.nodes if each != founder)
    client = net.connect(other)
    for _ in range(5):
        client.store("s", b"old")
    assert "error" not in client.api("STREAM.UPDATE.S", CONFIG | {"num_replicas": replicas})
    net.run(5 * SECOND)
    return founder, other


def replace_disk(net: ClusterNet, name: str) -> None:
    net.kill(name)
    net.run(10 * SECOND)
    net.wipe_disk(name)
    if name not in net.nodes:
        net.start(name)


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("replicas", [2, 3])
def test_wiped_first_server_of_a_scaled_stream_acks_nothing_alone(replicas: int) -> None:
    """Each publish gets the next sequence of the real stream, and all replicas end with the same state."""
    net = cluster()
    founder, other = found_stream(net, replicas)
    replace_disk(net, founder)
    client, watcher = net.connect(founder), net.connect(other)
    watcher.sub("$JS.EVENT.ADVISORY.STREAM.*.S")
    seqs: list[int] = []
    for _ in range(150):  # A publish gets no response until the server knows the stream's leader.
        seqs += [ack["seq"] for ack in [client.store("s", b"new", timeout=SECOND)] if ack is not None]
        net.run(100 * MILLISECOND)
    net.run(5 * SECOND)
    assert seqs[:3] == [6, 7, 8]
    assert len(set(net.digests("S"))) == 1
    assert [each.subject for each in watcher.messages if b"CREATED" in each.subject] == []


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("replicas", [1, 3])
def test_the_only_server_of_a_stream_creates_it_again_once_its_metadata_is_current(replicas: int) -> None:
    """The messages were lost with the disk, also if the stream had more replicas in between."""
    net = cluster()
    founder, other = found_stream(net, replicas)
    assert "error" not in net.connect(other).api("STREAM.UPDATE.S", CONFIG | {"num_replicas": 1})
    net.run(5 * SECOND)
    replace_disk(net, founder)
    net.run(3 * SECOND)
    assert net.connect(other).store("s", b"new")["seq"] == 1


@pytest.mark.req("CLU-REC-001")
def test_two_wiped_first_servers_of_an_r5_stream_elect_no_leader() -> None:
    """They do not elect each other, although the real leader cannot reach them at first."""
    net = cluster(size=5)
    client = net.connect("n1")
    group = client.api("STREAM.CREATE.S", CONFIG | {"num_replicas": 2})["cluster"]
    founders = [group["leader"], group["replicas"][0]["name"]]
    client.store("s", b"old")
    assert "error" not in client.api("STREAM.UPDATE.S", CONFIG | {"num_replicas": 5})
    net.run(5 * SECOND)
    for name in founders:
        net.kill(name)
    net.run(10 * SECOND)
    net.loses = lambda _, __, message: (
        isinstance(message, GroupMessage) and "/S-" in message.group and message.message.source not in founders
    )
    for name in founders:
        net.wipe_disk(name)
        net.start(name)
    assert not net.run_until(
        lambda: any(
            net.find_raft_groups("/S-")[name].raft.leads() for name in founders if name in net.find_raft_groups("/S-")
        ),
        15 * SECOND,
    )
