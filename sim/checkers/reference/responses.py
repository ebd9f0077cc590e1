"""Compares the responses to reads with what the model holds at the moment at which the server makes them."""

from base64 import b64decode
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from refjs.core.types.message import Message as WireMessage
from refjs.core.types.time_text import parse_time
from refjs.reference import reading
from refjs.reference.message import Message
from sim.checkers.reference.conversion import convert_message
from sim.checkers.reference.model import (
    CONSUMER_INFO,
    GET,
    NUM_PENDING,
    STREAM_INFO,
    Compared,
    ModelConsumer,
    ModelStream,
)
from sim.checkers.reference.requests import convert_fields, read_fields


def compare_stream_info(stream: ModelStream, response: dict[str, Any]) -> Iterator[Compared]:
    """Yield the counters and the times in a stream's state."""
    state, messages = response["state"], stream.messages
    expected = stream.state()._asdict() | {"num_subjects": len({each.subject for each in messages})}
    for name, value in expected.items():
        yield f"{STREAM_INFO} field {name}", state.get(name, 0), value
    for name, message in (("first_ts", stream.find(stream.first_seq)), ("last_ts", stream.find(stream.last_seq))):
        if message is not None:
            yield f"{STREAM_INFO} field {name}", parse_time(state[name]), message.timestamp


def compare_consumer_info(consumer: ModelConsumer, response: dict[str, Any]) -> Iterator[Compared]:
    """Yield a consumer's positions and counters. The model does not know the waiting pull requests."""
    info, name = consumer.info(0), consumer.name
    yield f"{NUM_PENDING} in the info of {name}", response["num_pending"], info.num_pending
    for field, position in (("delivered", info.delivered), ("ack_floor", info.ack_floor)):
        shown = response[field]["consumer_seq"], response[field]["stream_seq"]
        yield f"{CONSUMER_INFO} field {field} of {name}", shown, tuple(position)
    for field, count in (("num_ack_pending", info.num_ack_pending), ("num_redelivered", info.num_redelivered)):
        yield f"{CONSUMER_INFO} field {field} of {name}", response[field], count


def compare_message_get(stream: ModelStream, body: bytes, response: dict[str, Any]) -> Iterator[Compared]:
    """Yield the message that ``STREAM.MSG.GET`` has returned."""
    found, shown = reading.get_message(stream, read_get_request(body)), response["message"]
    content = b64decode(shown.get("hdrs", "")) + b64decode(shown.get("data", ""))
    expected = (found.seq, found.header_block() + found.payload) if isinstance(found, Message) else found
    yield f"{GET} of {body.decode()}", (shown["seq"], content), expected


def compare_direct_get(stream: ModelStream, body: bytes, subject: str, response: WireMessage) -> Iterator[Compared]:
    """Yield the first response to a direct get. ``subject`` is the end of the request's subject, if it has one."""
    request = read_get_request(body)
    if subject and body:  # STR-DIR-003
        return
    reply = reading.get_directly(stream, replace(request, last_by_subj=subject or request.last_by_subj))
    name, status = f"{GET} of {subject or body.decode()}", response.headers().partition(b"\r\n")[0][9:].decode()
    if status or not reply.messages:
        yield name, status or "a message", "a message" if reply.messages else reply.status
    else:
        shown, expected = convert_message(0, 0, response), reply.messages[0]
        yield name, (shown.header("Nats-Sequence"), shown.payload), (expected.header("Nats-Sequence"), expected.payload)


def read_get_request(body: bytes) -> reading.GetRequest:
    """Return the request for stored messages in ``body``."""
    return convert_fields(read_fields(body), reading.GetRequest)
