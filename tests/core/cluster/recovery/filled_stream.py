"""A filled stream with three replicas, and the checks of what each one stores."""

from typing import Any, Final

from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.replica.replica import Replica
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from sim.deployments.keys import Keys
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.crash_images import bodies_in

STREAM: Final = "/S-"


def body(seq: int) -> bytes:
    return b"<%d>" % seq + b"." * 700


def stream(*, encrypted: bool = False, **config: Any) -> tuple[ClusterNet, Client]:  # noqa: ANN401 - JSON
    keys = Keys()
    if encrypted:
        keys.rotate_key()
    net = cluster(compact_entries=3, retain_entries=0, keys=keys)
    client = net.connect("n1")
    assert "error" not in client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, **config})
    return net, client


def burst(client: Client, first: int, last: int) -> None:
    """Publish in one read, so that the messages share log entries, and wait until the last one is stored."""
    client.send(b"".join([wire.pub(b"s", body(seq)) for seq in range(first, last)]))
    assert client.store("s", body(last))["seq"] == last


def filled(count: int = 200, **config: Any) -> tuple[ClusterNet, Client]:  # noqa: ANN401 - JSON
    net, client = stream(**config)
    for first in range(1, count, 50):
        burst(client, first, first + 49)
    net.run(2 * SECOND)
    return net, client


def replica_on(net: ClusterNet, server: str) -> Replica:
    jetstream = net.nodes[server].broker.jetstream
    assert jetstream is not None
    host = jetstream.local_replica_for_group(net.find_raft_groups(STREAM)[server].name)
    assert host is not None
    return host.replica


def stored(net: ClusterNet, server: str) -> bytes:
    return b"".join([net.disks[server].read(name) for name in net.disks[server].list("")])


def restart_all(net: ClusterNet) -> None:
    for name in net.names:
        net.restart(name)
    net.elect()
    net.elect(STREAM)
    net.run(2 * SECOND)


def assert_whole(net: ClusterNet, seqs: set[int]) -> None:
    for name, group in net.find_raft_groups(STREAM).items():
        assert group.health is ReplicaHealth.WHOLE
        assert bodies_in(replica_on(net, name)) == {seq: body(seq) for seq in seqs}


def errors(net: ClusterNet) -> list[str]:
    return [line.text for _, line in net.lines if line.level is Level.ERROR]
