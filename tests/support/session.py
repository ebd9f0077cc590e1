"""The blocking client of the tests. Only tests of the wire format itself need to open a socket."""

import itertools
import json
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from refjs.core.account.claims.jwt import encode_base64url
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, ErrReceived, InfoReceived, MsgReceived, PingReceived, PongReceived
from refjs.testing.identities import (
    Key,
)

_PATIENCE: Final = 40.0
_INBOXES: Final = itertools.count()


class Session:
    """A client connection. ``errors`` holds the server's ``-ERR`` texts, and ``messages`` the messages received."""

    def __init__(
        self, port: int, signer: Key | None = None, *, host: str = "127.0.0.1", inbox: bytes = b"", **options: object
    ) -> None:
        """Connect with the given CONNECT options, and subscribe to ``<inbox>.*``."""
        self.messages: list[MsgReceived] = []
        self.errors: list[str] = []
        self.closed = False
        self.info: dict[str, Any] = {}
        self._socket = socket.create_connection((host, port), timeout=_PATIENCE)
        self._parser = ClientParser()
        self._pongs = 0
        self._ids = itertools.count(2)
        self._inbox = inbox or b"_INBOX.%d" % next(_INBOXES)
        self.read_until(lambda: bool(self.info), _PATIENCE)
        options = {"verbose": False, "headers": True, "no_responders": True, "protocol": 1, **options}
        if signer is not None:
            options["sig"] = encode_base64url(signer.sign(self.info["nonce"].encode()))
        self.send(wire.connect(json.dumps(options).encode()) + wire.sub(self._inbox + b".*", b"1"))

    def write(self, data: bytes) -> None:
        """Send ``data`` without waiting for the server."""
        self._socket.settimeout(_PATIENCE)
        self._socket.sendall(data)

    def send(self, data: bytes = b"") -> bool:
        """Send ``data``, and wait until the server has handled it. Return whether the connection is still open."""
        pongs = self._pongs
        try:
            self.write(data + b"PING\r\n")
        except OSError:
            self.closed = True
        self.read_until(lambda: self._pongs > pongs, _PATIENCE)
        assert self.closed or self._pongs > pongs, "the server does not answer"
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
        self.read_until(lambda: sum(each.subject == inbox for each in self.messages) >= count, seconds)
        replies = [each.payload for each in self.messages if each.subject == inbox]
        self.messages = [each for each in self.messages if each.subject != inbox]
        return replies

    def json(self, subject: str, body: object = None, seconds: float = 5.0) -> dict[str, Any]:
        """Send a request, and return the JSON reply, or an empty dict if there is none."""
        replies = self.ask(subject, "" if body is None else json.dumps(body), seconds=seconds)
        return dict(json.loads(replies[0])) if replies and replies[0] else {}

    def take(self, count: int = 1, seconds: float = 5.0) -> list[MsgReceived]:
        """Remove and return the received messages, after ``count`` have come or ``seconds`` have passed."""
        self.read_until(lambda: len(self.messages) >= count, seconds)
        taken, self.messages = self.messages, []
        return taken

    def close(self) -> None:
        """Close the connection."""
        self.closed = True
        self._socket.close()

    def read_until(self, done: Callable[[], bool], seconds: float) -> None:
        """Read until ``done`` returns true, the server closes the connection, or ``seconds`` have passed."""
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
