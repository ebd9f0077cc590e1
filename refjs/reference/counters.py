"""Counter streams, in which each subject is a counter and each stored message holds the counter's new total."""

import json
import re
from dataclasses import replace
from typing import Final

from refjs.reference.config import StreamConfig
from refjs.reference.errors import ApiError, first_error
from refjs.reference.message import Message

_INTEGER: Final = r"[+-]?[0-9]+"
_CONFLICTING: Final = (
    *("Nats-Rollup", "Nats-Expected-Stream", "Nats-Expected-Last-Msg-Id", "Nats-Expected-Last-Sequence"),
    *("Nats-Expected-Last-Subject-Sequence", "Nats-Expected-Last-Subject-Sequence-Subject"),
)
_SOURCES: Final = "Nats-Counter-Sources"


def check_increment(config: StreamConfig, message: Message) -> ApiError | None:
    """Check the ``Nats-Incr`` header, if the message has one (STR-CTR-002)."""
    if not (increment := message.header("Nats-Incr")):
        return None
    return first_error(
        (not re.fullmatch(_INTEGER, increment), 10171, "message counter increment is invalid"),
        (not config.allow_msg_counter, 10168, "message counters is disabled"),
        (message.payload, 10170, "message counter has payload"),
        (any(map(message.header, _CONFLICTING)), 10171, "message counter increment is invalid"),
    )


def check_missing(config: StreamConfig, message: Message) -> ApiError | None:
    """Reject an ordinary message on a counter stream."""
    is_missing = config.allow_msg_counter and not message.header("Nats-Incr")
    return first_error((is_missing, 10169, "message counter increment is missing"))


def check_total(config: StreamConfig, last: Message | None) -> ApiError | None:
    """Reject an increment if the newest message on its subject is a delete marker, which has no total."""
    return first_error((config.allow_msg_counter and last and not last.payload, 10172, "message counter is broken"))


def read_total(message: Message | None) -> int:
    """Return the total in a stored message. A subject without messages has the total 0."""
    return int(json.loads(message.payload)["val"]) if message else 0


def add_increment(message: Message, last: Message | None) -> Message:
    """Return an increment as it is stored. ``last`` is the newest message on its subject (STR-CTR-001)."""
    total = read_total(last) + int(message.header("Nats-Incr"))
    if last and last.header(_SOURCES):
        message = message.with_header_set(_SOURCES, last.header(_SOURCES))
    return replace(message, payload=b'{"val":"%d"}' % total)


def add_sourced(message: Message, last: Message | None, origin: str, origin_subject: str) -> Message:
    """Return a message from another counter stream as it is stored (STR-CTR-004).

    The stream remembers each origin's last total and adds the difference, so a missed message does no harm.
    """
    totals = _parse_source_totals_header(last)
    increment = read_total(message) - int(totals.setdefault(origin, {}).get(origin_subject, "0"))
    totals[origin][origin_subject] = str(read_total(message))
    message = message.with_header_set("Nats-Incr", str(increment))
    text = json.dumps(totals, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    escaped = re.sub("[<>&]", lambda found: f"\\u{ord(found[0]):04x}", text)  # STR-API-023
    message = message.with_header_set(_SOURCES, escaped)
    return replace(message, payload=b'{"val":"%d"}' % (read_total(last) + increment))


def _parse_source_totals_header(message: Message | None) -> dict[str, dict[str, str]]:
    """Return the origins' totals. A client can put any text into the header, and other text counts as no totals."""
    text = message.header(_SOURCES) if message else ""
    name = r'"([^"\\]|\\u00[0-9a-f]{2})*"'
    totals = rf'\{{{name}:"{_INTEGER}"(,{name}:"{_INTEGER}")*\}}'
    return json.loads(text) if re.fullmatch(rf"\{{{name}:{totals}(,{name}:{totals})*\}}", text) else {}
