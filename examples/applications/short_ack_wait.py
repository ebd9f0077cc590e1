"""If the ack wait is shorter than a handler's slowest run, a second worker gets the same message meanwhile."""

import asyncio

from common import all_acknowledged, connect, orders, place_orders, retry


async def shop(servers: list[str], *, ack_wait: float) -> None:
    """Let two workers send invoices, and check that they never work on the same order at once."""
    busy = set()

    async def invoice() -> None:
        js = await connect(servers)
        async for message in orders(js):
            order = message.data.decode()
            assert order not in busy, f"two workers have {order} at the same time"
            busy.add(order)
            await asyncio.sleep(0.1)
            # This publish is quick, unless the leader changes.
            await retry(js.publish, "invoices", message.data, headers={"Nats-Msg-Id": order})
            busy.remove(order)
            await message.ack()

    js = await connect(servers)
    await retry(js.add_stream, name="INVOICES", subjects=["invoices"], num_replicas=3)
    await place_orders(js, ack_wait=ack_wait)
    workers = [asyncio.create_task(invoice()) for _ in range(2)]
    await all_acknowledged(js)
    for worker in workers:
        worker.cancel()


async def main(servers: list[str]) -> None:
    """The mistake: one second is enough only while every server is healthy."""
    await shop(servers, ack_wait=1)


async def fixed(servers: list[str]) -> None:
    """The ack wait is longer than the handler's retries during an outage."""
    await shop(servers, ack_wait=120)
