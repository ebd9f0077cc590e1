"""Server-wide JetStream limits: the same requests get the same responses from both servers (CFG-JS-002)."""

import json
import socket
from typing import Final

import pytest

from refjs.testing.peer import RealServer, ServerNotReadyError, ServerProcess
from tests.differential.following import FollowingServer

pytestmark = pytest.mark.peer

type Json = "dict[str, Json] | list[Json] | str | int | bool | None"
type Ask = tuple[str, "dict[str, Json] | bytes"]
SHOWN: Final = ("max_bytes", "duplicate_window", "max_ack_pending", "max_batch")


def stream(name: str, **fields: Json) -> Ask:
    """Return the request that creates a stream."""
    return f"$JS.API.STREAM.CREATE.{name}", {"name": name, "subjects": [name.lower()], **fields}


def update(name: str, **fields: Json) -> Ask:
    """Return the request that updates a stream."""
    return f"$JS.API.STREAM.UPDATE.{name}", {"name": name, "subjects": [name.lower()], **fields}


def consumer(name: str, **fields: Json) -> Ask:
    """Return the request that creates a consumer on the stream A."""
    return f"$JS.API.CONSUMER.CREATE.A.{name}", {"stream_name": "A", "config": {"durable_name": name, **fields}}


def play(server: ServerProcess, asked: list[Ask]) -> list[Json]:
    """Return the relevant part of the response to each request."""
    said: list[Json] = []
    with socket.create_connection((server.host, server.port), timeout=30) as client, client.makefile("rb") as lines:
        client.sendall(b'CONNECT {"verbose":false}\r\nSUB r 1\r\n')
        for subject, question in asked:
            body = question if isinstance(question, bytes) else json.dumps(question).encode()
            client.sendall(b"PUB %b r %d\r\n%b\r\n" % (subject.encode(), len(body), body))
            line = lines.readline()
            while not line.startswith(b"MSG"):
                line = lines.readline()
            said.append(_shown(json.loads(lines.read(int(line.split()[-1]) + 2))))
    return said


def _shown(answer: dict[str, Json]) -> Json:
    config = answer.get("config")
    if isinstance(config, dict):
        return {key: config[key] for key in SHOWN if key in config}
    return answer.get("error") or answer.get("seq")


BIG: Final = b"x" * 200_000
STORE: Final = (
    "jetstream { store_dir: js, max_mem: 1MB, max_file: 2MB }",
    [
        stream("B", storage="memory"),
        stream("A", storage="memory", max_bytes=1 << 19),
        stream("C", storage="memory", max_bytes=1 << 20),
        stream("D", max_bytes=3 << 20),
        stream("D", max_bytes=1 << 20),
        stream("F"),
        *[("f", BIG)] * 12,
        *[("b", BIG)] * 7,
        update("D", max_bytes=3 << 20),
        ("$JS.API.STREAM.PURGE.F", b""),
        ("f", BIG),
    ],
)
_PETABYTE: Final = 10**15
_WHAT_NO_MACHINE_HAS: Final = [
    stream("M", storage="memory", max_bytes=_PETABYTE),
    stream("F", storage="file", max_bytes=_PETABYTE),
    stream("M", storage="memory", max_bytes=1 << 20),
    stream("F", storage="file", max_bytes=1 << 20),
    update("M", storage="memory", max_bytes=_PETABYTE),
    update("F", storage="file", max_bytes=_PETABYTE),
    ("m", b"x"),
]
MACHINE: Final = ("jetstream { store_dir: js }", _WHAT_NO_MACHINE_HAS)
ACCOUNT: Final = (
    "jetstream {}\nno_auth_user: u\naccounts { A { jetstream: {max_file: 9000T}, users: [{user: u, password: p}] } }",
    _WHAT_NO_MACHINE_HAS,
)
REQUESTS: Final = (
    'jetstream { store_dir: js, limits { max_ack_pending: 50, max_request_batch: 20, duplicate_window: "10s" } }',
    [
        stream("A"),
        stream("B", duplicate_window=20 * 10**9),
        stream("C", duplicate_window=5 * 10**9),
        update("C", duplicate_window=50 * 10**9),
        consumer("a"),
        consumer("b", ack_policy="explicit"),
        consumer("c", ack_policy="explicit", max_ack_pending=51),
        consumer("d", ack_policy="explicit", max_ack_pending=-1),
        consumer("e", max_batch=21),
        consumer("f", max_batch=20),
        consumer("g", ack_policy="explicit", max_ack_pending=50),
        consumer("h", ack_policy="none", max_ack_pending=60),
        consumer("i", ack_policy="explicit", max_batch=30, max_ack_pending=60),
        consumer("j", deliver_subject="x", ack_policy="explicit", max_ack_pending=60),
        consumer("k", deliver_subject="y", ack_policy="explicit"),
    ],
)


@pytest.mark.req("CFG-JS-007", "CFG-JS-008", "STR-ACC-003", "STR-ACC-004")
@pytest.mark.req("CFG-JS-002", "ERR-10023", "ERR-10028", "ERR-10047", "ERR-10052", "ERR-10121", "ERR-10125")
@pytest.mark.parametrize(
    ("config", "asked"), [STORE, MACHINE, ACCOUNT, REQUESTS], ids=["store", "machine", "account", "requests"]
)
def test_server_jetstream_limits_are_enforced_like_nats_server(config: str, asked: list[Ask]) -> None:
    """The server's limits reject, cap and allow the same requests on both servers."""
    with FollowingServer(config=config, jetstream=False) as ours, RealServer(config=config, jetstream=False) as real:
        assert play(ours, asked) == play(real, asked)


@pytest.mark.req("CFG-JS-002", "CFG-JS-003", "CFG-JS-007")
@pytest.mark.parametrize(
    ("accounts", "reason"),
    [
        ("A { jetstream { max_mem: 2M } }", "insufficient memory resources available (10028)"),
        ("A { jetstream { max_file: 2G } }", "insufficient storage resources available (10047)"),
        ("A { jetstream { max_mem: 600K } }, B { jetstream { max_mem: 600K } }", "insufficient memory resources"),
    ],
)
@pytest.mark.parametrize("kind", [FollowingServer, RealServer])
def test_account_limits_above_the_server_limit_fail_startup(
    kind: type[FollowingServer | RealServer], accounts: str, reason: str
) -> None:
    """A server does not start if its accounts reserve more than it has."""
    config = f"jetstream {{ store_dir: js, max_mem: 1M, max_file: 1G }}\naccounts {{ {accounts} }}\n"
    with pytest.raises(ServerNotReadyError) as refused, kind(config=config, jetstream=False):
        pass
    expected = f"[FTL] Can't start JetStream: Error enabling jetstream on configured accounts: {reason}"
    assert expected in str(refused.value)


@pytest.mark.req("CFG-JS-007", "CFG-CLI-006")
@pytest.mark.parametrize("kind", [FollowingServer, RealServer])
def test_account_memory_above_the_machines_memory_fails_startup(kind: type[FollowingServer | RealServer]) -> None:
    """Without a configured memory limit, the machine's memory is the server's limit."""
    config = "jetstream { store_dir: js }\naccounts { A { jetstream { max_mem: 9000T } } }\n"
    with pytest.raises(ServerNotReadyError, match="insufficient memory resources available"):
        kind(config=config, jetstream=False).__enter__()
