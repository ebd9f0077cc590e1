"""The leaf node protocol line by line: a raw client gets the same responses from refjs and nats-server."""

import json
import socket
from collections.abc import Iterator

import pytest

from tests.support.leafnode_sides import RealSide, RefjsSide, Side

SECONDS = 30.0
HUB = """
server_name: hub
max_payload: 1000
leafnodes: {listen: "127.0.0.1:-1", compression: off}
accounts: {B: {
    users: [{user: all, password: all}, {user: b, password: b, permissions: {
        publish: {allow: ["pub.>"], deny: ["pub.no"]}, subscribe: {allow: ["sub.>"], deny: "sub.no"}}},
        {user: r, password: r, permissions: {subscribe: "sub.>", allow_responses: true}},
        {user: d, password: d, permissions: {publish: {deny: "x"}}}, {user: n, password: n, permissions: {}}
    ],
    limits: {max_leafnodes: 1}
}}
"""
CHANCE = ("server_id", "git_commit", "go", "port", "ip", "client_id", "nonce", "leafnode_urls")
"""The INFO fields that vary between runs."""


def connect(user: str = "all", **options: object) -> bytes:
    """Return a CONNECT."""
    record = {"version": "2.15.1", "name": "x", "cluster": "x", "user": user, "pass": user, "headers": True, **options}
    return b"CONNECT " + json.dumps(record).encode() + b"\r\n"


ALL, LIMITED = connect(), connect("b")
PING = b"PING\r\n"

CASES = [
    pytest.param(sent, id=name)
    for name, sent in {
        "connect": ALL,
        "connect with permissions": LIMITED,
        "connect with responses": connect("r"),
        "connect with a denied subject": connect("d"),
        "connect without permissions": connect("n"),
        "responses do not cross": connect("r") + b"LMSG _INBOX.x 0\r\n\r\n",
        "connect with denials": connect(deny_pub=["a"], isolate=True, is_hub=True, domain="d", jetstream=True),
        "only who we are": b'CONNECT {"user":"all","pass":"all"}\r\n',
        "wrong password": connect("nobody"),
        "no credentials": b"CONNECT {}\r\n",
        "a client": connect(lang="python"),
        "a client without credentials": b'CONNECT {"lang":"python","version":"1.0"}\r\n',
        "a gateway": connect(gateway="g"),
        "no json": b"CONNECT {x\r\n",
        "ping first": PING,
        "interest first": b"LS+ foo\r\n",
        "connect twice": ALL + ALL,
        "connect twice from one account": connect(remote_account="A") * 2,
        "interest": ALL + b"LS+ foo\r\nLS+ foo\r\nLS- foo\r\nLS+ q w 2\r\nLS- q w\r\n",
        "lower case": ALL + b"ls+ foo\r\nls- foo\r\n",
        "weight 0": ALL + b"LS+ a b 0\r\n",
        "weight none": ALL + b"LS+ a b x\r\n",
        "interest without subject": ALL + b"LS+\r\n",
        "interest without weight": ALL + b"LS+ a b\r\n",
        "interest of four": ALL + b"LS+ a b 1 2\r\n",
        "invalid interest": ALL + b"LS+ a..b\r\n",
        "unknown interest ends": ALL + b"LS- foo\r\nLS- foo q\r\nLS- foo q 1\r\n",
        "bad size": ALL + b"LMSG foo x\r\n",
        "no size": ALL + b"LMSG foo\r\n",
        "too large": ALL + b"LMSG foo 1001\r\n",
        "as large as may be": ALL + b"LMSG foo 1000\r\n" + b"x" * 1000 + b"\r\n",
        "headers too large": ALL + b"HMSG foo 30 20\r\n",
        "no line end": ALL + b"LMSG foo 1\r\nxyz\r\n",
        "reply without queue": ALL + b"LMSG foo + r 1\r\nx\r\n",
        "no reply, no queue": ALL + b"LMSG foo | 1\r\nx\r\n",
        "four fields, no sign": ALL + b"LMSG foo a b 1\r\nx\r\n",
        "wildcard": ALL + b"LMSG foo.* 1\r\nx\r\n",
        "echo": ALL + b"LS+ foo\r\nLMSG foo 1\r\nx\r\n",
        "interest in the api": ALL + b"LS+ $JS.API.>\r\n",
        "interest in a bucket": ALL + b"LS+ $KV.a\r\n",
        "interest in buckets": ALL + b"LS+ $KV.*\r\nLS+ $OBJ.>\r\nLS+ $JS.API.*\r\n",
        "interest in one request": ALL + b"LS+ $JS.API.INFO\r\n",
        "a request of the api": ALL + b"LMSG $JS.API.INFO r 0\r\n\r\n",
        "a message of a bucket": ALL + b"LMSG $KV.a 0\r\n\r\n",
        "interest in everything": ALL + b"LS+ >\r\nLS- >\r\n",
        "a reserved subject": ALL + b"LS+ _R_.x\r\nLS+ _GR_.x\r\nLS+ $NRG.x\r\nLMSG $NRG.x 0\r\n\r\n",
        "an acknowledgement": ALL + b"LMSG $JS.ACK.a 0\r\n\r\nLMSG a $JS.ACK.b@c 0\r\n\r\n",
        "garbage": ALL + b"\x00\xff\r\n",
        "a message for clients": ALL + b"MSG foo 1 1\r\nx\r\n",
        "ok and error": ALL + b"+OK\r\n-ERR 'hello'\r\n",
        "info": ALL + b'INFO {"server_id":"X"}\r\n',
        "bad info": ALL + b"INFO {x\r\n",
        "may not hear": LIMITED + b"LS+ other\r\n",
        "denied to hear": LIMITED + b"LS+ sub.no\r\n",
        "may hear": LIMITED + b"LS+ sub.x\r\nLS+ >\r\nLS+ *.x\r\nLS+ $LDS.abc\r\n",
        "may not say": LIMITED + b"LMSG zz 1\r\nx\r\n",
        "denied to say": LIMITED + b"LMSG pub.no 1\r\nx\r\n",
        "may say": LIMITED + b"LMSG pub.ok _INBOX.x 1\r\nx\r\n",
    }.items()
]


