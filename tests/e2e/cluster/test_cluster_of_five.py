"""A cluster of five processes survives the loss of any two under load: killed, stopped or partitioned."""

import asyncio
import signal
from functools import partial

import pytest

from refjs.testing.cluster import ClusterProcesses
from tests.support.cluster_load import Publisher, lose_nothing


async def outlive(cluster: ClusterProcesses, publisher: Publisher) -> None:
    """Fail two servers at a time, each pair in a different way, and wait for acks in between."""
    servers, proxy = cluster.servers, cluster.proxy
    assert proxy is not None
    await publisher.more()
    for name in ("n1", "n2"):
        servers[name].kill()
    await publisher.more()
    for name in ("n1", "n2"):
        servers[name].start()
    await publisher.more()
    for name in ("n3", "n4"):
        servers[name].send_signal(signal.SIGSTOP)
    await publisher.more()
    for name in ("n3", "n4"):
        servers[name].send_signal(signal.SIGCONT)
    await publisher.more()
    proxy.isolated = frozenset({"n5", "n1"})
    await publisher.more()
    proxy.isolated = frozenset()
    await publisher.more()


@pytest.mark.req("CLU-PUB-002", "CLU-PUB-004", "CLU-REC-001")
@pytest.mark.long
def test_no_acknowledged_message_is_lost_with_two_of_five_gone() -> None:
    """Whatever happens to two of five servers at once, every acknowledged message stays, once and in order."""

    with ClusterProcesses(size=5, proxied=True) as cluster:
        asyncio.run(lose_nothing(cluster, partial(outlive, cluster), replicas=5))
