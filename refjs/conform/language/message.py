"""Matches a received message against a vector's message pattern, field by field."""

import base64
import json
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from refjs.conform.language.limits import is_nested_too_deeply
from refjs.conform.language.matching import (
    ABSENT,
    Difference,
    Json,
    Scope,
    find_mismatch,
    format_for_report,
    substitute_variables,
)
from refjs.conform.language.vector import Message
from refjs.core.wire.client import MsgReceived
from refjs.support.frames import decode_utf8_lossless, parse_headers, parse_status


class Received(NamedTuple):
    """A received message and the name of the subscription that received it."""

    message: MsgReceived
    sub: str


def first_pattern_mismatch(pattern: Message, received: Received, scope: Scope, location: str = "") -> Difference | None:
    """Return the first difference between a message and its pattern, and save captured values in ``scope``."""
    for name in FACETS:
        wanted: Json = getattr(pattern, name)
        if wanted is not ABSENT:
            filled = substitute_variables(wanted, scope)
            difference = find_mismatch(filled, extract_message_part(received, name, filled), scope, f"{location}{name}")
            if difference is not None:
                return difference
    return None


def extract_message_part(received: Received, name: str, pattern: Json) -> Json:
    """Return the part of a message that the pattern field ``name`` checks, in the form that ``pattern`` expects."""
    return _read_headers(received, pattern) if name == "headers" else FACETS[name](received)


def summarize_message(message: MsgReceived) -> str:
    """Return a one-line summary of a message."""
    block = f" {format_for_report(decode_utf8_lossless(message.headers))}" if message.headers else ""
    return f"{decode_utf8_lossless(message.subject)}{block} {format_for_report(decode_utf8_lossless(message.payload))}"


def _status_code(received: Received) -> Json:
    status = parse_status(received.message.headers)
    return None if status is None else status[0]


def _status_description(received: Received) -> Json:
    status = parse_status(received.message.headers)
    return ABSENT if status is None else status[1]


def _read_headers(received: Received, pattern: Json) -> Json:
    """Return a message's headers, or None if the message has no header block.

    If ``pattern`` expects a list for a header, the result holds all values of that header. For any other header, the
    result holds only the first value.
    """
    if not received.message.headers:
        return None
    wanted = pattern if isinstance(pattern, dict) else {}
    headers = parse_headers(received.message.headers)
    return {name: values if isinstance(wanted.get(name), list) else values[0] for name, values in headers.items()}


def _payload_as_json_or_text(received: Received) -> Json:
    try:
        value = json.loads(received.message.payload)
    except ValueError, RecursionError:
        return decode_utf8_lossless(received.message.payload)
    return decode_utf8_lossless(received.message.payload) if is_nested_too_deeply(value) else value


FACETS: Final[Mapping[str, Callable[[Received], Json]]] = {
    "sub": lambda received: received.sub,
    "status": _status_code,
    "description": _status_description,
    "subject": lambda received: decode_utf8_lossless(received.message.subject),
    "reply": lambda received: decode_utf8_lossless(received.message.reply) or None,
    "headers": lambda received: _read_headers(received, {}),
    "header_block": lambda received: decode_utf8_lossless(received.message.headers),
    "size": lambda received: len(received.message.payload),
    "text": lambda received: decode_utf8_lossless(received.message.payload),
    "base64": lambda received: base64.b64encode(received.message.payload).decode(),
    "json": _payload_as_json_or_text,
}
