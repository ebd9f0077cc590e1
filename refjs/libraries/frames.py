"""Reads and classifies protocol frames, and builds the replies that the proxy injects."""

from __future__ import annotations

import asyncio
import json
import re
from typing import Final

from refjs.control.rules import api_error_by_code
from refjs.control.traffic import classify_inbound, classify_outbound
from refjs.core.api_json.delivery_requests import decode_pull_request
from refjs.core.types.message import Message
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from refjs.libraries.scenarios import Effect, FrameKind

_PAYLOAD_MAX: Final = 1 << 20


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    """Return one protocol operation with its payload. A malformed line is returned alone, for the parser to refuse."""
    line = await reader.readuntil(b"\n")
    words = line.split() or [b""]
    has_size = words[0].upper() in (b"PUB", b"HPUB", b"MSG", b"HMSG") and words[-1].isdigit()
    if has_size and int(words[-1][:9]) <= _PAYLOAD_MAX:
        return line + await reader.readexactly(int(words[-1][:9]) + 2)
    return line


def classify_client_message(message: Message) -> set[FrameKind]:
    """Return the kinds of a message from the client."""
    subject, kind = message.subject, classify_inbound(message.subject).kind
    if subject.startswith(b"$JS.FC."):
        return {"flow_reply"}
    if kind == "ack":
        return {"ack"}
    if not message.reply:
        return set()
    if kind != "api":
        return {"pull"} if kind == "pull" else {"request", "publish"}
    if b".DIRECT.GET." in subject:
        return {"request"}
    return {"request", "api", "create"} if b".CONSUMER.CREATE." in subject else {"request", "api"}


def classify_server_message(message: MsgReceived, last_seq: int) -> set[FrameKind]:
    """Return the kinds of a message from the server. ``last_seq`` is the last sequence that the suite is storing."""
    status, seen = headers.status_text(message.headers), classify_outbound(message.subject, message.reply)
    if seen.consumer:
        is_last = seen.seq >= last_seq and message.reply.endswith(b".0")
        return {"delivery", "last_delivery"} if is_last else {"delivery"}
    if status.startswith(b"100"):
        return {"flow_request"} if message.reply else set()
    if status.startswith((b"404 No", b"408", b"409")):
        return {"status"}
    if message.reply:
        return {"delivery"}
    return {"reply", "created"} if b"consumer_create_response" in message.payload[:80] else {"reply"}


def read_requested_seconds(request: Message, field: str) -> float:
    """Return a duration in a pull request or a consumer's configuration, or 0."""
    found = re.search(rb'"%b": ?(\d{1,18})' % field.encode(), request.payload())
    return int(found[1]) / SECOND if found else 0


def read_delivered_value(payload: bytes) -> str:
    """Return the text by which a driver reports a delivery. For an object's metadata, it is the name."""
    name = re.match(rb'\{"name": ?"(\w+)"', payload)
    return (name[1] if name else payload[:16]).decode(errors="replace").strip()


def build_error_response(effect: Effect, request: Message, stream: str) -> tuple[int, bytes] | None:
    """Return the header size and the body with which nats-server would refuse a request, or None if it is silent."""
    if "MaxWaiting" in effect.text and decode_pull_request(request.payload()).idle_heartbeat:
        return None
    pairs: list[tuple[bytes, bytes]] = []
    if effect.text == "503":
        pairs = [(b"Nats-Subject", request.subject)]
    elif effect.text.startswith(("408", "409 Server Shutdown")):
        pull = decode_pull_request(request.payload())
        pairs = [(b"Nats-Pending-Messages", b"%d" % pull.batch), (b"Nats-Pending-Bytes", b"%d" % pull.max_bytes)]
    block = headers.build(effect.text.encode(), pairs) if effect.text else b""
    if not effect.code:
        return len(block), block
    error = {"error": json.loads(api_error_by_code(effect.code).to_json())}
    if request.subject.startswith(b"$JS.API."):
        words = request.subject.decode(errors="replace").lower().split(".")
        name = "_".join(words[2 : 5 if words[3:4] == ["msg"] else 4]) if words[3:] else "account_info"
        response = {"type": f"io.nats.jetstream.api.v1.{name}_response"} | error
    else:
        response = error | {"stream": stream, "seq": 0}
    return len(block), block + json.dumps(response, separators=(",", ":")).encode()
