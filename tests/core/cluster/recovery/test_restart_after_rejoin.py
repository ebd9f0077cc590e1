"""A server that left a stream and later rejoined it still has the stream after a restart."""

import pytest

from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

STREAM = "/S-"


def scale(net: ClusterNet, client: Client, replicas: int) -> None:
    """Scale the stream to ``replicas`` replicas, and wait until that is complete."""
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas})

    for _ in range(40):
        info = client.api("STREAM.INFO.S", timeout=SECOND)
        if info is not None and "desired" not in info.get("cluster", {}) and len(net.digests("S")) == replicas:
            return
        net.run(SECOND)
    raise AssertionError("the stream does not arrive")


@pytest.mark.req("CLU-CHG-001", "CLU-REC-001")
def test_a_server_that_left_and_came_back_keeps_its_stream_through_a_restart() -> None:
    """Replaying the metadata entry that once removed a server from the stream does not delete its current replica.

    The simulated scenario ``chaos`` with seed 1006 found this case: a restart deleted a stream's last replica.
    """
    net = cluster(size=3)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    acked = [client.store("s", b"%d" % number)["seq"] for number in range(5)]
    scale(net, client, 1)
    first = net.leader(STREAM)
    scale(net, client, 3)
    while net.leader(STREAM) == first:
        client.api("STREAM.LEADER.STEPDOWN.S")
        net.run(SECOND)
    last = net.leader(STREAM)
    scale(net, client, 1)
    assert net.leader(STREAM) == last

    net.restart(last)
    net.run(30 * SECOND)
    client = net.connect(next(name for name in ("n1", "n2", "n3") if name != last))

    assert client.api("STREAM.INFO.S")["state"]["messages"] == len(acked)
