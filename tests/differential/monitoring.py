"""Runs a fixed workload on a server with monitoring, and makes its pages comparable between servers."""

import json
import re
import socket
import urllib.error
import urllib.request
from typing import Final, NamedTuple

from refjs.testing.peer import ServerProcess
from tests.differential.go_words import in_common_words
from tests.support.idle import await_idle
from tests.support.waiting import until

type Json = "dict[str, Json] | list[Json] | str | int | float | bool | None"

CONNECT: Final = b'CONNECT {"verbose":false,"lang":"raw","version":"1","protocol":1,"headers":true,"name":"%b"}\r\n'

# These fields depend on the machine, the build or the time.
_TOLD_BY_CHANCE: Final = frozenset(
    (
        *("server_id", "go", "port", "mem", "cpu", "cores", "gomaxprocs", "store_dir", "config_digest"),
        *("max_memory", "max_storage", "rtt", "seq", "uptime", "idle", "leader", "pending_bytes", "cid", "http_port"),
        *("num_cache", "num_inserts", "num_removes", "num_matches", "cache_hit_rate", "max_fanout", "avg_fanout"),
        "num_subscriptions",
    )
)
_LEFT_OUT: Final = ("git_commit", "sync_always")
"""Go omits the first if it built the server from the module proxy. Only refjs has the second by default."""
_INBOX: Final = re.compile(r"_INBOX\.\d{6}")
_SERVER_ID: Final = re.compile(r"N[A-Z2-7]{55}")
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")


class Page(NamedTuple):
    """An HTTP response."""

    status: int
    kind: str
    body: str


def fetch(server: ServerProcess, path: str) -> Page:
    """Return a monitoring page."""
    try:
        with urllib.request.urlopen(server.monitor_url + path, timeout=30) as answer:
            return Page(answer.status, answer.headers["Content-Type"], answer.read().decode())
    except urllib.error.HTTPError as error:
        with error:
            return Page(error.code, error.headers["Content-Type"], error.read().decode())


class Client:
    """A raw client whose every exchange ends with a PONG."""

    def __init__(self, server: ServerProcess, name: bytes) -> None:
        self._socket = socket.create_connection((server.host, server.port))
        self._socket.settimeout(30)
        self._received = b""
        self.say(CONNECT % name)

    def say(self, data: bytes) -> None:
        """Send ``data`` and wait until the server has handled it."""
        self._socket.sendall(data + b"PING\r\n")
        self._await(b"PONG\r\n")

    def put(self, subject: str, body: str) -> None:
        """Publish without a reply subject, because the length of a reply depends on the time."""
        self.say(f"PUB {subject} {len(body)}\r\n{body}\r\n".encode())

    def _await(self, mark: bytes) -> None:
        while mark not in self._received:
            more = self._socket.recv(1 << 16)
            if not more:
                return
            self._received += more
        self._received = self._received.replace(mark, b"", 1)

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()


def play(server: ServerProcess) -> list[Client]:
    """Run clients that connect, subscribe, publish, use a stream, fail and leave. Return those that stay."""
    first = Client(server, b"first")
    first.say(b"SUB foo.* 1\r\nSUB bar q 2\r\nUNSUB 2 5\r\nSUB baz.> 3\r\n")
    first.say(b"PUB foo.1 5\r\nhello\r\nPUB foo.2 2\r\nhi\r\nPUB nobody 1\r\nx\r\n")
    second = Client(server, b"second")
    second.say(b"SUB foo.2 9\r\nPUB foo.2 3\r\nabc\r\n")
    first.put("$JS.API.STREAM.CREATE.S", '{"name":"S","subjects":["s.*"],"max_bytes":1000}')
    wait_for(server, "/jsz", "streams", 1)
    first.put("s.1", "payload")
    wait_for(server, "/jsz", "messages", 1)
    config = '{"durable_name":"D","ack_policy":"explicit"}'
    first.put("$JS.API.CONSUMER.CREATE.S.D", f'{{"stream_name":"S","config":{config}}}')
    wait_for(server, "/jsz", "consumers", 1)
    gone = Client(server, b"gone")
    gone.say(b"SUB z 1\r\nPUB z 4\r\nzzzz\r\n")
    gone.close()
    wait_for(server, "/connz?state=closed", "total", 1)
    broken = Client(server, b"broken")
    broken.say(b"NONSENSE\r\n")
    broken.close()
    wait_for(server, "/connz?state=closed", "total", 2)
    # nats-server lists a connection as closed in one goroutine, and removes it from its account in another.
    until(lambda: _count_connections(server) == 2, "the closed connections have left their account")
    await_idle([server.pid])  # It also counts requests and traffic after their effects are visible.
    return [first, second]


def _count_connections(server: ServerProcess) -> int:
    return sum(account["conns"] for account in json.loads(fetch(server, "/accstatz").body)["account_statz"])


def wait_for(server: ServerProcess, path: str, member: str, count: int) -> None:
    """Wait until a field of a page reaches ``count``."""
    until(lambda: json.loads(fetch(server, path).body)[member] >= count, f"{count} {member} on {path}")


def comparable(value: Json, key: str = "") -> Json:
    """Return ``value`` with each variable field replaced by its type."""
    if isinstance(value, dict):
        return {name: comparable(member, name) for name, member in value.items() if name not in _LEFT_OUT}
    if isinstance(value, list):
        items = [comparable(item, key) for item in value]
        return (
            sorted(items, key=str) if key.startswith(("subscriptions_list", "account_statz")) else items
        )  # These lists are unordered.
    if key in _TOLD_BY_CHANCE:
        return type(value).__name__.replace("float", "int")
    if isinstance(value, str) and _TIME.fullmatch(value):
        return "time"
    if isinstance(value, str) and _SERVER_ID.fullmatch(value):
        return "server id"
    if key == "id" and isinstance(value, str | int):
        return len(value) if isinstance(value, str) else "number"
    return _INBOX.sub("_INBOX.N", in_common_words(value)) if isinstance(value, str) else value


def keys(value: Json) -> list[str]:
    """Return every key of ``value``, with its path, in order."""
    if isinstance(value, dict):
        known = {name: member for name, member in value.items() if name not in _LEFT_OUT}
        return [path for name, member in known.items() for path in (name, *(f"{name}.{p}" for p in keys(member)))]
    if isinstance(value, list):
        return [path for item in value for path in keys(item)]
    return []
