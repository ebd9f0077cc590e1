"""A hub and its leaf node, each of which is refjs or nats-server."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass

import pytest
from nats.aio.client import Client

from tests.support.leafnode_sides import SECONDS, Kind, RealSide, RefjsSide, Side, connected

HUB = """
server_name: hub
jetstream: {domain: hub, store_dir: "STORE"}
leafnodes: {listen: "127.0.0.1:-1"}
"""
LEAF = """
server_name: leaf
jetstream: {domain: leaf, store_dir: "STORE"}
leafnodes: {reconnect: "100ms", remotes: [{url: "nats-leaf://127.0.0.1:PORT"}]}
"""
UP = "JetStream using domains"


def kinds(names: str) -> pytest.ParameterSet:
    """Return the kinds of hub and leaf in ``names`` as a test parameter."""
    by_name: dict[str, Kind] = {"refjs": RefjsSide, "real": RealSide}
    hub, leaf = names.split("/")
    marks = [pytest.mark.peer] if "real" in names else []
    return pytest.param((by_name[hub], by_name[leaf]), id=names, marks=marks)


KINDS = [kinds(names) for names in ("refjs/refjs", "refjs/real", "real/refjs", "real/real")]
"""The kinds of the hub and the leaf. The last pair, with two nats-servers, is the control."""


@dataclass
class Pair:
    """A hub and its leaf."""

    hub: Side
    leaf: Side

    def play(self, scenario: Callable[[Client, Client], Awaitable[None]], **options: str) -> None:
        """Run ``scenario`` with a client of the hub and a client of the leaf, within a time limit."""

        async def run() -> None:
            async with connected(self.hub, **options) as hub, connected(self.leaf) as leaf:
                await scenario(hub, leaf)

        asyncio.run(asyncio.wait_for(run(), 2 * SECONDS))


def opened(kinds: tuple[Kind, Kind], hub: str = HUB, leaf: str = LEAF, sign: str = UP) -> Iterator[Pair]:
    """Start a hub and a leaf, and yield them after both have logged ``sign``. The leaf stops first."""
    with kinds[0](hub) as above, kinds[1](leaf.replace("PORT", str(above.leaf_port))) as below:
        assert above.logs(sign), above.log
        assert below.logs(sign), below.log
        yield Pair(above, below)
