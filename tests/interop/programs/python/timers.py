"""Thirty timer-heavy cases for nats-py, written as an application's tests are, without any flush.

Usage: ``timers.py URL MODE ROUNDS``. Each round prints a JSON line with its time and the result of each case.
In the modes ``concurrent`` and ``sequential``, each case creates a test server and advances its clock. In the mode
``real``, all cases share one server, divide their durations by their scale, and sleep.
"""

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.js import JetStreamContext, api, errors

MINUTE, HOUR, DAY = 60, 3600, 86_400
Handler = Callable[[Msg], Awaitable[None]]


class Test:
    """One running case. Its name is also the name of its stream and the first token of its subjects."""

    def __init__(self, name: str, url: str, nc: Client, scale: float, *, is_real: bool) -> None:
        self.name, self.url, self.nc, self.js = name, url, nc, nc.jetstream(timeout=20)
        self._scale, self._is_real = scale if is_real else 1, is_real
        self.seen: list[int] = []
        self.tasks: list[asyncio.Task[None]] = []

    def d(self, seconds: float) -> float:
        return seconds / self._scale

    async def advance(self, seconds: float) -> None:
        if self._is_real:
            await asyncio.sleep(self.d(seconds))
        else:
            await control(self.nc, "advance", duration=f"{seconds}s")

    async def now(self) -> datetime:
        return datetime.now(UTC) if self._is_real else datetime.fromisoformat((await control(self.nc, "status"))["now"])

    async def stream(self, **config: Any) -> None:  # noqa: ANN401
        await self.js.add_stream(name=self.name, subjects=[f"{self.name}.>"], **config)

    async def publish(self, token: str = "a", **headers: str) -> api.PubAck:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        return await self.js.publish(f"{self.name}.{token}", b"x", headers=named or None)

    async def pull(self, **config: Any) -> JetStreamContext.PullSubscription:  # noqa: ANN401
        settings = api.ConsumerConfig(**{"ack_wait": self.d(30), **config})
        return await self.js.pull_subscribe(f"{self.name}.>", "c", stream=self.name, config=settings)

    async def push(self, handler: Handler, **config: Any) -> None:  # noqa: ANN401
        settings = api.ConsumerConfig(ack_wait=self.d(30), **config)
        await self.js.subscribe(f"{self.name}.>", cb=self._noting(handler), manual_ack=True, config=settings)

    async def worker(self, handler: Handler, **config: Any) -> None:  # noqa: ANN401
        consumer, handle = await self.pull(**config), self._noting(handler)

        async def work() -> None:
            while not self.nc.is_closed:
                with suppress(TimeoutError, nats.errors.ConnectionClosedError):
                    for message in await consumer.fetch(1, timeout=5):
                        await handle(message)

        self.tasks.append(asyncio.create_task(work()))

    def _noting(self, handler: Handler) -> Handler:
        async def handle(message: Msg) -> None:
            self.seen.append(message.metadata.sequence.stream)
            await handler(message)

        return handle

    async def count(self) -> int:
        return (await self.js.stream_info(self.name)).state.messages

    async def has_consumer(self) -> str:
        try:
            await self.js.consumer_info(self.name, "c")
        except errors.NotFoundError:
            return "gone"
        return "exists"


async def control(nc: Client, operation: str, **fields: object) -> dict[str, Any]:
    reply: dict[str, Any] = json.loads((await nc.request(f"$REFJS.{operation}", json.dumps(fields).encode(), 60)).data)
    assert "error" not in reply, reply
    return reply


async def take(consumer: JetStreamContext.PullSubscription) -> Msg:
    return (await consumer.fetch(1, timeout=5))[0]


def label(message: Msg) -> str:
    return f"message {message.metadata.sequence.stream} delivery {message.metadata.num_delivered}"


async def ack(message: Msg) -> None:
    await message.ack()


async def ignore(_message: Msg) -> None:
    pass


