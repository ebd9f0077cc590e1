"""A server that is killed repeatedly at random moments keeps everything that it has acknowledged."""

import asyncio
import contextlib
import gc
import random
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final, final

import nats
import pytest
from nats.errors import Error
from nats.js import JetStreamContext
from nats.js.errors import APIError

from refjs.testing.peer import RefjsServer

IN_FLIGHT: Final = 32
TROUBLE: Final = (Error, APIError, OSError, asyncio.TimeoutError)
"""The errors that a client sees when the server is killed."""


@final
class Witness:
    """A record of the acks that clients received, to be compared with the server's final state."""

    def __init__(self) -> None:
        self.stored: dict[int, bytes] = {}
        """The acknowledged payloads, by sequence."""
        self.reused: list[int] = []
        """The sequences that were acknowledged for more than one payload."""
        self.next = 0
        self.unsure: list[bytes] = []
        """Payloads that were sent but not acknowledged. They are sent again with the same ID."""
        self.floor = 0
        self.consumed = 0

    def take(self) -> bytes:
        """Return what to publish next."""
        if self.unsure:
            return self.unsure.pop(0)
        self.next += 1
        return b"message %d" % self.next

    def acknowledged(self, seq: int, body: bytes) -> None:
        """Record an ack. A sequence must always refer to the same message."""
        if self.stored.setdefault(seq, body) != body:
            self.reused.append(seq)


@contextlib.asynccontextmanager
async def connect(url: str) -> AsyncIterator[JetStreamContext]:
    """Yield a JetStream context, and raise ``TimeoutError`` as soon as the connection is lost.

    nats-py would let every pending request wait for its own timeout.
    """
    deadline, is_working = asyncio.timeout(None), False

    async def give_up() -> None:
        if is_working:
            deadline.reschedule(0)

    client = await nats.connect(url, allow_reconnect=False, connect_timeout=5, closed_cb=give_up)
    try:
        async with deadline:
            is_working = True
            yield client.jetstream(timeout=2)
    finally:
        is_working = False
        with contextlib.suppress(*TROUBLE):
            await client.close()


async def publish(url: str, witness: Witness) -> None:
    """Publish until the server is gone."""

    async def one(js: JetStreamContext) -> None:
        body = witness.take()
        try:
            ack = await js.publish("kept.x", body, headers={"Nats-Msg-Id": body.decode()})
            witness.acknowledged(ack.seq, body)
        except BaseException:
            witness.unsure.append(body)
            raise

    async with connect(url) as js:
        while True:
            results = await asyncio.gather(*[one(js) for _ in range(IN_FLIGHT)], return_exceptions=True)
            for result in results:
                if isinstance(result, BaseException):
                    raise result


async def consume(url: str, witness: Witness) -> None:
    """Fetch and acknowledge until the server is killed. A confirmed ack must be permanent."""
    async with connect(url) as js:
        subscription = await js.pull_subscribe("kept.>", durable="reader", stream="KEPT")
        while True:
            ack_floor = (await subscription.consumer_info()).ack_floor
            assert ack_floor is not None
            floor = ack_floor.stream_seq
            assert floor >= witness.floor, f"the ack floor fell from {witness.floor} to {floor}"
            for message in await subscription.fetch(IN_FLIGHT, timeout=2):
                seq = message.metadata.sequence.stream
                assert seq > floor, f"message {seq} came again below the ack floor {floor}"
                await message.ack_sync(timeout=2)
                witness.consumed += 1
            witness.floor = floor


async def live(server: RefjsServer, witness: Witness, seconds: float) -> None:
    """Run both clients, kill the server while they work, and check that they saw no other error."""
    tasks = [asyncio.create_task(work(server.url, witness)) for work in (publish, consume)]
    await asyncio.sleep(seconds)
    server.kill()
    await asyncio.wait(tasks)
    wrong = [error for task in tasks if (error := task.exception()) is not None and not isinstance(error, TROUBLE)]
    if wrong:
        raise wrong[0]
    assert not witness.reused, f"sequence {witness.reused[0]} was given twice"
    tasks.clear()
    gc.collect()  # A client that was interrupted while connecting closes its socket now, while the loop exists.


async def judge(url: str, witness: Witness) -> None:
    """Compare the server's state with the acks that it sent."""
    client = await nats.connect(url)
    js = client.jetstream(timeout=5)
    state = (await js.stream_info("KEPT")).state
    bodies: dict[int, bytes] = {}
    subscription = await js.pull_subscribe("kept.>", stream="KEPT", config=None)
    while len(bodies) < state.messages:
        for message in await subscription.fetch(500, timeout=5):
            bodies[message.metadata.sequence.stream] = message.data
            await message.ack()
    await client.close()
    lost = [seq for seq, body in witness.stored.items() if bodies.get(seq) != body]
    assert not lost, f"{len(lost)} acknowledged messages are lost or altered, the first at {min(lost)}"
    assert len(set(bodies.values())) == len(bodies), "a message with an ID was stored twice"


@pytest.mark.req("STR-SEQ-004", "STR-DUP-001")
@pytest.mark.parametrize("kills", [5, pytest.param(200, marks=pytest.mark.slow)])
@pytest.mark.long
def test_nothing_acknowledged_is_lost(kills: int, tmp_path: Path) -> None:
    """After any number of kills, acked messages remain, none is stored twice, and ack floors never decrease."""
    rng, witness = random.Random(kills), Witness()

    async def create(url: str) -> None:
        client = await nats.connect(url)
        await client.jetstream().add_stream(name="KEPT", subjects=["kept.>"])
        await client.close()

    with RefjsServer(store_dir=tmp_path) as server:
        asyncio.run(create(server.url))
        for _ in range(kills):
            asyncio.run(live(server, witness, rng.uniform(0.05, 0.6)))
            server.start()
        asyncio.run(judge(server.url, witness))
    assert len(witness.stored) > kills * 10
    assert witness.consumed > kills
