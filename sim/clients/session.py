"""A simulated NATS client session that uses the real wire protocol and fails over between servers.

If a request gets no response, the session does not decide whether the request failed. The session reports a timeout or
a broken connection to the application, which decides how to record the operation.
"""

from collections.abc import Callable
from enum import Enum, unique
from functools import partial
from typing import Final, Protocol, assert_never, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos, Subject
from refjs.core.wire import client as wire
from refjs.core.wire.client import (
    ClientParser,
    ErrReceived,
    InfoReceived,
    MsgReceived,
    OkReceived,
    PingReceived,
    PongReceived,
)
from sim.histories.records import CONNECTION_BROKE
from sim.world.scheduler import Line, Scheduler

CONNECT_TIMEOUT_NS: Final[Nanos] = 2 * SECOND
RECONNECT_NS: Final[Nanos] = 250 * MILLISECOND
NO_RESPONDERS: Final = b"NATS/1.0 503"
_REQUESTS_SID: Final = b"1"
_API: Final = b"$JS.API."


@unique
class NoAnswer(Enum):
    """The reason why a request got no response. A request that was sent may still take effect."""

    UNSENT = "not connected"
    TIMED_OUT = "timed out"
    DISCONNECTED = CONNECTION_BROKE


Answer = MsgReceived | NoAnswer


class Caller(Protocol):
    """The callbacks that a client provides for its connections."""

    @property
    def name(self) -> str:
        """The client's name."""

    def on_connected(self, connection: Line, /) -> None:
        """Handle the server's acceptance of the connection."""

    def on_data_received(self, connection: Line, data: bytes, /) -> None:
        """Handle data received from the server."""

    def on_disconnected(self, connection: Line, /) -> None:
        """Handle a refused, closed or reset connection."""


class Dialer(Protocol):
    """Opens connections from clients to servers."""

    def dial(self, caller: Caller, server: str, /) -> Line:
        """Open a connection to ``server`` on behalf of ``caller``."""


