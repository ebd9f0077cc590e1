"""Defines the ``Link`` interface through which conformance tests reach a server, and implements it over TCP.

A ``Link`` sends and receives bytes on named connections, and provides a clock. Code that uses a ``Link`` works the same
way for a remote server and for an in-process broker in virtual time (see ``inprocess``).
"""

import json
import selectors
import socket
import ssl
import threading
import time
import weakref
from collections.abc import Mapping
from itertools import cycle
from typing import Final, NamedTuple, Protocol, final

from refjs.conform.connections.access import Address, TargetError, access_of, parse_url
from refjs.conform.language.vector import Need, Operation, Vector
from refjs.core.types.units import SECOND, Nanos

__all__ = ["CANNOT_CONNECT", "NOT_CHECKED", "Arrival", "Link", "SocketLink", "TargetError", "parse_url"]

_READ_SIZE: Final = 1 << 18
_CONNECT_SECONDS: Final = 5.0
_SEND_SECONDS: Final = 10.0
CANNOT_CONNECT: Final = "Cannot connect to"
"""The prefix of the error message for a failed connection.

The ``hunt`` command looks for the prefix to detect a server crash.
"""
NOT_CHECKED: Final = "not run: the vector needs "
"""The start of the skip reason for a vector that needs more control over the server than a link provides."""
_LINKS: Final[weakref.WeakSet[SocketLink]] = weakref.WeakSet()
_LINKS_LOCK: Final = threading.Lock()


class Arrival(NamedTuple):
    """Bytes received on a connection. ``data`` is None if the server closed the connection."""

    conn: str
    data: bytes | None


class Link(Protocol):
    """A set of named connections to one server, together with a clock."""

    login: Mapping[str, str] = {}
    """The credentials that are the same on every connection, keyed by CONNECT field name."""

    encrypted: bool = False
    """Whether the connections use TLS."""

    clustered: bool = False
    """Whether the target lists several servers."""

    def credentials(self, _conn: str, /) -> Mapping[str, str]:
        """Return the credentials to send in CONNECT on an open connection, including any signature."""
        return self.login

    def admit(self, vector: Vector) -> str:
        """Prepare the link for ``vector``. Return why the vector cannot run, or an empty string if it can."""
        need = vector.required_server_control
        return "" if need is None or self.grants(need) else f"{NOT_CHECKED}{need}"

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
    """A set of TCP or TLS connections to the servers of a target URL, with blocking sockets and the real clock."""

    def __init__(self, url: str) -> None:
        self._access = access_of(url)
        self.login = self._access.login
        self.encrypted = self._access.tls is not None
        self.clustered = len(self._access.addresses) > 1
        self._named: Mapping[str, Address] = {}
        self._signatures: dict[str, str] = {}
        self._greetings: dict[str, bytes] = {}
        """The INFO lines that ``open`` had to read, which ``arrivals`` has not returned yet."""
        self._sockets: dict[str, socket.socket] = {}
        self._selector = selectors.DefaultSelector()
        self._is_cut_off = False
        with _LINKS_LOCK:
            _LINKS.add(self)

    def cut_off(self) -> bool:
        """Discard everything that is sent from now on. Return whether the link was still in use."""
        was_in_use, self._is_cut_off = bool(self._sockets) and not self._is_cut_off, True
        return was_in_use

    def credentials(self, conn: str, /) -> Mapping[str, str]:
        return {**self.login, "sig": self._signatures[conn]} if conn in self._signatures else self.login

    def admit(self, vector: Vector) -> str:
        addresses = self._access.addresses
        if not vector.servers or len(addresses) == 1:
            return super().admit(vector)
        if vector.operations:
            return f"{NOT_CHECKED}{Need.RESTART}"
        # Routing does not depend on the size of the cluster, but the placement of replicas does.
        if "jetstream" in vector.features and len(addresses) != len(vector.servers):
            return f"{NOT_CHECKED}{Need.CLUSTER} of {len(vector.servers)} servers"
        self._named = dict(zip(vector.servers, cycle(addresses)))
        return ""

    def open(self, conn: str, server: str = "") -> None:
        if server and server not in self._named:
            raise TargetError(f"The vector does not declare a server named {server}.")
        self.connect_to_address(conn, self._named[server] if server else self._access.addresses[0])

    def connect_to_address(self, conn: str, address: Address) -> None:
        """Open a connection to the server at ``address`` instead of the server in the link's URL."""
        try:
            sock = self._set_up_tls_and_auth(conn, socket.create_connection(address, _CONNECT_SECONDS), address[0])
        except (OSError, UnicodeError) as error:
            host, port = address
            raise TargetError(f"{CANNOT_CONNECT} {host}:{port}: {describe_connection_error(error)}.") from error
        self._sockets[conn] = sock
        self._selector.register(sock, selectors.EVENT_READ, conn)

    def _set_up_tls_and_auth(self, conn: str, sock: socket.socket, host: str) -> socket.socket:
        """Start TLS and sign the server's nonce, if the target needs that. Both depend on the server's INFO."""
        tls, sign = self._access.tls, self._access.sign
        try:
            sock.settimeout(_SEND_SECONDS)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls is None and sign is None:
                return sock
            if tls is not None and self._access.tls_first:
                sock = tls.wrap_socket(sock, server_hostname=host)
            greeting = _read_server_info_line(sock)
            if tls is not None and not self._access.tls_first:
                if b'"tls_' not in greeting:
                    raise ConnectionRefusedError(0, "the server does not offer TLS; use nats:// without TLS options")  # noqa: TRY301
                sock = tls.wrap_socket(sock, server_hostname=host)
        except BaseException:
            sock.close()
            raise
        self._greetings[conn] = greeting
        if sign is not None:
            self._signatures[conn] = sign(_parse_nonce(greeting))
        return sock

    def send(self, conn: str, data: bytes) -> None:
        sock = self._sockets.get(conn)
        if sock is None or self._is_cut_off:
            return
        try:
            sock.sendall(data)
        except OSError:
            return  # The server closed the connection, which the next read will report.

    def close(self, conn: str) -> None:
        self._signatures.pop(conn, None)
        self._greetings.pop(conn, None)
        sock = self._sockets.pop(conn, None)
        if sock is not None:
            self._selector.unregister(sock)
            sock.close()

    def arrivals(self, until: Nanos) -> list[Arrival]:
        if self._greetings:
            greetings, self._greetings = self._greetings, {}
            return [Arrival(conn, data) for conn, data in greetings.items()]
        while True:
            seconds = max(0, until - self.now()) / SECOND
            if not self._sockets:
                time.sleep(seconds)
                return []
            ready = [str(key.data) for key, _ in self._selector.select(seconds)]
            arrived = [arrival for conn in ready if (arrival := self._read(conn))]
            if arrived or not ready or not seconds:
                return arrived

    def _read(self, conn: str) -> Arrival | None:
        try:
            data = read_socket(self._sockets[conn])
        except OSError:
            data = b""
        if data is None:
            return None
        if data:
            return Arrival(conn, data)
        self.close(conn)
        return Arrival(conn, None)

    def fileno(self) -> int:
        """Return a descriptor that is readable while data has arrived on any connection. This needs a Unix system."""
        descriptor: int = self._selector.fileno()  # type: ignore[attr-defined,unused-ignore]
        return descriptor

    def now(self) -> Nanos:
        return time.monotonic_ns()

    def close_all(self) -> None:
        for conn in list(self._sockets):
            self.close(conn)
        self._selector.close()


