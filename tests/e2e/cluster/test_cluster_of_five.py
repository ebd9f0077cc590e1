"""A cluster of five processes survives the loss of any two under load: killed, stopped or partitioned."""

import asyncio
import signal
from functools import partial
from urllib.error import HTTPError

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RefjsServer, ServerProcess
from tests.support.cluster_load import Publisher, lose_nothing
from tests.support.leaf_sites import page
from tests.support.waiting import until_async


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
    # The other servers can have sent all those acks, but the stream is read through n1.
    await until_async(lambda: all(map(is_healthy, servers.values())), "all servers have rejoined")


def is_healthy(server: ServerProcess) -> bool:
    """Return whether the server knows the leaders of its groups, and has caught up with them."""
    try:
        return bool(page(server, "healthz")["status"] == "ok")
    except HTTPError as error:
        error.close()
        return False


@pytest.mark.req("CLU-PUB-002", "CLU-PUB-004", "CLU-REC-001")
@pytest.mark.long
def test_no_acknowledged_message_is_lost_with_two_of_five_gone() -> None:
    """Whatever happens to two of five servers at once, every acknowledged message stays, once and in order."""

    with ClusterProcesses(RefjsServer, 5, "-m", "-1", proxied=True) as cluster:
        asyncio.run(lose_nothing(cluster, partial(outlive, cluster), replicas=5))
