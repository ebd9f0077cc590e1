"""Scenarios for the official Python client.

``main.py SCENARIO`` connects as the environment specifies, prints one observation per line, and then prints ``done``.
The lines contain nothing that varies between runs, so the output must be the same for both servers.
"""

import asyncio
import contextlib
import json
import os
import ssl
import sys
from collections.abc import Awaitable, Callable
from typing import Any, Final

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.js import JetStreamContext
from nats.js.api import (
    AckPolicy,
    ConsumerConfig,
    DeliverPolicy,
    KeyValueConfig,
    ObjectStoreConfig,
    RetentionPolicy,
    StorageType,
    StreamConfig,
)
from nats.js.kv import KeyValue

PATIENCE: Final = 5.0


def say(*facts: object) -> None:
    """Print one line."""
    print(*facts, flush=True)


async def refusal(work: Awaitable[object]) -> str:
    """Return why ``work`` fails."""
    try:
        await work
    except Exception as error:  # noqa: BLE001 - whatever it is, it is what the user of the client sees
        return f"{type(error).__name__}: {error}"
    return "none"


def tls() -> ssl.SSLContext:
    """Return a context that trusts the environment's authority, and presents its client certificate if it has one."""
    context = ssl.create_default_context(cafile=os.environ["NATS_CA"])
    if "NATS_CERT" in os.environ:
        context.load_cert_chain(os.environ["NATS_CERT"], os.environ["NATS_KEY"])
    return context


async def quiet(_: Exception) -> None:
    """Ignore the errors that the client reports."""


async def connect(url: str = "NATS_URL", **more: Any) -> Client:  # noqa: ANN401 - the client's own options
    """Connect as the environment specifies."""
    env = os.environ
    options: dict[str, Any] = {"connect_timeout": 5, "error_cb": quiet, "allow_reconnect": False}
    if "NATS_USER" in env:
        options |= {"user": env["NATS_USER"], "password": env["NATS_PASSWORD"]}
    if "NATS_TOKEN" in env:
        options["token"] = env["NATS_TOKEN"]
    if "NATS_NKEY" in env:
        options["nkeys_seed"] = env["NATS_NKEY"]
    if "NATS_CREDS" in env:
        options["user_credentials"] = env["NATS_CREDS"]
    if "NATS_CA" in env:
        options |= {"tls": tls(), "tls_handshake_first": "NATS_TLS_FIRST" in env}
    return await nats.connect(env[url], **(options | more))


# -- core ------------------------------------------------------------------------------------------------------------


async def core(client: Client) -> None:
    """Exercise publish, subscribe, request, queue groups, headers and drain."""
    everything = await client.subscribe("greet.*")
    await client.publish("greet.plain", b"hello")
    await client.publish("greet.headers", b"hello", headers={"Who": "world"})
    await client.publish("greet.empty")
    for _ in range(3):
        message = await everything.next_msg(PATIENCE)
        say("got", message.subject, message.data, message.headers)

    workers = [await client.subscribe("work", queue="workers") for _ in range(3)]
    for number in range(60):
        await client.publish("work", str(number).encode())
    async with asyncio.timeout(PATIENCE):
        while sum(worker.pending_msgs for worker in workers) < 60:  # noqa: ASYNC110 - the client has no event for it
            await asyncio.sleep(0.001)
    say("queue", all(worker.pending_msgs for worker in workers))
    for worker in workers:
        await worker.unsubscribe()

    async def double(message: Msg) -> None:
        await message.respond(str(2 * int(message.data)).encode())

    await client.subscribe("double", cb=double)
    say("request", (await client.request("double", b"21", PATIENCE)).data)
    say("no responders", await refusal(client.request("nobody.there", b"", PATIENCE)))
    limited = await client.subscribe("limited")
    await limited.unsubscribe(limit=2)
    for _ in range(5):
        await client.publish("limited")
    say("auto-unsubscribe", [(await limited.next_msg(PATIENCE)).subject for _ in range(2)])
    say("info", client.connected_server_version, client.max_payload)
    say("too large", await refusal(client.publish("big", bytes(client.max_payload + 1))))
    drained = await client.subscribe("drained")
    await client.publish("drained", b"last")
    await client.flush()
    message = await drained.next_msg(PATIENCE)
    await client.drain()
    say("drain", message.data, client.is_closed)


# -- JetStream -------------------------------------------------------------------------------------------------------


