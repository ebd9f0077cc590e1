"""Fast batches on a replicated stream, where messages are committed shortly after they arrive."""

import pytest

from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

STREAM = "/B-"


def _publish(client: Client, steps: str) -> None:
    for step in steps.split():
        client.pub("b", b"x", f"R.b.9.ok.{step}.$FI")


def _leading() -> tuple[ClusterNet, Client]:
    """Return a cluster and a client of the server that leads a replicated stream."""
    net = cluster()
    config = {"name": "B", "subjects": ["b"], "num_replicas": 3, "allow_batched": True}
    assert "error" not in net.connect("n1").api("STREAM.CREATE.B", config)
    client = net.connect(net.leader(STREAM))
    client.sub("R.>")
    net.run(SECOND)
    return net, client


@pytest.mark.req("STR-FST-010", "CLU-PUB-001")
@pytest.mark.parametrize("end", ["1.0 2.1 3.3", "1.0 2.1 1.0", "1.0 2.1 3.2"])
def test_batch_is_acknowledged_only_after_a_quorum_stores_it(end: str) -> None:
    """However a batch ends, it is acknowledged once its messages are stored, and not while they could be lost."""
    net, client = _leading()
    net.isolate(client.server)
    _publish(client, end)
    net.run(SECOND // 10)
    assert not [each for each in client.take() if b'"batch"' in each]
    net.heal()
    net.run(SECOND)
    count = 3 if end.endswith("3.2") else 2
    assert client.take()[-1] == b'{"stream":"B","seq":%d,"batch":"b","count":%d}' % (count, count)
