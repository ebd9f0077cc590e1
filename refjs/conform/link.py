"""How the oracle reaches a server: the ``Link`` seam, and the one over TCP.

A link carries bytes of named connections and knows the time.  Everything above it is the same for a server behind a
socket and for a broker in this process whose clock the vector moves (``inprocess``).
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
"""How the error for a failed connection starts.  A hunt recognises a crashed server by it."""


class TargetError(Exception):
    """The target cannot be reached or is no NATS server; ``str(error)`` is one sentence."""


class Arrival(NamedTuple):
    """Bytes that came on a connection; None: the server closed it."""

    conn: str
    data: bytes | None


class Link(Protocol):
    """Named connections to one server, and its clock."""

    login: Mapping[str, str] = {}
    """What CONNECT says of the user, by its names there."""

    def grants(self, _need: Need) -> bool:
        """Tell whether ``operate`` does what a vector with this need asks of it."""
        return False

    def operate(self, operation: Operation) -> None:
        """Do what an operator does to a server; raise ``TargetError`` where it does not obey or come back."""
        raise AssertionError(f"this link does not support {operation}")

    def open(self, conn: str, server: str = "") -> None:
        """Open a connection under a new name; raise ``TargetError`` where no server answers.

        ``server`` is one of a cluster; empty for the first, or for the only one there is.
        """

    def send(self, conn: str, data: bytes) -> None:
        """Send bytes; nothing happens on a connection that the server closed."""

    def close(self, conn: str) -> None:
        """Close a connection from the client's side; nothing more arrives on it."""

    def arrivals(self, until: Nanos) -> list[Arrival]:
        """Return what comes as soon as anything does, and an empty list at the time ``until``."""

    def now(self) -> Nanos:
        """Return the time in ns, from any origin."""

    def close_all(self) -> None:
        """Close every connection."""


@final
class SocketLink(Link):
    """A link to ``nats://host:port``, or ``nats://user:password@host:port``, over blocking sockets and real time."""

    def __init__(self, url: str) -> None:
        self._address = parse_url(url)
        self.login = login_of(url)
        self._sockets: dict[str, socket.socket] = {}
        self._selector = selectors.DefaultSelector()

    def open(self, conn: str, server: str = "") -> None:
        assert not server, "a socket link has only one server"
        self.open_at(conn, self._address)

    def open_at(self, conn: str, address: tuple[str, int]) -> None:
        """Open a connection to another server."""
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
            return  # the server closed the connection: reading tells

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
        raise TargetError(f"{problem}.") from None  # the cause may quote a part of the password
    if parts.scheme != "nats" or not host or port == 0 or "@" in f"{parts.path}{parts.query}{parts.fragment}":
        raise TargetError(f"{problem}.")
    return host, port or _DEFAULT_PORT


def login_of(url: str) -> Mapping[str, str]:
    """Return what CONNECT says of the user that ``url`` names: a user alone is a token."""
    parts = urlsplit(url if "://" in url else f"nats://{url}")
    user, password = unquote(parts.username or ""), parts.password
    if password is None:
        return {"auth_token": user} if user else {}
    return {"user": user, "pass": unquote(password)}
