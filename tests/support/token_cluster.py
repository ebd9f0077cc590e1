"""A cluster of server processes in operator mode, and a blocking client, for tests that compare two kinds of server."""

from __future__ import annotations

import itertools
import json
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any, Final, Self, TypeVar

from refjs.account.claims.jwt import encode_part
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.identities import (
    JETSTREAM,
    UNLIMITED,
    Key,
    account_key,
    account_token,
    operator_key,
    operator_token,
    token,
    user_key,
    user_token,
)
from refjs.testing.peer import ServerProcess
from refjs.wire import client as wire
from refjs.wire.client import ClientParser, ErrReceived, InfoReceived, MsgReceived, PingReceived, PongReceived

T = TypeVar("T")

FULL: Final = '{ type: full, dir: "./jwt", allow_delete: true, interval: "1s", timeout: "500ms" }'
CACHE: Final = '{ type: cache, dir: "./jwt", timeout: "500ms" }'
_PATIENCE: Final = 40.0
_INBOXES: Final = itertools.count()


def eventually(get: Callable[[], T], wanted: Callable[[T], object] = bool, seconds: float = _PATIENCE) -> T:
    """Call ``get`` until its result satisfies ``wanted`` or ``seconds`` have passed, and return the last result."""
    deadline = time.monotonic() + seconds
    while not wanted(value := get()) and time.monotonic() < deadline:
        time.sleep(0.1)
    return value


