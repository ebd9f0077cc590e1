"""The driver of nats-core, nats-jetstream and nats-key-value.

pip install -r drivers/nats-core/requirements.txt
refjs conform client --driver 'python drivers/nats-core/driver.py'
"""

import asyncio
import json
import sys
from importlib.metadata import version

from nats import client, jetstream, key_value
from nats.client.errors import SlowConsumerError
from nats.jetstream import errors
from nats.key_value.errors import BucketNotFoundError, KeyExistsError, KeyNotFoundError

NOT_FOUND = errors.StreamNotFoundError, errors.ConsumerNotFoundError, errors.MessageNotFoundError
KINDS = {"conflict": KeyExistsError, "not_found": (KeyNotFoundError, BucketNotFoundError, *NOT_FOUND)}
SUPPORTS = """
    drain_subscription open_ordered ack stream_info get_message list_streams list_consumers create_consumer
    delete_consumer purge_stream kv_delete kv_purge subscribe.iterator subscribe.queue fetch.expires_ms
    fetch.heartbeat_ms fetch.max_bytes fetch.no_wait fetch.keep consume.expires_ms consume.heartbeat_ms consume.group
    ordered.expires_ms ordered.heartbeat_ms ordered.work_ms ordered.new_only kv_watch.history kv_watch.start
    kv_watch.iterator
"""


def emit(event, data="", **fields):
    data = data.decode().strip() if isinstance(data, bytes) else data
    print(json.dumps({"event": event, "data": data, **fields}), flush=True)


async def report_messages(messages, work_ms=0, *, acks=False):
    async for message in messages:
        await asyncio.sleep(work_ms / 1000)
        emit("message", message.data)
        if acks:
            await message.ack()


async def report_end(reading):
    try:
        await reading
    except Exception as error:  # noqa: BLE001
        emit("error", repr(error))
    emit("end")


