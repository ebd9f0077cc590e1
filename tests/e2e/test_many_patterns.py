"""Consumers of every kind on one stream at the same time, as the official Python client sees them."""

import asyncio
from collections.abc import Sequence

import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig, RetentionPolicy, StorageType
from nats.js.errors import BadRequestError

from tests.e2e.conftest import Stage

PLACES = ("berlin", "london")
KINDS = ("paid", "sent")
ROUNDS = 40
WAIT = 30.0


async def publish_all(js: JetStreamContext) -> list[str]:
    """Publish on every subject in turn, and return the payloads."""
    texts: list[str] = []
    for number in range(ROUNDS):
        for position in PLACES:
            for kind in KINDS:
                texts.append(f"{position}.{kind} {number}")
                await js.publish(f"orders.{position}.{kind}", texts[-1].encode(), timeout=WAIT)
    return texts


async def drain(pull: JetStreamContext.PullSubscription, count: int) -> list[str]:
    """Fetch and acknowledge ``count`` messages."""
    taken: list[str] = []
    while len(taken) < count:
        for message in await pull.fetch(min(17, count - len(taken)), timeout=WAIT):
            taken.append(message.data.decode())
            await message.ack_sync(timeout=WAIT)
    return taken


def chosen(texts: Sequence[str], *, position: str = "", kind: str = "") -> list[str]:
    """Return the payloads of one place or one kind, in order."""
    return [text for text in texts if text.startswith(position) and kind in text]


async def until(reached: asyncio.Event) -> None:
    await asyncio.wait_for(reached.wait(), WAIT)


@pytest.mark.req("CON-ORD-001", "CON-CFG-011", "CON-PSH-001", "STR-RET-005")
def test_overlapping_consumers_each_get_all_their_messages(stage: Stage) -> None:
    """With overlapping filters, each consumer of an interest stream gets all its messages, once and in order.

    After every consumer has acknowledged its messages, the stream is empty.
    """

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        await js.add_stream(
            name="ORDERS", subjects=["orders.>"], retention=RetentionPolicy.INTEREST, storage=StorageType.MEMORY
        )
        pushed: list[str] = []
        watched: list[str] = []
        all_pushed, all_watched = asyncio.Event(), asyncio.Event()

        async def take_pushed(message: Msg) -> None:
            pushed.append(message.data.decode())
            await message.ack_sync(timeout=WAIT)
            if len(pushed) == ROUNDS * len(PLACES):
                all_pushed.set()

        async def watch(message: Msg) -> None:
            watched.append(message.data.decode())
            if len(watched) == ROUNDS * len(PLACES) * len(KINDS):
                all_watched.set()

        await js.subscribe("orders.*.paid", durable="bookkeeping", cb=take_pushed, manual_ack=True)
        await js.subscribe("orders.>", ordered_consumer=True, cb=watch)
        berlin = await js.pull_subscribe("orders.berlin.>", durable="berlin")
        both = ConsumerConfig(durable_name="both", filter_subjects=["orders.london.>", "orders.*.sent"])
        await js.add_consumer("ORDERS", both)
        either = await js.pull_subscribe_bind("both", "ORDERS")
        texts = await publish_all(js)
        in_berlin, either_way = await asyncio.gather(drain(berlin, len(KINDS) * ROUNDS), drain(either, 3 * ROUNDS))
        await until(all_pushed)
        await until(all_watched)

        assert in_berlin == chosen(texts, position="berlin")
        assert either_way == [text for text in texts if text.startswith("london") or "sent" in text]
        assert pushed == chosen(texts, kind="paid")
        assert watched == texts
        assert (await js.stream_info("ORDERS")).state.messages == 0

    stage.play(scenario)


@pytest.mark.req("STR-RET-002", "STR-RET-001", "ERR-10099", "ERR-10100")
def test_a_work_queue_is_shared_by_filters_that_do_not_overlap(stage: Stage) -> None:
    """Each message of a work queue has one consumer, so the filters of push and pull consumers may not overlap."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        await js.add_stream(
            name="WORK", subjects=["orders.>"], retention=RetentionPolicy.WORK_QUEUE, storage=StorageType.MEMORY
        )
        berlin = await js.pull_subscribe("orders.berlin.>", durable="berlin")
        for overlapping in ("orders.>", "orders.*.paid", "orders.berlin.sent"):
            with pytest.raises(BadRequestError, match="filtered consumer not unique on workqueue stream"):
                await js.pull_subscribe(overlapping, durable="greedy")
        with pytest.raises(BadRequestError, match="multiple non-filtered consumers not allowed on workqueue stream"):
            await js.add_consumer("WORK", ConsumerConfig(durable_name="all", ack_policy=AckPolicy.EXPLICIT))
        taken: list[str] = []
        done = asyncio.Event()

        async def take(message: Msg) -> None:
            taken.append(message.data.decode())
            await message.ack_sync(timeout=WAIT)
            if len(taken) == len(KINDS) * ROUNDS:
                done.set()

        await js.subscribe("orders.london.>", "london", cb=take, manual_ack=True)
        texts = await publish_all(js)
        assert await drain(berlin, len(KINDS) * ROUNDS) == chosen(texts, position="berlin")
        await until(done)
        assert taken == chosen(texts, position="london")
        assert (await js.stream_info("WORK")).state.messages == 0

    stage.play(scenario)
