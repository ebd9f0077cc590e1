"""Runs scripts of several clients against refjs and nats-server with authentication, and records what each receives.

A script is a list of steps. After every step, each open client sends PING and reads up to the PONG. This proves that
the step has finished, so no result depends on a timeout.
"""

import base64
import contextlib
import json
import re
import signal
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple, final

from refjs.core.account.config import SecurityConfig
from refjs.core.account.external_services import ExternalServices
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.log_line import Level
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.server.machine.crypto import LibraryCrypto
from refjs.testing.identities import Key
from refjs.testing.peer import RealServer
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer
from tests.differential.following import FollowingServer
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.released_server import followed

Line = bytes | Callable[[str], bytes]
"""The data that a client sends. A function receives the nonce from the client's INFO."""

_SHOWN: Final = ("auth_required", "max_payload", "connect_info", "remote_account", "acc_is_sys")
_MESSAGE: Final = re.compile(rb"H?MSG ([^\r\n]* )?(\d+)\r\n")
_TIMES: Final = re.compile(r'"(created|ts|time|first_ts|last_ts|last_active|leader)":"[^"]*"')
_SERVER: Final = re.compile(r'"server":\{.*?\},"data"')
_RTT: Final = re.compile(r',"rtt":\d+')
_TIMEOUT_SECONDS: Final = 30.0
_TRIES: Final = 4

_DELIVERY: Final = re.compile(r"(\$JS\.ACK\.\S+)\.\d{19}\.")


class Say(NamedTuple):
    """``client`` sends ``line``, and connects first if necessary."""

    client: str
    line: Line


class Ask(NamedTuple):
    """``client`` publishes a request, and waits for one answer on its inbox."""

    client: str
    subject: str
    body: bytes = b""


class Come(NamedTuple):
    """``client`` connects, and sends nothing until time has passed."""

    client: str


class Wait(NamedTuple):
    """Time passes."""

    duration: Nanos


class Reload(NamedTuple):
    """The server reloads with another configuration."""

    config: str
    security: SecurityConfig


Step = Say | Ask | Come | Wait | Reload


@final
@dataclass(frozen=True, slots=True)
class Script:
    """A configuration, as a file for nats-server and as options for refjs, and the steps to run under it."""

    name: str
    config: str
    options: BrokerOptions
    steps: tuple[Step, ...]
    requirements: tuple[str, ...]
    log: bool = True
    """Whether the server logs are compared as well."""
    outside: ExternalServices | None = None
    """In operator mode, the services from which the refjs core gets claims."""


@final
@dataclass(slots=True)
class Outcome:
    """What each client received after each step, and the server's log lines."""

    received: list[tuple[str, list[str]]] = field(default_factory=list)
    log: list[str] = field(default_factory=list)


def connect(user: str = "", password: str = "", /, **options: str | int | bool) -> bytes:
    """Return a CONNECT with ``verbose`` and ``pedantic`` off, unless ``options`` set them."""
    given: dict[str, object] = {"verbose": False, "pedantic": False, **options}
    given.update({"user": user, "pass": password} if user else {})
    return b"CONNECT " + json.dumps(given).encode() + b"\r\n"


def listen(client: str) -> bytes:
    """Return the SUB for the inbox of a client that will send requests."""
    return f"SUB _INBOX.{client} 99\r\n".encode()


def signed(key: Key, encode: Callable[[bytes], bytes], *, user: str = "", protocol: int = 0) -> Callable[[str], bytes]:
    """Return a CONNECT that signs the nonce with ``key``."""

    def line(nonce: str) -> bytes:
        signature = encode(key.sign(nonce.encode())).decode()
        return connect(nkey=key.public, sig=signature, user=user, protocol=protocol)

    return line


def raw_url(signature: bytes) -> bytes:
    """Return the signature in unpadded URL-safe base64, as clients send it."""
    return base64.urlsafe_b64encode(signature).rstrip(b"=")


# -- ends of a connection --------------------------------------------------------------------------------------------


class End(ABC):
    """The client side of a connection."""

    nonce: str = ""
    closed: bool = False

    @abstractmethod
    def exchange(self, data: bytes) -> bytes:
        """Send ``data`` and PING, and return what arrives up to the PONG or the end of the connection."""

    @abstractmethod
    def ask(self, data: bytes) -> bytes:
        """Send ``data`` and return the reply message."""