class Session:
    """A client connection. ``errors`` holds the server's ``-ERR`` texts, and ``messages`` the messages received."""

    def __init__(self, port: int, signer: Key | None = None, **options: object) -> None:
        self.messages: list[MsgReceived] = []
        self.errors: list[str] = []
        self.closed = False
        self.info: dict[str, Any] = {}
        self._socket = socket.create_connection(("127.0.0.1", port))
        self._parser = ClientParser()
        self._pongs = 0
        self._ids = itertools.count(2)
        self._inbox = b"_INBOX.%d" % next(_INBOXES)
        self._read_until(lambda: bool(self.info), _PATIENCE)
        options = {"verbose": False, "headers": True, "no_responders": True, "protocol": 1, **options}
        if signer is not None:
            options["sig"] = encode_part(signer.sign(self.info["nonce"].encode()))
        self.send(wire.connect(json.dumps(options).encode()) + wire.sub(self._inbox + b".*", b"1"))

    def send(self, data: bytes = b"") -> bool:
        """Send ``data``, and wait until the server has handled it. Return whether the connection is still open."""
        pongs = self._pongs
        try:
            self._socket.sendall(data + b"PING\r\n")
        except OSError:
            self.closed = True
        self._read_until(lambda: self._pongs > pongs, _PATIENCE)
        return not self.closed

    def sub(self, subject: str, queue: str = "") -> None:
        """Subscribe to ``subject``."""
        self.send(wire.sub(subject.encode(), b"%d" % next(self._ids), queue.encode()))

    def pub(self, subject: str | bytes, body: bytes = b"", reply: bytes = b"") -> None:
        """Publish a message."""
        self.send(wire.pub(subject if isinstance(subject, bytes) else subject.encode(), body, reply))

    def ask(self, subject: str, body: str = "", count: int = 1, seconds: float = 5.0) -> list[bytes]:
        """Send a request, and return the payloads of the replies after ``count`` have come or ``seconds`` passed."""
        inbox = b"%b.%d" % (self._inbox, next(self._ids))
        self.pub(subject, body.encode(), inbox)
        self._read_until(lambda: sum(each.subject == inbox for each in self.messages) >= count, seconds)
        replies = [each.payload for each in self.messages if each.subject == inbox]
        self.messages = [each for each in self.messages if each.subject != inbox]
        return replies

    def json(self, subject: str, body: object = None, seconds: float = 5.0) -> dict[str, Any]:
        """Send a request, and return the JSON reply, or an empty dict if there is none."""
        replies = self.ask(subject, "" if body is None else json.dumps(body), seconds=seconds)
        return dict(json.loads(replies[0])) if replies and replies[0] else {}

    def take(self, count: int = 1, seconds: float = 5.0) -> list[MsgReceived]:
        """Remove and return the received messages, after ``count`` have come or ``seconds`` have passed."""
        self._read_until(lambda: len(self.messages) >= count, seconds)
        taken, self.messages = self.messages, []
        return taken

    def close(self) -> None:
        """Close the connection."""
        self.closed = True
        self._socket.close()

    def _read_until(self, done: Callable[[], bool], seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while not done() and not self.closed and (left := deadline - time.monotonic()) > 0:
            self._socket.settimeout(left)
            try:
                data = self._socket.recv(1 << 16)
            except TimeoutError:
                return
            except ConnectionError:
                data = b""
            self.closed = not data
            for event in self._parser.feed(data):
                if isinstance(event, MsgReceived):
                    self.messages.append(event)
                elif isinstance(event, InfoReceived):
                    self.info |= json.loads(event.json)
                elif isinstance(event, ErrReceived):
                    self.errors.append(event.text)
                elif isinstance(event, PongReceived):
                    self._pongs += 1
                elif isinstance(event, PingReceived):
                    with suppress(OSError):
                        self._socket.sendall(wire.PONG)


class Realm:
    """An operator with a system account. ``preload`` maps the accounts that every server starts with to their JWTs."""

    def __init__(self) -> None:
        self.operator, self.system = operator_key(), account_key()
        self.operator_jwt = operator_token(self.operator)
        self._issued = itertools.count(int(time.time()) - 1000)
        self.preload = {self.system.public: account_token(self.system, self.operator, name="SYS")}

    def jwt(self, account: Key, limits: dict[str, object] | None = None, **body: object) -> str:
        """Return a JWT of an account with JetStream, issued one second after the previous JWT."""
        limits = {**UNLIMITED, **JETSTREAM, **(limits or {})}
        return account_token(
            account, self.operator, **{"limits": limits, "claims": {"iat": next(self._issued)}, **body}
        )

    def account(self, limits: dict[str, object] | None = None, **body: object) -> Key:
        """Create an account and preload its JWT."""
        key = account_key()
        self.preload[key.public] = self.jwt(key, limits, **body)
        return key

    def deletion(self, *accounts: Key) -> str:
        """Return the body of a request that deletes ``accounts``."""
        return token("generic", self.operator.public, self.operator, {"accounts": [key.public for key in accounts]})

    def config(self, resolver: str) -> str:
        """Return a server configuration with the given resolver."""
        preload = "\n".join(f"{account}: {text}" for account, text in self.preload.items())
        return (
            f"operator: {self.operator_jwt}\nsystem_account: {self.system.public}\n"
            f"resolver: {resolver}\nresolver_preload {{\n{preload}\n}}\n"
        )


class TokenCluster:
    """Three servers with the configuration ``config``. Leaving the context closes all sessions and servers."""

    def __init__(self, kind: Callable[..., ServerProcess], config: str, *args: str, jetstream: bool = False) -> None:
        self.processes = ClusterProcesses(kind, 3, *args, jetstream=jetstream, config=config)
        self.servers = self.processes.servers
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        self._stack.enter_context(self.processes)
        return self

    def __exit__(self, *_exc: object) -> None:
        self._stack.close()

    def connect(self, server: str, signer: Key | None = None, **options: object) -> Session:
        """Connect to ``server`` with the given CONNECT options."""
        session = Session(self.servers[server].port, signer, **options)
        self._stack.callback(session.close)
        return session

    def login(self, server: str, account: Key, **body: object) -> Session:
        """Connect to ``server`` as a new user of ``account``."""
        user = user_key()
        return self.connect(server, user, jwt=user_token(user, account, **body))

    def admits(self, server: str, account: Key) -> bool:
        """Return whether ``server`` admits a new user of ``account``."""
        session = self.login(server, account)
        admitted = not session.closed
        session.close()
        return admitted

    def await_routes(self, system: Session, count: int = 3) -> None:
        """Wait until ``count`` servers respond to the system account client ``system``."""
        assert eventually(lambda: len(system.ask("$SYS.REQ.SERVER.PING.IDZ", "", count, 1.0)) == count)
