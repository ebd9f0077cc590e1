"""Counters: subjects whose messages hold a running total, changed by increments of any size (STR-CTR, ADR-49)."""

import re
from typing import Final

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.stream.publish_headers import ABSENT, Conditions
from refjs.core.types.message import StoredMessage

_INTEGER: Final = re.compile(rb"[+-]?[0-9]+")
_VALUE: Final = re.compile(rb'\s*\{\s*"val"\s*:\s*"([+-]?[0-9]+)"\s*\}\s*')
# Long numbers are converted in chunks, because Python limits the number of digits that ``int`` can parse.
_DIGITS_AT_ONCE: Final = 4_000


def check_increment_header(conditions: Conditions, *, is_counter: bool, has_payload: bool) -> ApiError | None:
    """Validate a message that has a ``Nats-Incr`` header, and return an error or None (STR-CTR-002)."""
    if _INTEGER.fullmatch(conditions.increment) is None:
        return table.MESSAGE_INCR_INVALID
    if not is_counter:
        return table.MESSAGE_INCR_DISABLED
    if has_payload:
        return table.MESSAGE_INCR_PAYLOAD
    expects = conditions.expected_last_seq != ABSENT or conditions.expected_last_subject_seq != ABSENT
    others = conditions.expected_stream, conditions.expected_subject, conditions.expected_last_msg_id
    if conditions.rollup or expects or any(others):
        return table.MESSAGE_INCR_INVALID
    return None


def add(last: StoredMessage | None, increment: bytes) -> bytes | None:
    """Return the payload of the counter's next message, or None if ``last`` holds no counter value (STR-CTR-001)."""
    total = 0
    if last is not None:
        value = value_from_message(last)
        if value is None:
            return None
        total = parse_integer(value)
    return b'{"val":"%b"}' % format_integer(total + parse_integer(increment))


def value_from_message(message: StoredMessage) -> bytes | None:
    """Return the counter value in ``message`` as decimal text, or None if the message holds no counter value."""
    return value_from_payload(message.payload())


def value_from_payload(payload: bytes) -> bytes | None:
    """Return the counter value in ``payload`` as decimal text, or None if the payload holds no counter value."""
    found = _VALUE.fullmatch(payload)
    return None if found is None else found[1]


def is_integer(text: str) -> bool:
    """Return whether ``text`` is an integer that ``parse_integer`` can parse."""
    return text.isascii() and _INTEGER.fullmatch(text.encode()) is not None


def parse_integer(text: bytes) -> int:
    """Parse an integer that has an optional sign and any number of digits."""
    digits = text.lstrip(b"+-")
    total = 0
    for start in range(0, len(digits), _DIGITS_AT_ONCE):
        part = digits[start : start + _DIGITS_AT_ONCE]
        total = total * 10 ** len(part) + int(part)
    return -total if text.startswith(b"-") else total


def format_integer(value: int) -> bytes:
    """Format ``value`` as a decimal integer, with no limit on the number of digits."""
    rest, parts = abs(value), list[bytes]()
    base = 10**_DIGITS_AT_ONCE
    while rest >= base:
        rest, low = divmod(rest, base)
        parts.append(b"%0*d" % (_DIGITS_AT_ONCE, low))
    parts.append(b"%d" % rest)
    return (b"-" if value < 0 else b"") + b"".join(reversed(parts))