@pytest.fixture(scope="module", name="hubs")
def _hubs() -> Iterator[tuple[Side, Side]]:
    """Yield a refjs hub and a nats-server hub."""
    with RefjsSide(HUB) as ours, RealSide(HUB) as real:
        yield ours, real


def talk(hub: Side, sent: bytes) -> list[object]:
    """Return the response of ``hub`` to ``sent`` and a PING, and whether it closes the connection."""
    with socket.create_connection(("127.0.0.1", hub.leaf_port), timeout=SECONDS) as connection:
        heard = b""
        while b"\r\n" not in heard:
            heard += connection.recv(1 << 16)
        connection.sendall(sent + PING)
        while b"PONG\r\n" not in heard:
            try:
                more = connection.recv(1 << 16)
            except ConnectionResetError:
                more = b""
            if not more:
                return [*said(heard), "closed"]
            heard += more
    return said(heard)


def said(heard: bytes) -> list[object]:
    """Return the lines without variable fields, and without the server's own subscriptions and pings."""
    lines: list[object] = []
    for line in heard.decode().split("\r\n"):
        if line.startswith("INFO "):
            lines.append({key: value for key, value in json.loads(line[5:]).items() if key not in CHANCE})
        elif line and line != "PING" and not line.startswith("LS+ $"):
            lines.append(line)
    return lines


@pytest.mark.peer
@pytest.mark.req(
    "LEAF-OPS-001", "LEAF-OPS-002", "LEAF-OPS-003", "LEAF-OPS-004", "LEAF-OPS-005", "LEAF-OPS-006", "LEAF-CON-001",
    "LEAF-CON-002", "LEAF-CON-003", "LEAF-CON-004", "LEAF-CON-005", "LEAF-CON-006", "LEAF-CON-007", "LEAF-AUT-001",
    "LEAF-PRM-001", "LEAF-PRM-005", "LEAF-MSG-001", "LEAF-INT-003",
)  # fmt: skip
@pytest.mark.parametrize("sent", CASES)
def test_raw_leaf_protocol_responses_match_nats_server(hubs: tuple[Side, Side], sent: bytes) -> None:
    """Both servers send the same lines and close the same connections."""
    ours, real = hubs
    assert talk(ours, sent) == talk(real, sent)


@pytest.mark.peer
@pytest.mark.req("LEAF-AUT-002")
def test_leaf_over_the_account_connection_limit_is_rejected(hubs: tuple[Side, Side]) -> None:
    """While one leaf is connected, a second leaf of the same account gets the error for too many connections."""
    answers = []
    for hub in hubs:
        with socket.create_connection(("127.0.0.1", hub.leaf_port), timeout=SECONDS) as first:
            first.sendall(ALL + PING)
            heard = b""
            while b"PONG\r\n" not in heard:
                heard += first.recv(1 << 16)
            answers.append(talk(hub, connect(name="y")))
    assert answers[0] == answers[1]
    assert answers[0][1:] == ["-ERR 'maximum account active connections exceeded'", "closed"]
