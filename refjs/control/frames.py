"""Splits the traffic of a client connection into frames, and finds the kinds by which fault rules select them."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, final

from refjs.control.traffic import Traffic, classify_inbound, classify_outbound
from refjs.core.types.message import Message
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived, ServerEvent
from refjs.core.wire.operations import Connect, Operation, Subscribe

_NO_MESSAGE: Final = Traffic("", b"")


@final
@dataclass
class Frame:
    """One protocol operation. ``kinds`` has keys of ``actions.FRAME_KINDS``, and the first is its usual name."""

    operation: Operation | ServerEvent | None
    """None if a client has sent something that the parser does not understand."""
    data: bytes
    """The bytes on the wire. They are empty for the client of a test server, whose socket parses them itself."""
    is_from_client: bool
    kinds: list[str]
    message: Message | None = None
    seen: Traffic = _NO_MESSAGE


def classify_client_frame(operation: Operation | None, data: bytes = b"") -> Frame:
    """Return the frame of a client's operation."""
    if not isinstance(operation, Message):
        kinds = (
            ["connect"] if isinstance(operation, Connect) else ["subscribe"] if isinstance(operation, Subscribe) else []
        )
        return Frame(operation, data, is_from_client=True, kinds=kinds)
    subject, seen = operation.subject, classify_inbound(operation.subject)
    kinds = [seen.kind]
    if subject.startswith(b"$JS.FC."):
        kinds.append("flow_reply")
    elif operation.reply and seen.kind == "publish":
        kinds += ["request", "publish_request"]
    elif operation.reply and seen.kind == "api":
        kinds += ["request"] if b".DIRECT.GET." in subject else ["request", "management"]
        kinds += ["consumer_create"] if b".CONSUMER.CREATE." in subject else []
    return Frame(operation, data, is_from_client=True, kinds=kinds, message=operation, seen=seen)


def classify_server_frame(data: bytes) -> Frame:
    """Return the frame of a server's operation. Only its connection knows whether it is the first INFO."""
    [event] = ClientParser().feed(data)
    if not isinstance(event, MsgReceived):
        return Frame(event, data, is_from_client=False, kinds=["incoming"])
    status, seen = headers.status_text(event.headers), classify_outbound(event.subject, event.reply)
    if seen.consumer:
        kinds = ["delivery", "last_delivery"] if event.reply.endswith(b".0") else ["delivery"]
    elif status.startswith(b"100"):
        kinds = ["flow_request"] if event.reply else []
    elif status.startswith((b"404 No", b"408", b"409")):
        kinds = ["status"]
    else:
        kinds = [seen.kind, "consumer_created"] if b"consumer_create_response" in event.body[:80] else [seen.kind]
    message = Message(event.subject, event.reply, event.header_size, event.body)
    return Frame(event, data, is_from_client=False, kinds=[*kinds, "message", "incoming"], message=message, seen=seen)


def _measure_payload(line: bytes) -> int:
    """Return the number of bytes that follow a control line."""
    words = line.split() or [b""]
    has_size = words[0].upper() in (b"PUB", b"HPUB", b"MSG", b"HMSG") and words[-1].isdigit()
    return int(words[-1][:10]) + 2 if has_size else 0


def split_frames(data: bytes) -> Iterator[bytes]:
    """Yield the operations in ``data``, which must all be complete."""
    start = 0
    while start < len(data):
        end = data.index(b"\n", start) + 1
        end += _measure_payload(data[start:end])
        yield data[start:end]
        start = end


async def read_frame(reader: asyncio.StreamReader, payload_max: int) -> bytes:
    """Return one operation with its payload. A line that announces too much is returned alone, to be refused."""
    line = await reader.readuntil(b"\n")
    size = _measure_payload(line)
    return line + await reader.readexactly(size) if size - 2 <= payload_max else line
