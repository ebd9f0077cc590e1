"""A server process that is started without its cluster serves its single-replica streams."""

import asyncio
from contextlib import suppress

import nats
import nats.errors
import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

_ATTEMPTS = 60


async def _create(server: ServerProcess) -> str:
    """Create a single-replica stream with one message as soon as the cluster is ready, and return its server."""
    async with await nats.connect(server.url) as client:
        for _ in range(_ATTEMPTS):
            with suppress(nats.errors.Error):
                info = await client.jetstream().add_stream(name="ONE", subjects=["one"])
                assert info.cluster is not None
                assert info.cluster.leader is not None
                await client.jetstream(timeout=30).publish("one", b"first")
                return info.cluster.leader
            await asyncio.sleep(0.5)
    raise AssertionError(server.log)


async def _publish(server: ServerProcess) -> int:
    async with await nats.connect(server.url) as client:
        return (await client.jetstream(timeout=30).publish("one", b"later")).seq


@pytest.mark.slow
@pytest.mark.req("CLU-REC-007")
@pytest.mark.parametrize("kind", [RefjsServer, pytest.param(RealServer, marks=pytest.mark.peer)])
def test_cluster_member_started_standalone_serves_its_r1_stream(kind: type[RefjsServer | RealServer]) -> None:
    """The stream continues with the next sequence, even after the standalone server was killed."""
    with ClusterProcesses(kind) as cluster:
        holder = cluster.servers[asyncio.run(_create(cluster.servers["n1"]))]
        for server in cluster.servers.values():
            server.stop()
        for seq in (2, 3):
            with kind(store_dir=holder.store_dir) as alone:
                assert asyncio.run(_publish(alone)) == seq
                alone.kill()