async def fail_once(message: Msg) -> None:
    if message.metadata.sequence.stream > 1 or message.metadata.num_delivered > 1:
        await message.ack()


Case = Callable[[Test], Awaitable[object]]
CASES: dict[str, tuple[Case, float, str | None]] = {}


def case(scale: float, start: str | None = None) -> Callable[[Case], Case]:
    def register(function: Case) -> Case:
        CASES[function.__name__] = function, scale, start
        return function

    return register


async def first_delivery(t: Test) -> tuple[JetStreamContext.PullSubscription, Msg]:
    await t.stream()
    consumer = await t.pull()
    await t.publish()
    return consumer, await take(consumer)


async def next_delivery(t: Test, consumer: JetStreamContext.PullSubscription) -> str:
    await t.publish()
    return label(await take(consumer))


@case(10)
async def ack_in_time(t: Test) -> object:
    consumer, message = await first_delivery(t)
    await message.ack()
    await t.advance(31)
    return await next_delivery(t, consumer)


@case(10)
async def unacked_returns(t: Test) -> object:
    consumer, _ = await first_delivery(t)
    await t.advance(40)
    return await next_delivery(t, consumer)


@case(10)
async def not_before_ack_wait(t: Test) -> object:
    consumer, _ = await first_delivery(t)
    await t.advance(15)
    return await next_delivery(t, consumer)


@case(15)
async def waiting_fetch(t: Test) -> object:
    consumer, _ = await first_delivery(t)
    waiting = asyncio.create_task(take(consumer))
    await t.advance(31)
    return label(await waiting)


@case(10)
async def in_progress(t: Test) -> object:
    consumer, message = await first_delivery(t)
    await t.advance(18)
    await message.in_progress()
    await t.advance(18)
    return await next_delivery(t, consumer)


@case(60)
async def push_fails_once(t: Test) -> object:
    await t.stream()
    await t.push(fail_once, max_deliver=5)
    await t.publish()
    await t.advance(HOUR)
    return t.seen


@case(60)
async def push_always_fails(t: Test) -> object:
    await t.stream()
    await t.push(ignore, max_deliver=3)
    await t.publish()
    await t.advance(10 * MINUTE)
    return t.seen


@case(60)
async def pull_backoff(t: Test) -> object:
    await t.stream()
    await t.worker(ignore, backoff=[t.d(10), t.d(60), t.d(300)], max_deliver=4)
    await t.publish()
    await t.advance(HOUR)
    return t.seen


@case(120)
async def busy_worker_survives(t: Test) -> object:
    await t.stream()
    await t.worker(ack, inactive_threshold=t.d(5 * MINUTE))
    await t.advance(HOUR)
    return await t.has_consumer()


@case(60)
async def idle_consumer_is_deleted(t: Test) -> object:
    await t.stream()
    await t.pull(inactive_threshold=t.d(5 * MINUTE))
    await t.advance(2 * MINUTE)
    early = await t.has_consumer()
    await t.advance(8 * MINUTE)
    return [early, await t.has_consumer()]


@case(30_000)
async def kv_watch_after_a_week(t: Test) -> object:
    bucket = await t.js.create_key_value(bucket=t.name)
    watcher: Any = await bucket.watchall()
    await watcher.updates()
    await t.advance(7 * DAY)
    await bucket.put("k", b"new")
    return (await watcher.updates()).value.decode()


@case(8640)
async def ordered_consumer_after_a_day(t: Test) -> object:
    await t.stream()
    ordered = await t.js.subscribe(f"{t.name}.>", ordered_consumer=True)
    await t.publish()
    first = await ordered.next_msg(5)
    await t.advance(DAY)
    await t.publish()
    return [label(first), label(await ordered.next_msg(5))]


@case(1800)
async def no_heartbeat_flood(t: Test) -> object:
    await t.stream()
    inbox = await t.nc.subscribe(t.nc.new_inbox())
    await t.js.add_consumer(t.name, deliver_subject=inbox.subject, idle_heartbeat=5)
    await t.advance(HOUR)
    return "few" if inbox.pending_msgs < 5 else inbox.pending_msgs


