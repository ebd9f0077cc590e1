"""Hubs and leaf nodes for the leaf node scenarios, with the same configuration for refjs and nats-server."""

import re
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Self

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import NoRespondersError
from nats.errors import TimeoutError as NatsTimeoutError

from refjs.server.settings.top import read_config
from refjs.testing.peer import RealServer
from tests.support.served_in_thread import ServedInThread
from tests.support.waiting import flush_commands, until_async

SECONDS = 30.0
_POLL_SECONDS = 0.02
_LEAF_PORT = re.compile(r"Listening for leafnode connections on 127\.0\.0\.1:(\d+)")
_WEBSOCKET_PORT = re.compile(r"Listening for websocket clients on wss?://127\.0\.0\.1:(\d+)")


class Side(ABC):
    """A context manager for one server with the configuration ``text``, in which ``STORE`` is its own directory."""

    def __init__(self, text: str) -> None:
        self._home = tempfile.TemporaryDirectory(prefix="refjs-leaf-", ignore_cleanup_errors=True)
        self.text = 'listen: "127.0.0.1:-1"\n' + text.replace("STORE", f"{self._home.name}/store")

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_exc: object) -> None:
        self.stop()
        self._home.cleanup()

    @property
    @abstractmethod
    def url(self) -> str:
        """The URL for clients."""

    @property
    @abstractmethod
    def log(self) -> str:
        """All log lines since the start."""

    @abstractmethod
    def start(self) -> None:
        """Start the server."""

    @abstractmethod
    def stop(self) -> None:
        """Stop the server if it is running."""

    @property
    def leaf_port(self) -> int:
        """The port for leaf nodes."""
        found = _LEAF_PORT.search(self.log)
        assert found is not None, self.log
        return int(found[1])

    @property
    def websocket_port(self) -> int:
        """The port for WebSockets."""
        found = _WEBSOCKET_PORT.search(self.log)
        assert found is not None, self.log
        return int(found[1])

    def restart(self) -> None:
        """Stop, and start again on the same port for leaf nodes."""
        port = self.leaf_port
        self.stop()
        self.text = self.text.replace('leafnodes: {listen: "127.0.0.1:-1"', f'leafnodes: {{listen: "127.0.0.1:{port}"')
        self.start()

    def logs(self, text: str) -> bool:
        """Return whether ``text`` appears in the log before the timeout."""
        deadline = time.monotonic() + SECONDS
        while text not in self.log:
            if time.monotonic() > deadline:
                return False
            time.sleep(_POLL_SECONDS)
        return True


class RefjsSide(Side):
    """refjs, in this process."""

    def start(self) -> None:
        path = Path(self._home.name) / "server.conf"
        path.write_text(self.text)
        self._server = ServedInThread(read_config(str(path)))
        self._server.__enter__()

    def stop(self) -> None:
        self._server.__exit__(None, None, None)

    @property
    def url(self) -> str:
        return self._server.url

    @property
    def log(self) -> str:
        return self._server.log


class RealSide(Side):
    """The released nats-server."""

    def start(self) -> None:
        self._server = RealServer(config=self.text, jetstream=False)
        self._server.start()

    def stop(self) -> None:
        self._server.close()

    @property
    def url(self) -> str:
        return self._server.url

    @property
    def log(self) -> str:
        return self._server.log


Kind = type[RefjsSide] | type[RealSide]


@asynccontextmanager
async def connected(side: Side, **options: str) -> AsyncIterator[Client]:
    """Connect the official client to ``side``."""

    async def ignore(_error: Exception) -> None:
        """Ignore errors that the client only reports, because no scenario tests them."""

    client = await nats.connect(side.url, allow_reconnect=False, connect_timeout=30, error_cb=ignore, **options)
    try:
        yield client
    finally:
        await client.close()


async def answer(client: Client, subject: str, text: bytes, queue: str = "") -> None:
    """Let ``client`` respond to requests on ``subject`` with ``text`` followed by the request's payload."""

    async def respond(message: Msg) -> None:
        await message.respond(text + message.data)

    await client.subscribe(subject, queue, cb=respond)
    await flush_commands(client)


async def asked(client: Client, subject: str, body: bytes = b"") -> bytes:
    """Return the response to a request, retrying until there is a responder."""
    got: list[bytes] = []

    async def ask() -> bool:
        try:
            message = await client.request(subject, body, timeout=1, headers={"Asked": "yes"})
        except NoRespondersError, NatsTimeoutError:
            return False
        got.append(message.data)
        return True

    await until_async(ask, seconds=SECONDS)
    return got[0]
