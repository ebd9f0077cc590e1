"""Socket handling for inbound and outbound routes between the servers of a cluster."""

import asyncio
import socket
import sys
from abc import abstractmethod
from collections import deque
from contextlib import suppress
from typing import Final, Protocol, assert_never, final

from refjs.core.account.connection_kind import TlsState
from refjs.core.cluster.routes import frames
from refjs.core.cluster.routes.codec import describe_misaddressed_message, restore_sender
from refjs.core.cluster.routes.frames import (
    Answered,
    Greeted,
    HelloUpdate,
    MessageBatch,
    Operation,
    Outgoing,
    RouteParser,
    RoutePing,
    RoutePong,
    RouteRefused,
    RouteViolation,
    Welcomed,
)
from refjs.core.cluster.routes.hello import Hello
from refjs.core.cluster.routes.messages import PeerMessage
from refjs.core.cluster.routes.table import DUPLICATE
from refjs.core.engine.cluster_state import RouteView
from refjs.core.types.log_line import Level
from refjs.core.types.units import Nanos
from refjs.server.connection import Host, SocketConnection

_ANSWER_SECONDS: Final = 5.0
_SHORT_WRITE: Final = 4096
_RETRANSMITS: Final = 2
"""The offset in Linux's ``tcp_info`` of the number of times that the oldest segment has been sent again."""


class RouteCluster(Host, Protocol):
    """The methods of ``Routes`` that a single route connection needs."""

    def hello(self) -> Hello:
        """Return the ``Hello`` message that describes this server."""

    def now(self) -> Nanos:
        """Return the current time."""

    def accept_or_reject_peer(self, route: AcceptedRoute) -> None:
        """Accept or reject an inbound route after the peer has sent its ``Hello`` handshake message."""

    def handshake_error_log_level(self, host: str, text: str) -> Level:
        """Return the log level for a failed route handshake with the server at ``host``."""

    def on_messages(self, route: RouteConnection, messages: list[PeerMessage]) -> None:
        """Handle messages received from a peer."""

    def join(self, route: DialedRoute) -> bool:
        """Register an outbound route that the peer accepted. Return False if the route is a duplicate."""

    def on_hello_update(self, route: RouteConnection) -> None:
        """Handle a ``Hello`` message in which a connected peer updates its details."""


