"""The byte-level handling shared by all connections: the peer address, write buffering and slow consumers."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from collections.abc import Callable
from typing import Final, Protocol

from refjs.conf.options import TlsConfig
from refjs.core.account.connection_kind import TlsState
from refjs.core.engine.congestion import Congestion
from refjs.core.engine.events import Event, OutputChanged
from refjs.core.types.log_line import Level
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.server.current_config import ConnectionSettings
from refjs.server.layers.transport import Layer, Transport
from refjs.server.listen import at
from refjs.server.log.logs import Log
from refjs.server.paused_publishers import PausedPublishers

_MAPPED_IPV4: Final = "::ffff:"
_CONGESTED_BYTES: Final = (3, 4)
"""Publishers are throttled when a subscriber's write buffer exceeds this fraction of ``max_pending``."""
_CHUNK: Final = 1 << 16
_OUTPUT_FULL: Final = 4 << 20
"""The size of a write buffer above which the broker delivers no stored messages, until half of it has drained."""
_GRACE_BYTES: Final = 1 << 16
"""The input that a connection may add to full backlogs before it is paused. This spares a light publisher."""
_LOOK_SECONDS: Final = 0.1
"""How long a write buffer that exceeds ``max_pending`` has to start shrinking before its connection is closed."""


class Host(Protocol):
    """The server methods and attributes that a connection needs."""

    settings: ConnectionSettings
    log: Log
    stalled_clients: int
    congested: bool
    """Whether a connection has such a large write backlog that publishers should be throttled."""

    @property
    def congestion(self) -> Congestion:
        """The full backlog to which the latest turn has added, if any."""

    @property
    def paused_publishers(self) -> PausedPublishers:
        """The connections that wait for a backlog to drain."""

    @property
    def max_payload(self) -> int:
        """The maximum size of a published message, in bytes."""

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
        self._mark = 0
        self._closing = ""
        """The reason the connection is closing, or an empty string while the connection is open."""
        self._watch: asyncio.TimerHandle | None = None
        self._excess_watch: asyncio.TimerHandle | None = None
        self._excess = 0
        """The size of the write buffer when it was last found to exceed ``max_pending``."""
        self._congesting_bytes = 0
        self._is_output_full = False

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
        for watch in (self._watch, self._excess_watch):
            if watch is not None:
                watch.cancel()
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
        if self._watch is None:
            self._start_write_deadline_timer()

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

    # -- backpressure -------------------------------------------------------------------------------------------

    def _await_drained_backlog(self, size: int, resume: Callable[[], None]) -> bool:
        """Return whether reading must pause after a turn for ``size`` bytes of input. If so, call ``resume`` later."""
        persists = self._host.congestion.persists
        if persists is None or self._closing:
            return False
        self._congesting_bytes += size
        if self._congesting_bytes < _GRACE_BYTES:
            return False
        self._congesting_bytes = 0
        self._host.paused_publishers.resume_when_drained(persists, resume)
        return True

    # -- writing ------------------------------------------------------------------------------------------------

    def send(self, data: bytes) -> None:
        """Write data, buffering any bytes that the socket does not accept. Close slow consumers (PRO-LIV-002)."""
        if self._closing:
            return
        if self._settings.tracer is not None:
            self._settings.tracer.trace_outgoing(self._log_prefix(), data)
        self._transport.write(data)
        self._written += len(data)
        waiting = self._transport.get_write_buffer_size()
        # Check for a slow consumer only if no write deadline timer is running or the write buffer is half full.
        if waiting and (self._watch is None or waiting > self._settings.limits.max_pending // 2):
            self._throttle_if_peer_is_slow(waiting)
        if waiting and not self._is_output_full and waiting > self._find_output_limit():
            self._is_output_full = True
            asyncio.get_running_loop().call_soon(self._report_full_output)  # The effects of a turn are being performed.

    def _find_output_limit(self) -> int:
        return min(_OUTPUT_FULL, self._settings.limits.max_pending // 2)

    def _name_route_peer(self) -> str:
        """Return the name of the other server if this connection is a route."""
        return ""

    def _report_full_output(self) -> None:
        self._host.turn(OutputChanged(self._conn, is_full=True, peer=self._name_route_peer()))
        self._host.paused_publishers.resume_when_drained(self._is_output_undrained, self._report_drained_output)

    def _is_output_undrained(self) -> bool:
        return not self._closing and 2 * self.pending() > self._find_output_limit()

    def _report_drained_output(self) -> None:
        self._is_output_full = False
        self._host.turn(OutputChanged(self._conn, is_full=False))

    def pending(self) -> int:
        """Return the number of bytes in the write buffer."""
        return self._transport.get_write_buffer_size()

    def _throttle_if_peer_is_slow(self, waiting: int) -> None:
        allowed = self._settings.limits.max_pending
        part, whole = _CONGESTED_BYTES
        if waiting > allowed and self._excess_watch is None:
            self._schedule_max_pending_check(0)
        if waiting * whole > allowed * part and self._settings.stalls:
            self._host.congested = True
        if self._watch is None:
            self._start_write_deadline_timer()

    def _schedule_max_pending_check(self, waiting: int) -> None:
        """Schedule a timer that checks whether the write buffer still exceeds ``max_pending``.

        A large write buffer immediately after a write does not prove that the peer has stopped reading. A single event
        can make the server queue more than ``max_pending`` bytes for one connection. The socket cannot drain its write
        buffer until the server has finished handling the event.
        """
        self._excess = waiting
        self._excess_watch = asyncio.get_running_loop().call_later(_LOOK_SECONDS, self._close_if_over_max_pending)

    def _close_if_over_max_pending(self) -> None:
        """Close the connection if its backlog exceeds ``max_pending`` and has not shrunk since the last check."""
        self._excess_watch = None
        waiting, allowed = self._transport.get_write_buffer_size(), self._settings.limits.max_pending
        if waiting <= allowed:
            return
        if self._excess and waiting >= self._excess:
            self._close_slow_consumer("Pending Bytes", f"MaxPending of {allowed} Exceeded")
        else:
            self._schedule_max_pending_check(waiting)

    def _start_write_deadline_timer(self) -> None:
        """Start a timer that checks whether the currently buffered data is sent within the write deadline."""
        self._mark = self._total_bytes_written()
        seconds = self._settings.limits.write_deadline / SECOND
        self._watch = asyncio.get_running_loop().call_later(seconds, self._enforce_write_deadline)

    def _enforce_write_deadline(self) -> None:
        self._watch = None
        waiting = self._transport.get_write_buffer_size()
        if self._total_bytes_written() - waiting < self._mark:
            self._close_for_write_deadline(waiting)
        elif waiting:
            self._start_write_deadline_timer()

    def _close_for_write_deadline(self, waiting: int) -> None:
        deadline = format_duration(self._settings.limits.write_deadline)
        chunks = -(-waiting // _CHUNK)
        detected = f"WriteDeadline of {deadline} exceeded with {chunks} chunks of {waiting} total bytes."
        self._close_slow_consumer("Write Deadline", detected)

    def _total_bytes_written(self) -> int:
        """Return the total bytes passed to the transport, measured after TLS and WebSocket encoding."""
        return self._written if self._layer is None else self._layer.bytes_written()

    def _close_slow_consumer(self, reason: str, detected: str) -> None:
        if not self._closing:
            self.log(Level.INFO, f"Slow Consumer Detected: {detected}")
            self._mark_closing(f"Slow Consumer ({reason})")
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
