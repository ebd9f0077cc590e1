"""The newer Python client in the simulator. It needs `pip install nats-core nats-jetstream nkeys`."""

import asyncio

from nats.client import connect
from nats.jetstream import new


async def main(servers: list[str]) -> None:
    """Publish orders, and read them with ``messages()``, which has no heartbeat by default."""
    js = new(await connect(servers[0]))
    stream = await js.create_stream(name="ORDERS", subjects=["orders"], num_replicas=3)
    consumer = await stream.create_consumer(name="worker", durable_name="worker", ack_policy="explicit")
    for number in range(20):
        await js.publish("orders", b"order-%d" % number)
    seen = set()
    async for message in await consumer.messages():
        await asyncio.sleep(0.5)
        seen.add(message.data)
        await message.ack()
        if len(seen) == 20:
            return
