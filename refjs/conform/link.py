"""Defines the ``Link`` interface through which conformance tests reach a server, and implements it over TCP.

A ``Link`` sends and receives bytes on named connections, and provides a clock. Code that uses a ``Link`` works the same
way for a remote server and for an in-process broker in virtual time (see ``inprocess``).
"""

from __future__ import annotations

import selectors
import socket
import time
from collections.abc import Mapping
from typing import Final, NamedTuple, Protocol, final
from urllib.parse import unquote, urlsplit

from refjs.conform.redaction import public_url
from refjs.conform.vector import Need, Operation
from refjs.types.units import SECOND, Nanos

_READ_SIZE: Final = 1 << 18
_CONNECT_SECONDS: Final = 5.0
_SEND_SECONDS: Final = 10.0
_DEFAULT_PORT: Final = 4222
CANNOT_CONNECT: Final = "Cannot connect to"
"""The prefix of the error message for a failed connection.

The ``hunt`` command looks for the prefix to detect a server crash.
"""


class TargetError(Exception):
    """The target is unreachable or is not a NATS server. The exception message is one sentence."""


class Arrival(NamedTuple):
    """Bytes received on a connection. ``data`` is None if the server closed the connection."""

    conn: str
    data: bytes | None


class Link(Protocol):
    """A set of named connections to one server, together with a clock."""

    login: Mapping[str, str] = {}
    """The credentials to send in CONNECT, keyed by CONNECT field name."""

    def grants(self, _need: Need) -> bool:
        """Return whether this link supports the server operations that a vector needs."""
        return False

    def operate(self, operation: Operation) -> None:
        """Start, stop, restart or reload a server. Raise ``TargetError`` if the operation fails."""
        raise AssertionError(f"this link does not support {operation}")

    def open(self, conn: str, server: str = "") -> None:
        """Open a connection and give it the unused name ``conn``. Raise ``TargetError`` if the server is unreachable.

        ``server`` names the cluster member to connect to. If ``server`` is empty, the connection goes to the first or
        only server.
        """

    def send(self, conn: str, data: bytes) -> None:
        """Send bytes on a connection. Do nothing if the server has closed the connection."""

    def close(self, conn: str) -> None:
        """Close a connection from the client's side and stop receiving on it."""

    def arrivals(self, until: Nanos) -> list[Arrival]:
        """Wait for incoming data and return it. Return an empty list if no data arrives by ``until``."""

    def now(self) -> Nanos:
        """Return the current time in nanoseconds, measured from an arbitrary origin."""

    def close_all(self) -> None:
        """Close every connection."""


@final
class SocketLink(Link):
    """A set of TCP connections to ``nats://[user:password@]host:port``, with blocking sockets and the real clock."""

    def __init__(self, url: str) -> None:
        self._address = parse_url(url)
        self.login = login_of(url)
        self._sockets: dict[str, socket.socket] = {}
        self._selector = selectors.DefaultSelector()

    def open(self, conn: str, server: str = "") -> None:
        assert not server, "a socket link has only one server"
        self.open_at(conn, self._address)

    def open_at(self, conn: str, address: tuple[str, int]) -> None:
        """Open a connection to the server at ``address`` instead of the server in the link's URL."""
        try:
            sock = socket.create_connection(address, _CONNECT_SECONDS)
        except (OSError, UnicodeError) as error:
            host, port = address
            reason = error.strerror or error if isinstance(error, OSError) else "invalid host name"
            raise TargetError(f"{CANNOT_CONNECT} {host}:{port}: {reason}.") from error
        sock.settimeout(_SEND_SECONDS)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._sockets[conn] = sock
        self._selector.register(sock, selectors.EVENT_READ, conn)

    def send(self, conn: str, data: bytes) -> None:
        sock = self._sockets.get(conn)
        if sock is None:
            return
        try:
            sock.sendall(data)
        except OSError:
            return  # The server closed the connection, which the next read will report.

    def close(self, conn: str) -> None:
        sock = self._sockets.pop(conn, None)
        if sock is not None:
            self._selector.unregister(sock)
            sock.close()

    def arrivals(self, until: Nanos) -> list[Arrival]:
        seconds = max(0, until - self.now()) / SECOND
        if not self._sockets:
            time.sleep(seconds)
            return []
        ready = [str(key.data) for key, _ in self._selector.select(seconds)]
        return [self._read(conn) for conn in ready]

    def _read(self, conn: str) -> Arrival:
        try:
            data = self._sockets[conn].recv(_READ_SIZE)
        except OSError:
            data = b""
        if data:
            return Arrival(conn, data)
        self.close(conn)
        return Arrival(conn, None)

    def now(self) -> Nanos:
        return time.monotonic_ns()

    def close_all(self) -> None:
        for conn in list(self._sockets):
            self.close(conn)
        self._selector.close()


def parse_url(url: str) -> tuple[str, int]:
    """Return the host and port of ``nats://host:port`` or ``host:port``; raise ``TargetError`` for anything else."""
    problem = f"{public_url(url)} is not a valid address: expected nats://host:port"
    if "@" in url:
        problem += ", with any special characters in the login percent-encoded"
    try:
        parts = urlsplit(url if "://" in url else f"nats://{url}")
        host, port = parts.hostname, parts.port
    except ValueError:
        # Hide the original error, because it may quote part of the password.
        raise TargetError(f"{problem}.") from None
    if parts.scheme != "nats" or not host or port == 0 or "@" in f"{parts.path}{parts.query}{parts.fragment}":
        raise TargetError(f"{problem}.")
    return host, port or _DEFAULT_PORT


def login_of(url: str) -> Mapping[str, str]:
    """Return the CONNECT credentials in ``url``. A user name without a password is treated as a token."""
    parts = urlsplit(url if "://" in url else f"nats://{url}")
    user, password = unquote(parts.username or ""), parts.password
    if password is None:
        return {"auth_token": user} if user else {}
    return {"user": user, "pass": unquote(password)}
