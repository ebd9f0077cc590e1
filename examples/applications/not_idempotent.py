"""A message is delivered again if its ack is lost, so a handler must tolerate repeats."""

import asyncio
from collections import Counter

from common import ORDERS, all_acknowledged, connect, orders, place_orders


async def shop(servers: list[str], *, remembers: bool) -> None:
    """Charge for the orders, and check that each order was charged once."""
    charges = Counter()
    js = await connect(servers)

    async def bill() -> None:
        async for message in orders(js):
            order = message.data.decode()
            if not (remembers and charges[order]):
                await asyncio.sleep(0.05)
                charges[order] += 1
                print("charged", order)
            await message.ack()

    await place_orders(js, ack_wait=10)
    worker = asyncio.create_task(bill())
    await all_acknowledged(js)
    worker.cancel()
    for order in ORDERS:
        assert charges[order] == 1, f"{order} was charged {charges[order]} times"


async def main(servers: list[str]) -> None:
    """The mistake: every delivery is charged."""
    await shop(servers, remembers=False)


async def fixed(servers: list[str]) -> None:
    """The handler skips an order that it has already charged."""
    await shop(servers, remembers=True)
