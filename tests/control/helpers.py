"""A nats-py client on a test server, and a decorator for tests that are coroutines."""

import asyncio
import inspect
import json
from collections.abc import Awaitable, Callable, Coroutine
from functools import wraps
from typing import Any, Final, final

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg

from refjs.control import AsyncControl
from tests.support.waiting import until_async

PATIENCE: Final = 20
_OPEN: Final[list[Client]] = []


def coroutine[**P](test: Callable[P, Coroutine[Any, Any, None]]) -> Callable[P, None]:
    """Run a test in an event loop, and close its connections afterwards."""

    @wraps(test)
    def run(*arguments: P.args, **fixtures: P.kwargs) -> None:
        async def main() -> None:
            try:
                await test(*arguments, **fixtures)
            finally:
                while _OPEN:
                    await _OPEN.pop().close()

        asyncio.run(main())

    assert not inspect.iscoroutinefunction(run)
    return run


async def _ignore(_error: Exception) -> None:
    pass


@final
class Shop:
    """A client of the stream ``ORDERS``. It does not reconnect."""

    def __init__(self, nc: Client) -> None:
        self.nc, self.js = nc, nc.jetstream(timeout=PATIENCE)
        self.seen: list[int] = []

    @classmethod
    async def at(cls, url: str, name: str = "shop") -> Shop:
        nc = await nats.connect(url, name=name, allow_reconnect=False, connect_timeout=PATIENCE, error_cb=_ignore)
        _OPEN.append(nc)
        return cls(nc)

    @classmethod
    async def open(cls, server: AsyncControl, **config: Any) -> Shop:  # noqa: ANN401
        """Connect to the first server, and create the stream on all servers."""
        shop = await cls.at(server.url)
        await shop.js.add_stream(name="ORDERS", subjects=["orders.*"], num_replicas=len(server.urls), **config)
        return shop

    async def order(self) -> int:
        return (await self.js.publish("orders.new", b"order")).seq

    async def start_order(self) -> asyncio.Task[int]:
        """Publish in the background, and return after the message has been written to the client's buffer."""
        task = asyncio.create_task(self.order())
        sent = self.nc.stats["out_msgs"]
        await until_async(lambda: self.nc.stats["out_msgs"] > sent, seconds=PATIENCE)
        return task

    async def count(self) -> int:
        return (await self.js.stream_info("ORDERS")).state.messages

    async def consume(self, react: Callable[[Msg], Awaitable[None]] | None = Msg.ack, **config: Any) -> None:  # noqa: ANN401
        """Start the push consumer ``billing``, which notes each sequence in ``seen``."""

        async def handle(message: Msg) -> None:
            self.seen.append(int(message.reply.split(".")[5]))
            if react is not None:
                await react(message)

        settings = nats.js.api.ConsumerConfig(**config)
        await self.js.subscribe("orders.*", cb=handle, durable="billing", manual_ack=True, config=settings)

    async def control(self, operation: str, **fields: object) -> Any:  # noqa: ANN401
        """Send a control request over this NATS connection."""
        return json.loads((await self.nc.request(f"$REFJS.{operation}", json.dumps(fields).encode(), PATIENCE)).data)
