"""The interfaces of ``JetStream`` and ``Server`` in ``refjs.reference``, implemented by sending requests to a server.

The same script can then run on the reference, on the core in virtual time, and on nats-server in real time.
"""

import json
import socket
import time
from abc import ABC, abstractmethod
from base64 import b64decode
from collections.abc import Mapping
from dataclasses import is_dataclass, replace
from typing import Any, Final, get_args

from refjs.core.types.time_text import format_time
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived, PongReceived, ServerEvent
from refjs.reference import (
    SECOND,
    ApiError,
    ConsumerConfig,
    ConsumerInfo,
    Delivery,
    FastStep,
    GetRequest,
    PubAck,
    PullRequest,
    SequencePair,
    StreamConfig,
    StreamState,
)
from refjs.reference.fast_batch import FastReply, FlowAck, Gap, Operation, Rejection
from refjs.reference.message import Message
from refjs.reference.pubsub import FlowRequest, Heartbeat, Subscription
from refjs.reference.reading import DirectReply
from refjs.testing.virtual import VirtualServer

SUBJECTS: Final = ("a", "a.>", "b", "b.>", "c", "c.>")
"""The subjects of a lone stream whose configuration has none."""
_CONNECTED: Final = SECOND // 2
"""The time within which a mirror or source connects to its origin."""


class Link(ABC):
    """A connection to a server, and that server's clock."""

    @abstractmethod
    def send(self, data: bytes) -> None:
        """Send bytes."""

    @abstractmethod
    def receive(self) -> bytes:
        """Return the next bytes from the server."""

    @abstractmethod
    def now(self) -> int:
        """Return the time in nanoseconds."""

    @abstractmethod
    def wait(self, duration: int) -> None:
        """Let time pass."""

    @abstractmethod
    def settle(self) -> None:
        """Give the server time for the work that it does in the background."""


class VirtualLink(Link):
    """A connection to the core, in virtual time."""

    def __init__(self) -> None:
        self.server = VirtualServer(release="2.15.4")  # The reference has the results of nats-server.
        self.client = self.server.connect()

    def send(self, data: bytes) -> None:
        self.client.send(data)

    def receive(self) -> bytes:
        data = self.client.receive()
        assert data, "the server did not reply"
        return data

    def now(self) -> int:
        return self.server.now

    def wait(self, duration: int) -> None:
        self.server.advance_to(self.server.now + duration)

    def settle(self) -> None:
        self.wait(0)


class SocketLink(Link):
    """A connection to a server process on loopback, in real time."""

    def __init__(self, port: int, settle_seconds: float = 0.02) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=10)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.settle_seconds = settle_seconds

    def send(self, data: bytes) -> None:
        self.socket.sendall(data)

    def receive(self) -> bytes:
        data = self.socket.recv(1 << 16)
        assert data, "the server closed the connection"
        return data

    def now(self) -> int:
        return time.time_ns()

    def wait(self, duration: int) -> None:
        time.sleep(duration / SECOND)

    def settle(self) -> None:
        time.sleep(self.settle_seconds)


def delivery_of(reply: bytes) -> Delivery:
    """Return the delivery that an ack subject describes."""
    _, _, _, consumer, count, seq, consumer_seq, _, pending = reply.decode().split(".")
    return Delivery(consumer, int(seq), int(consumer_seq), int(count), int(pending))


