"""The sans-IO parser and encoder for the leaf node protocol (LEAF-OPS-001..006).

The leaf node protocol runs between an accepting server, which is usually the hub, and a connecting server. The parsed
operations do not depend on how the input is split into chunks. The parser checks only the syntax, and the broker
interprets the operations.

Between calls to ``feed``, the parser buffers either a partial line of up to ``LINE_MAX`` bytes or a partial message
body of up to ``max_payload`` bytes.
"""

import re
from typing import Final, final

from refjs.core.types.units import Subject
from refjs.core.wire.operations import Connect, Ignored, Ping, Pong, Violation
from refjs.core.wire.parser import MAXIMUM_PAYLOAD, SILENT, UNKNOWN_OPERATION

LINE_MAX: Final = 1 << 20
"""The maximum length of a leaf node protocol line, in bytes.

nats-server does not limit the line length on leaf node connections. The longest legitimate protocol lines contain
credentials and are a few thousand bytes long.
"""

NO_LINE_END: Final = "maximum control line exceeded"

_BLANKS: Final = b" \t"
_SEPARATORS: Final = bytes.maketrans(b"\t", b" ")
_SIZE_DIGITS_MAX: Final = 9
_WITH_REPLY: Final = b"+"
_WITHOUT_REPLY: Final = b"|"


@final
class InterestBegan:
    """``LS+ <subject> [queue weight]``, which announces a subscription or a queue group of ``weight`` members."""

    __slots__ = ("queue", "subject", "weight")

    def __init__(self, subject: Subject, queue: bytes, weight: int) -> None:
        self.subject = subject
        self.queue = queue
        self.weight = weight


@final
class InterestEnded:
    """``LS- <subject> [queue]``, which withdraws a remote subscription."""

    __slots__ = ("queue", "subject")

    def __init__(self, subject: Subject, queue: bytes) -> None:
        self.subject = subject
        self.queue = queue


@final
class LeafMessage:
    """An ``LMSG`` or ``HMSG`` operation. ``body`` holds ``header_size`` bytes of headers followed by the payload.

    The message is delivered to every plain subscription and to one member of each queue group in ``queues``.
    """

    __slots__ = ("body", "header_size", "queues", "reply", "subject")

    def __init__(self, subject: Subject, reply: Subject, queues: list[bytes], header_size: int, body: bytes) -> None:
        self.subject = subject
        self.reply = reply
        self.queues = queues
        self.header_size = header_size
        self.body = body


@final
class InfoGiven:
    """An ``INFO {json}`` operation, whose JSON is parsed by ``wire.leaf_info``."""

    __slots__ = ("record",)

    def __init__(self, record: bytes) -> None:
        self.record = record


@final
class ErrorGiven:
    """An ``-ERR 'text'`` operation, after which the remote server usually closes the connection."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text


type LeafOperation = (
    Connect | InfoGiven | InterestBegan | InterestEnded | LeafMessage | ErrorGiven | Ping | Pong | Ignored | Violation
)

# The parser's fast path matches a typical LMSG line, which has an uppercase verb, single spaces, no queue groups and a
# CRLF. Input that the fast path does not match goes to the general parser in ``_parse_line``. The fast path is free to
# leave any input to the general parser, but must correctly parse every line that it accepts.
_match_message: Final = re.compile(rb"LMSG ([^ \t\r\n]+) (?:([^ \t\r\n|]+) )?([0-9]{1,9})\r\n").match

_VERB: Final = re.compile(rb"(LS\+|LS-|LMSG|HMSG|INFO|CONNECT|PING|PONG|\+OK|-ERR)(?=[ \t{]|$)[ \t]*", re.IGNORECASE)


# -- bytes to operations ---------------------------------------------------------------------------------------------

HUB_PAYLOAD_MAX: Final = 64 << 20
"""The largest message that a leaf node takes from its hub. The hub does not know the leaf node's ``max_payload``."""


