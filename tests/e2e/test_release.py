"""``refjs serve`` keeps its guarantees, and gives them up with ``--release``."""

import asyncio
import subprocess
import sys

import nats
import pytest
from nats.js.errors import NotFoundError

from refjs.testing import ClusterProcesses, RefjsServer
from tests.control.helpers import PATIENCE


async def count_stale_reads(url: str) -> tuple[int, int]:
    """Return the server's minor version, and how many of 300 direct gets miss the write before them."""
    async with await nats.connect(url) as nc, asyncio.timeout(120):
        js, stale = nc.jetstream(timeout=PATIENCE), 0
        while True:
            try:
                await nc.jetstream(timeout=1).add_stream(name="S", num_replicas=3, allow_direct=True)
                break
            except nats.errors.Error:  # The cluster has no meta leader yet.
                await asyncio.sleep(0.2)
        await asyncio.sleep(2)  # A follower serves reads only after it has caught up.
        for _ in range(300):
            try:
                await js.get_msg("S", (await js.publish("S")).seq, direct=True)
            except NotFoundError:
                stale += 1
        return nc.connected_server_version.minor, stale


@pytest.mark.long
@pytest.mark.parametrize(("flags", "minor", "is_stale"), [((), 15, False), (("--release", "2.12"), 12, True)])
def test_cluster_serves_stale_reads_only_as_nats_server(flags: tuple[str, ...], minor: int, *, is_stale: bool) -> None:
    """A read right after a write can reach a follower that lacks the write."""
    with ClusterProcesses(RefjsServer, 3, *flags) as cluster:
        version, stale = asyncio.run(count_stale_reads(cluster.urls[0]))

    assert (version, stale > 0) == (minor, is_stale)


def test_invalid_release_gets_one_sentence() -> None:
    """The server does not start."""
    words = [sys.executable, "-m", "refjs", "serve", "-a", "127.0.0.1", "-p", "-1", "--release", "2.9"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)

    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert "there is no release '2.9'; use a nats-server release from 2.10 on" in done.stderr
