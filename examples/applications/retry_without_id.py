"""A publish that times out may have been stored, so its retry needs a message ID."""

from collections import Counter

from common import ORDERS, connect, retry


async def shop(servers: list[str], *, with_id: bool) -> None:
    """Publish the orders with retries, and check that the stream holds each order once."""
    js = await connect(servers)
    await retry(js.add_stream, name="ORDERS", subjects=["orders"], num_replicas=3)
    for order in ORDERS:
        ack = await retry(js.publish, "orders", order.encode(), headers={"Nats-Msg-Id": order} if with_id else None)
    if ack.seq != len(ORDERS):
        stored = [(await retry(js.get_msg, "ORDERS", seq)).data.decode() for seq in range(1, ack.seq + 1)]
        ((order, count),) = Counter(stored).most_common(1)
        raise AssertionError(f"{order} was stored {count} times")


async def main(servers: list[str]) -> None:
    """The mistake: a retry looks like a new order."""
    await shop(servers, with_id=False)


async def fixed(servers: list[str]) -> None:
    """The stream recognises a retry by its ID."""
    await shop(servers, with_id=True)