@final
class LeafParser:
    """Parses a remote server's output into operations. The parser stops after the first ``Violation``."""

    __slots__ = ("_body", "_closed", "_message", "_missing", "_tail", "max_payload")

    def __init__(self, max_payload: int = 1 << 20) -> None:
        self.max_payload = max_payload
        self._closed = False
        self._tail = b""
        self._message: LeafMessage | None = None
        self._body = bytearray()
        self._missing = 0  # The number of bytes still needed for the current body, including its CRLF.

    def feed(self, data: bytes) -> list[LeafOperation]:
        """Parse the next chunk of bytes from the remote server, and return the complete operations in order."""
        out: list[LeafOperation] = []
        position = 0
        if self._tail:
            data = self._tail + data
            self._tail = b""
        while position < len(data) and not self._closed:
            if self._message is not None:
                position = self._append_to_partial_body(self._message, data, position, out)
                continue
            found = _match_message(data, position)
            if found is not None:
                subject, reply, digits = found.groups(b"")
                start, stop = found.end(), found.end() + int(digits)
                if int(digits) <= self.max_payload and data.startswith(b"\r\n", stop):
                    out.append(LeafMessage(subject, reply, [], 0, data[start:stop]))
                    position = stop + 2
                    continue
            line_end = data.find(b"\n", position)
            stop = line_end if line_end >= 0 else len(data)
            if stop - position > LINE_MAX:
                self._emit_protocol_violation(out, NO_LINE_END)
            elif line_end < 0:
                self._tail = data[position:]
                break
            else:
                self._parse_line(data[position:stop].removesuffix(b"\r"), out)
                position = stop + 1
        return out

    def _parse_line(self, line: bytes, out: list[LeafOperation]) -> None:
        found = _VERB.match(line)
        if found is None:
            self._emit_protocol_violation(out, UNKNOWN_OPERATION)
            return
        verb, rest = found[1].upper(), line[found.end() :]
        if verb in {b"LMSG", b"HMSG"}:
            self._parse_message_control_line(rest, out, has_headers=verb == b"HMSG")
            return
        operation = _parse_payloadless_op(verb, rest)
        if isinstance(operation, Violation):
            self._emit_protocol_violation(out, operation.text)
        else:
            out.append(operation)

    def _parse_message_control_line(self, arguments: bytes, out: list[LeafOperation], *, has_headers: bool) -> None:
        fields = _split_fields(arguments)
        sizes = 2 if has_headers else 1
        size = _parse_size(fields[-1]) if len(fields) > sizes else -1
        header_size = _parse_size(fields[-2]) if has_headers and size >= 0 else 0
        message = _parse_subject_reply_queues(fields[: max(len(fields) - sizes, 0)], header_size)
        if message is None or not 0 <= header_size <= size:
            self._emit_protocol_violation(out, SILENT)
        elif size > self.max_payload:
            self._emit_protocol_violation(out, MAXIMUM_PAYLOAD)
        else:
            self._message = message
            self._missing = size + 2

    def _append_to_partial_body(
        self, message: LeafMessage, data: bytes, position: int, out: list[LeafOperation]
    ) -> int:
        """Append bytes from ``data`` to the partial body, and return the position after the consumed bytes."""
        stop = min(position + self._missing, len(data))
        self._body += data[position:stop]
        self._missing -= stop - position
        size = len(self._body) + self._missing - 2
        if not b"\r\n".startswith(bytes(self._body[size:])):
            self._emit_protocol_violation(out, UNKNOWN_OPERATION)
        elif not self._missing:
            message.body = bytes(self._body[:size])
            out.append(message)
            self._message = None
            self._body = bytearray()
        return stop

    def _emit_protocol_violation(self, out: list[LeafOperation], text: str) -> None:
        """Emit a protocol violation and stop parsing."""
        self._closed = True
        self._tail = b""
        self._body = bytearray()
        out.append(Violation(text))


