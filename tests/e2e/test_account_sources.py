"""The cross-account example in the guide to mirrors and sources works."""

import asyncio
import json
import re

import pytest
from nats.aio.client import Client

from tests.e2e.leafnodes.copied_streams import api, copied, fill
from tests.support.leafnode_sides import SECONDS, Kind, RealSide, RefjsSide, connected
from tests.support.manual import sections

GUIDE = sections("run-the-server/mirrors.md")


def guided() -> tuple[str, dict[str, str]]:
    """Return the guide's configuration, and the ``external`` block of its example."""
    blocks = re.findall(r"```(\w*)\n(.*?)```", GUIDE, re.DOTALL)
    (config,) = [text for kind, text in blocks if not kind]
    external: dict[str, str] = json.loads(blocks[-1][1])["mirror"]["external"]
    return 'jetstream: {store_dir: "STORE"}\n' + config, external


SIDES = [pytest.param(RefjsSide, id="refjs"), pytest.param(RealSide, id="nats-server", marks=pytest.mark.peer)]


@pytest.mark.req("STR-MIR-001", "STR-MIR-013", "STR-SRC-001")
@pytest.mark.parametrize("kind", SIDES)
@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_stream_of_another_account_is_mirrored(kind: Kind, retention: str) -> None:
    """The mirror uses the imported API prefix, and receives messages on the subject that the owner exports."""

    config, external = guided()

    async def scenario(owner: Client, reader: Client) -> None:
        await api(owner, "STREAM.CREATE.O", name="O", subjects=["o.*"], retention=retention)
        await fill(owner, "o", 3)
        origin = {"name": "O", "external": external}
        await api(reader, "STREAM.CREATE.M", name="M", mirror=origin)
        expected = [(number + 1, f"o.{number % 2}", b"%d" % number) for number in range(3)]
        assert await copied(reader, "M", 3) == expected
        await fill(owner, "o", 2)
        assert len(await copied(reader, "M", 5)) == 5

    async def run(side: RefjsSide | RealSide) -> None:
        async with (
            connected(side, user="owner", password="owner") as owner,
            connected(side, user="reader", password="reader") as reader,
        ):
            await scenario(owner, reader)

    with kind(config) as side:
        asyncio.run(asyncio.wait_for(run(side), 4 * SECONDS))
