"""A single broker with a synchronous client, for experiments that do not need a cluster.

The client talks to the production broker through the NATS protocol. Nothing runs in the background, and time passes
only when ``advance`` is called. The same sequence of calls always produces byte-identical responses.
"""

from collections.abc import Mapping
from datetime import timedelta
from typing import Final, Protocol, final
from zlib import crc32

import msgspec

from refjs.core.cluster.weakening import list_stream_hosts
from refjs.core.engine.leaf_options import LeafOptions
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import SECOND, Nanos, Seq, ServerId
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.explain_rules.ack_mistakes import parse_ack_subject
from refjs.support.durations import Duration, nanoseconds
from refjs.support.known_bugs import StreamUsage
from refjs.support.release_names import NEWEST, parse_release
from refjs.testing.virtual import VirtualServer
from sim.deployments.leaf_port import PORT
from sim.deployments.leafnodes.link import LeafLink

_PING_NS: Final = 60 * SECOND
"""The largest amount of time that the workbench advances in one step.

The client must answer the server's pings between time steps, or the server would disconnect the client.
"""
_DURATION_FIELDS: Final = frozenset(
    (
        "ack_wait",
        "backoff",
        "duplicate_window",
        "idle_heartbeat",
        "inactive_threshold",
        "max_age",
        "max_expires",
        "priority_timeout",
        "subject_delete_marker_ttl",
    )
)


class RefusedError(Exception):
    """The server responded with an error. The exception's message is the error description."""


@final
class _Error(msgspec.Struct, frozen=True):
    description: str


@final
class _Status(msgspec.Struct, frozen=True):
    error: _Error | None = None


@final
class Stored(msgspec.Struct, frozen=True):
    """The server's acknowledgement of a publish."""

    seq: Seq
    duplicate: bool = False


@final
class State(msgspec.Struct, frozen=True):
    """The state of a stream. ``subjects`` maps each subject to its number of messages."""

    messages: int
    first_seq: Seq
    last_seq: Seq
    subjects: dict[str, int] = {}


@final
class _Info(msgspec.Struct, frozen=True):
    state: State


@final
class _Message(msgspec.Struct, frozen=True):
    seq: Seq
    data: bytes = b""


@final
class _Found(msgspec.Struct, frozen=True):
    message: _Message


class Connection(Protocol):
    """The client that has received a message."""

    def send(self, data: bytes, /) -> None:
        """Send raw protocol data to the server."""


@final
class Received:
    """A received message, with its stream sequence and delivery count.

    The stream sequence and the delivery count are both 0 for a core NATS message.
    """

    def __init__(self, bench: Connection, message: MsgReceived) -> None:
        self.subject = message.subject.decode()
        self.text = message.payload.decode()
        ack = parse_ack_subject(message.reply)
        self.delivery, self.seq = (0, 0) if ack is None else (ack.delivery, ack.seq)
        self._bench = bench
        self._reply = message.reply

    def ack(self) -> None:
        """Acknowledge the message."""
        self._bench.send(wire.pub(self._reply, b"+ACK"))

    def in_progress(self) -> None:
        """Tell the server that the message is still being processed, which restarts its ``ack_wait``."""
        self._bench.send(wire.pub(self._reply, b"+WPI"))

    def nak(self, delay_seconds: Duration = 0) -> None:
        """Request redelivery after a delay, such as ``"5s"``; a bare number is in seconds."""
        self._bench.send(wire.pub(self._reply, b'-NAK {"delay":%d}' % seconds(delay_seconds)))


@final
class Inbox:
    """A subscription that buffers messages until ``take`` is called."""

    def __init__(self, bench: Workbench) -> None:
        self.arrived: list[MsgReceived] = []
        self._bench = bench

    def take(self) -> list[Received]:
        """Return the messages that have arrived since the last call, in order."""
        arrived, self.arrived[:] = self.arrived.copy(), []
        return [Received(self._bench, message) for message in arrived]


