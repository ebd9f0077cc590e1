"""The rows that move a stream between servers that are 100 ms of round trip apart. Clients have no delay.

A transfer that waits for each answer before it sends more is fast on loopback, and shows only here.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

import nats
from nats.aio.client import Client

from benchmarks.cases import Case, Setting
from benchmarks.disk_use import SUBJECT, ask, fill
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import ServerProcess

_ONE_WAY_SECONDS: Final = 0.05
_SIZE: Final = 1000
_COUNT: Final = 30_000
_QUICK_COUNT: Final = 3_000
_POLL_SECONDS: Final = 0.05
_TIMEOUT_SECONDS: Final = 120
_ORIGIN: Final = {"name": "S", "subjects": [SUBJECT]}


async def _read_info(client: Client, stream: str) -> Any:  # noqa: ANN401 - JSON
    return await ask(client, f"STREAM.INFO.{stream}", {})


async def _add_replicas(near: Client, _far: Client, _count: int) -> None:
    await ask(near, "STREAM.UPDATE.S", {**_ORIGIN, "num_replicas": 3})
    while True:
        replicas = (await _read_info(near, "S"))["cluster"].get("replicas", [])
        if [each["current"] and not each.get("lag") for each in replicas] == [True, True]:
            return
        await asyncio.sleep(_POLL_SECONDS)


async def _copy_to_new_stream(near: Client, count: int, config: dict[str, object]) -> None:
    await ask(near, "STREAM.CREATE.COPY", {"name": "COPY", "placement": {"tags": ["n2"]}, **config})
    while (await _read_info(near, "COPY"))["state"]["messages"] < count:  # noqa: ASYNC110 - asked of other processes
        await asyncio.sleep(_POLL_SECONDS)


async def _mirror(near: Client, _far: Client, count: int) -> None:
    await _copy_to_new_stream(near, count, {"mirror": {"name": "S"}})


async def _source(near: Client, _far: Client, count: int) -> None:
    await _copy_to_new_stream(near, count, {"sources": [{"name": "S"}]})


async def _back_up(_near: Client, far: Client, _count: int) -> None:
    chunks = await far.subscribe(far.new_inbox(), pending_bytes_limit=-1)
    await ask(far, "STREAM.SNAPSHOT.S", {"deliver_subject": chunks.subject})
    while (chunk := await chunks.next_msg(_TIMEOUT_SECONDS)).data:
        if chunk.reply:
            await far.publish(chunk.reply)


def _case(name: str, transfer: Callable[[Client, Client, int], Awaitable[None]]) -> Case:
    """Return a row. ``transfer`` gets a client of the origin's server, one of another server, and the message count."""

    async def time_transfer(cluster: ClusterProcesses, count: int) -> float:
        await fill(cluster, {**_ORIGIN, "placement": {"tags": ["n1"]}}, _SIZE, count, None)
        assert cluster.proxy is not None
        cluster.proxy.delays = dict.fromkeys(cluster.servers, _ONE_WAY_SECONDS)
        async with await nats.connect(cluster.urls[0]) as near, await nats.connect(cluster.urls[1]) as far:
            started = time.monotonic()
            await asyncio.wait_for(transfer(near, far, count), _TIMEOUT_SECONDS)
            return time.monotonic() - started

    def measure(setting: Setting) -> float:
        tags = iter(("n1", "n2", "n3"))

        def create_server(*flags: str, **options: object) -> ServerProcess:
            return setting.target.kind(*flags, **{**options, "config": f"server_tags: [{next(tags)}]"})

        with ClusterProcesses(create_server, 3, proxied=True) as cluster:
            return asyncio.run(time_transfer(cluster, _QUICK_COUNT if setting.quick else _COUNT))

    return Case(name, "s", measure)


CASES: Final = (
    _case("30 MB to two new replicas", _add_replicas),
    _case("30 MB to a mirror", _mirror),
    _case("30 MB from a source", _source),
    _case("backup of 30 MB", _back_up),
)