class Client:
    """A client that records what it receives in the reference's ``PullRequest`` and ``Subscription`` objects."""

    def __init__(self, link: Link) -> None:
        self.link = link
        self.receivers: list[PullRequest | Subscription] = []
        """The receiver of each subscription, by sid."""
        self.reply_subjects: dict[Delivery | FlowRequest, bytes] = {}
        self._parser = ClientParser()
        self._replies: list[MsgReceived] = []
        link.send(
            wire.connect(b'{"verbose":false,"headers":true,"no_responders":true}') + wire.sub(b"reply.>", b"reply")
        )

    def call(self, endpoint: str, body: object = None) -> dict[str, Any]:
        """Send an API request, and return the response."""
        payload = b"" if body is None else json.dumps(body).encode()
        self.link.send(wire.pub(f"$JS.API.{endpoint}".encode(), payload, b"reply.api"))
        while not self._replies:
            self._read()
        if ".INFO." not in endpoint:
            self.tell(b"")
        return dict(json.loads(self._replies.pop().body))

    def request(self, message: Message, reply: str = "reply.message") -> list[MsgReceived]:
        """Publish a message, and return all replies. The first one is awaited unless it belongs to a fast batch."""
        to, block = message.subject.encode(), message.header_block()
        inbox, payload = reply.encode(), message.payload
        self.link.send(wire.hpub(to, block, payload, inbox) if block else wire.pub(to, payload, inbox))
        while not self._replies and not reply.endswith("$FI"):
            self._read()
        self.tell(b"")
        replies, self._replies = self._replies, []
        return replies

    def publish(self, subject: str, payload: bytes, headers: Mapping[str, str] | None) -> PubAck | ApiError | None:
        """Publish a message, and return the stream's reply, or None if the reply is empty."""
        [reply] = self.request(Message(0, 0, subject, payload, tuple((headers or {}).items())))
        return _read_ack(json.loads(reply.payload)) if reply.payload else None

    def listen(self, receiver: PullRequest | Subscription, subject: str, queue: str = "") -> bytes:
        """Return the bytes that subscribe ``receiver``."""
        self.receivers.append(receiver)
        return wire.sub(subject.encode(), b"%d" % (len(self.receivers) - 1), queue.encode())

    def tell(self, data: bytes) -> None:
        """Send ``data``, and collect everything that the server sends as a result."""
        self.link.send(data)
        self.link.settle()
        self.link.send(b"PING\r\n")
        while not any(isinstance(event, PongReceived) for event in self._read()):
            pass

    def _read(self) -> list[ServerEvent]:
        events = list(self._parser.feed(self.link.receive()))
        for event in events:
            if isinstance(event, MsgReceived) and event.sid == b"reply":
                self._replies.append(event)
            elif isinstance(event, MsgReceived):
                self._record(self.receivers[int(event.sid)], event)
        return events

    def _record(self, receiver: PullRequest | Subscription, event: MsgReceived) -> None:
        status, content = _read_status(event), _read_content(event)
        if not status:
            receiver.contents.append(content)
            if event.reply:
                self.reply_subjects[delivery_of(event.reply)] = event.reply
                receiver.messages.append(delivery_of(event.reply))
        elif status == "100 Idle Heartbeat":
            last = SequencePair(int(content.header("Nats-Last-Consumer")), int(content.header("Nats-Last-Stream")))
            if isinstance(receiver, PullRequest):
                receiver.heartbeats.append(last)
            else:
                receiver.controls.append(Heartbeat(last, bool(content.header("Nats-Consumer-Stalled"))))
        elif isinstance(receiver, PullRequest):
            receiver.status = status
        else:
            receiver.controls.append(request := FlowRequest(event.reply.decode().split(".")[3]))
            self.reply_subjects[request] = event.reply


