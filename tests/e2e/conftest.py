"""Each scenario runs on refjs and on nats-server, and neither the scenario nor the client knows which is in use."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator

import nats
import pytest
from nats.aio.client import Client
from nats.js import JetStreamContext

from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

SCENARIO_SECONDS = 120.0
KINDS = [pytest.param(RefjsServer, id="refjs"), pytest.param(RealServer, id="nats-server", marks=pytest.mark.peer)]


@pytest.fixture(scope="session", params=KINDS, name="lasting")
def _lasting(request: pytest.FixtureRequest) -> Iterator[ServerProcess]:
    """Yield one server for all scenarios of its kind. It must exit cleanly after them."""
    with request.param() as server:
        yield server
        assert server.stop() in (0, None), server.log


@pytest.fixture(name="running")
def _running(lasting: ServerProcess) -> Iterator[ServerProcess]:
    """Yield a running server, which the test must leave running."""
    if not lasting.running:
        lasting.restart()
    yield lasting
    assert lasting.running, f"the server has ended:\n{lasting.log[-3000:]}"


class Stage:
    """A server without streams, and an official client connected to it."""

    def __init__(self, server: ServerProcess) -> None:
        self.server = server
        self.url = server.url

    def play(self, scenario: Callable[[Client, JetStreamContext], Awaitable[None]]) -> None:
        """Connect, run the scenario within its time limit, and clean up."""
        asyncio.run(asyncio.wait_for(self._play(scenario), SCENARIO_SECONDS))

    async def _play(self, scenario: Callable[[Client, JetStreamContext], Awaitable[None]]) -> None:
        client = await self.connect()
        try:
            await self._remove_streams(client)
            await scenario(client, client.jetstream())
        finally:
            await client.close()

    async def connect(self) -> Client:
        """Return another connected client, which the caller must close."""
        return await nats.connect(self.url, allow_reconnect=False, connect_timeout=30, error_cb=_ignore)

    async def _remove_streams(self, client: Client) -> None:
        answer = await client.request("$JS.API.STREAM.NAMES", b"", timeout=30)
        for name in json.loads(answer.data).get("streams") or []:
            await client.request(f"$JS.API.STREAM.DELETE.{name}", b"", timeout=30)


async def _ignore(_error: Exception) -> None:
    """Ignore the client's asynchronous errors, which the scenarios do not test."""


@pytest.fixture
def stage(running: ServerProcess) -> Stage:
    """The scenario's server."""
    return Stage(running)
