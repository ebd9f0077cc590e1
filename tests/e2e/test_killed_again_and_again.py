"""A server that is killed at any moment, again and again, keeps every promise that it made to its clients."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import random
from pathlib import Path
from typing import Final, final

import nats
import pytest
from nats.errors import Error
from nats.js.errors import APIError

from refjs.testing.peer import RefjsServer

IN_FLIGHT: Final = 32
TROUBLE: Final = (Error, APIError, OSError, asyncio.TimeoutError)
"""What a client sees of a server that is gone."""


@final
class Witness:
    """What clients were told, to be held against what the server has in the end."""

    def __init__(self) -> None:
        self.stored: dict[int, bytes] = {}
        """By sequence, what was acknowledged."""
        self.next = 0
        self.unsure: list[bytes] = []
        """What was sent and not answered for: it is sent again under the same ID."""
        self.floor = 0
        self.consumed = 0

    def take(self) -> bytes:
        """Return what to publish next."""
        if self.unsure:
            return self.unsure.pop(0)
        self.next += 1
        return b"message %d" % self.next

    def acknowledged(self, seq: int, body: bytes) -> None:
        """Note an answer; one sequence belongs to one message, whenever it is told."""
        assert self.stored.setdefault(seq, body) == body, f"sequence {seq} was given twice"


async def publish(url: str, witness: Witness) -> None:
    """Publish until the server is gone."""
    client = await nats.connect(url, allow_reconnect=False, connect_timeout=5)
    js = client.jetstream(timeout=2)

    async def one() -> None:
        body = witness.take()
        try:
            ack = await js.publish("kept.x", body, headers={"Nats-Msg-Id": body.decode()})
            witness.acknowledged(ack.seq, body)
        except BaseException:
            witness.unsure.append(body)
            raise

    try:
        while True:
            results = await asyncio.gather(*[one() for _ in range(IN_FLIGHT)], return_exceptions=True)
            for result in results:
                if isinstance(result, BaseException):
                    raise result
    finally:
        with contextlib.suppress(*TROUBLE):
            await client.close()


async def consume(url: str, witness: Witness) -> None:
    """Fetch and acknowledge until the server is gone; what it confirmed is settled for good."""
    client = await nats.connect(url, allow_reconnect=False, connect_timeout=5)
    js = client.jetstream(timeout=2)
    try:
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
    finally:
        with contextlib.suppress(*TROUBLE):
            await client.close()


async def live(server: RefjsServer, witness: Witness, seconds: float) -> None:
    """Let both clients work, kill the server in the midst of it, and see that nothing but its end was wrong."""
    tasks = [asyncio.create_task(work(server.url, witness)) for work in (publish, consume)]
    await asyncio.sleep(seconds)
    server.kill()
    await asyncio.wait(tasks)
    wrong = [error for task in tasks if (error := task.exception()) is not None and not isinstance(error, TROUBLE)]
    if wrong:
        raise wrong[0]
    tasks.clear()
    gc.collect()  # a client that was cut off while it connected closes its socket now, while there is a loop


async def judge(url: str, witness: Witness) -> None:
    """Hold what the server has against what it had said."""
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
    """However often it is killed: acknowledged messages stay, none is there twice, and ack floors never fall."""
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
