"""The WebSocket listener returns the same bytes as nats-server's for the same input.

The comparison omits the fields of INFO, the date of an error, and the close frame after a framing violation. Whether
nats-server writes that frame depends on the timing of its threads.
"""

import re
import socket
import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Self

import pytest

from refjs.configuration.options import ServerOptions, WebSocketConfig
from refjs.testing.peer import RealServer
from tests.support.serving import HOST, Serving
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
    read,
    request,
)

TIMEOUT_SECONDS: Final = 0.2
QUIET_SECONDS: Final = 0.03
_PATIENCES: Final = (1, 1, 3, 10)
"""The factor on the timeout for each attempt. A difference may only mean that a server was too slow to respond."""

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
    "several": [frame(BINARY, HELLO) + frame(BINARY, b"PING\r\n") * 3],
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


class Pair:
    """A refjs server and a nats-server with the same ``websocket`` block."""

    def __init__(self, config: WebSocketConfig, block: str) -> None:
        self._serving = Serving(ServerOptions(websocket=config))
        text = f'websocket {{\n listen: "{HOST}:-1"\n no_tls: true\n {block}\n}}\n'
        self._real = RealServer(config=text, jetstream=False)

    def __enter__(self) -> Self:
        self._serving.__enter__()
        self._real.__enter__()
        self.ports = []
        for log in (self._real.log, self._serving.log):
            found = _PORT.search(log)
            assert found is not None, log
            self.ports.append(int(found[1]))
        return self

    def __exit__(self, *_exc: object) -> None:
        self._real.close()
        self._serving.__exit__()

    def hear[T](self, sent: Sequence[bytes], shown: Callable[[list[bytes]], T]) -> tuple[T, T]:
        """Return what is ``shown`` of both servers' responses. Retry with longer timeouts until they agree."""
        real = ours = None
        for timeout in _PATIENCES:
            real, ours = (shown(_converse(port, sent, timeout)) for port in self.ports)
            if ours == real:
                break
        assert real is not None
        assert ours is not None
        return real, ours

    def compare(self, *conversations: Sequence[bytes]) -> list[bytes]:
        """Run each conversation on a new connection to each server, and return the responses, which must match."""
        answers: list[bytes] = []
        for sent in conversations:
            real, ours = self.hear(sent, list)
            assert ours == real, sent
            answers += real
        return answers


def _converse(port: int, sent: Sequence[bytes], timeout: int) -> list[bytes]:
    """Send each item after the response to the previous one is complete, as judged by a period of silence."""
    answers: list[bytes] = []
    with socket.create_connection((HOST, port)) as connection:
        for each in sent:
            connection.sendall(each)
            data, ended = read(connection, timeout * TIMEOUT_SECONDS, timeout * QUIET_SECONDS)
            answers.append(comparable(data) + (b"<END>" if ended else b""))
            if ended:
                break
    return answers


def _head(answers: list[bytes]) -> bytes:
    return answers[0].partition(b"\r\n\r\n")[0]


def _last(port: int, sent: Sequence[bytes]) -> bytes:
    """Return the last answer in a conversation that should end."""
    answer = b""
    for timeout in _PATIENCES:
        answer = _converse(port, sent, timeout)[-1]
        if answer.endswith(b"<END>"):
            break
    return answer


@pytest.fixture(scope="module", name="pair")
def _pair() -> Iterator[Pair]:
    with Pair(WebSocketConfig(host=HOST, port=-1), "") as pair:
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
def test_framing_violation_closes_the_connection(pair: Pair) -> None:
    """A framing violation closes the connection on both servers, with the status 1002 or silently."""
    for name, sent in VIOLATIONS.items():
        for port in pair.ports:
            answer = _last(port, [R, sent])
            assert answer.endswith(b"<END>"), name
            said = frames(answer.removesuffix(b"<END>"))
            assert all(first == 0x88 and payload[:2] == b"\x03\xea" for first, payload in said), (name, answer)


@pytest.mark.peer
@pytest.mark.req("CFG-WS-002")
@pytest.mark.parametrize(
    ("config", "block"),
    [
        pytest.param(WebSocketConfig(host=HOST, port=-1, same_origin=True), "same_origin: true", id="same"),
        pytest.param(
            WebSocketConfig(host=HOST, port=-1, allowed_origins=("http://www.host1.com", "https://www.host2.com:8080")),
            'allowed_origins: ["http://www.host1.com", "https://www.host2.com:8080"]',
            id="allowed",
        ),
    ],
)
def test_origin_checks_match_nats_server(config: WebSocketConfig, block: str) -> None:
    """Both servers allow the same origins."""
    with Pair(config, block) as pair:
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
    config = WebSocketConfig(host=HOST, port=-1, compression=True)
    with Pair(config, "compression: true") as pair:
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
            for port in pair.ports:
                assert _last(port, [sent[0], bad]).endswith(b"<END>")


@pytest.mark.peer
@pytest.mark.req("CFG-WS-001")
def test_configured_headers_are_in_the_upgrade_response() -> None:
    """Configured headers are part of the answer to an upgrade."""
    config = WebSocketConfig(host=HOST, port=-1, headers=(("X-One", "1"), ("X-Two", "zwei")))
    with Pair(config, 'headers { "X-One": "1", "X-Two": "zwei" }') as pair:
        real, ours = pair.hear([R], lambda answers: sorted(answers[0].split(b"\r\n")))  # The order is random.
        assert ours == real
        assert {b"X-One: 1", b"X-Two: zwei"} <= set(ours)
