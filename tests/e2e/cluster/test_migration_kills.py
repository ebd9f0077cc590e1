"""Real servers are killed 200 times while they migrate a store of version 0.2.0, and lose nothing."""

import asyncio
import random
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

from refjs.core.storage import segments, write_ahead_log
from refjs.testing.peer import RefjsServer, ServerProcess
from tests.e2e.cluster.upgraded_cluster import api
from tests.support.cluster_load import TIMEOUT, connect
from tests.support.released_refjs import MixedCluster, check_out

KILLS: Final = 100
"""The number of kills in each of the two tests. A kill counts only if it leaves the migration unfinished."""
STREAMS: Final = 60
MESSAGES: Final = 5
_TROUBLE: Final = re.compile(r"Traceback|\[FTL\]|is lost|are lost|damaged|is healed|requesting a snapshot|is offline")


async def _fill(url: str, replicas: int) -> None:
    client = await connect([url])
    for number in range(STREAMS):
        name = f"S{number}"
        await api(client, f"STREAM.CREATE.{name}", {"name": name, "num_replicas": replicas, "allow_direct": True})
        for seq in range(1, MESSAGES + 1):
            await client.jetstream().publish(name, f"{name} {seq}".encode(), timeout=TIMEOUT)
    await client.close()


async def _verify(url: str) -> None:
    client = await connect([url])
    for number in range(STREAMS):
        name = f"S{number}"
        assert (await api(client, f"STREAM.INFO.{name}"))["state"]["messages"] == MESSAGES
        for seq in range(1, MESSAGES + 1):
            assert (await client.jetstream(timeout=TIMEOUT).get_msg(name, seq)).data == f"{name} {seq}".encode()
    await client.close()


def _version(path: Path) -> int:
    """Return the format version of a file, or the newest one among the segments in a directory."""
    if path.is_dir():  # A kill can leave the first new segment without a header, so that a later one replaces it.
        return max(map(_version, path.glob("*.seg")), default=0)
    try:
        with path.open("rb") as file:
            return int.from_bytes(file.read(6)[4:], "little")
    except FileNotFoundError:
        return 0


def _steps_left(store: Path) -> Callable[[], int]:
    """Return a function that counts the files of an unmigrated store that are not migrated yet."""
    root = store / "jetstream"
    wanted = dict.fromkeys(root.rglob("log"), write_ahead_log.VERSION)
    wanted |= {path.parent: segments.VERSION for path in root.glob("streams/**/00000001.seg")}
    if (root / "meta.log").exists():
        wanted[root / "meta.d" / "log"] = write_ahead_log.VERSION
    assert len(wanted) == STREAMS + 1

    def count() -> int:
        for path in [path for path, version in wanted.items() if _version(path) == version]:
            del wanted[path]
        return len(wanted)

    return count


def _kill_until_migrated(server: ServerProcess, rng: random.Random, most: int) -> int:
    """Start the server again and again, and kill it shortly after each step. Return the number of kills that count."""
    left, kills = _steps_left(server.store_dir), 0
    while kills < most and (before := left()):
        server.launch()
        deadline = time.monotonic() + TIMEOUT
        while left() == before:
            assert time.monotonic() < deadline, server.log
        time.sleep(rng.random() / 2000)
        server.kill()
        assert not _TROUBLE.search(server.log), server.log
        kills += left() > 0
    return kills


@pytest.mark.slow
def test_standalone_server_killed_during_migration_loses_nothing(tmp_path: Path) -> None:
    """The start after the last kill finds every message."""
    old, rng, kills = check_out("0.2.0", tmp_path / "old"), random.Random(1), 0
    for attempt in range(KILLS):
        store = tmp_path / f"store{attempt}"
        with RefjsServer(store_dir=store, package_root=old) as former:
            asyncio.run(_fill(former.url, 1))
        server = RefjsServer(store_dir=store)
        try:
            kills += _kill_until_migrated(server, rng, KILLS - kills)
            server.start()
            asyncio.run(_verify(server.url))
            assert not _TROUBLE.search(server.log), server.log
        finally:
            server.close()
        if kills == KILLS:
            break
    assert kills == KILLS


@pytest.mark.slow
def test_cluster_members_killed_during_an_upgrade_lose_nothing(tmp_path: Path) -> None:
    """No replica reports damage or needs repair, and every message is there after the upgrade."""
    old, rng, kills = check_out("0.2.0", tmp_path / "old"), random.Random(1), 0
    for attempt in range(KILLS):
        with MixedCluster(tmp_path / f"stores{attempt}", old) as cluster:
            asyncio.run(_fill(cluster.servers["n1"].url, 3))
            for name in cluster.names:
                cluster.stop(name)
            for name in cluster.names:
                kills += _kill_until_migrated(cluster.replace(name, None), rng, KILLS - kills)
            for server in cluster.servers.values():
                server.launch()
            for server in cluster.servers.values():
                server.await_ready()
            asyncio.run(_verify(cluster.servers["n1"].url))
            assert not _TROUBLE.search(cluster.log), cluster.log
        if kills == KILLS:
            break
    assert kills == KILLS
