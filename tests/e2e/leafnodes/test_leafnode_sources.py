"""Mirrors and sources across a leaf node link, with refjs and nats-server in each role."""

import asyncio
from collections.abc import Iterator

import pytest
from nats.aio.client import Client

from tests.e2e.leafnodes.copied_streams import api, copied, fill
from tests.e2e.leafnodes.hub_and_leaf import KINDS, Pair, opened
from tests.support.leafnode_sides import SECONDS, connected

TIMEOUT = 4 * SECONDS


@pytest.fixture(scope="module", params=KINDS, name="pair")
def _pair(request: pytest.FixtureRequest) -> Iterator[Pair]:
    """Yield a hub and a leaf, each with its own JetStream domain."""
    yield from opened(request.param)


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
