"""``python -m benchmarks.cluster``: three refjs servers beside three nats-servers on this machine.

Measured are the time from SIGKILL of a stream's leader to the next acknowledged publish, and the rate of pipelined
publishes to a stream of three replicas.  The kinds take turns, so that whatever else the machine does meets both.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from typing import Final
from urllib.error import URLError

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import Error
from nats.js.errors import Error as JetStreamError

from benchmarks.cases import COMPILED, load
from benchmarks.load import BLOCK
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

STREAM: Final = "FAILOVER"
_TICK_SECONDS: Final = 0.002
_POLL_SECONDS: Final = 0.05
_TIMEOUT_SECONDS: Final = 60.0


def kinds() -> dict[str, Callable[..., ServerProcess]]:
    """Return who can be measured here."""
    found: dict[str, Callable[..., ServerProcess]] = {"nats-server": RealServer, "refjs": RefjsServer}
    if (COMPILED / ".compiled").exists():
        found["refjs compiled"] = partial(RefjsServer, package_root=COMPILED)
    return found


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.cluster", description=__doc__)
    parser.add_argument("--kills", type=int, default=20, help="how often a leader is killed")
    parser.add_argument("--rounds", type=int, default=3, help="how often the rate is measured")
    parser.add_argument("--count", type=int, default=100, help="how many blocks of 512 messages a round publishes")
    arguments = parser.parse_args()
    rates: dict[str, list[float]] = {name: [] for name in kinds()}
    pauses: dict[str, list[float]] = {name: [] for name in kinds()}
    for _ in range(arguments.rounds):
        for name, kind in kinds().items():
            with ClusterProcesses(kind, 3, "-m", "-1") as cluster:
                asyncio.run(_ready(cluster))
                count = arguments.count * BLOCK
                rates[name].append(count / load("replicated", cluster.servers["n1"], count))
                print(f"  {name}: {rates[name][-1]:,.0f} msg/s", flush=True)
                asyncio.run(_ready(cluster))
                kills = -(-arguments.kills // arguments.rounds)
                for _ in range(min(kills, arguments.kills - len(pauses[name]))):
                    pauses[name].append(asyncio.run(_fail_over(cluster)))
                    print(f"  {name}: {pauses[name][-1]:.3f} s", flush=True)
    for name, figures in rates.items():
        print(f"{name:<15} R3 publish, pipelined: {statistics.median(figures):>9,.0f} msg/s")
        if pauses[name]:
            middle, worst = statistics.median(pauses[name]), max(pauses[name])
            print(f"{'':<15} SIGKILL of the leader: {middle:.3f} s median, {worst:.3f} s worst of {len(pauses[name])}")


async def _ready(cluster: ClusterProcesses) -> None:
    """Wait until all servers are healthy and the stream is there."""
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    client = await nats.connect(cluster.urls)
    while True:
        try:
            await client.jetstream(timeout=2).add_stream(name=STREAM, subjects=[STREAM], num_replicas=3)
            if all(page(server, "healthz") == {"status": "ok"} for server in cluster.servers.values()):
                break
        except (Error, JetStreamError):
            pass
        assert time.monotonic() < deadline, cluster.log
        await asyncio.sleep(_POLL_SECONDS)
    await client.close()


def page(server: ServerProcess, name: str) -> dict[str, object]:
    """Return a monitoring page, or an empty dictionary if the request fails."""
    try:
        with urllib.request.urlopen(f"{server.monitor_url}/{name}", timeout=5) as answer:
            body = json.load(answer)
    except (URLError, OSError):
        return {}
    return body if isinstance(body, dict) else {}


def _leader(cluster: ClusterProcesses) -> str:
    """Return who leads the stream, as the servers themselves say."""
    for server in cluster.servers.values():
        text = json.dumps(page(server, "jsz?streams=true&accounts=true").get("account_details", []))
        for account in json.loads(text):
            for stream in account.get("stream_detail", []):
                leader = stream["cluster"].get("leader")
                if stream["name"] == STREAM and leader in cluster.servers:
                    return str(leader)
    return ""


async def _fail_over(cluster: ClusterProcesses) -> float:
    """Kill the leader under load; return the seconds until a publish that was sent since is acknowledged."""
    while not (leader := _leader(cluster)):  # noqa: ASYNC110 (asked of other processes)
        await asyncio.sleep(_POLL_SECONDS)
    other = next(server for name, server in cluster.servers.items() if name != leader)
    client = await nats.connect(other.url)
    killed, acknowledged = await pause(client, cluster.servers[leader], STREAM)
    await client.close()
    cluster.servers[leader].start()
    await _ready(cluster)
    return acknowledged - killed


async def pause(
    client: Client, leader: ServerProcess, subject: str, tick: float = _TICK_SECONDS
) -> tuple[float, float]:
    """Kill a leader amid publishes; return when that was, and when the first one sent since was acknowledged."""
    inbox = client.new_inbox()
    sent: list[float] = []
    acknowledged: asyncio.Future[float] = asyncio.get_running_loop().create_future()
    killed = float("inf")

    async def note(message: Msg) -> None:
        number = int(message.subject.rpartition(".")[2])
        if b'"seq"' in message.data and sent[number] > killed and not acknowledged.done():
            acknowledged.set_result(time.monotonic())

    await client.subscribe(f"{inbox}.*", cb=note)
    while not acknowledged.done():
        if len(sent) == 100:  # noqa: PLR2004 - under way
            killed = time.monotonic()
            leader.kill()
        sent.append(time.monotonic())
        await client.publish(subject, b"x", reply=f"{inbox}.{len(sent) - 1}")
        await asyncio.sleep(tick)
    return killed, acknowledged.result()


if __name__ == "__main__":
    main()
