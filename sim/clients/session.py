"""A simulated NATS client: it speaks the real protocol, keeps one connection, and goes on to the next server.

A session does not decide what a missing answer means; the application learns that it timed out or that the connection
broke, and records the operation accordingly.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, unique
from functools import partial
from typing import Final, Protocol, TypeAlias, assert_never, final

from refjs.types.units import MILLISECOND, SECOND, Nanos, Subject
from refjs.wire import client as wire
from refjs.wire.client import (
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


@unique
class NoAnswer(Enum):
    """Why a request has no answer; unless it was not sent it may have been carried out, or still be."""

    UNSENT = "not connected"
    TIMED_OUT = "timed out"
    DISCONNECTED = CONNECTION_BROKE


Answer: TypeAlias = MsgReceived | NoAnswer


class Caller(Protocol):
    """A client's side of its connections."""

    @property
    def name(self) -> str:
        """The client's name."""

    def connected(self, connection: Line, /) -> None:
        """Take notice that the server accepted."""

    def received(self, connection: Line, data: bytes, /) -> None:
        """Take what arrived."""

    def disconnected(self, connection: Line, /) -> None:
        """Take notice that the connection was refused, closed or reset."""


class Dialer(Protocol):
    """How a client reaches a server."""

    def dial(self, caller: Caller, server: str, /) -> Line:
        """Open a connection to ``server`` on behalf of ``caller``."""


