"""A fault rule has the same effect in a test server, and in a ``FaultProxy`` in front of refjs or nats-server."""

import asyncio
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st
from nats.errors import NoRespondersError
from nats.errors import TimeoutError as NatsTimeoutError

from refjs.control import Control, ControlError, FaultProxy, LocalHub
from refjs.control.frames import classify_server_frame, read_frame
from refjs.core.wire import encode
from refjs.testing import RealServer, ServerOptions
from tests.control.helpers import PATIENCE, Shop, coroutine

MSG = b"MSG a 1 r 2\r\nhi\r\n"
NEXT = b"MSG b 2 2\r\nok\r\n"
CLOSED = b"(closed)"
REFUSAL = b"HMSG r 3 %d %d\r\n%b\r\n"
NO_RESPONDERS = b"NATS/1.0 503\r\nNats-Subject: a\r\n\r\n"
EFFECTS: list[tuple[str, dict[str, Any], bytes]] = [
    ("drop", {}, NEXT),
    ("drop", {"on": "subscribe"}, NEXT),
    ("delay", {"duration": "150ms"}, NEXT + MSG),
    ("duplicate", {}, MSG + MSG + NEXT),
    ("duplicate", {"on": "delivery"}, MSG + MSG + NEXT),
    ("copy_first", {}, b"MSG a 1 2\r\nhi\r\n" + MSG + NEXT),
    ("refuse", {}, REFUSAL % (len(NO_RESPONDERS), len(NO_RESPONDERS), NO_RESPONDERS) + NEXT),
    ("refuse", {"text": "429 Busy"}, REFUSAL % (21, 21, b"NATS/1.0 429 Busy\r\n\r\n") + NEXT),
    ("split", {"on": "delivery"}, MSG + NEXT),
    ("cut", {"on": "delivery"}, MSG[:-3] + CLOSED),
    ("disconnect", {}, CLOSED),
    ("disconnect", {"on": "connect", "text": "Full"}, b"-ERR 'Full'\r\n" + CLOSED),
    ("disconnect", {"on": "delivery", "duration": "30ms"}, CLOSED),
]


@pytest.fixture(params=["test server", "proxy", pytest.param("nats-server", marks=pytest.mark.peer)])
def server(request: pytest.FixtureRequest) -> Iterator[Control]:
    """Provide each place in which rules apply."""
    with ExitStack() as stack:
        if request.param == "nats-server":
            yield stack.enter_context(FaultProxy(stack.enter_context(RealServer()).url))
        else:
            own: Control = request.getfixturevalue("refjs_sync")
            yield own if request.param == "test server" else stack.enter_context(FaultProxy(own.url))


def exchange(url: str, is_done: Callable[[bytes], bool], seconds: float = PATIENCE) -> bytes:
    """Publish two messages to the client's own subscriptions, and return what follows the greeting."""
    with socket.create_connection(("127.0.0.1", urlsplit(url).port), PATIENCE) as client:
        with client.makefile("rb") as lines:
            assert lines.readline().startswith(b"INFO")
        client.settimeout(seconds)
        client.sendall(
            b'CONNECT {"verbose":false,"headers":true,"protocol":1}\r\nSUB a 1\r\nSUB b 2\r\nSUB r 3\r\n'
            b"PUB a r 2\r\nhi\r\nPUB b 2\r\nok\r\n"
        )
        received = b""
        with suppress(TimeoutError):
            while not is_done(received) and not received.endswith(CLOSED):
                try:
                    received += client.recv(1 << 16) or CLOSED
                except ConnectionResetError:
                    received += CLOSED
        return received


def test_each_action_changes_the_bytes_that_the_client_receives(server: Control) -> None:
    """Only the first match is hit."""
    for action, fields, expected in EFFECTS:
        server.fault(action, nth=1, **fields)
        assert exchange(server.url, expected.__eq__) == expected, (action, fields)
        server.heal()


def test_silence_pause_and_lame_duck_affect_the_whole_connection(server: Control) -> None:
    """A silent connection stays open, a pause loses nothing, and a lame duck warns before it closes."""
    server.fault("silence", limit=1)
    assert exchange(server.url, bool, 0.05) == b""
    server.fault("pause", limit=1, duration="50ms")
    began = time.monotonic()
    assert exchange(server.url, lambda data: NEXT in data) == MSG + NEXT
    assert time.monotonic() - began >= 0.05
    server.fault("lame_duck", on="delivery", limit=1)
    received = exchange(server.url, lambda _: False)
    assert received.startswith(MSG + b"INFO {")
    assert received.endswith(b'"ldm": true} \r\n' + CLOSED)