@final
class Workbench:
    """A JetStream broker with one connected client. ``domain`` is its JetStream domain, which ``connect_to`` needs.

    The broker has the API of ``release``, by default the newest nats-server, and copies streams as that release does.
    """

    def __init__(self, domain: str = "", *, release: str = NEWEST) -> None:
        self.release = parse_release(release)
        name = ServerId(domain)
        options = BrokerOptions(server_name=name, server_id=name, domain=domain, leaf=LeafOptions(port=PORT))
        self.server = VirtualServer(options if domain else None, seed=crc32(domain.encode()), release=self.release)
        self._domain = domain
        self._link: LeafLink | None = None
        self._linked: tuple[Workbench, ...] = (self,)
        self._began = self.server.now
        self._client = self.server.connect()
        self._parser = ClientParser()
        self._inboxes: dict[bytes, Inbox] = {}
        self._last = 0
        self._client.send(wire.connect(b'{"verbose":false,"headers":true,"no_responders":true}'))

    @property
    def seconds(self) -> float:
        """The simulated time that has passed since the workbench was created, in seconds."""
        return (self.server.now - self._began) / SECOND

    @property
    def known_bugs(self) -> list[str]:
        """The bugs of the release that concern the current streams, and that the workbench may not show."""
        usage = StreamUsage()
        for host in list_stream_hosts(self.server.broker):
            usage.add_replica(host)
        return usage.list_known_bugs(self.release)

    def advance(self, seconds: Duration) -> None:
        """Move time forward by a duration, such as ``"30s"``; a bare number is in seconds.

        Each timer that expires during the interval fires at its scheduled time.
        """
        self._advance_to(self.server.now + nanoseconds(seconds, unit=SECOND))

    def _advance_to(self, until: Nanos) -> None:
        while self.server.now < until:
            (self._link or self.server).advance_to(min(until, self.server.now + _PING_NS))
            self._exchange_data()

    def connect_to(self, hub: Workbench) -> LeafLink:
        """Make this broker a leaf node of ``hub``, and return the link. ``advance`` then moves both clocks.

        Raises ``ValueError`` unless the two have different domains and no link yet.
        """
        if not self._domain or hub._domain in {"", self._domain}:
            raise ValueError('a leaf node and its hub need different domains; create each as Workbench(domain="NAME")')
        if self._link or hub._link:
            raise ValueError("a workbench can have only one leaf node link; create a new workbench")
        for bench in (self, hub):
            bench._advance_to(max(self.server.now, hub.server.now))  # noqa: SLF001 - the same class
        link = self._link = hub._link = LeafLink(self.server, hub.server)
        self._linked = hub._linked = (self, hub)
        self._exchange_data()
        return link

    def stream(self, name: str, *subjects: str, **settings: object) -> None:
        """Create a stream, or raise ``RefusedError`` if the server rejects the request.

        Settings use their JetStream API names. Write durations as ``max_age="1h"``; a bare number is in nanoseconds.
        """
        self._request_api(f"STREAM.CREATE.{name}", {"name": name, "subjects": subjects, **convert_durations(settings)})

    def consumer(self, stream: str, name: str, **settings: object) -> None:
        """Create a durable consumer, which uses explicit acks by default.

        Consumer settings use their JetStream API names, as in ``stream``. Raises ``RefusedError`` if the server rejects
        the request.
        """
        config = {"durable_name": name, "ack_policy": "explicit", **convert_durations(settings)}
        self._request_api(f"CONSUMER.DURABLE.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})

    def state(self, stream: str) -> State:
        """Return the current state of a stream."""
        return read_state(self._request_api(f"STREAM.INFO.{stream}", {"subjects_filter": ">"}))

    def last(self, stream: str, subject: str) -> tuple[Seq, str]:
        """Return the sequence and the text of a subject's last message, or raise ``RefusedError`` if there is none."""
        return read_message(self._request_api(f"STREAM.MSG.GET.{stream}", {"last_by_subj": subject}))

    def publish(self, subject: str, text: str = "", head: Mapping[str, str] | None = None) -> Stored:
        """Publish a message with the headers ``head``, and return the stream's acknowledgement.

        Raises ``RefusedError`` if the server rejects the message or no stream matches the subject.
        """
        pairs = [(name.encode(), value.encode()) for name, value in (head or {}).items()]
        block = headers.build(b"", pairs) if pairs else b""
        return msgspec.json.decode(self._request_payload_or_raise(subject.encode(), text.encode(), block), type=Stored)

    def pull(self, stream: str, consumer: str, batch: int = 100) -> list[Received]:
        """Fetch up to ``batch`` messages from a consumer, without waiting for new messages."""
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}".encode()
        answers = self._request_all_replies(subject, b'{"batch":%d,"no_wait":true}' % batch, b"")
        return [Received(self, answer) for answer in answers if not headers.status_text(answer.headers)]

    def listen(self, subject: str) -> Inbox:
        """Subscribe to a subject."""
        self._last += 1
        inbox = self._inboxes[b"%d" % self._last] = Inbox(self)
        self.send(wire.sub(subject.encode(), b"%d" % self._last))
        return inbox

    def send(self, data: bytes) -> None:
        """Send raw protocol data to the server, and process the server's responses."""
        self._client.send(data)
        self._exchange_data()

    def _exchange_data(self) -> None:
        if self._link is not None:
            self._link.carry()
        for bench in self._linked:
            bench._dispatch_received_messages()  # noqa: SLF001 - the same class

    def _request_api(self, operation: str, body: Mapping[str, object]) -> bytes:
        return self._request_payload_or_raise(f"$JS.API.{operation}".encode(), msgspec.json.encode(body), b"")

    def _request_payload_or_raise(self, subject: bytes, body: bytes, block: bytes) -> bytes:
        answers = self._request_all_replies(subject, body, block)
        if not answers:
            raise RefusedError(f"no response on {subject.decode()}")
        return check_response(subject, answers[0])

    def _request_all_replies(self, subject: bytes, body: bytes, block: bytes) -> list[MsgReceived]:
        """Send a request and return all replies, which the broker delivers before ``send`` returns."""
        reply = b"_INBOX.%d" % (self._last + 1)
        inbox = self.listen(reply.decode())
        self.send(wire.hpub(subject, block, body, reply) if block else wire.pub(subject, body, reply))
        self.send(wire.unsub(b"%d" % self._last))
        del self._inboxes[b"%d" % self._last]
        return inbox.arrived

    def _dispatch_received_messages(self) -> None:
        for event in self._parser.feed(self._client.receive()):
            if isinstance(event, MsgReceived):
                self._inboxes[event.sid].arrived.append(event)
            elif isinstance(event, wire.PingReceived):
                self._client.send(wire.PONG)


