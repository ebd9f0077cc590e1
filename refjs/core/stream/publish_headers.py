"""The ``Nats-*`` headers with which a publisher attaches conditions to a message (STR-DUP, STR-EXP, STR-ROL).

Publish conditions are parsed from the message's headers, so a log entry does not store the conditions separately.
"""

from typing import Final, final

from refjs.core.stream.expiry import NO_TTL, parse_ttl
from refjs.core.types.digits import U64_MAX, parse_u64
from refjs.core.types.units import Nanos, Seq, Subject
from refjs.core.wire.headers import CRLF

ABSENT: Final = -1
IMPOSSIBLE: Final = U64_MAX
"""The placeholder for an expected-sequence header that is not a number.

The placeholder never matches a real sequence, so the publish is rejected (STR-EXP-002).
"""
_ID_FIRST: Final = b"NATS/1.0\r\nNats-Msg-Id:"
_BLOCK_END: Final = b"\r\n\r\n"
_NO_LINE_FEEDS: Final = bytes.maketrans(b"\n", b" ")
REWRITING_HEADERS: Final = (b"Nats-Incr", b"Nats-Schedule", b"Nats-TTL")
"""The headers that can cause a stream to change a message before storing it."""


@final
class Conditions:
    """The conditions that the ``Nats-*`` headers attach to one published message.

    If a header is missing or has no value, the corresponding attribute is ``ABSENT`` or an empty string.
    """

    __slots__ = (
        "expected_last_msg_id",
        "expected_last_seq",
        "expected_last_subject_seq",
        "expected_stream",
        "expected_subject",
        "increment",
        "msg_id",
        "rollup",
        "scheduled",
        "source",
        "ttl",
    )

    def __init__(self, lines: list[bytes]) -> None:
        """Parse the header ``lines``, from which the ``Nats-`` prefix has been removed."""
        self.msg_id = b""
        self.expected_stream = b""
        self.expected_last_seq: Seq = ABSENT
        self.expected_last_subject_seq: Seq = ABSENT
        self.expected_subject: Subject = b""
        self.expected_last_msg_id = b""
        self.increment = b""
        self.rollup = b""
        self.scheduled = False
        """Whether the message has any header whose name starts with ``Nats-Schedule``."""
        self.source = b""
        self.ttl: Nanos = NO_TTL
        for line in reversed(lines):  # If a header is repeated, its first value wins.
            name, colon, value = line.partition(CRLF)[0].partition(b":")
            if colon:
                self._set_from_header(name, value.lstrip(b" "))

    def _set_from_header(self, name: bytes, value: bytes) -> None:
        """Store the value of one header in the matching attribute."""
        if name == b"Msg-Id":
            self.msg_id = value
        elif name == b"Expected-Stream":
            self.expected_stream = value
        elif name == b"Expected-Last-Sequence":
            self.expected_last_seq = _parse_sequence(value)
        elif name == b"Expected-Last-Subject-Sequence":
            self.expected_last_subject_seq = _parse_sequence(value)
        elif name == b"Expected-Last-Subject-Sequence-Subject":
            self.expected_subject = value
        elif name == b"Expected-Last-Msg-Id":
            self.expected_last_msg_id = value
        elif name == b"Incr":
            self.increment = value
        elif name == b"Rollup":
            self.rollup = value.lower()
        elif name == b"Stream-Source":
            self.source = value
        elif name == b"TTL":
            self.ttl = parse_ttl(value)
        elif name.startswith(b"Schedule"):
            self.scheduled = True


def msg_id_if_only_header(block: bytes) -> bytes | None:
    """Return the message ID if it is the only header in ``block``, which is the usual case, or else None."""
    if not block.startswith(_ID_FIRST) or not block.endswith(_BLOCK_END):
        return None
    value = block[len(_ID_FIRST) : len(block) - len(_BLOCK_END)]
    if value.translate(_NO_LINE_FEEDS) != value:
        return None
    return value.lstrip(b" ")


def parse_publish_conditions(block: bytes) -> Conditions | None:
    """Return the conditions in the header ``block``, or None if the block has no ``Nats-*`` header."""
    msg_id = msg_id_if_only_header(block)
    if msg_id is not None:
        conditions = Conditions([])
        conditions.msg_id = msg_id
        return conditions
    stated = block.split(b"\r\nNats-")[1:]
    return Conditions(stated) if stated else None


def _parse_sequence(value: bytes) -> Seq:
    if not value:
        return ABSENT
    seq = parse_u64(value)
    return IMPOSSIBLE if seq is None else seq
