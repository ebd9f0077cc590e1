"""A taskiq worker and its client in the simulator. It needs `pip install taskiq-nats`.

The client repeats no request, so a search soon finds a fault that it does not survive.
"""

import asyncio
import os

from taskiq.api import run_receiver_task
from taskiq_nats import PullBasedJetStreamBroker
from taskiq_nats.result_backend import NATSObjectStoreResultBackend

URL = os.environ["NATS_URL"]
broker = PullBasedJetStreamBroker(URL, durable="workers").with_result_backend(NATSObjectStoreResultBackend(URL))


@broker.task
def add_tax(price: int) -> int:
    """Return the gross price. taskiq runs a function that is not async in a thread."""
    return price * 120 // 100


async def main() -> None:
    """Send tasks, and check their results while the worker keeps running."""
    await broker.startup()
    worker = asyncio.create_task(run_receiver_task(broker))
    for price in (100, 200, 300):
        result = await (await add_tax.kiq(price)).wait_result(timeout=120)
        assert result.return_value == price + price // 5
    assert not worker.done()
