"""A raw client that sends system requests and collects the messages published in the system account."""

from __future__ import annotations

import itertools
import json
import socket
from typing import Final

from tests.differential.monitoring import Json

_NUMBERS: Final = itertools.count()

_ANSWER_SECONDS: Final = 0.1
"""How long to wait for an answer that should not come."""

_MESSAGE_SECONDS: Final = 40.0
"""How long to wait for an expected message. nats-server publishes some statistics only every 30 seconds."""


class SystemClient:
    """A client that connects to the local ``port`` as ``user``, and subscribes to its inboxes."""

    def __init__(self, port: int, user: str, password: str = "pw", name: str = "") -> None:
        self._socket = socket.create_connection(("127.0.0.1", port))
        self._buffer = b""
        self._inbox = f"_INBOX.{next(_NUMBERS):06}"
        self._asked = 0
        self._sid = 1
        self.messages: list[tuple[str, Json]] = []
        options = {"user": user, "pass": password, "name": name, "verbose": False, "lang": "raw", "protocol": 1}
        options |= {"headers": True, "no_responders": True}
        self._send(f"CONNECT {json.dumps(options)}\r\nSUB {self._inbox}.* 1\r\n")
        try:
            self.flush()
        except (AssertionError, ConnectionError):
            self.close()
            raise

    def _send(self, text: str) -> None:
        self._socket.sendall(text.encode())

    def subscribe(self, subject: str) -> None:
        """Collect what is published on ``subject``."""
        self._sid += 1
        self._send(f"SUB {subject} {self._sid}\r\n")
        self.flush()

    def publish(self, subject: str, body: str = "") -> None:
        """Publish a message."""
        self._send(f"PUB {subject} {len(body)}\r\n{body}\r\n")
        self.flush()

    def ask(self, subject: str, body: str = "") -> Json:
        """Return the response to a request: JSON, ``no responders``, or None if nothing arrives."""
        self._asked += 1
        inbox = f"{self._inbox}.{self._asked}"
        self._send(f"PUB {subject} {inbox} {len(body)}\r\n{body}\r\n")
        self.flush()
        return self._wait_for(inbox)

    def _wait_for(self, subject: str) -> Json:
        while True:
            for arrived, value in self.messages:
                if arrived == subject:
                    return value
            if not self._read(_ANSWER_SECONDS):
                return None

    def await_message(self, suffix: str, count: int = 1) -> list[Json]:
        """Return the first ``count`` messages whose subjects end in ``suffix``."""
        while True:
            found = [value for arrived, value in self.messages if arrived.endswith(suffix)]
            if len(found) >= count:
                return found[:count]
            assert self._read(_MESSAGE_SECONDS), f"no {suffix} among {[arrived for arrived, _ in self.messages]}"

    def flush(self) -> None:
        """Wait until the server has handled what was sent."""
        self._send("PING\r\n")
        self._pong = False
        while not self._pong:
            assert self._read(_MESSAGE_SECONDS), "the server does not answer"

    def is_closed(self) -> bool:
        """Return whether the server closes the connection within a short time."""
        self._socket.settimeout(5.0)
        while True:
            try:
                if not self._socket.recv(1 << 16):
                    return True
            except TimeoutError:
                return False
            except ConnectionError:
                return True

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def _read(self, seconds: float) -> bool:
        """Read the next data. Return False if nothing arrives in time."""
        self._socket.settimeout(seconds)
        try:
            data = self._socket.recv(1 << 16)
        except TimeoutError:
            return False
        if not data:
            return False
        self._buffer += data
        while self._take():
            pass
        return True

    def _take(self) -> bool:
        line, end, rest = self._buffer.partition(b"\r\n")
        if not end:
            return False
        words = line.decode().split(" ")
        if words[0] not in ("MSG", "HMSG"):
            self._pong = self._pong or line == b"PONG"
            self._buffer = rest
            return True
        size = int(words[-1])
        if len(rest) < size + 2:
            return False
        body = rest[int(words[-2]) if words[0] == "HMSG" else 0 : size]
        self._buffer = rest[size + 2 :]
        self.messages.append((words[1], json.loads(body) if body else "no responders"))
        return True
