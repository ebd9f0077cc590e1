"""Connections between servers of a cluster as the edge sees them: one that came, and one that we made."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from typing import Final, Protocol, assert_never, final

from refjs.account.connection_kind import TlsState
from refjs.cluster import frames
from refjs.cluster.codec import strays
from refjs.cluster.frames import (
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
from refjs.cluster.hello import Hello
from refjs.cluster.messages import PeerMessage
from refjs.engine.cluster_state import RouteView
from refjs.server.connection import Host, SocketConnection
from refjs.types.log_line import Level
from refjs.types.units import Nanos

DUPLICATE: Final = "Duplicate Route"
_CONGESTED_BYTES: Final = (3, 4)
_ANSWER_SECONDS: Final = 5.0


class RouteCluster(Host, Protocol):
    """What a route needs of the routes of its server."""

    def hello(self) -> Hello:
        """Return what this server says of itself."""

    def now(self) -> Nanos:
        """Return the time."""

    def check_peer(self, route: AcceptedRoute) -> None:
        """Accept the server that has answered the greeting, or not."""

    def urgency(self, host: str, text: str) -> Level:
        """Return how loud it is to be said that a server at ``host`` and this one do not come together."""

    def on_messages(self, route: RouteConnection, messages: list[PeerMessage]) -> None:
        """Take what another server said."""

    def join(self, route: DialedRoute) -> bool:
        """Take a route that was welcomed; tell whether it is needed."""

    def on_hello_update(self, route: RouteConnection) -> None:
        """Take notice that another server is not what it was."""


class RouteConnection(SocketConnection):
    """A connection to another server; ``theirs`` is what that says of itself, ``joined`` whether it is one in use."""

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
        """Where we went to for it, as host and port; empty where the other side came."""
        self.started = self.heard = self.active = host.now()
        self.pinged: Nanos = 0
        self.rtt: Nanos = 0
        self.in_msgs = self.out_msgs = self.in_bytes = self.out_bytes = 0

    @property
    def number(self) -> int:
        """The connection's number."""
        return self._conn

    @property
    def is_over(self) -> bool:
        """Whether the connection is gone, or about to go."""
        return bool(self._closing)

    def view(self) -> RouteView:
        """Return what monitoring shows of the route."""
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
        """Do nothing: the dialing server answers behind the handshake."""

    # -- what comes -----------------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Parse what came and pass it on, all messages of a read together."""
        self.heard = self._cluster.now()
        messages: list[PeerMessage] = []
        for operation in self._parser.feed(data):
            if self._closing:
                return
            self._take(operation, messages)
        if messages and self.joined and not self._closing:  # nothing counts before the other side was let in
            self.active = self.heard
            self._cluster.on_messages(self, messages)

    def _take(self, operation: Operation, messages: list[PeerMessage]) -> None:
        match operation:
            case MessageBatch():
                self._hear(operation, messages)
            case RoutePing():
                self.send(frames.PONG)
            case RoutePong():
                self.rtt = self.heard - self.pinged
            case HelloUpdate():
                if self.joined and self.theirs is not None and operation.hello.server_id == self.theirs.server_id:
                    self.theirs = operation.hello
                    self._cluster.on_hello_update(self)
            case Greeted() | Answered() | Welcomed():
                self.meet(operation)
            case RouteRefused():
                self._log_error(f"Route Error '{operation.reason}'")
                self.refused(operation.reason)
                self.close("Client Closed")
            case RouteViolation():
                self.violate(operation.reason)
            case _:
                assert_never(operation)

    def _hear(self, batch: MessageBatch, messages: list[PeerMessage]) -> None:
        """Note messages that come from the server that they name, and are for this one."""
        theirs = self.theirs.name if self.theirs is not None else ""
        stray = strays(batch.messages, theirs, self._cluster.hello().name)
        if stray:
            self.violate(f"received a message {stray} on the route to {theirs}")
            return
        self.in_msgs += len(batch.messages)
        self.in_bytes += batch.size
        messages += batch.messages

    def _log_error(self, text: str) -> None:
        self.log(self._cluster.urgency(self._peer[0], text), text)

    @abstractmethod
    def meet(self, operation: Greeted | Answered | Welcomed) -> None:
        """Take a line by which servers meet."""

    def refused(self, reason: str) -> None:
        """Take notice that the other side will not have us."""

    def violate(self, reason: str) -> None:
        """End the connection, because what came makes no sense."""
        self.log(Level.ERROR, f"Protocol violation: {reason}")
        self.close("Protocol Violation")

    # -- what goes ------------------------------------------------------------------------------------------------

    def send_to_peers(self, outgoing: Outgoing) -> None:
        """Write what a turn has for the other server, in one piece."""
        data = b"".join(outgoing.pieces)
        self.out_msgs += outgoing.count
        self.out_bytes += len(data)
        self.send(data)

    def ping(self) -> None:
        """Ask for a sign of life."""
        self.pinged = self._cluster.now()
        self.send(frames.PING)

    def cut(self, reason: str) -> None:
        """End the connection at once, without waiting for what was written."""
        self._end(reason)
        self._transport.abort()

    def _check_backlog(self, waiting: int) -> None:
        """Hold back the writers to a slow server; only time cuts it off, since it has no other source."""
        part, whole = _CONGESTED_BYTES
        if waiting * whole > self._host.limits.max_pending * part:
            self._host.congested = True
        if self._watch is None:
            self._watch_progress()


