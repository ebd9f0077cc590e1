"""A stream on real processes, for the tests of storage faults."""

import re
import signal
import time
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final

from nats.aio.client import Client
from nats.errors import Error

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RefjsServer, ServerProcess
from tests.e2e.cluster.health_pages import fetch_page
from tests.e2e.cluster.upgraded_cluster import api, is_healthy, lead
from tests.support.cluster_load import STREAM, TIMEOUT, connect
from tests.support.waiting import until_async

SUBJECT: Final = f"{STREAM}.x"
CRASH: Final = re.compile(r"Traceback|\[FTL\]")


def payload(seq: int, size: int) -> bytes:
    """Return a payload that a search of the files finds only for this sequence."""
    return (b"<message %d>" % seq).ljust(size, b".")


class Stream:
    """A file stream on running servers, with the messages that it must hold."""

    def __init__(self, client: Client, servers: dict[str, ServerProcess]) -> None:
        self.client = client
        self.servers = servers
        self.expected: dict[int, bytes] = {}
        self.last_seq = 0

    async def publish(self, payloads: Iterable[bytes]) -> None:
        """Publish in bursts. Each burst is one socket write, and only its last message asks for an ack."""
        pending = list(payloads)
        for start in range(0, len(pending), 512):
            *quiet, last = burst = pending[start : start + 512]
            for each in quiet:
                await self.client.publish(SUBJECT, each)
            ack = await self.client.jetstream().publish(SUBJECT, last, timeout=TIMEOUT)
            self.expected |= dict(enumerate(burst, self.last_seq + 1))
            self.last_seq += len(burst)
            assert ack.seq == self.last_seq

    async def fill(self, count: int, size: int) -> None:
        """Publish ``count`` distinct messages of ``size`` bytes."""
        await self.publish(payload(self.last_seq + 1 + number, size) for number in range(count))

    async def erase(self, seq: int) -> None:
        """Securely delete a message."""
        await api(self.client, f"STREAM.MSG.DELETE.{STREAM}", {"seq": seq}, done_if=10043)
        del self.expected[seq]

    async def consume(self) -> dict[int, bytes]:
        """Return what a new consumer receives, up to the last expected message."""
        config = {"ack_policy": "none", "inactive_threshold": 60 * 10**9, "deliver_policy": "all"}
        name = (await api(self.client, f"CONSUMER.CREATE.{STREAM}", {"stream_name": STREAM, "config": config}))["name"]
        pulls = await self.client.jetstream().pull_subscribe_bind(name, STREAM)
        received, last, deadline = dict[int, bytes](), max(self.expected), time.monotonic() + TIMEOUT
        while last not in received:
            assert time.monotonic() < deadline, f"the consumer stalls after {len(received)} messages"
            with suppress(Error, TimeoutError):
                received |= {each.metadata.sequence.stream: each.data for each in await pulls.fetch(1000, timeout=1)}
                deadline = time.monotonic() + TIMEOUT
        await pulls.unsubscribe()
        return received

    async def lead(self, name: str) -> None:
        """Make a server the stream's leader, unless it is standalone."""
        if len(self.servers) > 1:
            await lead(self.client, STREAM, name)

    async def check(self, *names: str) -> None:
        """Assert that each named replica, or else every replica, serves exactly the expected messages."""
        for name in names or self.servers:
            await self.lead(name)
            received = await self.consume()
            assert sorted(seq for seq, _ in received.items() ^ self.expected.items()) == [], name
            assert (await api(self.client, f"STREAM.INFO.{STREAM}"))["state"]["messages"] == len(self.expected)

    async def settle(self, *names: str) -> None:
        """Wait until each named server, or else every server, is healthy and has applied all changes."""
        for name in names or self.servers:
            await until_async(partial(self._is_current, self.servers[name]), f"{name} is current")

    def _is_current(self, server: ServerProcess) -> bool:
        assert server.running, server.log
        return is_healthy(server) and fetch_page(server, "jsz")[1]["messages"] == len(self.expected)

    async def restart(self, meanwhile: Callable[[], object] = lambda: None, *, kill: bool = False) -> None:
        """Stop or kill all servers, and start them again."""
        await self.client.close()
        for server in self.servers.values():
            server.stop(signal.SIGKILL if kill else signal.SIGTERM)
            assert not CRASH.search(server.log), server.log
        meanwhile()
        for server in self.servers.values():
            server.start()
        self.client = await connect([self.servers["n1"].url])


@asynccontextmanager
async def running_stream(
    replicas: int,
    kind: Callable[..., ServerProcess] = RefjsServer,
    **config: Any,  # noqa: ANN401 - JSON values
) -> AsyncIterator[Stream]:
    """Create a stream on a standalone server or on a cluster. The client is connected to the leader, ``n1``."""
    with kind("-m", "-1") if replicas == 1 else ClusterProcesses(kind, replicas, "-m", "-1") as started:
        servers = started.servers if isinstance(started, ClusterProcesses) else {"n1": started}
        stream = Stream(await connect([servers["n1"].url]), servers)
        try:
            config |= {"name": STREAM, "subjects": [SUBJECT], "num_replicas": replicas}
            await api(stream.client, f"STREAM.CREATE.{STREAM}", config)
            await stream.lead("n1")
            yield stream
            assert not CRASH.search(started.log)
        finally:
            print(started.log)  # pytest shows it if the test fails.
            await stream.client.close()
