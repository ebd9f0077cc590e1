"""Cluster clients that keep running through server failures, and record what was acknowledged."""

import asyncio
import time
from collections.abc import Awaitable, Callable

import nats
from nats.aio.client import Client
from nats.errors import Error
from nats.js.errors import Error as JetStreamError

from refjs.testing.cluster import ClusterProcesses
from tests.support.waiting import until_async

STREAM = "ORDERS"
TIMEOUT = 60.0


async def connect(urls: list[str]) -> Client:
    """Return a client that reconnects indefinitely to any of ``urls``. Fail if no server accepts it in time."""
    connecting = nats.connect(
        urls, max_reconnect_attempts=-1, reconnect_time_wait=0.05, connect_timeout=2, error_cb=_ignore
    )
    return await asyncio.wait_for(connecting, TIMEOUT)


async def _ignore(_: Exception) -> None:
    """Ignore connection errors, because the tests stop servers on purpose."""


async def create_stream(client: Client, name: str = STREAM, replicas: int = 3) -> None:
    """Create a stream as soon as the cluster is able to."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            await client.jetstream(timeout=2).add_stream(name=name, subjects=[f"{name}.>"], num_replicas=replicas)
        except Error, JetStreamError:
            assert time.monotonic() < deadline, "no stream could be created"
            await asyncio.sleep(0.1)
        else:
            return


class Publisher:
    """Publishes messages one at a time, retrying each until it is acknowledged. ``acked`` holds their sequences.

    A client that gets no ack may be connected to a stopped or partitioned server, so the next of ``clients`` retries.
    """

    def __init__(self, clients: list[Client]) -> None:
        self.acked: list[int] = []
        self.longest_pause = 0.0
        self._clients = clients
        self._ended = False

    async def run(self) -> None:
        """Publish until ``end`` is called."""
        streams = [client.jetstream(timeout=0.5) for client in self._clients]
        last, is_unsure = time.monotonic(), False
        while not self._ended or (is_unsure and time.monotonic() < last + TIMEOUT):
            text = str(len(self.acked))
            try:
                ack = await streams[0].publish(f"{STREAM}.x", text.encode(), headers={"Nats-Msg-Id": text})
            except Error, JetStreamError, OSError:
                is_unsure = True
                streams.append(streams.pop(0))
                await asyncio.sleep(0.01)
                continue
            now, is_unsure = time.monotonic(), False
            self.longest_pause, last = max(self.longest_pause, now - last), now
            self.acked.append(ack.seq)

    def end(self) -> None:
        """Stop publishing after the current message is acknowledged. An attempt that timed out may have stored it."""
        self._ended = True

    async def more(self, count: int = 20) -> None:
        """Wait until ``count`` more messages are acknowledged."""
        wanted = len(self.acked) + count
        await until_async(lambda: len(self.acked) >= wanted, f"{count} more messages")


async def read_all(client: Client, count: int) -> list[tuple[int, str]]:
    """Return the sequence and the text of each of the first ``count`` messages of the stream."""
    subscription = await client.jetstream(timeout=5).subscribe(f"{STREAM}.>", ordered_consumer=True)
    found: list[tuple[int, str]] = []
    while len(found) < count:
        message = await subscription.next_msg(timeout=TIMEOUT)
        found.append((message.metadata.sequence.stream, message.data.decode()))
    return found


async def lose_nothing(
    cluster: ClusterProcesses, outlive: Callable[[Publisher], Awaitable[None]], replicas: int = 3
) -> None:
    """Publish while ``outlive`` disrupts the servers, and assert that each acked message is stored once, in order."""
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