class _WireHost:
    """The operations that a lone stream and a server have in common."""

    client: Client

    @property
    def now(self) -> int:
        return self.client.link.now()

    def publish(
        self, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> PubAck | ApiError | None:
        return self.client.publish(subject, payload, headers)

    def subscribe(self, subject: str, queue: str = "") -> Subscription:
        subscription = Subscription(subject, queue)
        self.client.tell(self.client.listen(subscription, subject, queue))
        return subscription

    def unsubscribe(self, subscription: Subscription) -> None:
        self.client.tell(wire.unsub(b"%d" % self.client.receivers.index(subscription)))

    def advance(self, duration: int) -> None:
        self.client.link.wait(duration)
        self.client.tell(b"")


class WireServer(_WireHost):
    """The server behind ``link``, after all its streams have been deleted."""

    def __init__(self, link: Link) -> None:
        self.client = Client(link)
        for name in self.stream_names():
            self.delete_stream(name)

    def add_stream(self, config: StreamConfig) -> WireStream | ApiError:
        return self._put_stream("CREATE", config) or WireStream(self.client, config.name)

    def update_stream(self, config: StreamConfig) -> ApiError | None:
        return self._put_stream("UPDATE", config)

    def _put_stream(self, verb: str, config: StreamConfig) -> ApiError | None:
        error = _error(self.client.call(f"STREAM.{verb}.{config.name}", _to_json(config) | {"name": config.name}))
        self.advance(_CONNECTED if config.origins() else 0)
        return error

    def delete_stream(self, name: str) -> ApiError | None:
        return _error(self.client.call(f"STREAM.DELETE.{name}"))

    def stream_names(self, subject: str = "") -> list[str]:
        return self.client.call("STREAM.NAMES", {"subject": subject})["streams"] or []


class WireStream(_WireHost):
    """An existing stream."""

    def __init__(self, client: Client, name: str) -> None:
        self.client, self.name = client, name
        self.link, self._api, self._tell = client.link, client.call, client.tell

    def stored(self) -> list[int]:
        state = self._api(f"STREAM.INFO.{self.name}", {"deleted_details": True})["state"]
        seqs = range(state["first_seq"], state["last_seq"] + 1) if state["messages"] else ()
        return [seq for seq in seqs if seq not in state.get("deleted", ())]

    def stream_state(self) -> StreamState:
        state = self._api(f"STREAM.INFO.{self.name}")["state"]
        return StreamState(*(state.get(field, 0) for field in StreamState._fields))

    def delete_message(self, seq: int) -> ApiError | None:
        return _error(self._api(f"STREAM.MSG.DELETE.{self.name}", {"seq": seq, "no_erase": True}))

    def purge(self, filter: str = "", seq: int = 0, keep: int = 0) -> int | ApiError:  # noqa: A002
        reply = self._api(f"STREAM.PURGE.{self.name}", {"filter": filter, "seq": seq, "keep": keep})
        return _error(reply) or int(reply["purged"])

    def update_stream(self, config: StreamConfig) -> ApiError | None:
        return _error(self._api(f"STREAM.UPDATE.{self.name}", _stream_json(config)))

    def add_consumer(self, name: str, config: ConsumerConfig | None = None) -> ApiError | None:
        fields = _to_json(config or ConsumerConfig())
        fields["durable_name" if fields.pop("durable", True) else "name"] = name
        return _error(self._api(f"CONSUMER.CREATE.{self.name}.{name}", {"stream_name": self.name, "config": fields}))

    def delete_consumer(self, name: str) -> ApiError | None:
        return _error(self._api(f"CONSUMER.DELETE.{self.name}.{name}"))

    def consumer_info(self, name: str) -> ConsumerInfo | ApiError:
        info = self._api(f"CONSUMER.INFO.{self.name}.{name}")
        if error := _error(info):
            return error
        delivered, floor = (
            SequencePair(info[k]["consumer_seq"], info[k]["stream_seq"]) for k in ConsumerInfo._fields[:2]
        )
        return ConsumerInfo(delivered, floor, *(info[field] for field in ConsumerInfo._fields[2:]))

    def pull(self, name: str, batch: int = 1, *, expires: int = 0, no_wait: bool = False) -> PullRequest:
        return self.send(name, PullRequest(batch, expires, no_wait))

    def send(self, name: str, request: PullRequest) -> PullRequest:
        inbox, body = f"pull.{len(self.client.receivers)}", json.dumps({"batch": 1} | _to_json(request)).encode()
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{self.name}.{name}".encode()
        self._tell(self.client.listen(request, inbox) + wire.pub(subject, body, inbox.encode()))
        return request

    def ack(self, delivery: Delivery) -> None:
        self._tell(wire.pub(self.client.reply_subjects[delivery], b"+ACK"))

    def term(self, delivery: Delivery) -> None:
        self._tell(wire.pub(self.client.reply_subjects[delivery], b"+TERM"))

    def nak(self, delivery: Delivery, delay: int = 0) -> None:
        self._tell(wire.pub(self.client.reply_subjects[delivery], b'-NAK {"delay":%d}' % delay if delay else b"-NAK"))

    def in_progress(self, delivery: Delivery) -> None:
        self._tell(wire.pub(self.client.reply_subjects[delivery], b"+WPI"))

    def answer_flow_control(self, request: FlowRequest) -> None:
        self._tell(wire.pub(self.client.reply_subjects[request], b""))

    def get_message(self, request: GetRequest) -> Message | ApiError:
        reply = self._api(f"STREAM.MSG.GET.{self.name}", _to_json(request))
        if error := _error(reply):
            return error
        stored = reply["message"]
        headers = _read_headers(b64decode(stored.get("hdrs", "")))
        return Message(stored["seq"], 0, stored["subject"], b64decode(stored.get("data", "")), headers)

    def get_directly(self, request: GetRequest) -> DirectReply:
        body = json.dumps(_to_json(request)).encode()
        replies = self.client.request(Message(0, 0, f"$JS.API.DIRECT.GET.{self.name}", body))
        contents = [_read_content(each) for each in replies if not _read_status(each)]
        messages = [replace(each, subject=each.header("Nats-Subject")) for each in contents]
        status = _read_status(replies[-1])
        return DirectReply(messages, status, _read_content(replies[-1]).headers if status else ())

    def publish_fast(
        self, step: FastStep, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> list[FastReply]:
        reply = f"reply.{step.batch}.{step.flow}.{step.gaps}.{step.seq}.{get_args(Operation).index(step.operation)}.$FI"
        replies = self.client.request(Message(0, 0, subject, payload, tuple((headers or {}).items())), reply)
        return [_read_fast_reply(json.loads(each.payload)) for each in replies]


class WireJetStream(WireStream):
    """One stream on the server behind ``link``. It replaces the server's other streams."""

    def __init__(self, link: Link, config: StreamConfig | None = None) -> None:
        config = config or StreamConfig()
        super().__init__(WireServer(link).client, config.name)
        if error := _error(self._api(f"STREAM.CREATE.{self.name}", _stream_json(config))):
            raise ValueError(error.description)


def _error(reply: dict[str, Any]) -> ApiError | None:
    return ApiError(reply["error"]["err_code"], reply["error"]["description"]) if "error" in reply else None


def _read_ack(reply: dict[str, Any]) -> PubAck | ApiError:
    total, batch = int(reply["val"]) if "val" in reply else None, (reply.get("batch", ""), reply.get("count", 0))
    return _error(reply) or PubAck(reply["seq"], reply.get("duplicate", False), total, *batch)


def _read_fast_reply(reply: dict[str, Any]) -> FastReply:
    match reply.get("type"), _error(reply):
        case "ack", _:
            return FlowAck(reply["seq"], reply["msgs"])
        case "gap", _:
            return Gap(reply["last_seq"], reply["seq"])
        case "err", ApiError() as error:
            return Rejection(reply["seq"], error)
        case _:
            return _read_ack(reply)


def _read_status(event: MsgReceived) -> str:
    return event.headers.partition(b"\r\n")[0].decode().removeprefix("NATS/1.0").strip()


def _read_headers(block: bytes) -> tuple[tuple[str, str], ...]:
    lines = (line.partition(": ") for line in block.decode().split("\r\n")[1:-2])
    return tuple((name, value) for name, _, value in lines)


def _read_content(event: MsgReceived) -> Message:
    """Return a received message, with the stream sequence that its ack subject or its headers give."""
    content = Message(0, 0, event.subject.decode(), event.payload, _read_headers(event.headers))
    is_delivery = event.reply.startswith(b"$JS.ACK.")
    return replace(
        content, seq=delivery_of(event.reply).stream_seq if is_delivery else int(content.header("Nats-Sequence") or 0)
    )


def _to_json(value: Any) -> Any:  # noqa: ANN401 (any setting)
    """Return only the fields that differ from the default, so that the server's own defaults are tested."""
    if isinstance(value, tuple):
        return [_to_json(each) for each in value]
    if not is_dataclass(value):
        return value
    changed = {name: each for name, each in vars(value).items() if each != getattr(type(value), name, [])}
    return {
        name: format_time(each) if name.endswith(("_time", "_until")) else _to_json(each)
        for name, each in changed.items()
    }


def _stream_json(config: StreamConfig) -> dict[str, Any]:
    return _to_json(replace(config, subjects=config.subjects or SUBJECTS)) | {"name": config.name}
