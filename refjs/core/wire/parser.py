"""The sans-IO parser that converts a client's bytes to protocol operations (PRO-OPS-001..013).

The parser checks the syntax of each operation and enforces the control line and payload limits, which protect the
server's memory. The broker interprets the parsed operations. The parsed operations do not depend on how the input is
split into chunks.

``feed`` has a fast path for ordinary publishes. A control line that is identical to the previous one is not parsed
again. ``_parse_pub_like_previous`` parses a line that has the same layout as the previous one, and ``_parse_pub_line``
parses any other ordinary line. The fast path then extracts the message body with a single slice. Input that the fast
path does not handle goes to the general parser in ``_parse_control_line``. The fast path is free to leave any input to
the general parser, but must correctly parse every operation that it accepts.

Between calls to ``feed``, the parser buffers at most one of the following:

- A partial control line, limited to the verb plus ``max_control_line`` or ``max_connect_line`` bytes.
- A partial payload, limited to ``max_payload`` bytes.
- A parsed operation, such as PING, that is held back until the end of its line arrives.
"""

from typing import Final, final

from refjs.core.types.message import Message
from refjs.core.types.units import Subject
from refjs.core.wire.connect import ConnectOptions, is_json_object, parse_connect
from refjs.core.wire.operations import (
    Connect,
    Ignored,
    Operation,
    Ping,
    Pong,
    Subscribe,
    Unsubscribe,
    Violation,
)

UNKNOWN_OPERATION: Final = "Unknown Protocol Operation"
CONTROL_LINE_EXCEEDED: Final = "maximum control line exceeded"
MAXIMUM_PAYLOAD: Final = "Maximum Payload Violation"
SILENT: Final = ""

_WAIT: Final = -1  # Returned instead of a position when the parser needs more input.
_CR: Final = 13
_LF: Final = 10
_H: Final = 72
_SPACE: Final = 32
_CRLF: Final = b"\r\n"
_BLANKS: Final = b" \t"
# The value of the cached control line when nothing is cached. Input that equals it is not a cache hit.
_NO_LINE: Final = b"\n"
_UNBOUNDED: Final = 1 << 62
# A message size with more than nine digits is invalid, even if it has leading zeros [observed 2.15.1].
_SIZE_DIGITS_MAX: Final = 9

# PUB and HPUB separate their arguments with spaces and tabs. SUB and UNSUB also accept CR and LF [observed 2.15.1].
_PUB_SEPARATORS: Final = bytes.maketrans(b"\t", b" ")
_SUB_SEPARATORS: Final = bytes.maketrans(b"\t\r\n", b"   ")
_NO_BLANKS: Final = bytes.maketrans(b"\t\n", b"  ")
"""A ``bytes.translate`` table that is used to detect tabs and LFs in a control line."""
_NO_SEPARATORS: Final = bytes.maketrans(b" \t\n", b"___")
"""A ``bytes.translate`` table that is used to detect spaces, tabs and LFs in a subject."""

_PUB: Final = 0
_HPUB: Final = 1
_SUB: Final = 2
_UNSUB: Final = 3
_CONNECT: Final = 4
_INFO: Final = 5
_ERR: Final = 6
_HMSG: Final = 7
_PING: Final = 8
_PONG: Final = 9
_OK: Final = 10


@final
class _Verb:
    """The name of a protocol operation, and whether a space or tab must directly follow the name."""

    __slots__ = ("blank", "kind", "name")

    def __init__(self, name: bytes, kind: int, *, blank: bool) -> None:
        self.name = name
        self.kind = kind
        self.blank = blank


# The protocol verbs are keyed by their first two letters, which are unique. If a client sends MSG or a route operation,
# the parser rejects the operation at its first letter. If a client sends HMSG, the parser reads to the end of the line
# before rejecting the operation (PRO-OPS-010).
_VERBS: Final[dict[bytes, _Verb]] = {
    b"PU": _Verb(b"PUB", _PUB, blank=True),
    b"HP": _Verb(b"HPUB", _HPUB, blank=True),
    b"SU": _Verb(b"SUB", _SUB, blank=True),
    b"UN": _Verb(b"UNSUB", _UNSUB, blank=True),
    b"CO": _Verb(b"CONNECT", _CONNECT, blank=False),
    b"IN": _Verb(b"INFO", _INFO, blank=False),
    b"-E": _Verb(b"-ERR", _ERR, blank=True),
    b"HM": _Verb(b"HMSG", _HMSG, blank=True),
    b"PI": _Verb(b"PING", _PING, blank=False),
    b"PO": _Verb(b"PONG", _PONG, blank=False),
    b"+O": _Verb(b"+OK", _OK, blank=False),
}
_SIZES: Final[dict[bytes, int]] = {b"%d" % size: size for size in range(1024)}
_FIRST_LETTERS: Final = frozenset(name[:1] for name in _VERBS)


