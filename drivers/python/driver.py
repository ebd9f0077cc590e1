"""The driver of nats-py: refjs conform client --driver 'python drivers/python/driver.py'"""

import asyncio
import json
import sys
from functools import partial
from importlib import import_module
from importlib.metadata import version

sys.modules["aiohttp"] = None  # nats-py needs it only for WebSocket, and its import would triple the start time.

import nats  # noqa: E402
from nats.js import api, errors  # noqa: E402

KINDS = {"conflict": errors.KeyWrongLastSequenceError, "not_found": (errors.NotFoundError, errors.NoKeysError)}
SUPPORTS = """
    reconnect serve drain_subscription publish_complete ack stream_info get_message list_streams list_consumers
    create_consumer delete_consumer purge_stream kv_delete kv_purge object_delete object_list object_watch
    connect.max_pending subscribe.iterator subscribe.queue subscribe.max_messages push.iterator ordered_push.iterator
    ordered_push.heartbeat_ms ordered_push.new_only fetch.expires_ms fetch.heartbeat_ms fetch.keep kv_watch.history
    kv_watch.iterator publish_many.settle publish_many.complete
"""


def emit(event, data="", **fields):
    data = data.decode().strip() if isinstance(data, bytes) else data
    print(json.dumps({"event": event, "data": data, **fields}), flush=True)


async def ask_for_each_message(subscription):
    while True:
        yield await subscription.next_msg(timeout=None)