async def streams(client: Client) -> None:
    """Exercise streams and every kind of consumer."""
    js = client.jetstream()
    config = StreamConfig("ORDERS", subjects=["orders.>"], storage=StorageType.MEMORY, duplicate_window=60)
    created = (await js.add_stream(config)).config
    created.metadata = None
    say("config", sorted(created.as_dict().items()))
    say("first", (await js.publish("orders.eu", b"a", headers={"Nats-Msg-Id": "one"})).seq)
    again = await js.publish("orders.eu", b"a", headers={"Nats-Msg-Id": "one"})
    say("again", again.seq, again.duplicate)
    for number in range(2, 21):
        await js.publish("orders.eu" if number % 2 else "orders.us", str(number).encode())
    say("expected", await refusal(js.publish("orders.eu", headers={"Nats-Expected-Last-Sequence": "3"})))
    say("wrong stream", await refusal(js.publish("orders.eu", stream="OTHER")))
    say("nowhere", await refusal(js.publish("elsewhere")))
    state = (await js.stream_info("ORDERS", subjects_filter=">")).state
    say("state", state.messages, state.first_seq, state.last_seq, sorted((state.subjects or {}).items()))
    last = await js.get_last_msg("ORDERS", "orders.us")
    say("last", last.seq, last.subject, last.data)
    say("deleted", await js.delete_msg("ORDERS", 5), await refusal(js.get_msg("ORDERS", 5)))
    say("purged", await js.purge_stream("ORDERS", subject="orders.us", keep=2))
    await _pull(js)
    await _push(js)
    await _work_queue(js)
    say("missing", await refusal(js.stream_info("NOPE")))
    say("bad", await refusal(js.add_stream(name="BAD", subjects=["orders.eu"])))
    say("account", (await js.account_info()).streams)
    say("gone", await js.delete_consumer("ORDERS", "W"), await js.delete_stream("ORDERS"))


async def _pull(js: JetStreamContext) -> None:
    worker = await js.pull_subscribe("orders.eu", "W", config=ConsumerConfig(max_deliver=3))
    batch = await worker.fetch(4, PATIENCE)
    for message in batch:
        say("fetched", message.metadata.sequence.stream, message.subject, message.metadata.num_delivered)
    await batch[0].ack()
    await batch[1].nak()
    await batch[2].term()
    await batch[3].ack_sync()
    seen: list[tuple[int, int]] = []
    while len(seen) < 6:
        for message in await worker.fetch(10, PATIENCE):
            await message.ack_sync()
            seen.append((message.metadata.sequence.stream, message.metadata.num_delivered))
    say("consumed", sorted(seen))
    after = await worker.consumer_info()
    say("after", after.num_pending, after.num_ack_pending, after.ack_floor and after.ack_floor.stream_seq)
    say("nothing left", await refusal(worker.fetch(1, 0.2)))


async def _push(js: JetStreamContext) -> None:
    pushed = await js.subscribe("orders.eu", durable="P", manual_ack=True)
    for _ in range(3):
        message = await pushed.next_msg(PATIENCE)
        say("pushed", message.data, message.metadata.num_pending)
        await message.ack_sync()
    await pushed.unsubscribe()
    ordered = await js.subscribe("orders.>", ordered_consumer=True, deliver_policy=DeliverPolicy.ALL)
    say("ordered", [(await ordered.next_msg(PATIENCE)).data for _ in range(5)])
    await ordered.unsubscribe()


async def _work_queue(js: JetStreamContext) -> None:
    await js.add_stream(name="JOBS", subjects=["jobs"], retention=RetentionPolicy.WORK_QUEUE)
    await js.publish("jobs", b"j1")
    first = await js.pull_subscribe("jobs", "J")
    (job,) = await first.fetch(1, PATIENCE)
    await job.ack_sync()
    say("work queue", job.data, (await js.stream_info("JOBS")).state.messages)
    second = ConsumerConfig(durable_name="K", ack_policy=AckPolicy.EXPLICIT)
    say("second worker", await refusal(js.add_consumer("JOBS", second)))


