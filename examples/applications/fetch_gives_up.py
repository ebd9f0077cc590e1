"""A worker that stops at an error of ``fetch`` leaves its messages waiting. The program needs no assertion."""

import asyncio

import nats
from common import connect, place_orders


async def work(servers: list[str], *, gives_up: bool) -> None:
    """Handle orders. While the consumer's server is unavailable, ``fetch`` can fail with the status 503."""
    subscription = await (await connect(servers)).pull_subscribe_bind("worker", "ORDERS")
    while True:
        try:
            for message in await subscription.fetch(1):
                await asyncio.sleep(0.5)
                await message.ack()
        except TimeoutError:
            pass
        except nats.errors.Error as error:
            print("cannot fetch:", error)
            if gives_up:
                return
            await asyncio.sleep(1)


async def shop(servers: list[str], *, gives_up: bool) -> None:
    """Give the worker two minutes."""
    await place_orders(await connect(servers), ack_wait=10)
    worker = asyncio.create_task(work(servers, gives_up=gives_up))
    await asyncio.sleep(120)
    worker.cancel()


async def main(servers: list[str]) -> None:
    """The mistake: any error but a timeout ends the subscription."""
    await shop(servers, gives_up=True)


async def fixed(servers: list[str]) -> None:
    """The worker waits a second, and fetches again."""
    await shop(servers, gives_up=False)