@coroutine
async def test_publish_whose_reply_is_lost_is_stored(server: Control) -> None:
    """The rule selects the client by its name, and the retry is a duplicate."""
    shop = await Shop.open(server.aio)
    server.fault("lose_reply", subject="orders.*", client="shop", nth=1)
    with pytest.raises(NatsTimeoutError):
        await shop.js.publish("orders.new", headers={"Nats-Msg-Id": "1"}, timeout=0.1)
    assert (await shop.js.publish("orders.new", headers={"Nats-Msg-Id": "1"})).duplicate
    assert server.faults()["text"] == [
        "Fault 1: lose_reply on=publish subject=orders.* client=shop nth=1; hits: 1 of 2 matches"
    ]


@pytest.mark.refjs(size=3, config="max_payload: 4MB")
@coroutine
async def test_proxy_hides_the_cluster_and_passes_the_servers_largest_message(refjs_sync: Control) -> None:
    """A client that knew another server would reconnect past the proxy."""
    with FaultProxy(refjs_sync.url) as proxy:
        nc = (await Shop.at(proxy.url)).nc
        subscription = await nc.subscribe("large")
        await nc.publish("large", b"\n" * (4 << 20))
        assert len((await subscription.next_msg(PATIENCE)).data) == 4 << 20
        assert len(nc.servers) == 1
        await nc.close()


@coroutine
async def test_rules_apply_after_a_connect_that_is_longer_than_the_default_limit() -> None:
    """A JWT with many permissions needs such a line."""
    options = ServerOptions()
    with (
        LocalHub(replace(options, limits=replace(options.limits, max_control_line=8192))) as hub,
        FaultProxy(hub.url) as proxy,
    ):
        proxy.fault("refuse", subject="a")
        nc = (await Shop.at(proxy.url, name="n" * 5000)).nc
        await nc.subscribe("a")
        with pytest.raises(NoRespondersError):
            await nc.request("a", timeout=2)
        await nc.close()


@pytest.mark.parametrize(
    ("operation", "fields", "sentence"),
    [
        ("kill", {}, "a proxy has only fault, faults and heal"),
        ("fault", {"action": "crash_after_write"}, "crash_after_write needs a test server"),
        ("fault", {"action": "drop", "stream": "ORDERS"}, "select it by subject"),
        ("fault", {"action": "reconnect"}, "action must be one of"),
        ("heal", {"id": 1}, 'there is no fault "1"'),
    ],
)
def test_proxy_refuses_what_it_cannot_do(
    refjs_sync: Control, operation: str, fields: dict[str, object], sentence: str
) -> None:
    """The answer is one sentence."""
    with FaultProxy(refjs_sync.url) as proxy, pytest.raises(ControlError, match=sentence):
        proxy.call(operation, **fields)


@pytest.mark.parametrize(
    ("greeting", "sentence"),
    [(b'INFO {"tls_required":true}\r\n', "requires TLS"), (b"SSH-2.0\r\n", "no NATS server"), (b"", "no NATS server")],
)
@coroutine
async def test_proxy_does_not_start_for_a_server_that_it_cannot_read(greeting: bytes, sentence: str) -> None:
    """The error does not show the URL's password."""

    def greet(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(greeting)
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as listener:
        proxy = FaultProxy(f"nats://me:secret@127.0.0.1:{listener.sockets[0].getsockname()[1]}")
        with pytest.raises(ControlError, match=sentence) as raised:
            await asyncio.to_thread(proxy.__enter__)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("status", "reply", "kinds"),
    [
        (b"503", b"", ["reply"]),
        (b"408 Request Timeout", b"", ["status"]),
        (b"100 Idle Heartbeat", b"", []),
        (b"100 FlowControl Request", b"$JS.FC.S.c.1", ["flow_request"]),
    ],
)
def test_heartbeat_or_status_of_a_consumer_is_not_a_reply(status: bytes, reply: bytes, kinds: list[str]) -> None:
    """Otherwise the timing of heartbeats would decide which reply is the n-th."""
    block = b"NATS/1.0 %b\r\n\r\n" % status
    frame = classify_server_frame(encode.message(b"_INBOX.a", b"1", reply, len(block), block))
    assert frame.kinds == [*kinds, "message", "incoming"]


@given(
    st.lists(st.sampled_from([b"PUB", b"hpub", b" ", b"a", b"3", b"9" * 5000, b"\r\n", b"\n", b"\xff"]), max_size=20)
)
def test_frames_are_a_prefix_of_any_input(parts: list[bytes]) -> None:
    """Only the end of the input or a line that is too long stops the reader."""

    async def read_all() -> bytes:
        reader, read = asyncio.StreamReader(), b""
        reader.feed_data(b"".join(parts))
        reader.feed_eof()
        try:
            while True:
                read += await read_frame(reader, 1 << 20)
        except EOFError, asyncio.LimitOverrunError:
            return read

    assert b"".join(parts).startswith(asyncio.run(read_all()))
