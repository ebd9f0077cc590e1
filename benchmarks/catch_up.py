"""``python -m benchmarks.catch_up``: the cost of bringing a follower up to date, beside nats-server's. Needs Linux.

A stream with three replicas is filled on a new cluster. One follower then restarts twice: after it has missed 300 small
messages and a secure delete, and with an empty store. The time runs from the start of the follower's process until it
is healthy and has every message that the stream had at that start. Memory is the peak resident set size during that
time. Meanwhile a client of the leader publishes a small message every 10 ms, and waits for each ack.
"""

import argparse
import asyncio
import re
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import nats
from nats.aio.client import Client
from nats.errors import Error
from nats.js.errors import Error as JetStreamError

from benchmarks.cluster import kinds, page
from benchmarks.disk_use import MIB, SUBJECT, ask, fill
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import ServerProcess

_MISSED: Final = 300
_SMALL: Final = b"small"
_PUBLISH_SECONDS: Final = 0.01
_POLL_SECONDS: Final = 0.05
_RETRY_SECONDS: Final = 10
_TIMEOUT_SECONDS: Final = 900


class Usage:
    """Measures the resources that a running server uses from now on."""

    def __init__(self, server: ServerProcess) -> None:
        self._process = Path("/proc") / str(server.pid)
        (self._process / "clear_refs").write_text("5")  # This resets the peak resident set size.
        self._written_before = self._field("io", "write_bytes")

    def peak_memory(self) -> int:
        """Return the peak resident set size in bytes."""
        return self._field("status", "VmHWM") << 10

    def written(self) -> int:
        """Return the bytes written to files, in whole pages. Files on a tmpfs are not counted."""
        return self._field("io", "write_bytes") - self._written_before

    def _field(self, file: str, name: str) -> int:
        return int(re.findall(rf"(?m)^{name}:\s*(\d+)", (self._process / file).read_text())[0])


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.catch_up", description=__doc__)
    parser.add_argument("--mib", type=int, default=1024, help="the total size of the payloads in MiB")
    parser.add_argument("--size", type=int, default=1024, help="the payload size in bytes")
    parser.add_argument("--servers", nargs="+", choices=list(kinds()), default=list(kinds()), help="what to measure")
    arguments = parser.parse_args()
    figures = ["time, s", "follower RSS, MiB", "leader RSS, MiB", "follower writes, MiB", "longest publish, ms"]
    print(f"| follower | server | {' | '.join(figures)} |\n| --- | --- |{' ---: |' * len(figures)}")
    for name in arguments.servers:
        with ClusterProcesses(kinds()[name], 3, "-m", "-1") as cluster:
            asyncio.run(_measure(name, cluster, arguments.size, arguments.mib * MIB // arguments.size))


async def _measure(name: str, cluster: ClusterProcesses, size: int, count: int) -> None:
    await fill(cluster, {"name": "S", "subjects": [SUBJECT], "num_replicas": 3}, size, count, None)
    for server in cluster.servers.values():
        await _until_current(server, count)
    leader = cluster.servers[_stream_on(cluster.servers["n1"])["cluster"]["leader"]]
    follower = next(server for server in cluster.servers.values() if server is not leader)
    client = await nats.connect(leader.url)

    follower.stop()
    for _ in range(_MISSED):
        await client.jetstream().publish(SUBJECT, _SMALL, timeout=_TIMEOUT_SECONDS)
    await ask(client, "STREAM.MSG.DELETE.S", {"seq": count // 2})
    row = await _catch_up(client, leader, follower)
    print(f"| missed {_MISSED} messages and a secure delete | {name} | {row} |", flush=True)

    follower.stop()
    shutil.rmtree(follower.store_dir)
    print(f"| empty store | {name} | {await _catch_up(client, leader, follower)} |", flush=True)
    await client.close()


async def _catch_up(client: Client, leader: ServerProcess, follower: ServerProcess) -> str:
    """Start the follower, wait until it has caught up, and return the figures as table cells."""
    last_seq = (await ask(client, "STREAM.INFO.S", {}))["state"]["last_seq"]
    of_leader, started = Usage(leader), time.monotonic()
    follower.launch()
    of_follower = Usage(follower)

    async def wait() -> float:
        await asyncio.to_thread(follower.await_ready)
        await _until_current(follower, last_seq)
        return time.monotonic() - started

    waiting = asyncio.create_task(wait())
    longest = await _publish_until(client, waiting.done)
    sizes = of_follower.peak_memory(), of_leader.peak_memory(), of_follower.written()
    cells = [f"{await waiting:.1f}", *(f"{size / MIB:.1f}" for size in sizes), f"{longest * 1000:.0f}"]
    if not _leads(leader):
        cells[2] += " (lost leadership)"
    return " | ".join(cells)


async def _publish_until(client: Client, is_done: Callable[[], bool]) -> float:
    """Publish steadily, and return the longest wait for an ack in seconds, including retries."""
    longest, since = 0.0, time.monotonic()
    while not is_done():
        is_acked = False
        with suppress(Error, JetStreamError):
            await client.jetstream().publish(SUBJECT, _SMALL, timeout=_RETRY_SECONDS)
            is_acked = True
        longest = max(longest, time.monotonic() - since)
        await asyncio.sleep(_PUBLISH_SECONDS)
        since = time.monotonic() if is_acked else since
    return longest


def _stream_on(server: ServerProcess) -> dict[str, Any]:
    """Return a server's own view of the stream, which is empty if the server does not have the stream yet."""
    accounts: Any = page(server, "jsz?streams=true&accounts=true").get("account_details", [])
    return next((stream for account in accounts for stream in account.get("stream_detail", [])), {})


def _leads(server: ServerProcess) -> bool:
    return bool(_stream_on(server)["cluster"].get("leader") == page(server, "varz")["server_name"])


async def _until_current(server: ServerProcess, last_seq: int) -> None:
    def is_current() -> bool:
        has_all = _stream_on(server).get("state", {}).get("last_seq", 0) >= last_seq
        return has_all and page(server, "healthz") == {"status": "ok"}

    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while not await asyncio.to_thread(is_current):
        if time.monotonic() > deadline or not server.running:
            raise SystemExit(f"a replica did not catch up:\n{server.log}")
        await asyncio.sleep(_POLL_SECONDS)


if __name__ == "__main__":
    main()
