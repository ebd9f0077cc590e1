"""``refjs serve`` keeps its guarantees, and gives them up with ``--release``."""

import asyncio
import json
import subprocess
import sys
from typing import Final

import nats
import pytest
from nats.js.errors import NotFoundError

from refjs.testing import ClusterProcesses, RefjsServer
from tests.control.helpers import PATIENCE
from tests.support.leaf_sites import page
from tests.support.waiting import flush_commands, until_async

READS: Final = 300


async def fill_stream(cluster: ClusterProcesses) -> tuple[str, str]:
    """Create a stream, and wait until each replica has its first message. Return the leader and a follower."""
    async with await nats.connect(cluster.urls[0]) as nc:

        async def is_created() -> bool:
            try:
                await nc.jetstream(timeout=1).add_stream(name="S", num_replicas=3, allow_direct=True)
            except nats.errors.Error:  # The cluster has no meta leader yet.
                return False
            return True

        await until_async(is_created, "the stream exists")
        await nc.jetstream(timeout=PATIENCE).publish("S")
        await until_async(lambda: all(page(each, "jsz")["messages"] for each in cluster.servers.values()), "replicas")
        group = json.loads((await nc.request("$JS.API.STREAM.INFO.S", timeout=PATIENCE)).data)["cluster"]
        return group["leader"], group["replicas"][0]["name"]


async def count_stale_reads_at_a_follower(cluster: ClusterProcesses) -> tuple[int, int]:
    """Return the server's minor version, and how many direct gets miss a write that a partition has held back."""
    leader, follower = await fill_stream(cluster)
    assert cluster.proxy is not None
    async with (
        await nats.connect(cluster.servers[leader].url) as writer,
        await nats.connect(cluster.servers[follower].url) as reader,
    ):
        replies = await reader.subscribe(reader.new_inbox())
        await flush_commands(reader)
        cluster.proxy.isolated = frozenset({follower})
        ack = await writer.jetstream(timeout=PATIENCE).publish("S")
        for _ in range(READS):  # Each request goes to a random server among those that serve reads.
            await reader.publish("$JS.API.DIRECT.GET.S", b'{"seq":%d}' % ack.seq, reply=replies.subject)
        await flush_commands(reader)
        cluster.proxy.isolated = frozenset()
        statuses = [((await replies.next_msg(PATIENCE)).headers or {}).get("Status") for _ in range(READS)]
        assert set(statuses) <= {None, "404"}
        return reader.connected_server_version.minor, statuses.count("404")


@pytest.mark.long
@pytest.mark.parametrize(("flags", "minor", "is_stale"), [((), 15, False), (("--release", "2.12"), 12, True)])
def test_cluster_serves_stale_reads_only_as_nats_server(flags: tuple[str, ...], minor: int, *, is_stale: bool) -> None:
    """A read after a write can reach a follower that lacks the write."""
    with ClusterProcesses(RefjsServer, 3, "-m", "-1", *flags, proxied=True) as cluster:
        version, stale = asyncio.run(count_stale_reads_at_a_follower(cluster))

    assert (version, stale > 0) == (minor, is_stale)


async def count_stale_reads(cluster: ClusterProcesses) -> int:
    """Return how many direct gets miss the write before them."""
    await fill_stream(cluster)
    async with await nats.connect(cluster.urls[0]) as nc, asyncio.timeout(120):
        js, stale = nc.jetstream(timeout=PATIENCE), 0
        for _ in range(READS):
            try:
                await js.get_msg("S", (await js.publish("S")).seq, direct=True)
            except NotFoundError:
                stale += 1
        return stale


@pytest.mark.slow  # A read must win a race against a follower that lags by 10 ms.
@pytest.mark.parametrize(("flags", "is_stale"), [((), False), (("--release", "2.12"), True)])
def test_healthy_cluster_serves_stale_reads_only_as_nats_server(flags: tuple[str, ...], *, is_stale: bool) -> None:
    """With ``--release``, a follower sometimes lags although the network has no fault."""
    with ClusterProcesses(RefjsServer, 3, "-m", "-1", *flags) as cluster:
        assert (asyncio.run(count_stale_reads(cluster)) > 0) == is_stale


def test_invalid_release_gets_one_sentence() -> None:
    """The server does not start."""
    words = [sys.executable, "-m", "refjs", "serve", "-a", "127.0.0.1", "-p", "-1", "--release", "2.9"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)

    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert "there is no release '2.9'; use a nats-server release from 2.10 on" in done.stderr
