"""Describes the results of ``refjs.reference``, and the messages of a server, as fields that can be compared.

A message becomes the fields of its JSON payload, together with ``$status``, ``$headers`` and ``$payload``.
"""

import json
import re
from base64 import b64encode
from collections.abc import Iterable, Mapping
from dataclasses import asdict
from typing import Any, Final

from refjs.core.wire.client import MsgReceived
from refjs.reference import ApiError, ConsumerConfig, JetStream, PubAck, StreamConfig
from refjs.reference import consumer_validation as consumer_rules
from refjs.reference import stream_validation as stream_rules
from refjs.reference.fast_batch import FastReply, FlowAck, Gap, Rejection
from refjs.reference.message import Message
from refjs.reference.reading import DirectReply
from refjs.reference.time_text import format_time
from refjs.support.frames import decode_utf8_lossless, parse_headers, parse_status

Fields = Mapping[str, Any]

_CHOSEN_BY_SERVER: Final = re.compile(r"(?<=^Nats-Pin-Id: ).+|^(Nats-Stream-Source: (?:[^ ]+ ){5})\w{8}$")
_NOT_ECHOED: Final = ("priority_timeout", "durable", "opt_start_time", "pause_until", "persist_mode")
"""The settings that a response has in another form than the reference."""


def respond(result: object, fields: Fields) -> Fields:
    """Return an error if ``result`` is one, and otherwise a response with ``fields``."""
    return {"error": asdict(result)} if isinstance(result, ApiError) else {"error": None, **fields}


def describe_config(config: StreamConfig | ConsumerConfig) -> Fields:
    """Return the simple settings, with the defaults that a server fills in."""
    is_stream = isinstance(config, StreamConfig)
    filled = stream_rules.fill_defaults(config) if is_stream else consumer_rules.fill_defaults(config)
    simple = {name: value for name, value in vars(filled).items() if isinstance(value, int | str)}
    return {name: value for name, value in simple.items() if name not in _NOT_ECHOED and value != "none"}


def describe_stream(js: JetStream) -> Fields:
    """Return the fields of a STREAM.INFO response."""
    subjects = {message.subject for message in js.stream.messages}
    consumers = len(js.queues) + sum(reader.config.durable for reader in js.readers)
    counts = {"num_subjects": len(subjects), "consumer_count": consumers}
    return {"state": js.stream_state()._asdict() | counts, "config": describe_config(js.stream.config)}


def describe_consumer(js: JetStream, name: str) -> Fields:
    """Return the fields of a CONSUMER.INFO response."""
    info = js.consumer_info(name)
    if isinstance(info, ApiError):
        return respond(info, {})
    queue = js.queues[name]
    fields = {
        "delivered": info.delivered._asdict(),
        "ack_floor": info.ack_floor._asdict(),
        "paused": queue.paused_until > js.now,
        "push_bound": bool(queue.consumer.config.deliver_subject) and queue.has_client(),
        "config": describe_config(queue.consumer.config),
    }
    return respond(info, info._asdict() | fields)


def describe_ack(stream: str, reply: FastReply) -> Fields:
    """Return the fields of a reply to a publish."""
    match reply:
        case PubAck():
            total = None if reply.val is None else str(reply.val)
            return respond(reply, asdict(reply) | {"stream": stream, "val": total})
        case FlowAck() | Gap():
            return {"type": "ack" if isinstance(reply, FlowAck) else "gap", **reply._asdict()}
        case Rejection():
            return {"type": "err", "seq": reply.seq, "error": asdict(reply.error)}
        case ApiError():
            return respond(reply, {})


def describe_stored(result: Message | ApiError) -> Fields:
    """Return the fields of a STREAM.MSG.GET response."""
    if isinstance(result, ApiError):
        return respond(result, {})
    fields = {"seq": result.seq, "subject": result.subject, "data": b64encode(result.payload).decode()}
    # The header that names a source has a random part, so the deliveries and direct gets check it instead.
    if not result.header("Nats-Stream-Source"):
        fields["hdrs"] = b64encode(result.header_block()).decode()
    return respond(result, {"message": fields | {"time": format_time(result.timestamp)}})


def describe_direct(reply: DirectReply) -> list[Fields]:
    """Return the fields of each message that answers a direct get."""
    status = [describe_status(reply.status, reply.status_headers)] if reply.status else []
    return [*map(describe_content, reply.messages), *status]


def describe_status(status: str, headers: Iterable[tuple[str, object]] | None = None) -> Fields:
    """Return the fields of a status message. Its headers are compared only if they are given."""
    lines = {} if headers is None else {"$headers": _list_headers(f"{name}: {value}" for name, value in headers)}
    return {"$status": status, **lines}


def describe_content(message: Message) -> Fields:
    """Return the fields of a message that a client receives."""
    return {**describe_status("", message.headers), "$payload": message.payload}


def describe_received(received: MsgReceived) -> Fields:
    """Return the fields of a server's message."""
    is_json = received.payload.startswith(b'{"') and not received.headers
    headers = parse_headers(received.headers)
    position = {f"$last_{name.lower()}": headers.get(f"Nats-Last-{name}") for name in ("Consumer", "Stream")}
    return {
        **{name: int(values[0]) for name, values in position.items() if values},
        "$stalled": "Nats-Consumer-Stalled" in headers,
        **(json.loads(received.payload) if is_json else {}),
        "$status": "{} {}".format(*parse_status(received.headers) or ("", "")).strip(),
        "$headers": _list_headers(decode_utf8_lossless(received.headers).split("\r\n")[1:-2]),
        "$payload": received.payload,
    }


def _list_headers(lines: Iterable[str]) -> list[str]:
    return [_CHOSEN_BY_SERVER.sub(r"\1?", line) for line in lines]