def max_body_size(limit: int) -> int:
    """Return the maximum body size for a configured ``limit``. A negative limit means unlimited (CFG-TOP-002)."""
    return limit if limit >= 0 else _UNBOUNDED


@final
class Parser:
    """Parses a client's bytes into operations. The parser stops after the first ``Violation``."""

    __slots__ = (
        "_at_line_end",
        "_body",
        "_closed",
        "_header_size",
        "_line",
        "_missing",
        "_options",
        "_out",
        "_reply",
        "_size",
        "_sizes",
        "_subject",
        "_tail",
        "_verb",
        "max_connect_line",
        "max_control_line",
        "max_payload",
    )

    def __init__(self, max_control_line: int = 4096, max_payload: int = 1 << 20, max_connect_line: int = 0) -> None:
        self.max_control_line = max_control_line
        self.max_connect_line = max_connect_line  # If this is 0, ``max_control_line`` also limits CONNECT.
        self.max_payload = max_payload
        # HPUB is rejected unless the client's CONNECT options enable headers (PRO-OPS-004).
        self._options = ConnectOptions()
        self._out: list[Operation] = []
        self._closed = False
        self._tail = b""
        self._at_line_end: Operation | None = None
        self._missing = 0  # The number of bytes still needed for the current payload, including its CRLF.
        self._body = bytearray()
        self._line = _NO_LINE  # The control line of the last publish, which the next publish may repeat.
        self._verb = self._sizes = b""  # The bytes of that line before its subject, and after its reply or subject.
        self._subject: Subject = b""  # The parsed control line fields of the current or most recent publish.
        self._reply: Subject = b""
        self._header_size = 0
        self._size = 0

    def feed(self, data: bytes) -> list[Operation]:
        """Parse the next chunk of bytes from the client, and return the complete operations in order."""
        out: list[Operation] = []
        if self._closed:
            return out
        self._out = out
        position = 0
        if self._missing:
            position = self._append_to_partial_body(data)
        elif self._at_line_end is not None:
            position = self._skip_line_and_emit(data, 0, self._at_line_end)
        elif self._tail:
            data = self._tail + data
            self._tail = b""
        length = len(data)
        while 0 <= position < length:
            start = position + len(self._line)
            if self._line is _NO_LINE or data[position:start] != self._line:
                if not self._parse_pub_like_previous(data, position) and not self._parse_pub_line(data, position):
                    position = self._parse_control_line(data, position)
                    continue
                start = position + len(self._line)
            stop = start + self._size
            if stop + 1 < length and data[stop] == _CR and data[stop + 1] == _LF and self._is_within_limits():
                out.append(Message(self._subject, self._reply, self._header_size, data[start:stop]))
                position = stop + 2
            else:
                position = self._parse_control_line(data, position)
        return out

    def _is_within_limits(self) -> bool:
        return self._size <= self.max_payload and len(self._line) <= self.max_control_line

    def _parse_pub_like_previous(self, data: bytes, position: int) -> bool:
        """Parse the control line at ``position`` if only its subject and reply differ from the previous line's.

        Both must have kept their length. Return whether the line was parsed.
        """
        at, end = position + len(self._verb), position + len(self._line)
        middle, sizes_at = at + len(self._subject), end - len(self._sizes)
        if self._line is _NO_LINE or data[sizes_at:end] != self._sizes or data[position:at] != self._verb:
            return False
        subject, reply = data[at:middle], data[middle + 1 : sizes_at] if self._reply else b""
        if data[middle] != _SPACE or (reply and reply.translate(_NO_SEPARATORS) != reply):
            return False
        if subject != self._subject:  # An unchanged subject keeps its object, which later caches compare by identity.
            if subject.translate(_NO_SEPARATORS) != subject:
                return False
            self._subject = subject
        self._line, self._reply = data[position:end], reply
        return True

    def _parse_pub_line(self, data: bytes, position: int) -> bool:
        """Parse the control line at ``position`` if it is an ordinary publish, and return whether it was parsed.

        An ordinary publish has an uppercase verb, single spaces between its arguments, and a CRLF at the end.
        """
        is_hpub = data[position] == _H
        line_end = position + len(self._line) - 2  # Most control lines are as long as the previous line.
        if line_end + 1 >= len(data) or data[line_end] != _CR or data[line_end + 1] != _LF:
            line_end = data.find(_CRLF, position) if data[position : position + 2] in (b"PU", b"HP") else -1
        if line_end < 0:
            return False
        line = data[position:line_end]
        words = line.split(b" ")
        fewest = 4 if is_hpub else 3
        if not fewest <= len(words) <= fewest + 1 or line.translate(_NO_BLANKS) != line:
            return False
        if words[0] != (b"HPUB" if is_hpub else b"PUB") or not words[1] or not words[2]:
            return False
        size = _parse_size(words[-1])
        header_size = _parse_size(words[-2]) if is_hpub else 0
        if not 0 <= header_size <= size or (is_hpub and not self._options.headers):
            return False
        self._line = data[position : line_end + 2]
        self._subject = words[1]
        self._reply = words[2] if len(words) > fewest else b""
        self._verb = b"HPUB " if is_hpub else b"PUB "
        self._sizes = self._line[len(self._verb) + len(self._subject) + (len(self._reply) + 1 if self._reply else 0) :]
        self._header_size = header_size
        self._size = size
        return True

    def _parse_control_line(self, data: bytes, position: int) -> int:
        """Parse the operation at ``position``, and return the position of the next operation or ``_WAIT``."""
        start = data[position : position + 2].upper()
        verb = _VERBS.get(start)
        if verb is None:
            return (
                self._buffer_partial_line(start)
                if start in _FIRST_LETTERS
                else self._emit_protocol_violation(UNKNOWN_OPERATION, start)
            )
        name_end = position + len(verb.name)
        name = data[position:name_end].upper()
        if name != verb.name:
            return (
                self._buffer_partial_line(name)
                if verb.name.startswith(name)
                else self._emit_protocol_violation(UNKNOWN_OPERATION, name)
            )
        if verb.kind >= _PING:
            return self._skip_line_and_emit(data, name_end, _build_argumentless_op(verb.kind))
        if verb.blank:
            if name_end == len(data):
                return self._buffer_partial_line(name)
            if data[name_end] not in _BLANKS:
                return self._emit_protocol_violation(UNKNOWN_OPERATION)
        return self._parse_op_with_arguments(verb, data, name_end)

    def _parse_op_with_arguments(self, verb: _Verb, data: bytes, name_end: int) -> int:
        """Extract the arguments between the verb and the end of the line, and parse the operation."""
        line_end = data.find(b"\n", name_end)
        given = (data[name_end:line_end] if line_end >= 0 else data[name_end:]).lstrip(_BLANKS)
        if line_end >= 0 and not given:
            # An LF directly after the verb counts as the first byte of the arguments and does not end the line
            # [observed 2.15.1].
            first = line_end
            line_end = data.find(b"\n", first + 1)
            given = data[first:line_end] if line_end >= 0 else data[first:]
        arguments = given[:-1] if given.endswith(b"\r") else given
        has_own_limit = verb.kind == _CONNECT and self.max_connect_line > 0
        if len(arguments) > (self.max_connect_line if has_own_limit else self.max_control_line):
            return self._emit_protocol_violation(CONTROL_LINE_EXCEEDED, verb.name)
        if line_end < 0:
            return self._buffer_partial_line(verb.name + b" " + given)
        if verb.kind <= _HPUB:
            return self._parse_publish(verb.kind, arguments, data, line_end + 1)
        operation = self._parse_payloadless_op(verb.kind, arguments)
        self._out.append(operation)
        if isinstance(operation, Violation):
            self._closed = True
            return _WAIT
        return line_end + 1

    def _parse_payloadless_op(self, kind: int, arguments: bytes) -> Operation:
        """Parse an operation that has no payload."""
        if kind == _SUB:
            return _parse_subscribe(arguments)
        if kind == _UNSUB:
            return _parse_unsubscribe(arguments)
        if kind == _CONNECT:
            options = parse_connect(arguments, self._options)
            if options is None:
                return Violation(SILENT, connecting=True)
            self._options = options
            self._line = _NO_LINE  # Discard the cached control line, because the new CONNECT options may forbid HPUB.
            return Connect(arguments)
        if kind == _INFO:
            return Ignored() if is_json_object(arguments) else Violation(SILENT)
        return Violation(SILENT if kind == _ERR else UNKNOWN_OPERATION)

    def _parse_publish(self, kind: int, arguments: bytes, data: bytes, start: int) -> int:
        """Parse the arguments of PUB or HPUB, and then the payload that begins at ``start``."""
        fields = [field for field in arguments.translate(_PUB_SEPARATORS).split(b" ") if field]
        sizes = 1 + kind
        if (kind == _HPUB and not self._options.headers) or not 1 + sizes <= len(fields) <= 2 + sizes:
            return self._emit_protocol_violation(SILENT)
        size = _parse_size(fields[-1])
        header_size = _parse_size(fields[-2]) if kind == _HPUB else 0
        if size < 0 or not 0 <= header_size <= size:
            return self._emit_protocol_violation(SILENT)
        if size > self.max_payload:
            return self._emit_protocol_violation(MAXIMUM_PAYLOAD)
        self._line = _NO_LINE
        self._subject = fields[0]
        self._reply = fields[1] if len(fields) == 2 + sizes else b""
        self._header_size = header_size
        self._size = size
        stop = start + size
        if data.startswith(_CRLF, stop):
            self._out.append(Message(self._subject, self._reply, header_size, data[start:stop]))
            return stop + 2
        self._missing = size + 2
        return self._append_to_partial_body(data[start : stop + 2])

    def _append_to_partial_body(self, data: bytes) -> int:
        """Append ``data`` to the partial payload, and return the position after the payload or ``_WAIT``."""
        body, size, used = self._body, self._size, self._missing
        body += data[:used]
        self._missing = size + 2 - len(body)
        if len(body) > size and (body[size] != _CR or (len(body) > size + 1 and body[size + 1] != _LF)):
            return self._emit_protocol_violation(UNKNOWN_OPERATION)
        if self._missing:
            return _WAIT
        del body[size:]
        self._out.append(Message(self._subject, self._reply, self._header_size, bytes(body)))
        self._body = bytearray()
        return used

    def _skip_line_and_emit(self, data: bytes, position: int, operation: Operation) -> int:
        """Discard the rest of the line, regardless of its length, and then emit ``operation``."""
        line_end = data.find(b"\n", position)
        if line_end < 0:
            self._at_line_end = operation
            return _WAIT
        self._at_line_end = None
        self._out.append(operation)
        return line_end + 1

    def _buffer_partial_line(self, unfinished: bytes) -> int:
        """Buffer a partial control line until more bytes arrive."""
        self._tail = unfinished
        return _WAIT

    def _emit_protocol_violation(self, text: str, name: bytes = b"") -> int:
        """Emit a protocol violation and stop parsing."""
        self._closed = True
        self._body = bytearray()
        self._out.append(Violation(text, connecting=name.startswith(b"C")))
        return _WAIT