async def kv(client: Client) -> None:
    """Exercise a key-value bucket."""
    js = client.jetstream()
    bucket = await js.create_key_value(KeyValueConfig(bucket="CONF", history=3))
    say("put", await bucket.put("a", b"1"), await bucket.put("a", b"2"), await bucket.put("b", b"x"))
    say("create", await refusal(bucket.create("a", b"")), await bucket.create("c", b"new"))
    say("update", await bucket.update("a", b"3", last=2), await refusal(bucket.update("a", b"4", last=1)))
    entry = await bucket.get("a")
    say("get", entry.value, entry.revision, entry.operation)
    say("revision", (await bucket.get("a", revision=1)).value)
    await bucket.delete("b")
    say("deleted", await refusal(bucket.get("b")))
    say("history", [(each.revision, each.value) for each in await bucket.history("a")])
    watcher = await bucket.watchall()
    watched: list[KeyValue.Entry] = []
    while (each := await watcher.updates(PATIENCE)) is not None:  # type: ignore[no-untyped-call] # untyped in nats-py
        watched.append(each)
    say("watch", [(each.key, each.revision, each.operation) for each in watched])
    await watcher.stop()  # type: ignore[no-untyped-call] # untyped in nats-py
    await bucket.purge("a")
    say("keys", sorted(await bucket.keys()))
    say("several", await bucket.put("d.1", b"x"), await bucket.put("d.2", b"y"), await bucket.purge("d.*"))
    say("keys left", sorted(await bucket.keys()))
    status = await bucket.status()
    say("status", status.bucket, status.values, status.history)
    say("destroy", await js.delete_key_value("CONF"))


async def objects(client: Client) -> None:
    """Exercise an object store."""
    store = await client.jetstream().create_object_store("FILES", ObjectStoreConfig(bucket="FILES"))
    data = bytes(number % 251 for number in range(300_000))
    info = await store.put("big", data)
    say("put", info.size, info.chunks, info.digest)
    say("get", (await store.get("big")).data == data)
    await store.put("small", b"hello")
    say("list", sorted(str(each.name) for each in await store.list()))
    say("delete", await refusal(store.delete("small")), await refusal(store.get("small")))
    await store.seal()  # type: ignore[no-untyped-call] # untyped in nats-py
    say("sealed", await refusal(store.put("late", b"x")) != "none")


# -- connecting ------------------------------------------------------------------------------------------------------


async def echo(client: Client) -> bytes:
    """Publish a message to the client's own subscription, and return what arrives."""
    inbox = await client.subscribe("open.echo")
    await client.publish("open.echo", b"back")
    return (await inbox.next_msg(PATIENCE)).data


async def identity(client: Client) -> None:
    """Print the user info that the server has for this client."""
    say("echo", await echo(client))
    answer = await client.request("$SYS.REQ.USER.INFO", b"", PATIENCE)
    say("user", json.loads(answer.data)["data"])


async def permissions() -> None:
    """Try forbidden operations, and then permitted ones."""
    errors: asyncio.Queue[Exception] = asyncio.Queue()
    client = await connect(error_cb=errors.put)
    await client.subscribe("secret.x")
    await client.publish("secret.y")
    for _ in range(2):
        say("error", await asyncio.wait_for(errors.get(), PATIENCE))
    say("allowed", await echo(client))
    await client.close()


async def reconnect() -> None:
    """Keep working across a restart of the server."""
    back = asyncio.Event()

    async def reconnected() -> None:
        back.set()

    client = await connect(
        allow_reconnect=True, reconnect_time_wait=0.1, max_reconnect_attempts=100, reconnected_cb=reconnected
    )
    again = await client.subscribe("again")
    await client.publish("again")
    say("seen", (await again.next_msg(PATIENCE)).subject)
    js = client.jetstream()
    await js.add_stream(name="KEPT", subjects=["kept"])
    worker = await js.pull_subscribe("kept", "W")
    waiting = asyncio.create_task(refusal(worker.fetch(1, 4 * PATIENCE)))
    await client.flush()
    await client.flush()  # The first PING overtakes the pull request.
    say("ask", "restart")
    await asyncio.to_thread(sys.stdin.readline)
    say("waiting", await waiting)
    await asyncio.wait_for(back.wait(), 4 * PATIENCE)
    await client.publish("again")
    say("seen again", (await again.next_msg(PATIENCE)).subject)
    await client.close()


async def refused() -> None:
    """Print why the server rejects the connection."""
    say("refused", await refusal(connect()))


ALONE: Final[dict[str, Callable[[], Awaitable[None]]]] = {
    "permissions": permissions,
    "reconnect": reconnect,
    "refused": refused,
}
CONNECTED: Final[dict[str, Callable[[Client], Awaitable[None]]]] = {
    "core": core,
    "websocket": core,
    "streams": streams,
    "kv": kv,
    "object": objects,
    "identity": identity,
}


async def main(name: str) -> None:
    """Run the scenario ``name``."""
    if name in ALONE:
        await ALONE[name]()
    else:
        client = await connect("NATS_WS_URL" if name == "websocket" else "NATS_URL")
        await CONNECTED[name](client)
        with contextlib.suppress(nats.errors.ConnectionClosedError):
            await client.close()
    say("done")


asyncio.run(main(sys.argv[1]))