@final
class Virtual(End):
    """A client of a broker in memory."""

    def __init__(self, client: VirtualClient) -> None:
        self._client = client
        info, _, self._left = client.receive().partition(b"\r\n")
        self.nonce = _nonce(info)

    def exchange(self, data: bytes) -> bytes:
        self._client.send(data + b"PING\r\n")
        self.closed = self._client.closed
        received, self._left = self._left + self._client.receive(), b""
        return received

    def ask(self, data: bytes) -> bytes:
        self._client.send(data)
        return self._client.receive()


@final
class Real(End):
    """A client of a server process."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port))
        self._socket.settimeout(_TIMEOUT_SECONDS)
        self._left = b""
        info, _, self._left = self._read(b"\r\n").partition(b"\r\n")
        self.nonce = _nonce(info)

    def exchange(self, data: bytes) -> bytes:
        self._take_what_is_there()
        with contextlib.suppress(OSError):
            self._socket.sendall(data + b"PING\r\n")
        return self._read(b"PONG\r\n", (data + b"PING\r\n").count(b"PING\r\n"))

    def ask(self, data: bytes) -> bytes:
        self._socket.sendall(data)
        received = b""
        while not _is_whole(received):
            received += self._socket.recv(1 << 16)
        return received

    def _take_what_is_there(self) -> None:
        """Read before writing, because a write to a closed connection discards the server's last data."""
        self._socket.settimeout(0)
        with contextlib.suppress(BlockingIOError, ConnectionError):
            while more := self._socket.recv(1 << 16):
                self._left += more
        self._socket.settimeout(_TIMEOUT_SECONDS)

    def _read(self, end: bytes, times: int = 1) -> bytes:
        data, self._left = self._left, b""
        while not self.closed and data.count(end) < times:
            try:
                more = self._socket.recv(1 << 16)
            except ConnectionError:
                more = b""
            data += more
            self.closed = not more
        return data

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()


def _is_whole(data: bytes) -> bool:
    """Return whether the last frame of ``data`` is a complete message."""
    found = list(_MESSAGE.finditer(data))
    return bool(found) and len(data) == found[-1].end() + int(found[-1][2]) + 2


def _nonce(info: bytes) -> str:
    nonce = json.loads(info.removeprefix(b"INFO ")).get("nonce", "")
    assert isinstance(nonce, str)
    return nonce


# -- playing ---------------------------------------------------------------------------------------------------------


def play(
    script: Script, open_: Callable[[], End], act: Callable[[Wait | Reload], None], ends: dict[str, End]
) -> Outcome:
    """Run the steps of ``script``."""
    outcome = Outcome()
    silent: set[str] = set()
    for step in script.steps:
        if isinstance(step, Wait | Reload):
            act(step)
            silent.clear()
        else:
            if step.client not in ends:
                ends[step.client] = open_()
            end = ends[step.client]
            if isinstance(step, Come):
                silent.add(step.client)
            elif isinstance(step, Ask):
                outcome.received.append((step.client, _frames(end, end.ask(_request(step)))))
            else:
                line = step.line if isinstance(step.line, bytes) else step.line(end.nonce)
                outcome.received.append((step.client, _frames(end, end.exchange(line))))
        for name, end in ends.items():
            if name not in silent and not end.closed:
                frames = _frames(end, end.exchange(b""))
                if frames != ["PONG"]:
                    outcome.received.append((name, frames))
    return outcome


def _request(step: Ask) -> bytes:
    return f"PUB {step.subject} _INBOX.{step.client} {len(step.body)}\r\n".encode() + step.body + b"\r\n"


def on_refjs(script: Script) -> Outcome:
    """Return the outcome on refjs."""
    now = EPOCH if script.outside is None else time.time_ns()
    server = VirtualServer(
        replace(script.options, profile=followed()), now=now, crypto=LibraryCrypto(), outside=script.outside
    )

    def act(step: Wait | Reload) -> None:
        if isinstance(step, Wait):
            server.advance(step.duration)
        else:
            server.turn(SecurityChanged(step.security))

    outcome = play(script, lambda: Virtual(server.connect()), act, {})
    outcome.log = [_without_name(line.text) for line in server.log if line.level is Level.ERROR]
    return outcome


def on_both(servers: Servers, build: Callable[[], Script]) -> tuple[Outcome, Outcome]:
    """Return the outcomes on refjs and on nats-server. A difference counts only if it occurs several times in a row.

    A single outcome of nats-server can depend on the order of its threads and on the load of the machine.
    """
    if not servers.standalone:
        return _in_layout(servers, build)
    ours = theirs = Outcome()
    for _ in range(_TRIES):
        script = build()
        ours, theirs = on_refjs(script), on_process(script, RealServer)
        if not script.log:
            ours.log, theirs.log = [], []
        if ours == theirs:
            break
    return ours, theirs


