"""A worker that acknowledges a message before it has done the work loses the work if it crashes."""

import asyncio

from common import ORDERS, all_acknowledged, connect, orders, place_orders

from sim.app import service


async def shop(servers: list[str], *, acks_first: bool) -> None:
    """Ship the orders in a service that can crash, and check that every order was shipped."""
    shipped = set()  # This stands for a database, so it survives a crash of the service.

    async def ship() -> None:
        async for message in orders(await connect(servers)):
            if acks_first:
                await message.ack()
            await asyncio.sleep(0.05)
            shipped.add(message.data.decode())
            print("shipped", message.data.decode())
            if not acks_first:
                await message.ack()

    js = await connect(servers)
    await place_orders(js, ack_wait=10)
    service("shipping", ship)
    await all_acknowledged(js)
    await asyncio.sleep(1)
    for order in ORDERS:
        assert order in shipped, f"{order} was acknowledged but never shipped"


async def main(servers: list[str]) -> None:
    """The mistake: the ack comes first."""
    await shop(servers, acks_first=True)


async def fixed(servers: list[str]) -> None:
    """The ack follows the work, so a crash causes a redelivery."""
    await shop(servers, acks_first=False)
