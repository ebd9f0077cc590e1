"""The two configurations in the guide to leaf nodes form a working link."""

import asyncio
import re

import pytest

from tests.support.leafnode_sides import SECONDS, Kind, RealSide, RefjsSide, Side, asked, connected
from tests.support.manual import sections

GUIDE = sections("run-the-server/leaf-nodes.md")


def configurations() -> list[str]:
    """Return the configurations of the guide, on free ports and with stores of their own."""
    blocks = [block for block in re.findall(r"```\w*\n(.*?)```", GUIDE, re.DOTALL) if "listen:" in block]
    free = [re.sub(r'listen: "127\.0\.0\.1:\d+"', 'listen: "127.0.0.1:-1"', block) for block in blocks]
    return [re.sub(r"jetstream: \{(domain: \w+)\}", r'jetstream: {\1, store_dir: "STORE"}', block) for block in free]


@pytest.mark.req("LEAF-RMT-002", "LEAF-DOM-001")
@pytest.mark.parametrize("kind", [RefjsSide, pytest.param(RealSide, marks=pytest.mark.peer)])
def test_documented_hub_and_leaf_reach_each_others_domain(kind: Kind) -> None:
    """The log has the lines that the guide shows, and each side can reach the other's JetStream."""
    hub, leaf = configurations()

    async def scenario(above: Side, below: Side) -> None:
        async with connected(above) as at_hub, connected(below) as at_leaf:
            assert b'"domain":"hub"' in await asked(at_leaf, "$JS.hub.API.INFO")
            assert b'"domain":"leaf"' in await asked(at_hub, "$JS.leaf.API.INFO")

    with kind(hub) as above, kind(leaf.replace(":7422", f":{above.leaf_port}")) as below:
        assert below.logs('JetStream using domains: local "leaf", remote "hub"'), below.log
        assert "Leafnode connection created for account: $G" in below.log
        if kind is RefjsSide:  # as nats-server since 2.15.3
            assert f"created for account: $G (127.0.0.1:{above.leaf_port}) " in below.log
        asyncio.run(asyncio.wait_for(scenario(above, below), SECONDS))