class Driver:
    """Each method is an operation, and returns the fields of its result. The library has only iterators."""

    stop_reading = None

    async def connect(self, url):
        async def report_close():  # The library has no callback for this.
            while self.nc.status is not client.ClientStatus.CLOSED:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            emit("closed")

        self.nc = await client.connect(
            url,
            timeout=2,
            reconnect_max_attempts=0,
            reconnect_time_wait=0.25,
            reconnect_time_wait_max=0.25,
            ping_interval=1,
            max_outstanding_pings=3,
        )
        self.nc.add_error_callback(lambda e: emit("error" if isinstance(e, SlowConsumerError) else "notice", repr(e)))
        self.js, self.closing = jetstream.new(self.nc), asyncio.create_task(report_close())

    def read_in_background(self, reading, stop):
        self.reader, self.stop_reading = asyncio.create_task(report_end(reading)), stop

    async def flush(self, **_):
        await self.nc.flush(2)

    async def drain(self, **_):
        await self.nc.drain(5)

    async def close(self, **_):
        await self.nc.close()

    async def send(self, subject, data, **_):
        await self.nc.publish(subject, data.encode())

    async def request(self, subject, data, **_):
        return {"data": (await self.nc.request(subject, data.encode(), timeout=2)).data}

    async def subscribe(self, subject, work_ms=0, queue="", **_):
        self.subscription = await self.nc.subscribe(subject, queue=queue)
        self.read_in_background(report_messages(self.subscription, work_ms), self.subscription.unsubscribe)

    async def drain_subscription(self, **_):
        await self.subscription.drain()
        await self.reader

    async def stop(self, **_):
        if self.stop_reading:
            await self.stop_reading()

    async def publish(self, subject, data, **_):
        ack = await self.js.publish(subject, data.encode(), headers={"Nats-Msg-Id": data}, timeout=2)
        return {"seqs": [ack.sequence]}

    async def publish_many(self, subject, values, **_):
        publishes = [self.js.publish(subject, each.encode(), timeout=2) for each in values]
        acks = await asyncio.gather(*publishes, return_exceptions=True)
        return {"seqs": [-1 if isinstance(each, BaseException) else each.sequence for each in acks]}

    async def open_consumer(self, stream, consumer, **_):
        self.consumer, self.acks = await self.js.get_consumer(stream, consumer), True

    async def open_ordered(self, stream, **_):
        self.consumer, self.acks = await self.js.ordered_consumer(stream), False
        self.stop_reading = self.consumer.close

    async def fetch(self, batch=None, expires_ms=2000, heartbeat_ms=0, **fields):
        limit = {"max_bytes": fields["max_bytes"]} if "max_bytes" in fields else {"max_messages": batch}
        if fields.get("no_wait"):
            messages = await self.consumer.fetch_nowait(**limit)
        else:
            heartbeat = heartbeat_ms / 1000 or None
            messages = await self.consumer.fetch(**limit, max_wait=expires_ms / 1000, heartbeat=heartbeat)
        async for message in messages:
            emit("message", message.data)
            self.kept = message
            if self.acks and not fields.get("keep"):
                await message.ack()
        if messages.error:
            raise messages.error

    async def ack(self, **_):
        await self.kept.double_ack(timeout=2)

    async def consume(self, batch=None, max_bytes=None, expires_ms=4000, heartbeat_ms=1000, **fields):
        messages = await self.consumer.messages(
            max_messages=batch,
            max_bytes=max_bytes,
            max_wait=expires_ms / 1000,
            heartbeat=heartbeat_ms / 1000,
            **{"priority_group": fields["group"]} if "group" in fields else {},
        )
        stop = messages.stop if self.acks else self.consumer.close
        self.read_in_background(report_messages(messages, fields.get("work_ms", 0), acks=self.acks), stop)

    async def ordered(self, stream, start=0, *, new_only=False, **fields):
        policy = {"deliver_policy": "new" if new_only else "all"}
        policy |= {"deliver_policy": "by_start_sequence", "opt_start_seq": start} if start else {}
        self.consumer, self.acks = await self.js.ordered_consumer(stream, **policy), False
        await self.consume(**fields)

    async def stream_info(self, stream, **_):
        return {"data": str((await self.js.get_stream_info(stream)).state.messages)}

    async def get_message(self, stream, seq, **_):
        return {"data": (await self.js.get_message(stream, seq)).data}

    async def list_streams(self, **_):
        return {"values": [name async for name in self.js.stream_names()]}

    async def list_consumers(self, stream, **_):
        return {"values": [name async for name in self.js.consumer_names(stream)]}

    async def create_consumer(self, stream, consumer, **_):
        await self.js.create_consumer(stream, consumer, durable_name=consumer, ack_policy="explicit")

    async def delete_consumer(self, stream, consumer, **_):
        await self.js.delete_consumer(stream, consumer)

    async def purge_stream(self, stream, **_):
        await (await self.js.get_stream(stream)).purge()

    async def open_bucket(self, bucket, **_):
        self.kv = await key_value.key_value(self.js, bucket)

    async def kv_put(self, key, data, **_):
        return {"seqs": [await self.kv.put(key, data.encode())]}

    async def kv_get(self, key, **_):
        return {"data": (await self.kv.get(key)).value}

    async def kv_create(self, key, data, **_):
        await self.kv.create(key, data.encode())

    async def kv_update(self, key, data, revision, **_):
        await self.kv.update(key, data.encode(), revision)

    async def kv_delete(self, key, **_):
        await self.kv.delete(key)

    async def kv_purge(self, key, **_):
        await self.kv.purge(key)

    async def kv_keys(self, **_):
        return {"values": [key async for key in await self.kv.keys()]}

    async def kv_history(self, key, **_):
        return {"values": [each.value.decode() async for each in await self.kv.history(key)]}

    async def kv_watch(self, *, updates_only=False, history=False, start=None, **_):
        async def read():
            async for entry in watcher.values():
                emit("message", entry.value)
            emit("ready")
            async for entry in watcher:
                emit("message", entry.value)

        watcher = await self.kv.watch_all(
            updates_only=updates_only, include_history=history, resume_from_revision=start
        )
        self.read_in_background(read(), watcher.stop)

    async def unsupported(self, **_):
        raise NotImplementedError


async def main():
    driver = Driver()
    name = ", ".join(f"{each} {version(each)}" for each in ("nats-core", "nats-jetstream", "nats-key-value"))
    emit("hello", name, supports=SUPPORTS.split(), reports=["end", "ready", *KINDS])
    while line := await asyncio.to_thread(sys.stdin.readline):
        fields = json.loads(line)
        try:
            emit("done", **await getattr(driver, fields.pop("op"), driver.unsupported)(**fields) or {})
        except NotImplementedError:
            emit("unsupported")
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001
            emit("failed", repr(error), kind=next((k for k, types in KINDS.items() if isinstance(error, types)), ""))


if __name__ == "__main__":
    asyncio.run(main())
