"""The load generator, a process of its own: ``python -m benchmarks.load CASE PORT COUNT`` prints the seconds it took.

Messages are prebuilt blocks of bytes and answers are counted, not parsed, so that the generator takes a small part of
the time: it can send and count several million messages a second.
"""

from __future__ import annotations

import json
import re
import selectors
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

from benchmarks.client import Client, ServerGoneError
from benchmarks.requests import median_request

PAYLOAD: Final = b"x" * 128
BLOCK: Final = 512
WINDOW: Final = 4096  # publishes in flight: below what nats-server buffers before it refuses
BATCH: Final = 500
STREAM: Final = "BENCH"
MANY_CLIENTS: Final = 50
_SMALL_BLOCK: Final = 64
_SUBJECT: Final = b"bench.subject"
_BEGINNING: Final = b"MSG %b 1 " % _SUBJECT
_ACK_SUBJECT: Final = b"_INBOX.bench.acks"
_DELIVERED: Final = re.compile(rb"(\$JS\.ACK\.[^ \r]+) \d+\r\n")


def core(port: int, count: int) -> float:
    """One publisher and one subscriber on a subject, all messages counted at the subscriber."""
    frame = len(b"MSG %b 1 %d\r\n%b\r\n" % (_SUBJECT, len(PAYLOAD), PAYLOAD))
    message = b"PUB %b %d\r\n%b\r\n" % (_SUBJECT, len(PAYLOAD), PAYLOAD)
    block = message * BLOCK
    with Client(port) as publisher, Client(port) as subscriber:
        subscriber.send(b"SUB %b 1\r\n" % _SUBJECT)
        subscriber.flush()
        return _flood([(publisher, block)], [subscriber], count // BLOCK, count // BLOCK * BLOCK * frame)


def subjects(port: int, count: int) -> float:
    """As ``core``, but no two messages of a block on the same subject, and one subscription to all of them."""
    names = [b"bench.%06d" % number for number in range(BLOCK)]
    block = b"".join([b"PUB %b %d\r\n%b\r\n" % (name, len(PAYLOAD), PAYLOAD) for name in names])
    frame = len(b"MSG %b 1 %d\r\n%b\r\n" % (names[0], len(PAYLOAD), PAYLOAD))
    with Client(port) as publisher, Client(port) as subscriber:
        subscriber.send(b"SUB bench.* 1\r\n")
        subscriber.flush()
        return _flood([(publisher, block)], [subscriber], count // BLOCK, count // BLOCK * BLOCK * frame)


def core_50(port: int, count: int) -> float:
    """As ``core``, on 50 connections at once, each of which subscribes to what it publishes."""
    message = b"PUB bench.%02d %d\r\n%b\r\n"
    frame = len(b"MSG bench.00 1 %d\r\n%b\r\n" % (len(PAYLOAD), PAYLOAD))
    with ExitStack() as stack:
        clients = [stack.enter_context(Client(port)) for _ in range(MANY_CLIENTS)]
        for number, client in enumerate(clients):
            client.send(b"SUB bench.%02d 1\r\n" % number)
            client.flush()
        blocks = [message % (number, len(PAYLOAD), PAYLOAD) * BLOCK for number in range(MANY_CLIENTS)]
        times = count // BLOCK // MANY_CLIENTS
        return _flood(list(zip(clients, blocks, strict=True)), clients, times, times * MANY_CLIENTS * BLOCK * frame)


def fan_out(port: int, count: int) -> float:
    """One publisher and 50 subscribers to its subject; ``count`` deliveries in all."""
    message = b"PUB %b %d\r\n%b\r\n" % (_SUBJECT, len(PAYLOAD), PAYLOAD)
    with ExitStack() as stack:
        publisher = stack.enter_context(Client(port))
        subscribers = _subscribers(stack, port, _SUBJECT)
        frame = len(b"MSG %b 1 %d\r\n%b\r\n" % (_SUBJECT, len(PAYLOAD), PAYLOAD))
        times = count // MANY_CLIENTS // _SMALL_BLOCK
        missing = times * _SMALL_BLOCK * MANY_CLIENTS * frame
        return _flood([(publisher, message * _SMALL_BLOCK)], subscribers, times, missing)


def _subscribers(stack: ExitStack, port: int, subject: bytes) -> list[Client]:
    clients = [stack.enter_context(Client(port)) for _ in range(MANY_CLIENTS)]
    for client in clients:
        client.send(b"SUB %b 1\r\n" % subject)
        client.flush()
    return clients


def _flood(sources: list[tuple[Client, bytes]], sinks: list[Client], times: int, missing: int) -> float:
    """Let each source send its block ``times`` times; return the seconds until ``missing`` bytes have arrived."""

    def send() -> None:
        for _ in range(times):
            for source, block in sources:
                source.send(block)

    sender = threading.Thread(target=send, daemon=True)
    with selectors.DefaultSelector() as selector:
        for sink in sinks:
            selector.register(sink.socket, selectors.EVENT_READ, sink)
        started = time.perf_counter()
        sender.start()
        while missing > 0:
            for key, _ in selector.select():
                missing -= len(key.data.receive())
        taken = time.perf_counter() - started
    sender.join()
    assert missing == 0, "every frame has the expected length"
    return taken


def push(port: int, count: int) -> float:
    """Deliver through a push consumer to 50 subscribers of its subject; ``count`` deliveries in all, no acks."""
    with ExitStack() as stack:
        client = stack.enter_context(Client(port))
        _make_stream(client)
        _publish(client, count // MANY_CLIENTS // BLOCK * BLOCK)
        subscribers = _subscribers(stack, port, b"push")
        config = {"durable_name": "P", "ack_policy": "none", "deliver_subject": "push"}
        request = json.dumps({"stream_name": STREAM, "config": config}).encode()
        create = b"PUB $JS.API.CONSUMER.CREATE.%b.P none %d\r\n%b\r\n" % (STREAM.encode(), len(request), request)
        taken = _count_messages(client, create, subscribers, count // MANY_CLIENTS // BLOCK * BLOCK * MANY_CLIENTS)
        client.request(f"STREAM.DELETE.{STREAM}", {})
    return taken


def _count_messages(client: Client, create: bytes, subscribers: list[Client], missing: int) -> float:
    with selectors.DefaultSelector() as selector:
        tails: dict[int, bytes] = {}
        for subscriber in subscribers:
            selector.register(subscriber.socket, selectors.EVENT_READ, subscriber)
        started = time.perf_counter()
        client.send(create)
        while missing > 0:
            for key, _ in selector.select():
                arrived = tails.get(key.fd, b"") + key.data.receive()
                missing -= arrived.count(_BEGINNING)
                tails[key.fd] = arrived[1 - len(_BEGINNING) :]
        taken = time.perf_counter() - started
    assert missing == 0, "nobody gets a message twice"
    return taken


def publish(port: int, count: int) -> float:
    """JetStream publishes with a window of unacknowledged ones, into a memory stream."""
    with Client(port) as client:
        _make_stream(client)
        taken = _publish(client, count)
        client.request(f"STREAM.DELETE.{STREAM}", {})
    return taken


def publish_to_file(port: int, count: int) -> float:
    """As ``publish``, into a stream on disk."""
    with Client(port) as client:
        _make_stream(client, "file")
        taken = _publish(client, count)
        client.request(f"STREAM.DELETE.{STREAM}", {})
    return taken


def store(port: int, count: int) -> float:
    """As ``publish``, and leave the messages there."""
    with Client(port) as client:
        _make_stream(client)
        return _publish(client, count)


def store_on_disk(port: int, count: int) -> float:
    """As ``store``, into a stream on disk."""
    with Client(port) as client:
        _make_stream(client, "file")
        return _publish(client, count)


def count_stored(port: int, count: int) -> float:
    """Ask how many messages there are; fail where it is another number than ``count``."""
    started = time.perf_counter()
    with Client(port) as client:
        state = client.request(f"STREAM.INFO.{STREAM}", {})["state"]
    assert isinstance(state, dict)
    assert state["messages"] == count, f"{state['messages']} of {count} messages are there"
    return time.perf_counter() - started


def one_by_one(port: int, count: int) -> float:
    """JetStream publishes, each sent when the one before was acknowledged."""
    with Client(port) as client:
        _make_stream(client)
        client.send(b"SUB %b 2\r\n" % _ACK_SUBJECT)
        client.flush()
        message = _publish_frame()
        started = time.perf_counter()
        for _ in range(count):
            client.send(message)
            while not bytes(client.receive()).endswith(b"}\r\n"):
                pass
        taken = time.perf_counter() - started
        client.request(f"STREAM.DELETE.{STREAM}", {})
    return taken


def pull(port: int, count: int) -> float:
    """Pull in batches, two requests in flight, and acknowledge each message explicitly."""
    with Client(port) as client:
        _make_stream(client)
        _publish(client, count)
        config = {"durable_name": "C", "ack_policy": "explicit", "max_ack_pending": -1, "ack_wait": 60_000_000_000}
        client.request(f"CONSUMER.CREATE.{STREAM}.C", {"stream_name": STREAM, "config": config})
        taken = _pull(client, count)
        while client.request(f"CONSUMER.INFO.{STREAM}.C", {})["num_ack_pending"] != 0:
            pass
        client.request(f"STREAM.DELETE.{STREAM}", {})
    return taken


def _pull(client: Client, count: int) -> float:
    body = b'{"batch":%d}' % BATCH
    ask = b"PUB $JS.API.CONSUMER.MSG.NEXT.%b.C _INBOX.pull %d\r\n%b\r\n" % (STREAM.encode(), len(body), body)
    client.send(b"SUB _INBOX.pull 3\r\n")
    started = time.perf_counter()
    client.send(ask + ask)
    received, asked, rest = 0, 2 * BATCH, b""
    while received < count:
        rest += client.receive()
        replies = _DELIVERED.findall(rest)
        if not replies:
            continue
        rest = rest[rest.rindex(replies[-1]) + len(replies[-1]) :]
        received += len(replies)
        acknowledgements = b"".join([b"PUB %b 4\r\n+ACK\r\n" % reply for reply in replies])
        if asked < count and asked - received <= BATCH:
            acknowledgements += ask
            asked += BATCH
        client.send(acknowledgements)
    client.flush()
    return time.perf_counter() - started


def _make_stream(client: Client, storage: str = "memory") -> None:
    config = {"name": STREAM, "subjects": ["bench.>"], "storage": storage, "num_replicas": 1}
    client.request(f"STREAM.CREATE.{STREAM}", config)


def _publish_frame() -> bytes:
    return b"PUB %b %b %d\r\n%b\r\n" % (_SUBJECT, _ACK_SUBJECT, len(PAYLOAD), PAYLOAD)


def _publish(client: Client, count: int) -> float:
    block = _publish_frame() * BLOCK
    client.send(b"SUB %b 2\r\n" % _ACK_SUBJECT)
    client.flush()
    started = time.perf_counter()
    sent = acknowledged = 0
    tail = b""
    while acknowledged < count:
        while sent < count and sent - acknowledged <= WINDOW - BLOCK:
            client.send(block)
            sent += BLOCK
        arrived = tail + client.receive()
        acknowledged += arrived.count(b'"seq":')
        tail = arrived[-5:]
    taken = time.perf_counter() - started
    client.send(b"UNSUB 2\r\n")
    return taken


CASES: Final[dict[str, Callable[[int, int], float]]] = {
    "core": core,
    "core_50": core_50,
    "subjects": subjects,
    "fan_out": fan_out,
    "push": push,
    "request": lambda port, count: median_request(port, 1, count),
    "request_50": lambda port, count: median_request(port, MANY_CLIENTS, count),
    "publish": publish,
    "publish_to_file": publish_to_file,
    "store": store,
    "store_on_disk": store_on_disk,
    "count_stored": count_stored,
    "one_by_one": one_by_one,
    "pull": pull,
}


def main() -> int:
    """Run the case that the command line names; print its seconds."""
    case, port, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    try:
        print(CASES[case](port, count))
    except (ServerGoneError, OSError) as error:
        print(f"{case}: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
