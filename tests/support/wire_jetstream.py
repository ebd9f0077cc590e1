"""The interface of ``refjs.reference.JetStream``, implemented by sending JetStream API requests to a server.

The same script can then run on the reference, on the core in virtual time, and on nats-server in real time.
"""

from __future__ import annotations

import json
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any, Final

from refjs.reference import (
    SECOND,
    ApiError,
    ConsumerConfig,
    ConsumerInfo,
    Delivery,
    PubAck,
    PullRequest,
    SequencePair,
    StreamConfig,
    StreamState,
)
from refjs.reference.message import Message
from refjs.testing.virtual import VirtualServer
from refjs.types.time_text import format_time
from refjs.wire import client as wire
from refjs.wire.client import ClientParser, MsgReceived, PongReceived, ServerEvent

SUBJECTS: Final = ["a", "a.>", "b", "b.>", "c", "c.>"]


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
        self.server = VirtualServer()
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


class WireJetStream:
    """One stream on the server behind ``link``. It replaces the stream of the same name, if there is one."""

    def __init__(self, link: Link, config: StreamConfig | None = None) -> None:
        config = config or StreamConfig()
        self.link, self.name = link, config.name
        self._parser = ClientParser()
        self._pulls: list[PullRequest] = []
        self._replies: list[bytes] = []
        self._ack_subjects: dict[Delivery, bytes] = {}
        link.send(wire.connect(b'{"verbose":false,"headers":true,"no_responders":true}') + wire.sub(b"reply", b"reply"))
        self._api(f"STREAM.DELETE.{self.name}")
        if error := _error(self._api(f"STREAM.CREATE.{self.name}", _stream_json(config))):
            raise ValueError(error.description)

    @property
    def now(self) -> int:
        return self.link.now()

    def publish(
        self, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> PubAck | ApiError:
        block = Message(0, 0, subject, payload, tuple((headers or {}).items())).header_block()
        to = subject.encode()
        reply = self._request(wire.hpub(to, block, payload, b"reply") if block else wire.pub(to, payload, b"reply"))
        return _error(reply) or PubAck(reply["seq"], reply.get("duplicate", False))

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
        fields = _changed_fields(config or ConsumerConfig(), ConsumerConfig()) | {"durable_name": name}
        if "opt_start_time" in fields:
            fields["opt_start_time"] = format_time(fields["opt_start_time"])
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
        sid = b"%d" % len(self._pulls)
        self._pulls.append(PullRequest(batch, expires, no_wait))
        body = json.dumps({"batch": batch, "expires": expires, "no_wait": no_wait}).encode()
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{self.name}.{name}".encode()
        self._tell(wire.sub(b"pull." + sid, sid) + wire.pub(subject, body, b"pull." + sid))
        return self._pulls[-1]

    def ack(self, delivery: Delivery) -> None:
        self._tell(wire.pub(self._ack_subjects[delivery], b"+ACK"))

    def term(self, delivery: Delivery) -> None:
        self._tell(wire.pub(self._ack_subjects[delivery], b"+TERM"))

    def nak(self, delivery: Delivery, delay: int = 0) -> None:
        self._tell(wire.pub(self._ack_subjects[delivery], b'-NAK {"delay":%d}' % delay if delay else b"-NAK"))

    def in_progress(self, delivery: Delivery) -> None:
        self._tell(wire.pub(self._ack_subjects[delivery], b"+WPI"))

    def advance(self, duration: int) -> None:
        self.link.wait(duration)
        self._tell(b"")

    def _api(self, endpoint: str, body: object = None) -> dict[str, Any]:
        payload = b"" if body is None else json.dumps(body).encode()
        return self._request(
            wire.pub(f"$JS.API.{endpoint}".encode(), payload, b"reply"), settle=".INFO." not in endpoint
        )

    def _request(self, data: bytes, *, settle: bool = True) -> dict[str, Any]:
        self.link.send(data)
        while not self._replies:
            self._read()
        if settle:
            self._tell(b"")
        return dict(json.loads(self._replies.pop()))

    def _tell(self, data: bytes) -> None:
        """Send ``data``, and collect everything that the server sends as a result."""
        self.link.send(data)
        self.link.settle()
        self.link.send(b"PING\r\n")
        while not any(isinstance(event, PongReceived) for event in self._read()):
            pass

    def _read(self) -> list[ServerEvent]:
        events = list(self._parser.feed(self.link.receive()))
        for event in events:
            if not isinstance(event, MsgReceived):
                continue
            if event.sid == b"reply":
                self._replies.append(event.body)
            elif event.reply:
                self._ack_subjects[delivery_of(event.reply)] = event.reply
                self._pulls[int(event.sid)].messages.append(delivery_of(event.reply))
            else:
                self._pulls[int(event.sid)].status = event.body.partition(b"\r\n")[0].decode().removeprefix("NATS/1.0 ")
        return events


def _error(reply: dict[str, Any]) -> ApiError | None:
    return ApiError(reply["error"]["err_code"], reply["error"]["description"]) if "error" in reply else None


def _changed_fields(config: StreamConfig | ConsumerConfig, default: StreamConfig | ConsumerConfig) -> dict[str, Any]:
    """Return only the fields that differ from the default, so that the server's own defaults are tested."""
    return {name: value for name, value in asdict(config).items() if value != getattr(default, name)}


def _stream_json(config: StreamConfig) -> dict[str, Any]:
    return _changed_fields(config, StreamConfig()) | {"name": config.name, "subjects": SUBJECTS}