def check_response(subject: bytes, answer: MsgReceived) -> bytes:
    """Return the payload of the response to a request on ``subject``, or raise ``RefusedError`` if it is an error."""
    if headers.status_text(answer.headers):
        raise RefusedError(f"no responders on {subject.decode()}")
    refused = msgspec.json.decode(answer.payload, type=_Status).error
    if refused is not None:
        raise RefusedError(refused.description)
    return answer.payload


def read_state(payload: bytes) -> State:
    """Return the state in a stream's info."""
    return msgspec.json.decode(payload, type=_Info).state


def read_message(payload: bytes) -> tuple[Seq, str]:
    """Return the sequence and the text in the response to a request for a message."""
    message = msgspec.json.decode(payload, type=_Found).message
    return message.seq, message.data.decode()


def seconds(count: Duration) -> Nanos:
    """Convert a duration to nanoseconds, the unit of the JetStream API; a bare number is in seconds."""
    return nanoseconds(count, unit=SECOND)


def convert_durations(settings: Mapping[str, object], unit: Nanos = 1) -> dict[str, object]:
    """Return ``settings`` with all durations in nanoseconds. A bare number is multiplied by ``unit``."""
    return {name: _convert_duration_setting(name, value, unit) for name, value in settings.items()}


def _convert_duration_setting(name: str, value: object, unit: Nanos) -> object:
    if name == "consumer_limits" and isinstance(value, Mapping):
        return convert_durations(value, unit)
    if name not in _DURATION_FIELDS:
        return value
    if isinstance(value, list | tuple):
        return [_convert_duration_setting(name, each, unit) for each in value]
    return nanoseconds(value, unit=unit) if isinstance(value, str | timedelta | int | float) else value