def _parse_payloadless_op(verb: bytes, rest: bytes) -> LeafOperation:
    """Parse an operation that has no body."""
    if verb == b"LS+":
        return _parse_subscribe(_split_fields(rest))
    if verb == b"LS-":
        return _parse_unsubscribe(_split_fields(rest))
    if verb == b"CONNECT":
        return Connect(rest)
    if verb == b"INFO":
        return InfoGiven(rest.rstrip(_BLANKS))
    if verb == b"-ERR":
        return ErrorGiven(rest.strip(_BLANKS).strip(b"'").decode("utf-8", "replace"))
    if verb == b"PING":
        return Ping()
    return Pong() if verb == b"PONG" else Ignored()


def _parse_subscribe(fields: list[bytes]) -> LeafOperation:
    if len(fields) == 1:
        return InterestBegan(fields[0], b"", 1)
    if len(fields) == 3:  # noqa: PLR2004
        return InterestBegan(fields[0], fields[1], max(_parse_size(fields[2]), 1))
    return Violation(SILENT if fields else UNKNOWN_OPERATION)


def _parse_unsubscribe(fields: list[bytes]) -> LeafOperation:
    """Parse the subject and queue of ``LS-``. A third field, such as a weight, is ignored [observed 2.15.1]."""
    if not 1 <= len(fields) <= 3:  # noqa: PLR2004
        return Violation(SILENT if fields else UNKNOWN_OPERATION)
    return InterestEnded(fields[0], fields[1] if len(fields) > 1 else b"")


def _parse_subject_reply_queues(fields: list[bytes], header_size: int) -> LeafMessage | None:
    """Parse ``subject [reply]``, ``subject + reply queue...`` or ``subject | queue...``, or return None."""
    match fields:
        case [subject]:
            return LeafMessage(subject, b"", [], header_size, b"")
        case [subject, sign] if sign == _WITHOUT_REPLY:
            return LeafMessage(subject, b"", [], header_size, b"")
        case [subject, reply]:
            return LeafMessage(subject, reply, [], header_size, b"")
        case [subject, sign, *queues] if sign == _WITHOUT_REPLY:
            return LeafMessage(subject, b"", queues, header_size, b"")
        case [subject, sign, reply, *queues] if sign == _WITH_REPLY:
            return LeafMessage(subject, reply, queues, header_size, b"")
        case _:
            return None


def _split_fields(arguments: bytes) -> list[bytes]:
    return [field for field in arguments.translate(_SEPARATORS).split(b" ") if field]


def _parse_size(digits: bytes) -> int:
    return int(digits) if digits.isdigit() and len(digits) <= _SIZE_DIGITS_MAX else -1


# -- operations to bytes ---------------------------------------------------------------------------------------------


def connect(record: bytes) -> bytes:
    """Encode ``CONNECT`` with the JSON ``record``."""
    return b"CONNECT %b\r\n" % record


def encode_subscribe(subject: Subject, queue: bytes, weight: int) -> bytes:
    """Encode ``LS+``, including the member count for a queue group."""
    return b"LS+ %b %b %d\r\n" % (subject, queue, weight) if queue else b"LS+ %b\r\n" % subject


def encode_unsubscribe(subject: Subject, queue: bytes) -> bytes:
    """Encode ``LS-``, which withdraws a subscription."""
    return b"LS- %b %b\r\n" % (subject, queue) if queue else b"LS- %b\r\n" % subject


def message(subject: Subject, reply: Subject, queues: list[bytes], header_size: int, body: bytes) -> bytes:
    """Encode ``LMSG``, or ``HMSG`` if the message has headers. An empty ``reply`` omits the reply subject."""
    return b"%b\r\n%b\r\n" % (message_control_line(LeafMessage(subject, reply, queues, header_size, body)), body)


def message_control_line(message: LeafMessage) -> bytes:
    """Return the control line of ``message``, without the CRLF."""
    subject, reply, queues, size = message.subject, message.reply, message.queues, len(message.body)
    if queues:
        signed = [_WITH_REPLY, reply, *queues] if reply else [_WITHOUT_REPLY, *queues]
        address = b" ".join([subject, *signed])
    else:
        address = subject + b" " + reply if reply else subject
    if message.header_size:
        return b"HMSG %b %d %d" % (address, message.header_size, size)
    return b"LMSG %b %d" % (address, size)
