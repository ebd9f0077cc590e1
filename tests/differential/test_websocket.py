"""The WebSocket listener returns the same bytes as nats-server's for the same input.

The comparison omits the fields of INFO, the date of an error, and the close frame after a framing violation. Whether
nats-server writes that frame depends on the timing of its threads.
"""

import re
import select
import socket
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from typing import Final, Self

import pytest

from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.support.idle import await_idle
from tests.support.serving import HOST
from tests.support.waiting import eventually, until
from tests.support.websocket_bytes import (
    BINARY,
    CLOSE,
    DEFLATE,
    KEY,
    PING,
    PONG,
    TEXT,
    close,
    comparable,
    deflate,
    frame,
    frames,
    mask,
    request,
)

_PATIENCE_SECONDS: Final = 10.0

HELLO: Final = b'CONNECT {"verbose":false}\r\n'
R: Final = request()
_PORT: Final = re.compile(r"Listening for websocket clients on ws://\S+:(\d+)")

REQUESTS: Final = {
    "plain": [R], "any path": [request(path="/foo/leafnode/x?y")], "http 1.0": [request(version="1.0")],
    "post": [request("POST"), R], "head": [request("HEAD")], "put without host": [request("PUT", Host=None)],
    "pipelined": [request("POST") + R],
    "body": [b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nab", b"cd", R],
    "no host": [request(Host=None)], "empty host": [request(Host="")],
    "no upgrade": [request(Upgrade=None), request(Upgrade="h2c"), request(Upgrade="foo, WebSocket")],
    "no connection": [request(Connection=None), request(Connection="keep-alive")],
    "connections": [request(Connection="keep-alive, upgrade")],
    "keys": [request(Sec_WebSocket_Key=None), request(Sec_WebSocket_Key="x"), request(Sec_WebSocket_Key=KEY)],
    "versions": [request(Sec_WebSocket_Version=None), request(Sec_WebSocket_Version="12")],
    "version list": [request(Sec_WebSocket_Version="13, 12")],
    "order": [
        request("POST", Host="", Upgrade=None), request(Host="", Upgrade=None),
        request(Upgrade=None, Connection=None), request(Connection=None, Sec_WebSocket_Key=None),
        request(Sec_WebSocket_Key=None, Sec_WebSocket_Version=None),
        request(Sec_WebSocket_Key="x", Sec_WebSocket_Version=None), request(Sec_WebSocket_Key="x", Origin="http://e"),
    ],
    "mqtt": [request(path="/mqtt")], "leafnode": [request(path="/a/leafnode")],
    "no http": [b"GARBAGE\r\n\r\n"], "no header": [b"GET / HTTP/1.1\r\nfoo\r\n\r\n"],
    "nats": [b"CONNECT {}\r\nPING\r\n\r\n"], "early": [R + frame(BINARY, b"PING\r\n")],
    "not offered": [request(Sec_WebSocket_Extensions=DEFLATE, Sec_WebSocket_Protocol="nats")],
}  # fmt: skip

FRAMES: Final = {
    "ping": [frame(PING, b"hello"), frame(PING), frame(PONG, b"x"), frame(BINARY, b"PING\r\n")],
    "text": [frame(TEXT, HELLO + b"PING\r\n"), frame(TEXT, b"SUB a 1\r\nPUB a 2\r\n\xff\xfe\r\n")],
    "split": [
        frame(BINARY, HELLO + b"PI") + frame(TEXT, b"NG\r\n"),
        frame(BINARY, b"P", final=False) + frame(PING, b"x"), frame(0, b"ING\r\n"),
    ],
    "bytewise": [
        frame(BINARY, HELLO)[:1], frame(BINARY, HELLO)[1:9], frame(BINARY, HELLO)[9:] + frame(BINARY, b"PING\r\n")
    ],
    "empty": [frame(BINARY) + frame(BINARY, HELLO + b"PING\r\n")],
    "farewell": [close(1000, b"bye")], "no status": [frame(CLOSE)], "own status": [close(4000)],
    "bad utf8": [close(1000, b"\xff\xfe")],
    "payload too large": [frame(BINARY, HELLO + b"PUB a 99999999\r\n")],
    "bad protocol": [frame(BINARY, b'CONNECT {"protocol":7}\r\n')],
    "big": [frame(BINARY, HELLO + b"SUB a 1\r\n"), frame(BINARY, b"PUB a 70000\r\n" + bytes(70_000) + b"\r\n")],
}  # fmt: skip

VIOLATIONS: Final = {
    "unmasked": frame(BINARY, b"PING\r\n", masked=False), "opcode": frame(3, b"x"), "control opcode": frame(11),
    "reserved": frame(BINARY, b"x", reserved=0x20), "deflated": frame(BINARY, b"x", reserved=0x40),
    "split ping": frame(PING, b"x", final=False), "long ping": frame(PING, bytes(126)),
    "lone continuation": frame(0, b"PING\r\n"), "new message": frame(TEXT, b"P", final=False) + frame(TEXT, b"I"),
    "short close": frame(CLOSE, b"\x03"), "reserved status": close(1005), "small status": close(999),
    "huge": b"\x82\xff" + struct.pack(">Q", 1 << 63) + mask(b"PING"),
}  # fmt: skip

ORIGINS: Final = (
    "http://localhost:80", "http://localhost", "http://LOCALHOST", "https://localhost:80", "http://localhost:81",
    "http://www.host1.com", "http://www.host1.com:80", "https://www.host1.com", "https://www.host2.com:8080",
    "http://www.host2.com:8080", "null", "localhost", "http://evil.com", "http://[::1", "",
)  # fmt: skip


class _Conversation:
    """A connection to one server. ``answers`` has what arrived after each write."""

    def __init__(self, server: ServerProcess) -> None:
        found = _PORT.search(server.log)
        assert found is not None, server.log
        self._server = server
        self._socket = socket.create_connection((HOST, int(found[1])), _PATIENCE_SECONDS)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._received: list[bytes] = []
        self.has_ended = False

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def send(self, data: bytes) -> None:
        """Write ``data``, which begins a new answer."""
        self._received.append(b"")
        self._socket.sendall(data)

    def upgrade(self, upgrade_request: bytes) -> None:
        """Send a valid request, and wait for the INFO frame after the response."""
        self.send(upgrade_request)
        until(lambda: self.collect()[0].partition(b"\r\n\r\n")[2], "INFO")

    def collect(self) -> list[bytes]:
        """Wait until the server has nothing left to do, and return all answers so far."""
        await_idle([self._server.pid])
        while not self.has_ended and select.select([self._socket], [], [], 0)[0]:
            try:
                data = self._socket.recv(1 << 18)
            except ConnectionError:
                data = b""
            self._received[-1] += data
            self.has_ended = not data
        *earlier, last = map(comparable, self._received)
        return [*earlier, last + (b"<END>" if self.has_ended else b"")]


class Pair:
    """A nats-server and a refjs server with the same ``websocket`` block."""

    def __init__(self, block: str = "") -> None:
        text = f'websocket {{\n listen: "{HOST}:-1"\n no_tls: true\n {block}\n}}\n'
        self.servers = RealServer(config=text, jetstream=False), FollowingServer(config=text, jetstream=False)

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            for server in self.servers:
                stack.enter_context(server)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_exc: object) -> None:
        with self._stack:
            ours = self.servers[1]
            assert ours.running, ours.log
            assert "call failed: " not in ours.log, ours.log

    def hear[T](self, sent: Sequence[bytes], shown: Callable[[list[bytes]], T]) -> tuple[T, T]:
        """Send each item once to both servers, and return what is ``shown`` of their responses."""
        with closing(_Conversation(self.servers[0])) as real, closing(_Conversation(self.servers[1])) as ours:
            for number, each in enumerate(sent, start=1):
                real.send(each)
                ours.send(each)
                # A server can sleep briefly in the middle of a response, so a difference counts only if it lasts.
                heard = eventually(
                    lambda: (shown(real.collect()), shown(ours.collect())),
                    lambda both: both[0] == both[1],
                    _PATIENCE_SECONDS,
                )
                if number == len(sent) or heard[0] != heard[1] or real.has_ended or ours.has_ended:
                    return heard
        raise AssertionError("a conversation needs at least one item")

    def compare(self, *conversations: Sequence[bytes]) -> list[bytes]:
        """Run each conversation on a new connection to each server, and return the responses, which must match."""
        answers: list[bytes] = []
        for sent in conversations:
            real, ours = self.hear(sent, list)
            assert ours == real, sent
            answers += real
        return answers


