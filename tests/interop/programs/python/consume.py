"""Prints each message of a consumer of the stream S, with the client's defaults. The arguments are URL and CONSUMER."""

import asyncio
import sys
from contextlib import suppress

import nats
from nats.errors import Error


async def consume(url: str, name: str) -> None:
    """Fetch one message at a time, and fetch again after any error."""
    subscription = await (await nats.connect(url)).jetstream().pull_subscribe_bind(name, "S")
    while True:
        with suppress(Error, TimeoutError):
            for message in await subscription.fetch():
                print(message.data.decode(), flush=True)
                await message.ack()


asyncio.run(consume(*sys.argv[1:]))
