"""The code that the example applications share."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import nats
from nats.aio.msg import Msg
from nats.js import JetStreamContext

ORDERS = [f"order-{number}" for number in range(20)]


async def connect(servers: list[str]) -> JetStreamContext:
    """Connect to the cluster, and keep reconnecting after any failure."""
    return (await nats.connect(servers, max_reconnect_attempts=-1)).jetstream()


async def retry[T](request: Callable[..., Awaitable[T]], *arguments: object, **options: object) -> T:
    """Repeat a request until it succeeds."""
    while True:
        try:
            return await request(*arguments, **options)
        except nats.errors.Error, TimeoutError:
            await asyncio.sleep(1)


async def place_orders(js: JetStreamContext, **consumer: object) -> None:
    """Create the stream and its consumer, and publish each order exactly once."""
    await retry(js.add_stream, name="ORDERS", subjects=["orders"], num_replicas=3)
    await retry(js.add_consumer, "ORDERS", durable_name="worker", **consumer)
    for order in ORDERS:
        await retry(js.publish, "orders", order.encode(), headers={"Nats-Msg-Id": order})


async def orders(js: JetStreamContext) -> AsyncIterator[Msg]:
    """Yield the deliveries of the consumer, one at a time."""
    subscription = await js.pull_subscribe_bind("worker", "ORDERS")
    while True:
        for message in await retry(subscription.fetch, 1):
            yield message


async def all_acknowledged(js: JetStreamContext) -> None:
    """Wait until the consumer has nothing left to deliver or to wait for."""
    while (info := await retry(js.consumer_info, "ORDERS", "worker")).num_pending or info.num_ack_pending:
        await asyncio.sleep(1)