def _build_argumentless_op(kind: int) -> Operation:
    if kind == _PING:
        return Ping()
    return Pong() if kind == _PONG else Ignored()


def _parse_subscribe(arguments: bytes) -> Operation:
    fields = _split_fields(arguments)
    if len(fields) == 2:  # noqa: PLR2004
        return Subscribe(fields[0], b"", fields[1])
    if len(fields) == 3:  # noqa: PLR2004
        return Subscribe(fields[0], fields[1], fields[2])
    return Violation(SILENT)


def _parse_unsubscribe(arguments: bytes) -> Operation:
    fields = _split_fields(arguments)
    if len(fields) == 1:
        return Unsubscribe(fields[0], 0)
    if len(fields) == 2:  # noqa: PLR2004
        return Unsubscribe(fields[0], max(_parse_size(fields[1]), 0))
    return Violation(SILENT)


def _split_fields(arguments: bytes) -> list[bytes]:
    return [field for field in arguments.translate(_SUB_SEPARATORS).split(b" ") if field]


def _parse_size(digits: bytes) -> int:
    """Parse a decimal size of at most nine digits. Return -1 if the size is invalid."""
    known = _SIZES.get(digits)
    if known is not None:
        return known
    return int(digits) if digits.isdigit() and len(digits) <= _SIZE_DIGITS_MAX else -1