def _in_layout(servers: Servers, build: Callable[[], Script]) -> tuple[Outcome, Outcome]:
    """Return the outcomes on refjs and on nats-server. The logs contain the errors about clients, server by server."""
    script = build()

    def run(deployment: Deployment) -> Outcome:
        outcome = _on_port(script, deployment.port, deployment.reload)
        # nats-server sends its first PING after two seconds (docs/lists/differences.md), which a script may reach.
        received = [(name, [frame for frame in frames if frame != "PING"]) for name, frames in outcome.received]
        outcome.received = [(name, frames) for name, frames in received if frames != ["PONG"]]
        errors = [line for server in deployment.servers.values() for line in _errors(server.log) if " - cid:" in line]
        outcome.log = [_without_name(line) for line in errors if script.log]
        return outcome

    with servers.pair(script.config, jetstream=script.options.jetstream) as pair, ThreadPoolExecutor() as threads:
        theirs, ours = threads.map(run, pair)  # Concurrently, because the script's tokens may expire.
    return ours, theirs


def on_process(script: Script, make: type[RealServer | FollowingServer]) -> Outcome:
    """Return the outcome on a server process that is started with the configuration file."""
    with make(config=script.config, jetstream=script.options.jetstream) as server:

        def reload(config: str) -> None:
            (server.home / "server.conf").write_text(config)
            server.send_signal(signal.SIGHUP)
            assert server.wait_for_log("Reloaded server configuration"), server.log

        outcome = _on_port(script, server.port, reload)
        outcome.log = [_without_name(line) for line in _errors(server.log)]
    return outcome


def _on_port(script: Script, port: int, reload: Callable[[str], None]) -> Outcome:
    def act(step: Wait | Reload) -> None:
        if isinstance(step, Wait):
            time.sleep(step.duration / SECOND)
        else:
            reload(step.config)

    ends: dict[str, End] = {}
    try:
        return play(script, lambda: Real(port), act, ends)
    finally:
        for end in ends.values():
            if isinstance(end, Real):
                end.close()


def _errors(log: str) -> list[str]:
    return [line.partition("[ERR] ")[2] for line in log.splitlines() if "[ERR] " in line]


def _without_name(line: str) -> str:
    """Return a log line without the connection's address and ID."""
    return re.sub(r"^\S+ - cid:\d+ - ", "", line)


def _frames(end: End, data: bytes) -> list[str]:
    """Return the frames of ``data`` with the messages last and sorted, because their order is undefined."""
    others: list[str] = []
    messages: list[str] = []
    while data:
        line, _, rest = data.partition(b"\r\n")
        found = _MESSAGE.match(data)
        if found is not None:
            size = int(found[2])
            text = _SERVER.sub('"data"', _TIMES.sub("", _RTT.sub("", (line + b" " + rest[:size]).decode())))
            if "Nats-Time-Stamp" in text:
                text = re.sub(r" \d+ \d+ (?=NATS/)", " ", re.sub(r"Nats-Time-Stamp: \S+", "", text))
            text = _DELIVERY.sub(r"\1.", text)
            messages.append(re.sub(r" \d+(?= )", "", _with_lists_in_order(text), count=3) if "{" in text else text)
            data = rest[size + 2 :]
        else:
            others.append(_shown(line))
            data = rest
    if any("(sid " in line for line in others):  # A reload removes subscriptions in any order.
        others.sort()
    return [*others, *sorted(messages), *(["closed"] if end.closed else [])]


def _with_lists_in_order(text: str) -> str:
    """Return the JSON with its subject lists sorted, because nats-server lists them in any order."""
    return re.sub(
        r'"(allow|deny)":\[([^]]*)\]', lambda found: f'"{found[1]}":[{",".join(sorted(found[2].split(",")))}]', text
    )


def _shown(line: bytes) -> str:
    """Return a control line. INFO is reduced to the fields that depend on the client."""
    if not line.startswith(b"INFO "):
        return line.decode()
    info = json.loads(line.removeprefix(b"INFO "))
    return f"INFO { {key: info[key] for key in _SHOWN if key in info} }"


SHORT_WAIT: Final = 400 * MILLISECOND