class Driver:
    """Each method is an operation, and returns the fields of its result."""

    async def connect(self, url, max_pending=4000):
        async def on_error(error):
            if getattr(error, "sub", None):
                emit("error", repr(error))
            elif not isinstance(error, OSError | nats.errors.StaleConnectionError):
                emit("notice", repr(error))

        async def on_close():
            emit("closed")

        self.nc = await nats.connect(
            url,
            connect_timeout=2,
            reconnect_time_wait=0.25,
            max_reconnect_attempts=-1,
            ping_interval=1,
            max_outstanding_pings=3,
            drain_timeout=5,
            error_cb=on_error,
            closed_cb=on_close,
        )
        self.js = self.nc.jetstream(timeout=2, publish_async_max_pending=max_pending)

    async def reconnect(self, **_):
        await self.nc.force_reconnect()

    async def flush(self, **_):
        await self.nc.flush(2)

    async def drain(self, **_):
        await self.nc.drain()

    async def close(self, **_):
        await self.nc.close()

    async def send(self, subject, data, **_):
        await self.nc.publish(subject, data.encode())

    async def request(self, subject, data, **_):
        return {"data": (await self.nc.request(subject, data.encode(), 2)).data}

    def read_in_background(self, items, handle):
        async def read():
            try:
                async for item in items:
                    await handle(item)
            except nats.errors.Error as error:
                emit("error", repr(error))
            emit("end")

        self.reader = asyncio.create_task(read())

    async def follow(self, start, *, iterator=False, work_ms=0, acks=False, **_):
        """Start a subscription with a callback, or iterate over it."""

        async def handle(message):
            await asyncio.sleep(work_ms / 1000)
            emit("message", message.data)
            if acks and iterator:  # The library acknowledges after a callback.
                await message.ack()

        self.subscription = await start(cb=None if iterator else handle)
        self.stop_reading = self.subscription.unsubscribe
        if iterator:
            self.read_in_background(ask_for_each_message(self.subscription), handle)

    async def subscribe(self, subject, queue="", max_messages=0, **fields):
        await self.follow(partial(self.nc.subscribe, subject, queue), **fields)
        if max_messages:
            await self.subscription.unsubscribe(limit=max_messages)

    async def drain_subscription(self, **_):
        await self.subscription.drain()

    async def serve(self, subject, **_):
        async def handle(request):
            emit("message", request.data)

        service = await import_module("nats.micro").add_service(self.nc, name="driver", version="1.0.0")
        await service.add_endpoint(name="orders", subject=subject, handler=handle)
        self.stop_reading = service.stop

    async def stop(self, **_):
        await self.stop_reading()

    async def publish(self, subject, data, **_):
        return {"seqs": [(await self.js.publish(subject, data.encode(), headers={"Nats-Msg-Id": data})).seq]}

    async def publish_many(self, subject, values, *, settle=False, complete=False, **_):
        acks = []
        for each in values:
            future = await self.js.publish_async(subject, each.encode(), wait_stall=2)
            acks.append(future if settle else asyncio.ensure_future(asyncio.wait_for(future, 2)))
        if complete:
            await self.js.publish_async_completed()
        acks = await asyncio.gather(*acks, return_exceptions=True)
        return {"seqs": [-1 if isinstance(each, BaseException) else each.seq for each in acks]}

    async def publish_complete(self, **_):
        await asyncio.wait_for(self.js.publish_async_completed(), 2)

    async def open_consumer(self, stream, consumer, **_):
        self.consumer = await self.js.pull_subscribe_bind(consumer, stream)
        self.stop_reading = self.consumer.unsubscribe

    async def fetch(self, batch, expires_ms=2000, heartbeat_ms=0, *, keep=False, **_):
        options = {"heartbeat": heartbeat_ms / 1000} if heartbeat_ms else {}
        try:
            messages = await self.consumer.fetch(batch, timeout=expires_ms / 1000, **options)
        except TimeoutError:  # This is how the library returns an empty batch.
            messages = []
        for message in messages:
            emit("message", message.data)
            self.kept = message
            if not keep:
                await message.ack()

    async def ack(self, **_):
        await self.kept.ack_sync(2)

    async def push(self, subject, stream, consumer, **fields):
        await self.follow(partial(self.js.subscribe, subject, stream=stream, durable=consumer), acks=True, **fields)

    async def ordered_push(self, subject, heartbeat_ms=1000, *, new_only=False, **fields):
        options = {"idle_heartbeat": heartbeat_ms / 1000, "deliver_policy": api.DeliverPolicy.NEW if new_only else None}
        await self.follow(partial(self.js.subscribe, subject, ordered_consumer=True, **options), **fields)

    async def stream_info(self, stream, **_):
        return {"data": str((await self.js.stream_info(stream)).state.messages)}

    async def get_message(self, stream, seq, **_):
        return {"data": (await self.js.get_msg(stream, seq)).data}

    async def list_streams(self, **_):
        return {"values": [each.config.name for each in await self.js.streams_info()]}

    async def list_consumers(self, stream, **_):
        return {"values": [each.name for each in await self.js.consumers_info(stream)]}

    async def create_consumer(self, stream, consumer, **_):
        await self.js.add_consumer(stream, durable_name=consumer)

    async def delete_consumer(self, stream, consumer, **_):
        await self.js.delete_consumer(stream, consumer)

    async def purge_stream(self, stream, **_):
        await self.js.purge_stream(stream)

    async def open_bucket(self, bucket, **_):
        self.kv = await self.js.key_value(bucket)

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
        return {"values": await self.kv.keys()}

    async def kv_history(self, key, **_):
        return {"values": [each.value.decode() for each in await self.kv.history(key)]}

    async def kv_watch(self, *, updates_only=False, history=False, **_):
        async def handle(entry):
            emit("ready") if entry is None else emit("message", entry.value)

        if updates_only:
            raise NotImplementedError
        watcher = await self.kv.watchall(include_history=history)
        self.stop_reading = watcher.stop
        self.read_in_background(watcher, handle)

    async def open_objects(self, bucket, **_):
        self.objects = await self.js.object_store(bucket)

    async def object_put(self, key, data, **_):
        await self.objects.put(key, data.encode())

    async def object_get(self, key, **_):
        return {"data": (await self.objects.get(key)).data}

    async def object_delete(self, key, **_):
        await self.objects.delete(key)

    async def object_list(self, **_):
        return {"values": [each.name for each in await self.objects.list()]}

    async def object_watch(self, **_):
        async def handle(info):
            if info is not None:
                emit("message", info.name)

        watcher = await self.objects.watch()
        self.stop_reading = watcher.stop
        self.read_in_background(watcher, handle)

    async def unsupported(self, **_):
        raise NotImplementedError


async def main():
    driver = Driver()
    emit("hello", f"nats-py {version('nats-py')}", supports=SUPPORTS.split(), reports=["end", "ready", *KINDS])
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