@case(1800)
async def connection_survives(t: Test) -> object:
    await t.stream()
    await t.advance(HOUR)
    await t.publish()
    return t.nc.stats["reconnects"]


@case(3600)
async def request_outlives_the_jump(t: Test) -> object:
    service = await t.nc.subscribe(f"service.{t.name}")
    answer = asyncio.create_task(t.nc.request(service.subject, b"", timeout=10))
    request = await service.next_msg(5)
    await t.advance(HOUR)
    await request.respond(b"answered")
    return (await answer).data.decode()


@case(200)
async def pause_for_ten_minutes(t: Test) -> object:
    await t.stream()
    await t.worker(ack, ack_wait=t.d(HOUR))
    await t.advance(HOUR)
    await t.js.pause_consumer(t.name, "c", (await t.now() + timedelta(seconds=t.d(10 * MINUTE))).isoformat())
    await t.publish()
    await t.advance(5 * MINUTE)
    early = len(t.seen)
    await t.advance(10 * MINUTE)
    return [early, len(t.seen)]


@case(600, start="-1h")
async def purge_old_deletes(t: Test) -> object:
    bucket = await t.js.create_key_value(bucket=t.name)
    await bucket.put("k", b"v")
    await bucket.delete("k")
    await t.advance(HOUR)
    await bucket.purge_deletes(int(t.d(30 * MINUTE)))
    return (await bucket.status()).values


@case(60)
async def nak_with_delay(t: Test) -> object:
    async def handle(message: Msg) -> None:
        await (message.nak(t.d(5 * MINUTE)) if message.metadata.num_delivered == 1 else message.ack())

    await t.stream()
    await t.worker(handle, ack_wait=t.d(10 * MINUTE))
    await t.publish()
    await t.advance(3 * MINUTE)
    early = len(t.seen)
    await t.advance(4 * MINUTE)
    return [early, len(t.seen)]


@case(240)
async def growing_nak_delays(t: Test) -> object:
    async def handle(message: Msg) -> None:
        count = message.metadata.num_delivered
        await (message.nak(t.d(count * MINUTE)) if count < 4 else message.ack())

    await t.stream()
    await t.worker(handle, ack_wait=t.d(10 * MINUTE))
    await t.publish()
    await t.advance(HOUR)
    return t.seen


@case(60)
async def max_deliver_advisory(t: Test) -> object:
    await t.stream()
    advisories = await t.nc.subscribe(f"$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.{t.name}.*")
    await t.worker(ignore, max_deliver=2)
    await t.publish()
    await t.advance(5 * MINUTE)
    return json.loads((await advisories.next_msg(5)).data)["deliveries"]


@case(10)
async def max_ack_pending_blocks(t: Test) -> object:
    await t.stream()
    await t.worker(fail_once, max_ack_pending=1)
    for _ in range(3):
        await t.publish()
    await t.advance(15)
    early = len(t.seen)
    await t.advance(MINUTE)
    return [early, *t.seen]


@case(15)
async def slow_handler_with_backlog(t: Test) -> object:
    async def handle(message: Msg) -> None:
        await asyncio.sleep(0.01)
        await message.ack()

    await t.stream()
    for _ in range(15):
        await t.publish()
    await t.push(handle)
    await t.advance(2 * MINUTE)
    return len(t.seen)


@case(15)
async def work_queue_takeover(t: Test) -> object:
    await t.stream(retention=api.RetentionPolicy.WORK_QUEUE)
    await t.pull()
    await t.publish()
    other = await nats.connect(t.url)
    await take(await other.jetstream().pull_subscribe_bind("c", t.name))
    await other.close()
    await t.worker(ack)
    await t.advance(MINUTE)
    return [len(t.seen), await t.count()]