@final
class Session:
    """A client's connection to the cluster. ``ready`` is called after each successful connect or reconnect."""

    __slots__ = (
        "_answered",
        "_connection",
        "_dialer",
        "_held",
        "_last_inbox",
        "_life",
        "_listening",
        "_on_message",
        "_parser",
        "_prefix",
        "_ready",
        "_repeated",
        "_requests",
        "_servers",
        "_subjects",
        "_world",
        "connected_to",
        "domains",
        "login",
        "name",
        "watcher",
    )

    def __init__(
        self,
        world: Scheduler,
        dialer: Dialer,
        name: str,
        servers: tuple[str, ...],
        ready: Callable[[], None],
        repeated: Callable[[Subject, MsgReceived], None] | None = None,
    ) -> None:
        """Create a session. ``repeated`` is called with a request's subject and any duplicate response to it."""
        self.name = name
        self._repeated = repeated
        self.watcher: Callable[[str, Subject, Subject, bytes], None] | None = None
        """Receives the client's name, and the subject, inbox and payload of the first response to each request."""
        self._answered: set[Subject] = set()
        self._subjects: dict[Subject, Subject] = {}
        """The subject of each request, by its inbox."""
        self.connected_to = ""
        self.domains: dict[str, str] = {}
        """The JetStream domain to which the API requests about each stream are sent."""
        self.login = b""
        """Additional CONNECT options, as a JSON fragment with a leading comma."""
        self._world = world
        self._dialer = dialer
        self._servers = list(servers)
        self._ready = ready
        self._prefix = f"_INBOX.{name}.".encode()
        self._connection: Line | None = None
        self._parser = ClientParser()
        self._requests: dict[Subject, Callable[[Answer], None]] = {}
        self._held: list[bytes] | None = None
        self._last_inbox = 1
        self._life = 0  # the number of times that the client has crashed
        self._listening = 0  # the sid of the current subscription, or 0 if there is none
        self._on_message: Callable[[MsgReceived], None] = _discard_message

    def make_inbox_unique(self, number: int) -> None:
        """Make the inbox prefix unique among the sessions of one client. Call this method before connecting."""
        self._prefix += b"%d." % number

    def connect_with_retries(self) -> None:
        """Connect to the next server in the list, and keep trying further servers until a connection succeeds."""
        server = self._servers[0]
        self._servers = [*self._servers[1:], server]
        self._parser = ClientParser()
        connection = self._connection = self._dialer.dial(self, server)
        self._world.after(CONNECT_TIMEOUT_NS, partial(self._on_handshake_timeout, connection))

    def switch_to_next_server(self) -> None:
        """Switch to the next server. All pending requests fail with ``NoAnswer.DISCONNECTED``."""
        if self._connection is not None:
            self._connection.close_without_callback()
            self._on_connection_lost()

    def crash(self) -> None:
        """Simulate a client crash by dropping the connection, all pending requests and all scheduled callbacks."""
        self._life += 1
        if self._connection is not None:
            self._connection.close_without_callback()
        self._clear_connection()
        self._requests.clear()

    def call_later(self, delay: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` after ``delay`` nanoseconds, unless the client crashes first."""
        life = self._life

        def unless_crashed() -> None:
            if life == self._life:
                action()

        self._world.after(delay, unless_crashed)

    @property
    def is_connected_and_subscribed(self) -> bool:
        """Whether the session is connected and subscribed to its inboxes."""
        return bool(self.connected_to)

    def replace_subscription(
        self, on_message: Callable[[MsgReceived], None], subject: Subject = b"", queue: bytes = b""
    ) -> Subject:
        """Replace the session's current subscription with a new one that calls ``on_message``.

        The subscription lasts until the next call to ``replace_subscription`` or until the connection breaks. JetStream
        delivers a message with its original subject, so a client needs the subscription ID to tell which consumer sent
        it. By default, the session subscribes to a new inbox. Pass ``subject``, and optionally ``queue``, to share a
        subject with other clients.
        """
        if self._listening:
            self._send_or_buffer(wire.unsub(b"%d" % self._listening))
        self._last_inbox += 1
        self._listening = self._last_inbox
        self._on_message = on_message
        inbox = subject or self._prefix + b"pull.%d" % self._listening
        self._send_or_buffer(wire.sub(inbox, b"%d" % self._listening, queue))
        return inbox

    def buffer_until_flush(self) -> None:
        """Buffer all outgoing data until ``flush`` is called, so that the server receives it in a single read."""
        self._held = self._held or []

    def flush(self) -> None:
        """Send the buffered data in a single write."""
        held, self._held = self._held, None
        if held:
            self._send_or_buffer(b"".join(held))

    def publish(self, subject: Subject, payload: bytes, reply: Subject = b"", headers: bytes = b"") -> None:
        """Publish a message. The message is dropped if the session is not connected."""
        if self.domains and subject.startswith(_API):
            subject = self._address_domain(subject.removeprefix(_API))
        self._send_or_buffer(
            wire.hpub(subject, headers, payload, reply) if headers else wire.pub(subject, payload, reply)
        )

    def _address_domain(self, request: Subject) -> Subject:
        for token in request.decode().split(".")[2:]:
            if token in self.domains:
                return b"$JS.%b.API.%b" % (self.domains[token].encode(), request)
        return _API + request

    def request(
        self,
        subject: Subject,
        payload: bytes,
        done: Callable[[Answer], None],
        *,
        timeout_ns: Nanos,
        headers: bytes = b"",
    ) -> None:
        """Send a request, and call ``done`` exactly once with the first response or the reason why none arrived."""
        if not self.is_connected_and_subscribed:
            self.call_later(RECONNECT_NS, partial(done, NoAnswer.UNSENT))
            return
        self._last_inbox += 1
        inbox = self._prefix + b"%d" % self._last_inbox
        self._requests[inbox] = done
        self._subjects[inbox] = subject
        self.publish(subject, payload, inbox, headers)
        self._world.after(timeout_ns, partial(self._complete_request, inbox, NoAnswer.TIMED_OUT))

    # -- connection callbacks

    def on_connected(self, connection: Line) -> None:
        """Do nothing, because the server starts the protocol by sending INFO."""

    def on_data_received(self, connection: Line, data: bytes) -> None:
        """Parse and handle the protocol operations received from the server."""
        if connection is not self._connection:
            return
        for event in self._parser.feed(data):
            match event:
                case MsgReceived():
                    if event.sid == _REQUESTS_SID:
                        self._dispatch_response(event)
                    elif event.sid == b"%d" % self._listening:
                        self._on_message(event)
                case InfoReceived():
                    if not self.is_connected_and_subscribed:
                        self._send_connect(connection)
                case PingReceived():
                    connection.send(wire.PONG)
                case PongReceived():
                    self._mark_connection_ready(connection)
                case OkReceived() | ErrReceived():
                    pass
                case _:
                    assert_never(event)

    def on_disconnected(self, connection: Line) -> None:
        """Fail all pending requests, and connect to the next server after a short delay."""
        if connection is self._connection:
            self._on_connection_lost()

    def _send_connect(self, connection: Line) -> None:
        options = b'{"verbose":false,"pedantic":false,"headers":true,"no_responders":true,"name":"%b"%b}'
        subscribe = wire.sub(self._prefix + b"*", _REQUESTS_SID)
        connection.send(wire.connect(options % (self.name.encode(), self.login)) + subscribe + wire.PING)

    def _mark_connection_ready(self, connection: Line) -> None:
        if not self.is_connected_and_subscribed:
            self.connected_to = connection.server
            self._ready()

    def _on_handshake_timeout(self, connection: Line) -> None:
        """Switch to the next server if the handshake has not completed in time."""
        if connection is self._connection and not self.is_connected_and_subscribed:
            self.switch_to_next_server()

    def _on_connection_lost(self) -> None:
        self._clear_connection()
        self.call_later(RECONNECT_NS, self.connect_with_retries)
        for inbox in list(self._requests):
            self._complete_request(inbox, NoAnswer.DISCONNECTED)

    def _clear_connection(self) -> None:
        self._connection = None
        self.connected_to = ""
        self._listening = 0

    def _dispatch_response(self, answer: MsgReceived) -> None:
        """Pass a response to its pending request, or report a duplicate. Responses after a timeout are ignored."""
        if answer.subject in self._requests:
            self._answered.add(answer.subject)
            if self.watcher is not None:
                self.watcher(self.name, self._subjects[answer.subject], answer.subject, answer.payload)
            self._complete_request(answer.subject, answer)
        elif answer.subject in self._answered and self._repeated is not None:
            self._repeated(self._subjects[answer.subject], answer)

    def _complete_request(self, inbox: Subject, answer: Answer) -> None:
        done = self._requests.pop(inbox, None)
        if done is not None:
            done(answer)

    def _send_or_buffer(self, data: bytes) -> None:
        if self._held is not None:
            self._held.append(data)
        elif self._connection is not None and self.is_connected_and_subscribed:
            self._connection.send(data)


def no_responders(message: MsgReceived) -> bool:
    """Return whether the message is a "no responders" status (PRO-DLV-008)."""
    return message.headers.startswith(NO_RESPONDERS)


def _discard_message(message: MsgReceived) -> None:
    """Discard a message."""