class RouteConnection(SocketConnection):
    """A route to another server in the cluster.

    ``theirs`` is the ``Hello`` handshake message that the peer sent. ``joined`` is true once the route has been
    accepted and carries cluster traffic.
    """

    tag = "rid"
    solicited = False

    def __init__(self, host: RouteCluster) -> None:
        super().__init__(host)
        self._cluster = host
        self._parser = RouteParser()
        self.theirs: Hello | None = None
        self.joined = False
        self.configured = False
        self.address = ""
        """The ``host:port`` address that was dialed, or an empty string for an inbound route."""
        self.started = self.heard = self.active = host.now()
        self._pings: deque[Nanos] = deque()
        """The times at which the unanswered PINGs were sent."""
        self.rtt: Nanos = 0
        self.in_msgs = self.out_msgs = self.in_bytes = self.out_bytes = 0
        self._gathered: list[bytes] | None = None
        """The short Raft messages after the first one in this iteration of the event loop, which share one write."""

    @property
    def connection_id(self) -> int:
        """The connection ID."""
        return self._conn

    @property
    def is_closing(self) -> bool:
        """Whether the connection is closing or closed."""
        return bool(self._closing)

    def monitoring_view(self) -> RouteView:
        """Return the monitoring data for this route."""
        theirs = self.theirs
        return RouteView(
            number=self._conn,
            server_id=theirs.server_id if theirs is not None else "",
            name=theirs.name if theirs is not None else "",
            host=self._peer[0],
            port=self._peer[1],
            started=self.started,
            active=self.active,
            rtt=self.rtt,
            solicited=self.solicited,
            configured=self.configured,
            pending=self.pending(),
            in_msgs=self.in_msgs,
            out_msgs=self.out_msgs,
            in_bytes=self.in_bytes,
            out_bytes=self.out_bytes,
        )

    def secured(self, tls: TlsState) -> None:
        """Do nothing, because the server that opened the route sends the first message after the TLS handshake."""

    # -- receiving -------------------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Parse data from the peer, and deliver all complete messages in the data as a single batch."""
        self.heard = self._cluster.now()
        messages: list[PeerMessage] = []
        for operation in self._parser.feed(data):
            if self._closing:
                return
            self._dispatch_route_operation(operation, messages)
        if messages and self.joined and not self._closing:  # Ignore messages until the route is accepted.
            self.active = self.heard
            self._cluster.on_messages(self, messages)

    def _dispatch_route_operation(self, operation: Operation, messages: list[PeerMessage]) -> None:
        match operation:
            case MessageBatch():
                self._receive_batch(operation, messages)
            case RoutePing():
                self.send(frames.PONG)
            case RoutePong():
                if self._pings:
                    self.rtt = self.heard - self._pings.popleft()
            case HelloUpdate():
                if self.joined and self.theirs is not None and operation.hello.server_id == self.theirs.server_id:
                    self.theirs = operation.hello
                    self._cluster.on_hello_update(self)
            case Greeted() | Answered() | Welcomed():
                self.handle_handshake(operation)
            case RouteRefused():
                self._log_handshake_error(f"Route Error '{operation.reason}'")
                self.on_rejected(operation.reason)
                self.close("Client Closed")
            case RouteViolation():
                self.close_for_violation(operation.reason)
            case _:
                assert_never(operation)

    def _receive_batch(self, batch: MessageBatch, messages: list[PeerMessage]) -> None:
        """Collect a batch of messages, after checking that the peer is the sender and this server is the recipient."""
        theirs = self.theirs.name if self.theirs is not None else ""
        stray = describe_misaddressed_message(batch.messages, theirs, self._cluster.hello().name)
        if stray:
            self.close_for_violation(f"received a message {stray} on the route to {theirs}")
            return
        self.in_msgs += len(batch.messages)
        self.in_bytes += batch.size
        messages += [restore_sender(message, theirs) for message in batch.messages]

    def _log_handshake_error(self, text: str) -> None:
        self.log(self._cluster.handshake_error_log_level(self._peer[0], text), text)

    @abstractmethod
    def handle_handshake(self, operation: Greeted | Answered | Welcomed) -> None:
        """Handle a message of the route handshake."""

    def on_rejected(self, reason: str) -> None:
        """Handle the peer's rejection of this route."""

    def close_for_violation(self, reason: str) -> None:
        """Log a protocol violation and close the connection."""
        self.log(Level.ERROR, f"Protocol violation: {reason}")
        self.close("Protocol Violation")

    # -- sending ---------------------------------------------------------------------------------------------------

    def send_to_peers(self, outgoing: Outgoing) -> None:
        """Send the peer all messages that resulted from one event."""
        data = b"".join(outgoing.pieces)
        self.out_msgs += outgoing.count
        self.out_bytes += len(data)
        # Other messages cannot wait: a client expects its subscription to be on its way when it gets its PONG.
        if self._gathered is not None and outgoing.is_only_raft and len(data) < _SHORT_WRITE:
            self._gathered.append(data)
            return
        self.send(data)
        if outgoing.is_only_raft and self._gathered is None:
            self._gathered = []
            asyncio.get_running_loop().call_soon(self._end_gathering)

    def send(self, data: bytes) -> None:
        self._write_gathered()
        super().send(data)

    def _write_gathered(self) -> None:
        if self._gathered:
            data, self._gathered = b"".join(self._gathered), []
            super().send(data)

    def _end_gathering(self) -> None:
        self._write_gathered()
        self._gathered = None

    def close(self, reason: str, retry_after: Nanos = 0) -> None:
        self._write_gathered()
        super().close(reason, retry_after)

    def _name_route_peer(self) -> str:
        return self.theirs.name if self.theirs is not None and self.joined else ""

    def ping(self) -> None:
        """Send a PING to the peer."""
        self._pings.append(self._cluster.now())
        self.send(frames.PING)

    def is_peer_acking_tcp(self) -> bool:
        """Return whether the peer's operating system is known to acknowledge what it is sent. Only Linux tells."""
        sock: socket.socket | None = self._transport.get_extra_info("socket", None)
        if sys.platform == "linux":
            with suppress(OSError):
                info = b"" if sock is None else sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _RETRANSMITS + 1)
                return info[_RETRANSMITS:] == b"\0"
        return False

    def abort_connection(self, reason: str) -> None:
        """Abort the connection without flushing the write buffer."""
        self._mark_closing(reason)
        self._transport.abort()


