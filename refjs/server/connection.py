"""One connection as far as its bytes go: its peer, what waits to be written, and readers that do not keep up."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from typing import Final, Protocol

from refjs.account.connection_kind import TlsState
from refjs.engine.events import Event
from refjs.server.layers.transport import Layer, Transport
from refjs.server.listen import at
from refjs.server.log import protocol_trace
from refjs.server.log.logs import Log
from refjs.server.options import Limits
from refjs.types.log_line import Level
from refjs.types.time_text import format_duration
from refjs.types.units import SECOND, ConnId, Nanos

_MAPPED_IPV4: Final = "::ffff:"
_CONGESTED_BYTES: Final = (3, 4)
"""From which part of ``max_pending`` on the writers to a reader are held back."""
_CHUNK: Final = 1 << 16
_LOOK_SECONDS: Final = 0.1
"""How long a reader for which too much waits has to show that it reads."""


class Host(Protocol):
    """What a connection needs of the node that it belongs to."""

    limits: Limits
    log: Log
    tracer: protocol_trace.Tracer | None
    stalled_clients: int
    stalls: bool
    """Whether the writers to a crowded reader are held back."""
    congested: bool
    """Whether a reader has so much before it that its writers should slow down."""

    @property
    def max_payload(self) -> int:
        """The largest message a client may publish, in bytes."""

    def turn(self, event: Event) -> None:
        """Give the broker one event and do what it asks."""

    def label(self, conn: ConnId) -> str:
        """Return how log lines call a connection that the broker knows, empty for any other."""

    def enter(self, conversation: SocketConnection) -> ConnId:
        """Give a new connection its number."""

    def leave(self, conn: ConnId, reason: str) -> None:
        """Forget a connection that is closed."""


class SocketConnection(asyncio.Protocol):
    """A connection, over TCP or over layers (``refjs.server.layers.transport.Upper``); whose, its subclasses know."""

    tag = ""
    """What log lines call its number."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._conn = ConnId(0)
        self._name = ""
        self._layer: Layer | None = None
        self._written = 0
        self._mark = 0
        self._closing = ""
        """Why the connection ends; empty as long as it does not."""
        self._watch: asyncio.TimerHandle | None = None
        self._excess_watch: asyncio.TimerHandle | None = None
        self._excess = 0
        """How much waited at the last look, where that was too much."""

    def limit(self, limits: Limits) -> None:
        """Take no more from now on than ``limits`` say."""

    # -- coming and going ---------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Greet a peer that came over plain TCP."""
        assert isinstance(transport, Transport), "a TCP connection reads and writes"
        self.arrived(transport)
        self.greet(None)

    def arrived(self, transport: Transport) -> None:
        """Note the connection; nothing may be written yet."""
        self._transport = transport
        self._layer = transport if isinstance(transport, Layer) else None
        host, port = transport.get_extra_info("peername", ("", 0))[:2]  # an IPv6 name has four parts
        self._conn = self._host.enter(self)
        self._peer = (host.removeprefix(_MAPPED_IPV4), port)
        self._name = f"{at(*self._peer)} - {self.tag}:{self._conn}"

    @abstractmethod
    def greet(self, tls: TlsState | None) -> None:
        """Tell the broker of the connection, behind ``tls`` where the handshake came first."""

    @abstractmethod
    def secured(self, tls: TlsState) -> None:
        """Tell the broker that a handshake followed the greeting."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Tell the broker that the connection is gone, from whichever side it was closed."""
        for watch in (self._watch, self._excess_watch):
            if watch is not None:
                watch.cancel()
        self._end("Read Error" if exc else "Client Closed")
        self._host.leave(self._conn, self._closing)

    def close(self, reason: str, retry_after: Nanos = 0) -> None:
        """Flush and close; a reader that does not take it within the write deadline is cut off.

        If it was dialed from here, another is dialed no earlier than ``retry_after`` from now.
        """
        if self._closing:
            return
        self._end(reason)
        if self._layer is not None:
            self._layer.closing(reason)
        self._transport.close()
        if self._watch is None:
            self._watch_progress()

    def _end(self, reason: str) -> None:
        """Take no more; the first reason is the one that counts."""
        if not self._closing:
            self._closing = reason
            self.ended(reason)

    def ended(self, reason: str) -> None:
        """Note, once, why the connection ends."""

    # -- writing ------------------------------------------------------------------------------------------------

    def send(self, data: bytes) -> None:
        """Write at once what the socket takes, keep the rest, and close on a reader that is too slow (PRO-LIV-002)."""
        if self._closing:
            return
        if self._host.tracer is not None:
            self._host.tracer.outgoing(self._label(), data)
        self._transport.write(data)
        self._written += len(data)
        waiting = self._transport.get_write_buffer_size()
        if waiting and (self._watch is None or waiting > self._host.limits.max_pending // 2):  # a little always does
            self._check_backlog(waiting)

    def pending(self) -> int:
        """Return how many bytes wait for the reader."""
        return self._transport.get_write_buffer_size()

    def _check_backlog(self, waiting: int) -> None:
        allowed = self._host.limits.max_pending
        part, whole = _CONGESTED_BYTES
        if waiting > allowed and self._excess_watch is None:
            self._watch_excess(0)
        if waiting * whole > allowed * part and self._host.stalls:
            self._host.congested = True
        if self._watch is None:
            self._watch_progress()

    def _watch_excess(self, waiting: int) -> None:
        """Look again whether too much waits.

        Right after a write that tells how much was written, and nothing of the reader: a turn may bring more for a
        connection than may wait, and the socket takes none of it before the turn is over.
        """
        self._excess = waiting
        self._excess_watch = asyncio.get_running_loop().call_later(_LOOK_SECONDS, self._check_excess)

    def _check_excess(self) -> None:
        """Cut off a reader for which too much waits, and no less than at the last look."""
        self._excess_watch = None
        waiting, allowed = self._transport.get_write_buffer_size(), self._host.limits.max_pending
        if waiting <= allowed:
            return
        if self._excess and waiting >= self._excess:
            self._too_slow("Pending Bytes", f"MaxPending of {allowed} Exceeded")
        else:
            self._watch_excess(waiting)

    def _watch_progress(self) -> None:
        """See to it that what was written so far is taken within the write deadline."""
        self._mark = self._handed_over()
        seconds = self._host.limits.write_deadline / SECOND
        self._watch = asyncio.get_running_loop().call_later(seconds, self._check_progress)

    def _check_progress(self) -> None:
        self._watch = None
        waiting = self._transport.get_write_buffer_size()
        if self._handed_over() - waiting < self._mark:
            deadline = format_duration(self._host.limits.write_deadline)
            chunks = -(-waiting // _CHUNK)
            detected = f"WriteDeadline of {deadline} exceeded with {chunks} chunks of {waiting} total bytes."
            self._too_slow("Write Deadline", detected)
        elif waiting:
            self._watch_progress()

    def _handed_over(self) -> int:
        """Return how many bytes the socket was given, in the unit of what waits."""
        return self._written if self._layer is None else self._layer.handed_over()

    def _too_slow(self, reason: str, detected: str) -> None:
        if not self._closing:
            self.log(Level.INFO, f"Slow Consumer Detected: {detected}")
            self._end(f"Slow Consumer ({reason})")
        self._transport.abort()

    # -- logging ------------------------------------------------------------------------------------------------

    def log(self, level: Level, text: str) -> None:
        """Write a log line under the connection's name."""
        self._host.log.write(level, f"{self._label()} - {text}")

    def _label(self) -> str:
        """Return how log lines call the connection: by address and number, and by its user once that is known."""
        return self._host.label(self._conn) or self._name

    def _debug(self, text: str) -> None:
        if self._host.log.debugging:
            self.log(Level.DEBUG, text)
