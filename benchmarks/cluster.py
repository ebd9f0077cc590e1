"""Helpers for the benchmarks that run a cluster of real servers."""

import asyncio
import json
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from typing import Final
from urllib.error import URLError

from nats.aio.client import Client
from nats.aio.msg import Msg

from benchmarks.cases import COMPILED
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

_TICK_SECONDS: Final = 0.002


def kinds() -> dict[str, Callable[..., ServerProcess]]:
    """Return who can be measured here."""
    found: dict[str, Callable[..., ServerProcess]] = {"nats-server": RealServer, "refjs": RefjsServer}
    if (COMPILED / ".compiled").exists():
        found["refjs compiled"] = partial(RefjsServer, package_root=COMPILED)
    return found


def page(server: ServerProcess, name: str) -> dict[str, object]:
    """Return a monitoring page, or an empty dictionary if the request fails."""
    try:
        with urllib.request.urlopen(f"{server.monitor_url}/{name}", timeout=5) as answer:
            body = json.load(answer)
    except URLError, OSError:
        return {}
    return body if isinstance(body, dict) else {}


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
