"""Acknowledged data survives a restart, however the server stopped."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import nats
import pytest
from nats.aio.client import Client
from nats.js import JetStreamContext
from nats.js.api import StorageType

from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.e2e.conftest import KINDS
from tests.support.waiting import flush_commands

WAIT = 30.0
Kind = type[RefjsServer] | type[RealServer]
Scenario = Callable[[Client, JetStreamContext], Awaitable[None]]


def play(server: ServerProcess, scenario: Scenario) -> None:
    """Run a scenario with a new client."""

    async def main() -> None:
        client = await nats.connect(server.url, allow_reconnect=False)
        try:
            await scenario(client, client.jetstream())
        finally:
            await client.close()

    asyncio.run(asyncio.wait_for(main(), 120))


# If nats-server is killed immediately, deleted messages may return.
# It only guarantees that no message is lost [observed 2.15.1].
ENDS = [
    pytest.param(RefjsServer, ServerProcess.stop, id="refjs stopped"),
    pytest.param(RefjsServer, ServerProcess.kill, id="refjs killed"),
    pytest.param(RealServer, ServerProcess.stop, id="nats-server stopped", marks=pytest.mark.peer),
]


@pytest.mark.parametrize(("kind", "end"), ENDS)
def test_file_streams_and_durable_consumers_survive_a_restart(
    kind: Kind, end: Callable[[ServerProcess], int | None], tmp_path: Path
) -> None:
    """File streams keep their configuration, messages and sequences, and a durable consumer keeps its position."""

    async def before(_client: Client, js: JetStreamContext) -> None:
        await js.add_stream(name="KEEP", subjects=["keep.*"], storage=StorageType.FILE, description="kept", max_msgs=50)
        for number in range(1, 61):
            await js.publish(f"keep.{number % 3}", b"%d" % number, headers={"Nats-Msg-Id": str(number)})
        await js.delete_msg("KEEP", 20)
        subscription = await js.pull_subscribe("keep.*", durable="reader")
        for message in await subscription.fetch(5, timeout=WAIT):
            await message.ack_sync(timeout=WAIT)

    async def after(_client: Client, js: JetStreamContext) -> None:
        info = await js.stream_info("KEEP")
        assert (info.config.description, info.config.subjects) == ("kept", ["keep.*"])
        assert (info.state.messages, info.state.first_seq, info.state.last_seq) == (49, 11, 60)
        assert (await js.get_msg("KEEP", 60)).data == b"60"
        again = await js.publish("keep.0", b"60", headers={"Nats-Msg-Id": "60"})
        assert (again.seq, again.duplicate) == (60, True)
        assert (await js.publish("keep.0", b"61")).seq == 61
        subscription = await js.pull_subscribe("keep.*", durable="reader")
        [message] = await subscription.fetch(1, timeout=WAIT)
        assert (message.metadata.sequence.stream, message.metadata.sequence.consumer) == (16, 6)

    with kind(store_dir=tmp_path) as server:
        play(server, before)
        end(server)
        server.start()
        play(server, after)


@pytest.mark.parametrize("kind", KINDS)
def test_memory_streams_do_not_survive_a_restart(kind: Kind) -> None:
    """A memory stream and its messages are gone after a restart."""

    async def before(_client: Client, js: JetStreamContext) -> None:
        await js.add_stream(name="FORGET", subjects=["forget"], storage=StorageType.MEMORY)
        await js.publish("forget", b"x")

    async def after(_client: Client, js: JetStreamContext) -> None:
        assert await js.streams_info() == []

    with kind() as server:
        play(server, before)
        server.restart()
        play(server, after)


@pytest.mark.parametrize("kind", KINDS)
def test_client_reconnects_and_resubscribes_after_a_restart(kind: Kind) -> None:
    """If the server restarts on the same port, a client reconnects and its subscriptions work again."""

    async def main(server: ServerProcess) -> None:
        client = await nats.connect(server.url, reconnect_time_wait=0.05, max_reconnect_attempts=200)
        subscription = await client.subscribe("news")
        await flush_commands(client)
        await asyncio.get_running_loop().run_in_executor(None, server.restart)
        other = await nats.connect(server.url)
        received = asyncio.ensure_future(subscription.next_msg(10))
        while not received.done():
            await other.publish("news", b"again")
            await flush_commands(other)
        assert (await received).data == b"again"
        await other.close()
        await client.close()

    with kind() as server:
        asyncio.run(asyncio.wait_for(main(server), 120))