@final
class AcceptedRoute(RouteConnection):
    """A server that connected to us; ``credentials`` are the user and the password that it came with."""

    credentials: tuple[str, str] = ("", "")

    def greet(self, tls: TlsState | None) -> None:
        """Introduce this server."""
        self.send(frames.greeting(self._cluster.hello()))
        asyncio.get_running_loop().call_later(_ANSWER_SECONDS, self._give_up)

    def _give_up(self) -> None:
        """End a connection whose server has not introduced itself."""
        if self.theirs is None and not self._closing:
            self.close("Authentication Timeout")

    def meet(self, operation: Greeted | Answered | Welcomed) -> None:
        if not isinstance(operation, Answered) or self.theirs is not None:
            self.violate("invalid route handshake")
            return
        self.theirs = operation.hello
        self._cluster.check_peer(self)

    def welcome(self) -> None:
        """Let the other side in."""
        self.joined = True
        self.send(frames.WELCOME)

    def refuse(self, reason: str) -> None:
        """Tell the other side why it is not let in, and close."""
        if reason != DUPLICATE:
            self._log_error(reason)
        self.send(frames.refusal(reason))
        self.close(reason)


@final
class DialedRoute(RouteConnection):
    """A server that we connected to: ``greeting`` is its introduction, ``welcome`` why it refuses us, if so."""

    solicited = True

    def __init__(self, host: RouteCluster) -> None:
        super().__init__(host)
        loop = asyncio.get_running_loop()
        self.greeting: asyncio.Future[Hello] = loop.create_future()
        self.welcome: asyncio.Future[str] = loop.create_future()
        self.over: asyncio.Future[None] = loop.create_future()

    def greet(self, tls: TlsState | None) -> None:
        """Wait: the dialed server speaks first."""

    def meet(self, operation: Greeted | Answered | Welcomed) -> None:
        if isinstance(operation, Greeted) and not self.greeting.done():
            self.greeting.set_result(operation.hello)
        elif isinstance(operation, Welcomed) and self.theirs is not None and not self.welcome.done():
            self.joined = self._cluster.join(self)  # at once: what follows in the same read may have to be answered
            self.welcome.set_result("" if self.joined else DUPLICATE)
        else:
            self.violate("invalid route handshake")

    def answer(self, ours: Hello, theirs: Hello) -> None:
        """Introduce this server to ``theirs``."""
        self.theirs = theirs
        self.send(frames.answer(ours))

    def refused(self, reason: str) -> None:
        if not self.welcome.done():
            self.welcome.set_result(reason)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        gone = ConnectionResetError("connection closed before INFO")
        for future in (self.greeting, self.welcome):
            if not future.done():
                future.set_exception(gone)
                future.exception()  # a caller may wait for it, or have given up
        if not self.over.done():
            self.over.set_result(None)
