"""A key-value write without a revision overwrites whatever another client wrote after the read."""

import asyncio
import json
from contextlib import suppress

import nats
from common import connect, retry


async def shop(servers: list[str], *, with_revision: bool) -> None:
    """Let five tasks add items to one cart in turn, and check that the cart has all of them."""
    js = await connect(servers)
    carts = await retry(js.create_key_value, bucket="carts", replicas=3, direct=False)
    await retry(carts.put, "cart", b"[]")

    async def add(item: str, delay: float) -> None:
        await asyncio.sleep(delay)
        while item not in (items := json.loads((entry := await retry(carts.get, "cart")).value)):
            value = json.dumps([*items, item]).encode()
            if with_revision:
                with suppress(nats.errors.Error):  # After a conflict or a timeout, read the cart again.
                    await carts.update("cart", value, last=entry.revision)
            else:
                await retry(carts.put, "cart", value)
                return

    items = [f"item-{number}" for number in range(5)]
    await asyncio.gather(*(add(item, 0.5 * number) for number, item in enumerate(items)))
    cart = json.loads((await retry(carts.get, "cart")).value)
    for item in items:
        assert item in cart, f"{item} was added but is not in the cart"


async def main(servers: list[str]) -> None:
    """The mistake: the writes are far enough apart only while every server is healthy."""
    await shop(servers, with_revision=False)


async def fixed(servers: list[str]) -> None:
    """A write names the revision that it has read, and starts again after a conflict."""
    await shop(servers, with_revision=True)
