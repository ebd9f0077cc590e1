"""Servers with a known bug: refjs behind a filter that breaks one rule.

A mutant inspects the incoming operations and the outgoing frames, and changes one kind of them. Each mutant lists
exactly the vectors that must detect it.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final, final

from refjs.conform.connections.inprocess import BrokerLink, Steps, new_broker
from refjs.conform.connections.link import Link
from refjs.core.broker.broker import Broker
from refjs.core.engine.events import Effect, Event, Received, Send
from refjs.core.types.units import Nanos
from refjs.core.wire import encode
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.core.wire.operations import Connect, Operation, Publish, Subscribe

_DELIVERY: Final = re.compile(rb"(\$JS\.ACK\.[^.]+\.[^.]+\.)(\d+)(\.\d+\.\d+\.\d+\.)(\d+)")

Inward = Callable[[Operation], Operation | None]
Outward = Callable[[MsgReceived], MsgReceived | None]


def same_operation(operation: Operation) -> Operation | None:
    """Pass an incoming operation through unchanged."""
    return operation


def same_message(message: MsgReceived) -> MsgReceived | None:
    """Pass an outgoing message through unchanged."""
    return message


@final
@dataclass(frozen=True)
class Mutant:
    """A bug, given by its name, its traffic filters and the IDs of the vectors that must fail because of it."""

    name: str
    failing: tuple[str, ...]
    inward: Inward = same_operation
    outward: Outward = same_message

    def link(self) -> Link:
        """Return a link to a faulty server."""
        return BrokerLink(Faulty(new_broker(), self))


@final
class Faulty(Steps):
    """A broker whose traffic passes through the filters of a mutant."""

    def __init__(self, broker: Broker, fault: Mutant) -> None:
        self._broker = broker
        self._fault = fault

    @property
    def max_payload(self) -> int:
        return self._broker.max_payload

    def next_deadline(self) -> Nanos | None:
        return self._broker.next_deadline()

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        if isinstance(event, Received):
            entering = [self._fault.inward(operation) for operation in event.operations]
            event = Received(event.conn, [operation for operation in entering if operation is not None])
        return [self._leave(effect) for effect in self._broker.step(event, now)]

    def _leave(self, effect: Effect) -> Effect:
        if not isinstance(effect, Send):
            return effect
        return Send(effect.conn, b"".join(self._frames(effect.data)))

    def _frames(self, data: bytes) -> Iterator[bytes]:
        """Yield the outgoing frames. Messages may be changed or dropped, and all other frames are unchanged."""
        rest = data
        while rest:
            line = rest.partition(b"\r\n")[0]
            size = len(line) + 2
            if line.startswith((b"MSG ", b"HMSG ")):
                size += int(line.rpartition(b" ")[2]) + 2
                yield self._message(rest[:size])
            else:
                yield rest[:size]
            rest = rest[size:]

    def _message(self, frame: bytes) -> bytes:
        [message] = ClientParser().feed(frame)
        assert isinstance(message, MsgReceived)
        changed = self._fault.outward(message)
        if changed is None:
            return b""
        return encode.message(changed.subject, changed.sid, changed.reply, changed.header_size, changed.body)


def rewritten(needle: bytes, by: bytes) -> Inward:
    """Return an inward filter that replaces ``needle`` with ``by`` in published messages."""

    def inward(operation: Operation) -> Operation | None:
        if not isinstance(operation, Publish) or needle not in operation.body:
            return operation
        changed = operation.body.replace(needle, by)
        grown = len(changed) - len(operation.body) if operation.body.index(needle) < operation.header_size else 0
        return Publish(operation.subject, operation.reply, operation.header_size + grown, changed)

    return inward


def misspoken(needle: bytes, by: bytes) -> Outward:
    """Return an outward filter that replaces ``needle`` with ``by`` in messages without headers."""

    def outward(message: MsgReceived) -> MsgReceived | None:
        body = message.body if message.header_size else message.body.replace(needle, by)
        return MsgReceived(message.subject, message.sid, message.reply, message.header_size, body)

    return outward


def no_redelivery(message: MsgReceived) -> MsgReceived | None:
    """Drop redelivered messages."""
    delivery = _DELIVERY.fullmatch(message.reply)
    return None if delivery is not None and int(delivery[2]) > 1 else message


def one_pending_more(message: MsgReceived) -> MsgReceived | None:
    """Report one pending message too many in the ack subject."""
    delivery = _DELIVERY.fullmatch(message.reply)
    if delivery is None:
        return message
    reply = b"%b%b%b%d" % (delivery[1], delivery[2], delivery[3], int(delivery[4]) + 1)
    return MsgReceived(message.subject, message.sid, reply, message.header_size, message.body)


def no_queue_groups(operation: Operation) -> Operation | None:
    """Treat every queue subscription as a plain subscription."""
    if isinstance(operation, Subscribe):
        return Subscribe(operation.subject, b"", operation.sid)
    return operation


def always_echo(operation: Operation) -> Operation | None:
    """Ignore a client's request to turn echo off."""
    if isinstance(operation, Connect):
        return Connect(operation.options.replace(b'"echo":false', b'"echo":true'))
    return operation


def no_status_503(message: MsgReceived) -> MsgReceived | None:
    """Drop the 503 status, so that a request without responders gets no reply."""
    return None if message.headers.startswith(b"NATS/1.0 503") else message


def only_first_token(operation: Operation) -> Operation | None:
    """Make ``>`` match only one token."""
    if isinstance(operation, Subscribe) and operation.subject.endswith(b".>"):
        return Subscribe(operation.subject[:-1] + b"*", operation.queue, operation.sid)
    return operation