def _head(answers: list[bytes]) -> bytes:
    return answers[0].partition(b"\r\n\r\n")[0]


def _last(server: ServerProcess, upgrade: bytes, violation: bytes) -> bytes:
    """Return the answer to a frame that should end the connection."""
    with closing(_Conversation(server)) as conversation:
        conversation.upgrade(upgrade)
        conversation.send(violation)
        return eventually(conversation.collect, lambda _: conversation.has_ended, _PATIENCE_SECONDS)[-1]


@pytest.fixture(scope="module", name="pair")
def _pair() -> Iterator[Pair]:
    with Pair() as pair:
        yield pair


@pytest.mark.peer
@pytest.mark.req("CFG-WS-001", "CFG-WS-002")
@pytest.mark.parametrize("name", REQUESTS)
def test_upgrade_responses_match_nats_server(pair: Pair, name: str) -> None:
    """Each upgrade request gets nats-server's response, and its checks run in the same order."""
    pair.compare(REQUESTS[name])


@pytest.mark.peer
@pytest.mark.req("CFG-WS-003")
@pytest.mark.parametrize("name", FRAMES)
def test_frame_handling_matches_nats_server(pair: Pair, name: str) -> None:
    """Both servers understand the same frames and respond with the same frames."""
    pair.compare([R, *FRAMES[name]])


