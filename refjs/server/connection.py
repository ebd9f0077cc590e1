"""The byte-level handling shared by all connections: the peer address, writing and closing."""

import asyncio
import socket
import sys
from abc import abstractmethod
from contextlib import suppress
from functools import partial
from typing import Final, Protocol
lazy import fcntl
lazy import termios

from refjs.configuration.options import TlsConfig
from refjs.core.account.connection_kind import TlsState
from refjs.core.engine.events import Event, OutputChanged
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.server.current_config import ConnectionSettings
from refjs.server.layers.transport import Layer, Transport
from refjs.server.listen import at
from refjs.server.log.logs import Log
from refjs.support.write_buffers import WriteBuffers

_MAPPED_IPV4: Final = "::ffff:"


class Host(Protocol):
    """The server methods and attributes that a connection needs."""

    settings: ConnectionSettings
    log: Log

    @property
    def write_buffers(self) -> WriteBuffers:
        """The connections whose write buffers are not empty."""

    @property
    def max_payload(self) -> int:
        """The maximum size of a published message, in bytes."""

    def find_announced_limit(self, conn: ConnId, /) -> int:
        """Return the ``max_payload`` of one connection, which its account or its user can lower."""

    def turn(self, event: Event) -> None:
        """Pass one event to the broker and execute the resulting effects."""

    def connection_log_prefix(self, conn: ConnId) -> str:
        """Return the connection's log prefix, or an empty string if the connection is unknown to the broker."""

    def register_connection(self, conversation: SocketConnection) -> ConnId:
        """Register a new connection and return its ID."""

    def unregister_connection(self, conn: ConnId, reason: str) -> None:
        """Unregister a closed connection."""