@final
class Session:
    """One client's connection to the cluster; ``ready`` is called each time it has become usable."""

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
        "_world",
        "connected_to",
        "login",
        "name",
    )

    def __init__(
        self,
        world: Scheduler,
        dialer: Dialer,
        name: str,
        servers: tuple[str, ...],
        ready: Callable[[], None],
        repeated: Callable[[MsgReceived], None] | None = None,
    ) -> None:
        """Make a session; ``repeated`` is called with what comes to a request that has its answer already."""
        self.name = name
        self._repeated = repeated
        self._answered: set[Subject] = set()
        self.connected_to = ""
        self.login = b""
        """Further options of CONNECT, as JSON behind a comma."""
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
        self._life = 0  # how many crashes it has seen
        self._listening = 0  # the sid of the subscription in use, 0 for none
        self._on_message: Callable[[MsgReceived], None] = _ignore

    def keep_apart(self, number: int) -> None:
        """Have other inboxes than the other sessions of the same client; before it is opened."""
        self._prefix += b"%d." % number

    def open(self) -> None:
        """Connect to the first server, or on failure to the next, for ever."""
        server = self._servers[0]
        self._servers = [*self._servers[1:], server]
        self._parser = ClientParser()
        connection = self._connection = self._dialer.dial(self, server)
        self._world.after(CONNECT_TIMEOUT_NS, partial(self._give_up, connection))

    def move_on(self) -> None:
        """Leave this server for the next: what is waited for is answered with DISCONNECTED."""
        if self._connection is not None:
            self._connection.hang_up()
            self._lose()

    def crash(self) -> None:
        """End without a word to the application: nothing that is under way is answered, and nothing planned happens."""
        self._life += 1
        if self._connection is not None:
            self._connection.hang_up()
        self._forget()
        self._requests.clear()

    def later(self, delay: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` in ``delay`` ns, unless the client has crashed by then."""
        life = self._life

        def unless_crashed() -> None:
            if life == self._life:
                action()

        self._world.after(delay, unless_crashed)

    @property
    def usable(self) -> bool:
        """Whether the session is connected and subscribed to its inboxes."""
        return bool(self.connected_to)

    def listen(self, on_message: Callable[[MsgReceived], None], subject: Subject = b"", queue: bytes = b"") -> Subject:
        """Subscribe to a new subject whose messages go to ``on_message``, until the session listens anew or breaks.

        Messages of a stream arrive with their own subject, so the subscription tells which consumer they belong to.
        A given ``subject`` may be listened to by others, too, and shared in a ``queue`` group.
        """
        if self._listening:
            self._send(wire.unsub(b"%d" % self._listening))
        self._last_inbox += 1
        self._listening = self._last_inbox
        self._on_message = on_message
        inbox = subject or self._prefix + b"pull.%d" % self._listening
        self._send(wire.sub(inbox, b"%d" % self._listening, queue))
        return inbox

    def hold(self) -> None:
        """Send nothing before ``flush``: the server then reads it all at once."""
        self._held = self._held or []

    def flush(self) -> None:
        """Send what was held, in one piece."""
        held, self._held = self._held, None
        if held:
            self._send(b"".join(held))

    def publish(self, subject: Subject, payload: bytes, reply: Subject = b"", headers: bytes = b"") -> None:
        """Publish, where the session is usable; else nothing is sent."""
        self._send(wire.hpub(subject, headers, payload, reply) if headers else wire.pub(subject, payload, reply))

    def request(
        self,
        subject: Subject,
        payload: bytes,
        done: Callable[[Answer], None],
        *,
        timeout_ns: Nanos,
        headers: bytes = b"",
    ) -> None:
        """Publish and give ``done`` the first answer, or the reason why there is none, exactly once."""
        if not self.usable:
            self.later(RECONNECT_NS, partial(done, NoAnswer.UNSENT))
            return
        self._last_inbox += 1
        inbox = self._prefix + b"%d" % self._last_inbox
        self._requests[inbox] = done
        self.publish(subject, payload, inbox, headers)
        self._world.after(timeout_ns, partial(self._answer, inbox, NoAnswer.TIMED_OUT))

    # -- what the connection reports

    def connected(self, connection: Line) -> None:
        """Wait for the server's INFO: the server speaks first."""

    def received(self, connection: Line, data: bytes) -> None:
        """Take the server's operations."""
        if connection is not self._connection:
            return
        for event in self._parser.feed(data):
            match event:
                case MsgReceived():
                    if event.sid == _REQUESTS_SID:
                        self._take(event)
                    elif event.sid == b"%d" % self._listening:
                        self._on_message(event)
                case InfoReceived():
                    if not self.usable:
                        self._introduce(connection)
                case PingReceived():
                    connection.send(wire.PONG)
                case PongReceived():
                    self._become_usable(connection)
                case OkReceived() | ErrReceived():
                    pass
                case _:
                    assert_never(event)

    def disconnected(self, connection: Line) -> None:
        """Fail what was waited for and connect to the next server, after a moment."""
        if connection is self._connection:
            self._lose()

    def _introduce(self, connection: Line) -> None:
        options = b'{"verbose":false,"pedantic":false,"headers":true,"no_responders":true,"name":"%b"%b}'
        subscribe = wire.sub(self._prefix + b"*", _REQUESTS_SID)
        connection.send(wire.connect(options % (self.name.encode(), self.login)) + subscribe + wire.PING)

    def _become_usable(self, connection: Line) -> None:
        if not self.usable:
            self.connected_to = connection.server
            self._ready()

    def _give_up(self, connection: Line) -> None:
        """Leave a server that has not answered in time."""
        if connection is self._connection and not self.usable:
            self.move_on()

    def _lose(self) -> None:
        self._forget()
        self.later(RECONNECT_NS, self.open)
        for inbox in list(self._requests):
            self._answer(inbox, NoAnswer.DISCONNECTED)

    def _forget(self) -> None:
        self._connection = None
        self.connected_to = ""
        self._listening = 0

    def _take(self, answer: MsgReceived) -> None:
        """Give the request its answer; one that comes after it was given up is nothing new."""
        if answer.subject in self._requests:
            self._answered.add(answer.subject)
            self._answer(answer.subject, answer)
        elif answer.subject in self._answered and self._repeated is not None:
            self._repeated(answer)

    def _answer(self, inbox: Subject, answer: Answer) -> None:
        done = self._requests.pop(inbox, None)
        if done is not None:
            done(answer)

    def _send(self, data: bytes) -> None:
        if self._held is not None:
            self._held.append(data)
        elif self._connection is not None and self.usable:
            self._connection.send(data)


def no_responders(message: MsgReceived) -> bool:
    """Tell whether the answer says that the subject has no responders (PRO-DLV-008)."""
    return message.headers.startswith(NO_RESPONDERS)


def _ignore(message: MsgReceived) -> None:
    """Take a message that is not waited for."""
