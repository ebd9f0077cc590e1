"""Mirrors and sources across a leaf node link, with refjs and nats-server in each role."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from typing import Any

import pytest
from nats.aio.client import Client

from tests.e2e.leafnodes.test_leafnodes import KINDS, Pair, opened
from tests.support.leafnode_sides import SECONDS, asked, connected
from tests.support.waiting import until_async

TIMEOUT = 4 * SECONDS


@pytest.fixture(scope="module", params=KINDS, name="pair")
def _pair(request: pytest.FixtureRequest) -> Iterator[Pair]:
    """Yield a hub and a leaf, each with its own JetStream domain."""
    yield from opened(request.param)


async def api(client: Client, endpoint: str, **body: object) -> dict[str, Any]:
    """Return the response of the JetStream API on the client's own side."""
    answer: dict[str, Any] = json.loads(await asked(client, f"$JS.API.{endpoint}", json.dumps(body).encode()))
    return answer


async def fill(client: Client, subject: str, count: int) -> None:
    """Publish ``count`` messages, each acknowledged."""
    js = client.jetstream()
    for number in range(count):
        await js.publish(f"{subject}.{number % 2}", b"%d" % number, headers={"Number": str(number)})


async def copied(client: Client, name: str, count: int) -> list[tuple[int | None, str | None, bytes | None]]:
    """Return sequence, subject and payload of the messages of a stream, once there are ``count``."""

    async def is_complete() -> bool:
        state = (await api(client, f"STREAM.INFO.{name}"))["state"]
        return bool(state["messages"] == count)

    await until_async(is_complete, seconds=30)
    js = client.jetstream()
    state = (await api(client, f"STREAM.INFO.{name}"))["state"]
    messages = [await js.get_msg(name, seq) for seq in range(state["first_seq"], state["last_seq"] + 1)]
    return [(message.seq, message.subject, message.data) for message in messages]


async def copy_across(here: Client, there: Client, domain: str) -> None:
    """Create a stream in ``domain`` through ``there``, and copy it through ``here``."""
    name = f"O{domain}"
    await api(there, f"STREAM.CREATE.{name}", name=name, subjects=[f"{name}.*"])
    await fill(there, name, 5)
    external = {"api": f"$JS.{domain}.API", "deliver": ""}
    origin = {"name": name, "external": external}
    transforms = [{"src": f"{name}.1", "dest": "odd"}]
    await api(here, f"STREAM.CREATE.M{domain}", name=f"M{domain}", mirror=origin)
    await api(
        here, f"STREAM.CREATE.S{domain}", name=f"S{domain}", sources=[{**origin, "subject_transforms": transforms}]
    )
    expected = [(number + 1, f"{name}.{number % 2}", b"%d" % number) for number in range(5)]
    assert await copied(here, f"M{domain}", 5) == expected
    assert await copied(here, f"S{domain}", 2) == [(1, "odd", b"1"), (2, "odd", b"3")]
    await fill(there, name, 2)
    assert len(await copied(here, f"M{domain}", 7)) == 7
    info = await api(here, f"STREAM.INFO.M{domain}")
    assert (info["mirror"]["name"], info["mirror"]["lag"], info["mirror"].get("error")) == (name, 0, None)


@pytest.mark.req("STR-MIR-001", "STR-MIR-004", "STR-SRC-001", "STR-MIR-013")
@pytest.mark.parametrize("origin", ["hub", "leaf"])
def test_stream_is_mirrored_and_sourced_across_the_link(pair: Pair, origin: str) -> None:
    """Either side mirrors and sources a stream of the other one's domain."""

    async def run() -> None:
        async with connected(pair.hub) as hub, connected(pair.leaf) as leaf:
            here, there = (leaf, hub) if origin == "hub" else (hub, leaf)
            await copy_across(here, there, origin)

    asyncio.run(asyncio.wait_for(run(), TIMEOUT))
