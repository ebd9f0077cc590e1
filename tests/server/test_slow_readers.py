"""Slow consumers: when they are disconnected, what is logged, and how they affect other clients."""

import socket
import time
import tracemalloc

import pytest

from refjs.configuration.options import Limits, ServerOptions, WebSocketConfig
from refjs.core.account.config import AccountConfig, AccountLimits, SecurityConfig, UserConfig
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.serving import HOST, TIMEOUT_SECONDS, Serving, wait_for_log
from tests.support.websocket_bytes import BINARY, frame, request

MEGABYTE = 1 << 20
HELLO = b'CONNECT {"verbose":false}\r\n'
SMALL_BUFFER = 4096

pytestmark = pytest.mark.req("PRO-LIV-002")


def reader(serving: Serving) -> socket.socket:
    """Return a subscriber to all subjects that has the smallest receive buffer and does not read yet."""
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_BUFFER)
    connection.settimeout(TIMEOUT_SECONDS)
    connection.connect((HOST, serving.port))
    connection.sendall(HELLO + b"SUB big 1\r\nPING\r\n")
    until(connection, b"PONG\r\n")
    return connection


def writer(serving: Serving) -> socket.socket:
    connection = serving.dial()
    connection.sendall(HELLO + b"PING\r\n")
    until(connection, b"PONG\r\n")
    return connection


def until(connection: socket.socket, end: bytes) -> None:
    data = b""
    while not data.endswith(end):
        more = connection.recv(1 << 16)
        assert more, "the connection has ended"
        data += more


def publish(connection: socket.socket, size: int) -> None:
    connection.sendall(b"PUB big %d\r\n%b\r\nPING\r\n" % (size, bytes(size)))
    until(connection, b"PONG\r\n")


def reasons(serving: Serving) -> list[str]:
    """Return the reasons for which connections were closed, oldest first."""
    return serving.call(lambda: [gone.reason for gone in serving.server.broker.clients.closed.list_oldest_first()])


