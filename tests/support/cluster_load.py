"""Clients of a cluster that go on whatever happens to its servers, and remember what they were promised."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable

import nats
from nats.aio.client import Client
from nats.errors import Error
from nats.js.errors import Error as JetStreamError

from refjs.testing.cluster import ClusterProcesses

STREAM = "ORDERS"
TIMEOUT = 60.0


async def until(done: Callable[[], bool], what: str, seconds: float = TIMEOUT) -> None:
    """Wait for a condition; fail where it does not come about."""
    deadline = time.monotonic() + seconds
    while not done():
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        await asyncio.sleep(0.02)


async def connect(urls: list[str]) -> Client:
    """Return a client that goes wherever it is let in, as often as it takes; fail where nobody lets it in."""
    connecting = nats.connect(
        urls, max_reconnect_attempts=-1, reconnect_time_wait=0.05, connect_timeout=2, error_cb=_ignore
    )
    return await asyncio.wait_for(connecting, TIMEOUT)


async def _ignore(_: Exception) -> None:
    """Go on: servers are meant to go."""


async def create_stream(client: Client, name: str = STREAM, replicas: int = 3) -> None:
    """Create a stream as soon as the cluster is able to."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            await client.jetstream(timeout=2).add_stream(name=name, subjects=[f"{name}.>"], num_replicas=replicas)
        except (Error, JetStreamError):
            assert time.monotonic() < deadline, "no stream could be created"
            await asyncio.sleep(0.1)
        else:
            return


class Publisher:
    """Publishes one message after the other, each until it is acknowledged; ``acked`` are their sequences.

    A client that gets no answer may be at a server that is stopped or cut off: the next of ``clients`` tries then.
    """

    def __init__(self, clients: list[Client]) -> None:
        self.acked: list[int] = []
        self.longest_pause = 0.0
        self._clients = clients
        self._ended = False

    async def run(self) -> None:
        """Go on until ``end``."""
        streams = [client.jetstream(timeout=0.5) for client in self._clients]
        last = time.monotonic()
        while not self._ended:
            text = str(len(self.acked))
            try:
                ack = await streams[0].publish(f"{STREAM}.x", text.encode(), headers={"Nats-Msg-Id": text})
            except (Error, JetStreamError, OSError):
                streams.append(streams.pop(0))
                await asyncio.sleep(0.01)
                continue
            now = time.monotonic()
            self.longest_pause, last = max(self.longest_pause, now - last), now
            self.acked.append(ack.seq)

    def end(self) -> None:
        """Publish no more once the message at hand is acknowledged."""
        self._ended = True

    async def more(self, count: int = 20) -> None:
        """Wait until ``count`` more messages are acknowledged."""
        wanted = len(self.acked) + count
        await until(lambda: len(self.acked) >= wanted, f"{count} more messages")


async def read_all(client: Client, count: int) -> list[tuple[int, str]]:
    """Return sequence and text of the first ``count`` messages of the stream."""
    subscription = await client.jetstream(timeout=5).subscribe(f"{STREAM}.>", ordered_consumer=True)
    found: list[tuple[int, str]] = []
    while len(found) < count:
        message = await subscription.next_msg(timeout=TIMEOUT)
        found.append((message.metadata.sequence.stream, message.data.decode()))
    return found


async def lose_nothing(
    cluster: ClusterProcesses, outlive: Callable[[Publisher], Awaitable[None]], replicas: int = 3
) -> None:
    """Publish through all that ``outlive`` does to the servers: what was acknowledged stays, once and in order."""
    clients = [await connect([url]) for url in cluster.urls]
    await create_stream(clients[0], replicas=replicas)
    publisher = Publisher(clients)
    running = asyncio.create_task(publisher.run())
    await outlive(publisher)
    publisher.end()
    await running
    found = await read_all(clients[0], len(publisher.acked))
    for client in clients:
        await client.close()
    assert found == [(seq, str(number)) for number, seq in enumerate(publisher.acked)]