@final
class AcceptedRoute(RouteConnection):
    """An inbound route. ``credentials`` holds the user name and password that the peer sent."""

    credentials: tuple[str, str] = ("", "")

    def greet(self, tls: TlsState | None) -> None:
        """Send this server's ``Hello`` to the peer."""
        self.send(frames.encode_initial_info(self._cluster.hello()))
        asyncio.get_running_loop().call_later(_ANSWER_SECONDS, self._on_handshake_timeout)

    def _on_handshake_timeout(self) -> None:
        """Close the route if the peer has not sent its ``Hello`` handshake message before the timeout."""
        if self.theirs is None and not self._closing:
            self.close("Authentication Timeout")

    def handle_handshake(self, operation: Greeted | Answered | Welcomed) -> None:
        if not isinstance(operation, Answered) or self.theirs is not None:
            self.close_for_violation("invalid route handshake")
            return
        self.theirs = operation.hello
        self._cluster.accept_or_reject_peer(self)

    def accept_route(self) -> None:
        """Accept the route and notify the peer."""
        self.joined = True
        self.send(frames.WELCOME)

    def refuse(self, reason: str) -> None:
        """Send the rejection reason to the peer and close the connection."""
        if reason != DUPLICATE:
            self._log_handshake_error(reason)
        self.send(frames.encode_handshake_error(reason))
        self.close(reason)


@final
class DialedRoute(RouteConnection):
    """A route that this server opened to a peer.

    The future ``greeting`` is resolved with the peer's ``Hello`` handshake message. The future ``welcome`` is resolved
    with the reason for rejecting the route, or with an empty string if the route was accepted.
    """

    solicited = True

    def __init__(self, host: RouteCluster) -> None:
        super().__init__(host)
        loop = asyncio.get_running_loop()
        self.greeting: asyncio.Future[Hello] = loop.create_future()
        self.welcome: asyncio.Future[str] = loop.create_future()
        self.over: asyncio.Future[None] = loop.create_future()

    def greet(self, tls: TlsState | None) -> None:
        """Do nothing, because the server that accepts a route sends the first message."""

    def handle_handshake(self, operation: Greeted | Answered | Welcomed) -> None:
        if isinstance(operation, Greeted) and not self.greeting.done():
            self.greeting.set_result(operation.hello)
        elif isinstance(operation, Welcomed) and self.theirs is not None and not self.welcome.done():
            # Register the route now, because the data that was just read may contain messages that need a reply.
            self.joined = self._cluster.join(self)
            self.welcome.set_result("" if self.joined else DUPLICATE)
        else:
            self.close_for_violation("invalid route handshake")

    def answer(self, ours: Hello, theirs: Hello) -> None:
        """Record the peer's ``Hello`` and reply with this server's ``Hello``."""
        self.theirs = theirs
        self.send(frames.encode_connect_line(ours))

    def on_rejected(self, reason: str) -> None:
        if not self.welcome.done():
            self.welcome.set_result(reason)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        gone = ConnectionResetError("connection closed before INFO")
        for future in (self.greeting, self.welcome):
            if not future.done():
                future.set_exception(gone)
                future.exception()  # Mark the exception as retrieved, in case the caller has timed out.
        if not self.over.done():
            self.over.set_result(None)
