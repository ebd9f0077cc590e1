"""A FastStream application in the simulator. It needs `pip install "faststream[nats]"`."""

import asyncio
from contextlib import suppress

from common import ORDERS, connect, place_orders
from faststream import Logger
from faststream.nats import JStream, NatsBroker, PullSub
from nats.errors import ConnectionReconnectingError


async def main(servers: list[str]) -> None:
    """Check that a FastStream subscriber sees every order."""
    await place_orders(await connect(servers), ack_wait=10)
    broker, seen = NatsBroker(servers, max_reconnect_attempts=-1), set()

    @broker.subscriber("orders", stream=JStream("ORDERS", declare=False), durable="worker", pull_sub=PullSub())
    async def handle(order: str, logger: Logger) -> None:
        await asyncio.sleep(0.05)
        logger.info("handled %s", order)
        seen.add(order)

    await broker.start()
    for _ in range(120):
        await asyncio.sleep(1)
        if len(seen) == len(ORDERS):
            break
    with suppress(ConnectionReconnectingError):  # nats-py cannot drain a connection while it reconnects.
        await broker.stop()
    for order in ORDERS:
        assert order in seen, f"{order} was not handled within two minutes"