def await_end(serving: Serving, reason: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while reason not in reasons(serving):
        assert time.monotonic() < deadline, serving.log
        time.sleep(0.002)


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_burst_above_max_pending_reaches_a_fast_reader(loop: str) -> None:
    """A client that keeps reading gets all the output of one turn, even if that exceeds ``max_pending``."""
    limits, copies, size = Limits(max_pending=MEGABYTE), 20, MEGABYTE // 2
    with Serving(ServerOptions(limits=limits), loop=loop) as serving, writer(serving) as fast, writer(serving) as other:
        fast.sendall(b"".join(b"SUB big %d\r\n" % sid for sid in range(copies)) + b"PING\r\n")
        until(fast, b"PONG\r\n")
        publish(other, size)
        left = copies * size
        while left > 0:
            more = len(fast.recv(1 << 16))
            assert more, serving.log
            left -= more


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_reader_is_closed_when_max_pending_is_exceeded(loop: str) -> None:
    """A reader with more than ``max_pending`` bytes pending is closed and counted. The publisher is unaffected."""
    limits = Limits(max_pending=2 * MEGABYTE)
    with Serving(ServerOptions(limits=limits), loop=loop) as serving, reader(serving), writer(serving) as other:
        for _ in range(24):
            publish(other, MEGABYTE // 2)
        await_end(serving, "Slow Consumer (Pending Bytes)")
        assert "[INF] 127.0.0.1:" in serving.log
        wait_for_log(serving, "cid:1 - Slow Consumer Detected: MaxPending of 2097152 Exceeded")
        wait_for_log(serving, "cid:1 - Client connection closed: Slow Consumer (Pending Bytes)")
        assert serving.call(lambda: serving.server.broker.clients.closed.tally.slow_consumers) == 1
        assert reasons(serving) == ["Slow Consumer (Pending Bytes)"]


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_closing_a_slow_consumer_frees_its_buffer(loop: str) -> None:
    """The memory for a reader's pending data is freed when the reader is disconnected."""
    limits = Limits(max_pending=30 * MEGABYTE)
    with Serving(ServerOptions(limits=limits), loop=loop) as serving, reader(serving), writer(serving) as other:
        publish(other, MEGABYTE)
        tracemalloc.start()
        try:
            for _ in range(28):
                publish(other, MEGABYTE)
            held, _ = tracemalloc.get_traced_memory()
            while not reasons(serving):
                publish(other, MEGABYTE)
            publish(other, 1)
            left, _ = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert held > 20 * MEGABYTE
        assert left < 4 * MEGABYTE


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
@pytest.mark.parametrize("reads", [False, True])
def test_reader_is_closed_when_the_write_deadline_passes(loop: str, *, reads: bool) -> None:
    """A reader that has stopped is closed. For nats-server, reading a small part of the data is not enough either."""
    limits = Limits(write_deadline=150 * MILLISECOND, max_pending=100 * MEGABYTE)
    options = ServerOptions(limits=limits, release="2.15" if reads else "")
    with Serving(options, loop=loop) as serving, reader(serving) as slow, writer(serving) as other:
        for _ in range(20):
            publish(other, MEGABYTE)
        while reads and not reasons(serving):
            slow.recv(SMALL_BUFFER)
            time.sleep(0.005)
        await_end(serving, "Slow Consumer (Write Deadline)")
        wait_for_log(serving, "cid:1 - Slow Consumer Detected: WriteDeadline of 150ms exceeded with ")
        wait_for_log(serving, " total bytes.\n")
        publish(other, 1)


@pytest.mark.long
def test_reader_that_makes_progress_outlasts_the_write_deadline() -> None:
    """The reader takes so little that the socket never becomes writable, and only the kernel can tell of it."""
    limits = Limits(write_deadline=SECOND)
    with Serving(ServerOptions(limits=limits)) as serving, reader(serving) as slow, writer(serving) as other:
        for _ in range(10):
            publish(other, MEGABYTE)
        for _ in range(100):
            assert slow.recv(SMALL_BUFFER)
            time.sleep(0.02)
        assert reasons(serving) == []


def test_websocket_output_is_split_by_the_limit_of_the_account() -> None:
    """nats.go refuses a large frame if the server has announced a small ``max_payload`` to this connection."""
    account = AccountConfig("A", users=(UserConfig("a", "x"),), limits=AccountLimits(max_payload=16 << 10))
    options = ServerOptions(websocket=WebSocketConfig(host=HOST, port=-1), security=SecurityConfig((account,)))
    with Serving(options) as serving, socket.socket() as client:
        client.settimeout(TIMEOUT_SECONDS)
        client.connect((HOST, int(serving.server.ports()["websocket"][0].rpartition(":")[2])))
        client.sendall(request())
        until(client, b"\r\n")
        subscribe = b"".join(b"SUB big %d\r\n" % sid for sid in range(20))
        login = b'CONNECT {"verbose":false,"user":"a","pass":"x"}\r\n'
        client.sendall(frame(BINARY, login + subscribe + b"PUB big 10000\r\n%b\r\nPING\r\n" % bytes(10_000)))
        received = b""
        while not received.endswith(b"PONG\r\n"):
            more = client.recv(1 << 16)
            assert more, "the server has closed the connection"
            received += more
    assert len(received) > 200_000
    assert b"\x82\x7f" not in received, "a frame has a 64-bit length"


def test_reader_that_catches_up_stays_connected() -> None:
    """A reader that drains its pending data within the deadline is not closed, however often it falls behind."""
    limits = Limits(write_deadline=2 * SECOND)
    with Serving(ServerOptions(limits=limits)) as serving, reader(serving) as slow, writer(serving) as other:
        for _ in range(5):
            publish(other, MEGABYTE)
            until(slow, bytes(100) + b"\r\n")
        assert reasons(serving) == []


def test_fast_producer_is_stalled_unless_disabled() -> None:
    """Near ``max_pending``, the producer is stalled briefly and the stall is logged, unless that is disabled."""
    limits = Limits(max_pending=8 * MEGABYTE)
    for no_stall in (False, True):
        options = ServerOptions(limits=limits, no_fast_producer_stall=no_stall)
        with Serving(options) as serving, reader(serving), writer(serving) as other:
            while not reasons(serving):
                publish(other, MEGABYTE // 4)
            assert ("Timed out of fast producer stall (2ms)" in serving.log) is not no_stall


def test_slow_websocket_client_is_closed_at_the_write_deadline() -> None:
    """The pending data of a WebSocket is measured as it is written: compressed and framed."""
    limits = Limits(write_deadline=150 * MILLISECOND)
    websocket = WebSocketConfig(host=HOST, port=-1)
    options = ServerOptions(limits=limits, websocket=websocket)
    with Serving(options) as serving, writer(serving) as other, socket.socket() as slow:
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_BUFFER)
        slow.connect((HOST, int(serving.server.ports()["websocket"][0].rpartition(":")[2])))
        slow.sendall(request())
        wait_for_log(serving, "wid:2 - Client connection created")
        slow.sendall(frame(BINARY, HELLO + b"SUB big 1\r\n"))
        for _ in range(24):  # More than the socket buffers hold, and less than max_pending.
            publish(other, MEGABYTE)
        await_end(serving, "Slow Consumer (Write Deadline)")