class SocketConnection(asyncio.Protocol):
    """The base class for client, leaf node and route connections.

    A connection runs over plain TCP or over TLS and WebSocket layers (``refjs.server.layers.transport.Upper``).
    """

    tag = ""
    """The abbreviation that precedes the connection ID in log lines, such as ``cid`` for a client."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._settings = host.settings
        self._conn = ConnId(0)
        self._name = ""
        self._layer: Layer | None = None
        self._written = 0
        self._closing = ""
        """The reason the connection is closing, or an empty string while the connection is open."""
        self._linger: asyncio.TimerHandle | None = None

    def apply_current_limits(self) -> None:
        """Give the current limits to the connection's parser, which is a part of the core."""

    # -- connection lifecycle --------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the protocol on a plain TCP connection."""
        assert isinstance(transport, Transport), "a TCP transport must support reading and writing"
        self.arrived(transport)
        self.greet(None)

    def arrived(self, transport: Transport) -> None:
        """Register the new connection with the server.

        No data may be written to the connection until ``greet`` is called.
        """
        self._transport = transport
        self._layer = transport if isinstance(transport, Layer) else None
        host, port = transport.get_extra_info("peername", ("", 0))[:2]  # IPv6 socket addresses have four parts.
        self._conn = self._host.register_connection(self)
        if self._layer is not None:
            self._layer.find_announced_limit = partial(self._host.find_announced_limit, self._conn)
        self._peer = (host.removeprefix(_MAPPED_IPV4), port)
        self._name = f"{at(*self._peer)} - {self.tag}:{self._conn}"

    @abstractmethod
    def greet(self, tls: TlsState | None) -> None:
        """Report the new connection to the broker.

        ``tls`` describes the TLS session if the handshake completed before the server sent INFO.
        """

    @abstractmethod
    def secured(self, tls: TlsState) -> None:
        """Report to the broker that a TLS handshake completed after INFO was sent."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Report the closed connection to the broker, regardless of which side closed it."""
        if self._linger is not None:
            self._linger.cancel()
        self._mark_closing("Read Error" if exc else "Client Closed")
        self._host.unregister_connection(self._conn, self._closing)

    def close(self, reason: str, retry_after: Nanos = 0) -> None:
        """Flush pending data and close the connection.

        The connection is aborted if the peer does not read the pending data within the write deadline. For an outbound
        connection, ``retry_after`` is the minimum delay before reconnecting.
        """
        if self._closing:
            return
        self._mark_closing(reason)
        if self._layer is not None:
            self._layer.prepare_close(reason)
        self._transport.close()
        if self.pending():
            seconds = self._settings.limits.write_deadline / SECOND
            self._linger = asyncio.get_running_loop().call_later(seconds, self._transport.abort)

    def close_if_not_pinned(self, tls: TlsConfig | None) -> None:
        """Close an accepted connection if ``tls`` pins certificates, and the peer has none of them (CFG-RLD-010)."""
        pins = frozenset[str]() if tls is None else tls.pinned_certs
        if pins and (self._layer is None or self._layer.has_unpinned_peer(pins)):
            self.close("TLS Handshake Failure")

    def _mark_closing(self, reason: str) -> None:
        """Mark the connection as closing.

        If a connection is closed more than once, the reason given the first time is kept.
        """
        if not self._closing:
            self._closing = reason
            self.ended(reason)

    def ended(self, reason: str) -> None:
        """Let a subclass react when the connection starts to close.

        ``ended`` is called once per connection, with the reason for closing.
        """

    def set_paused(self, *, is_paused: bool) -> None:
        """Stop reading from the connection, or read from it again."""
        if is_paused:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()

    # -- writing ------------------------------------------------------------------------------------------------

    def send(self, data: bytes) -> None:
        """Write data, buffering any bytes that the socket does not accept."""
        if self._closing:
            return
        if self._settings.tracer is not None:
            self._settings.tracer.trace_outgoing(self._log_prefix(), data)
        self._transport.write(data)
        self._written += len(data)
        if self._transport.get_write_buffer_size() and self._conn not in self._host.write_buffers.watched:
            self._host.write_buffers.watch(self._conn, self)

    def pending(self) -> int:
        """Return the number of bytes in the write buffer."""
        return self._transport.get_write_buffer_size()

    def count_taken_bytes(self) -> int:
        """Return the number of bytes that the socket has ever taken, or -1 if the connection is closing."""
        if self._closing:
            return -1
        return (self._written if self._layer is None else self._layer.bytes_written()) - self.pending()

    def describe_output(self, elapsed: Nanos) -> OutputChanged:
        """Return the report about the write buffer."""
        written = self.count_taken_bytes() - self._count_unacked_bytes()
        return OutputChanged(
            self._conn, peer=self._name_route_peer(), unwritten=self.pending(), written=written, elapsed=elapsed
        )

    def _count_unacked_bytes(self) -> int:
        """Return the bytes in the kernel, which takes more only after megabytes have left. Only Linux tells."""
        sock: socket.socket | None = self._transport.get_extra_info("socket", None)
        if sys.platform == "linux" and sock is not None:
            with suppress(OSError, ValueError):
                return int.from_bytes(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
        return 0

    def _name_route_peer(self) -> str:
        """Return the name of the other server if this connection is a route."""
        return ""

    def abort_as_slow_consumer(self, reason: str, text: str) -> None:
        """Log ``text``, and close the connection without flushing the write buffer."""
        if not self._closing:
            self.log(Level.INFO, f"Slow Consumer Detected: {text}")
            self._mark_closing(reason)
        self._transport.abort()

    # -- logging ------------------------------------------------------------------------------------------------

    def log(self, level: Level, text: str) -> None:
        """Write a log line prefixed with the connection's name."""
        self._host.log.write(level, f"{self._log_prefix()} - {text}")

    def _log_prefix(self) -> str:
        """Return the connection's log prefix, which contains the address, the ID and (once known) the user."""
        return self._host.connection_log_prefix(self._conn) or self._name

    def _log_debug(self, text: str) -> None:
        if self._host.log.debugging:
            self.log(Level.DEBUG, text)