@case(600)
async def max_age(t: Test) -> object:
    await t.stream(max_age=t.d(HOUR))
    await t.publish()
    await t.advance(30 * MINUTE)
    await t.publish()
    counts = [await t.count()]
    for _ in range(2):
        await t.advance(45 * MINUTE)
        counts.append(await t.count())
    return counts


@case(30)
async def message_ttl(t: Test) -> object:
    await t.stream(allow_msg_ttl=True)
    await t.publish(Nats_TTL=f"{t.d(2 * MINUTE):.0f}s")
    await t.publish()
    await t.advance(MINUTE)
    early = await t.count()
    await t.advance(2 * MINUTE)
    return [early, await t.count()]


@case(900)
async def kv_ttl(t: Test) -> object:
    bucket = await t.js.create_key_value(bucket=t.name, ttl=t.d(HOUR))
    await bucket.put("k", b"v")
    await t.advance(30 * MINUTE)
    early = (await bucket.status()).values
    await t.advance(HOUR)
    return [early, (await bucket.status()).values]


@case(30)
async def delete_marker(t: Test) -> object:
    await t.stream(max_age=t.d(2 * MINUTE), allow_msg_ttl=True, subject_delete_marker_ttl=t.d(5 * MINUTE))
    await t.publish()
    await t.advance(3 * MINUTE)
    return ((await t.js.get_last_msg(t.name, f"{t.name}.a")).headers or {})["Nats-Marker-Reason"]


@case(30)
async def duplicate_window(t: Test) -> object:
    await t.stream(duplicate_window=t.d(2 * MINUTE))
    await t.publish(Nats_Msg_Id="1")
    await t.advance(MINUTE)
    early = await t.publish(Nats_Msg_Id="1")
    await t.advance(2 * MINUTE)
    return [early.seq, (await t.publish(Nats_Msg_Id="1")).seq]


async def scheduled(t: Test, pattern: str) -> None:
    await t.stream(allow_msg_schedules=True)
    await t.js.subscribe(f"{t.name}.due", cb=t._noting(ack), manual_ack=True)
    await t.publish("schedule", Nats_Schedule=pattern, Nats_Schedule_Target=f"{t.name}.due")


@case(150)
async def schedule_once(t: Test) -> object:
    await scheduled(t, f"@at {(await t.now() + timedelta(seconds=t.d(10 * MINUTE))).isoformat()}")
    await t.advance(5 * MINUTE)
    early = len(t.seen)
    await t.advance(10 * MINUTE)
    return [early, len(t.seen)]


@case(100)
async def schedule_repeats(t: Test) -> object:
    await scheduled(t, f"@every {t.d(10 * MINUTE):.0f}s")
    await t.advance(35 * MINUTE)
    return len(t.seen)


async def run(name: str, url: str, hub: Client | None) -> str:
    function, scale, start = CASES[name]
    server = None if hub is None else await control(hub, "create", start=start)
    url = url if server is None else server["url"]
    test = Test(name, url, await nats.connect(url, connect_timeout=20), scale, is_real=hub is None)
    try:
        result = await function(test)
        return " ".join(map(str, result)) if isinstance(result, list) else str(result)
    except Exception as error:  # noqa: BLE001
        return repr(error)
    finally:
        for task in test.tasks:
            task.cancel()
        await test.nc.close()
        if hub is not None and server is not None:
            await control(hub, "delete", server=server["server"])


async def main(url: str, mode: str, rounds: str) -> None:
    hub = None if mode == "real" else await nats.connect(url)
    for _ in range(int(rounds)):
        began, runs = time.monotonic(), [run(name, url, hub) for name in CASES]
        results = [await each for each in runs] if mode == "sequential" else await asyncio.gather(*runs)
        print(
            json.dumps({"seconds": time.monotonic() - began, "results": dict(zip(CASES, results, strict=True))}),
            flush=True,
        )
    if hub is not None:
        await hub.close()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