def cut_off_all_links() -> bool:
    """Keep the tests that still run in other threads from sending anything. Return whether there were any."""
    with _LINKS_LOCK:
        return sum(link.cut_off() for link in _LINKS) > 0


def _parse_nonce(greeting: bytes) -> bytes:
    try:
        return str(json.loads(greeting.partition(b"\r\n")[0].removeprefix(b"INFO"))["nonce"]).encode()
    except ValueError, LookupError, TypeError, RecursionError:
        return b""  # The server will reject the signature, unless it needs none.


def _read_server_info_line(sock: socket.socket) -> bytes:
    """Return the first line that the server sends, together with any data that arrived in the same read."""
    data = b""
    while b"\r\n" not in data and len(data) < _READ_SIZE:
        more = sock.recv(_READ_SIZE)
        if not more:
            raise ConnectionResetError(0, "the server closed the connection before it sent INFO")
        data += more
    return data


def read_socket(sock: socket.socket) -> bytes | None:
    """Read from a socket that is ready. Return None if only TLS bookkeeping or part of a TLS record has arrived."""
    if not isinstance(sock, ssl.SSLSocket):
        return sock.recv(_READ_SIZE)
    sock.settimeout(0)
    try:
        return sock.recv(_READ_SIZE)
    except ssl.SSLWantReadError:
        return None
    finally:
        sock.settimeout(_SEND_SECONDS)


def describe_connection_error(error: OSError | UnicodeError) -> str:
    """Return why a connection failed, as a clause."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate was rejected ({error.verify_message.rstrip('.')}); name its authority with --tlsca"
    if isinstance(error, ssl.SSLError):
        return f"the TLS handshake failed ({error.reason})"
    return str(error.strerror or error) if isinstance(error, OSError) else "invalid host name"