@pytest.mark.peer
@pytest.mark.req("CFG-WS-003")
def test_several_frames_in_one_write_are_all_answered(pair: Pair) -> None:
    """refjs responds in one frame. nats-server uses more if its writer wakes before its reader has finished."""
    pongs, answers = b"PONG\r\n" * 3, []
    for server in pair.servers:
        with closing(_Conversation(server)) as conversation:
            conversation.upgrade(R)
            conversation.send(frame(BINARY, HELLO) + frame(BINARY, b"PING\r\n") * 3)
            answers.append(frames(eventually(conversation.collect, lambda heard: heard[1].count(b"PONG") >= 3)[1]))
    real, ours = answers
    assert ({first for first, _ in real}, b"".join(payload for _, payload in real)) == ({0x82}, pongs)
    assert ours == [(0x82, pongs)]


@pytest.mark.peer
@pytest.mark.req("CFG-WS-003")
def test_framing_violation_closes_the_connection(pair: Pair) -> None:
    """A framing violation closes the connection on both servers, with the status 1002 or silently."""
    for name, sent in VIOLATIONS.items():
        for server in pair.servers:
            answer = _last(server, R, sent)
            assert answer.endswith(b"<END>"), name
            said = frames(answer.removesuffix(b"<END>"))
            assert all(first == 0x88 and payload[:2] == b"\x03\xea" for first, payload in said), (name, answer)


@pytest.mark.peer
@pytest.mark.req("CFG-WS-002")
@pytest.mark.parametrize(
    "block",
    [
        pytest.param("same_origin: true", id="same"),
        pytest.param('allowed_origins: ["http://www.host1.com", "https://www.host2.com:8080"]', id="allowed"),
    ],
)
def test_origin_checks_match_nats_server(block: str) -> None:
    """Both servers allow the same origins."""
    with Pair(block) as pair:
        answers = pair.compare(
            *([request(Origin=origin)] for origin in ORIGINS), [request(Sec_WebSocket_Origin="http://e")]
        )
        assert {answer.split()[1] for answer in answers} == {b"101", b"403"}


@pytest.mark.peer
@pytest.mark.req("CFG-WS-003")
def test_compression_negotiation_and_use_match_nats_server() -> None:
    """Compression is negotiated for the same offers, and used for messages of the same sizes."""
    offers = (
        DEFLATE, "permessage-deflate", "permessage-deflate; client_max_window_bits", "foo, " + DEFLATE,
        "permessage-deflate; server_no_context_takeover; server_max_window_bits=10", "x-webkit-deflate-frame",
    )  # fmt: skip
    with Pair("compression: true") as pair:
        for offer in offers:
            real, ours = pair.hear([request(Sec_WebSocket_Extensions=offer)], _head)
            assert ours == real
        sent = [
            request(Sec_WebSocket_Extensions=DEFLATE),
            frame(BINARY, deflate(HELLO + b"SUB a 1\r\n"), reserved=0x40),
            *(
                frame(BINARY, deflate(b"PUB a %d\r\n%b\r\n" % (size, bytes(size))), reserved=0x40)
                for size in range(45, 56)
            ),
            frame(BINARY, deflate(b"PING\r\n")[:3], reserved=0x40, final=False) + frame(0, deflate(b"PING\r\n")[3:]),
            frame(BINARY, b"PING\r\n"),
        ]
        real_said, our_said = pair.hear(sent, lambda answers: [frames(answer) for answer in answers[1:]])
        assert our_said == real_said
        assert {first for answer in our_said for first, _ in answer} == {0x82, 0xC2}
        for bad in (frame(BINARY, b"\xff\xff\xff", reserved=0x40), frame(PING, b"\xff", reserved=0x40)):
            for server in pair.servers:
                assert _last(server, sent[0], bad).endswith(b"<END>")


@pytest.mark.peer
@pytest.mark.req("CFG-WS-001")
def test_configured_headers_are_in_the_upgrade_response() -> None:
    """Configured headers are part of the answer to an upgrade."""
    with Pair('headers { "X-One": "1", "X-Two": "zwei" }') as pair:
        real, ours = pair.hear([R], lambda answers: sorted(answers[0].split(b"\r\n")))  # The order is random.
        assert ours == real
        assert {b"X-One: 1", b"X-Two: zwei"} <= set(ours)
