"""Measures how long the official clients wait for a cluster that loses a leader: ``python -m tests.interop.failover``.

Each round starts a cluster of refjs and one of nats-server. A client of n1 publishes a timestamp every 20 ms, and four
clients of n1 consume them. A consumer has resumed when it receives a timestamp from after the fault. The server n3
leads the stream and all consumers before each fault.
"""

from __future__ import annotations

import argparse
import asyncio
import json
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import UTC, datetime
from statistics import median
from time import monotonic
from typing import Any, Final

from nats.aio.client import Client
from nats.errors import Error

from benchmarks.failover import KINDS, PAGE
from benchmarks.generated import put
from refjs.testing.cluster import ClusterProcesses
from tests.released_server import build_nats_server
from tests.support.cluster_load import connect
from tests.support.toolchains import running_consumer
from tests.support.waiting import until_async

CLIENTS: Final = {"go": "nats.go", "javascript": "nats.js", "java": "jnats", "python": "nats-py"}
_VICTIM: Final = "n3"
_TICK: Final = 0.02
_PATIENCE: Final = 60.0
"""The seconds after which a client that has not resumed is counted with this time."""
_STREAMS: Final = 12


async def _ask(client: Client, subject: str, body: object = None, *, timeout: float = 2) -> Any:  # noqa: ANN401, ASYNC109
    """Repeat a request until it succeeds, and return the response."""
    end = monotonic() + _PATIENCE
    while True:
        with suppress(Error):
            data = b"" if body is None else json.dumps(body).encode()
            if "error" not in (reply := json.loads((await client.request(subject, data, timeout)).data)):
                return reply
        assert monotonic() < end, f"{subject} does not succeed"
        await asyncio.sleep(_TICK)


async def _move_leaders(client: Client) -> None:
    for kind, name in [("STREAM", "S"), *[("CONSUMER", f"S.{each}") for each in CLIENTS]]:
        while (await _ask(client, f"$JS.API.{kind}.INFO.{name}"))["cluster"].get("leader") != _VICTIM:
            wish = json.dumps({"placement": {"preferred": _VICTIM}}).encode()
            with suppress(Error):
                await client.request(f"$JS.API.{kind}.LEADER.STEPDOWN.{name}", wish)
            await asyncio.sleep(0.5)


@asynccontextmanager
async def _consuming(url: str, language: str, received: list[tuple[float, float]]) -> AsyncIterator[None]:
    """Run a consumer, and append to ``received`` when each message was sent and when it arrived."""
    pipes = {"stdout": asyncio.subprocess.PIPE, "stderr": asyncio.subprocess.DEVNULL}
    process = await asyncio.create_subprocess_exec(*running_consumer(language), url, language, **pipes)

    async def read() -> None:
        async for line in process.stdout:
            received.append((float(line), monotonic()))  # noqa: PERF401 - the caller reads the list meanwhile

    reader = asyncio.create_task(read())
    try:
        yield
    finally:
        process.kill()
        await asyncio.gather(process.wait(), reader)


async def _time_consumers(client: Client, url: str, fault: Callable[[], Awaitable[object]]) -> dict[str, float]:
    """Return how long after ``fault`` each client received a newer message."""
    for name in CLIENTS:
        with suppress(Error):
            await client.request(f"$JS.API.CONSUMER.DELETE.S.{name}", timeout=2)
        config = {"durable_name": name, "ack_policy": "explicit", "deliver_policy": "new"}
        await _ask(client, f"$JS.API.CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
    await _move_leaders(client)
    received: dict[str, list[tuple[float, float]]] = {name: [] for name in CLIENTS}

    async def publish() -> None:
        while True:
            await client.publish("S", str(monotonic()).encode())
            await asyncio.sleep(_TICK)

    def have_all(since: float) -> bool:
        return all(each and each[-1][0] > since for each in received.values())

    async with AsyncExitStack() as stack:
        for name in CLIENTS:
            await stack.enter_async_context(_consuming(url, name, received[name]))
        stack.callback(asyncio.create_task(publish()).cancel)
        await until_async(lambda: have_all(0), "all clients consume")
        await asyncio.sleep(1)
        began = monotonic()
        await fault()
        done = monotonic()
        with suppress(AssertionError):
            await until_async(lambda: have_all(done), "all clients resume", _PATIENCE)
    return {name: next((at - began for sent, at in each if sent > done), _PATIENCE) for name, each in received.items()}


async def measure(kind: str) -> dict[str, float]:
    """Return the seconds for each row of the table, on a new cluster."""
    rows: dict[str, float] = {}
    with ClusterProcesses(KINDS[kind]) as cluster:
        url = cluster.servers["n1"].url
        client = await connect([url])
        await _ask(client, "$JS.API.STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
        faults: dict[str, Callable[[], Awaitable[object]]] = {
            "the stream's leader steps down": lambda: _ask(client, "$JS.API.STREAM.LEADER.STEPDOWN.S"),
            "the leader is killed": lambda: asyncio.to_thread(cluster.servers[_VICTIM].kill),
        }
        for what, fault in faults.items():
            times = await _time_consumers(client, url, fault)
            rows |= {f"{CLIENTS[name]} resumes after {what}": seconds for name, seconds in times.items()}
        await _ask(client, "$JS.API.STREAM.NAMES")  # This waits for a meta leader.
        creations = []
        for number in range(_STREAMS):
            began = monotonic()
            await _ask(client, f"$JS.API.STREAM.CREATE.T{number}", {"name": f"T{number}", "num_replicas": 3}, timeout=9)
            creations.append(monotonic() - began)
        rows[f"the slowest of {_STREAMS} new streams with a server down"] = max(creations)
        await client.close()
        for name in ("n1", "n2"):
            cluster.servers[name].stop()
        began = monotonic()
        await asyncio.gather(*[asyncio.to_thread(server.start) for server in cluster.servers.values()])
        client = await connect([url])
        await _ask(client, "S", 0, timeout=0.5)
        rows["the first publish after a restart of all servers"] = monotonic() - began
        await client.close()
    return rows


def main() -> None:
    """Print the table, and with ``--write`` put it into the manual."""
    parser = argparse.ArgumentParser(prog="python -m tests.interop.failover", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="the number of clusters of each kind")
    parser.add_argument("--write", action="store_true", help="update docs/evidence/benchmarks.md")
    args = parser.parse_args()
    if obstacle := build_nats_server():
        parser.error(obstacle)
    for language in CLIENTS:
        running_consumer(language)
    times: dict[str, dict[str, list[float]]] = defaultdict(lambda: {kind: [] for kind in KINDS})
    for _ in range(args.rounds):
        for kind in KINDS:
            for row, seconds in asyncio.run(measure(kind)).items():
                times[row][kind].append(seconds)
    table = f"{datetime.now(UTC):%Y-%m-%d}, medians of {args.rounds} rounds, in seconds:\n\n"
    table += f"| | {' | '.join(KINDS)} |\n| --- | ---: | ---: |\n"
    for row, by_kind in times.items():
        table += f"| {row} | {' | '.join(f'{median(each):.2f}' for each in by_kind.values())} |\n"
    print(table)
    if args.write:
        PAGE.write_text(put(PAGE.read_text(encoding="utf-8"), "client-failover", table), encoding="utf-8")


if __name__ == "__main__":
    main()
