"""The sans-IO client side of the NATS protocol, which parses server output and encodes client operations.

The simulated clients, the conformance runner, the differential tests and the benchmarks all use this module. The parser
raises ``ProtocolError`` if the server sends bytes that violate the protocol.
"""

from typing import Final, final

from refjs.core.types.digits import parse_u64
from refjs.core.types.units import Subject

PING: Final = b"PING\r\n"
PONG: Final = b"PONG\r\n"

_CRLF_SIZE: Final = 2


class ProtocolError(ValueError):
    """The server violated the NATS protocol. The error message quotes the offending line."""


@final
class MsgReceived:
    """A received ``MSG`` or ``HMSG``. ``body`` holds ``header_size`` bytes of headers followed by the payload."""

    __slots__ = ("body", "header_size", "reply", "sid", "subject")

    def __init__(self, subject: Subject, sid: bytes, reply: Subject, header_size: int, body: bytes) -> None:
        self.subject = subject
        self.sid = sid
        self.reply = reply
        self.header_size = header_size
        self.body = body

    @property
    def headers(self) -> bytes:
        """The message's header block, which is empty if the message has no headers."""
        return self.body[: self.header_size]

    @property
    def payload(self) -> bytes:
        """The message's payload, without the headers."""
        return self.body[self.header_size :]


@final
class InfoReceived:
    """A received ``INFO``, which holds the server's JSON record."""

    __slots__ = ("json",)

    def __init__(self, json: bytes) -> None:
        self.json = json


@final
class PingReceived:
    """A received ``PING``, to which the client must reply with ``PONG``."""

    __slots__ = ()


@final
class PongReceived:
    """A received ``PONG``, which is the reply to the oldest outstanding ``PING``."""

    __slots__ = ()


@final
class OkReceived:
    """A received ``+OK``, which acknowledges an operation in verbose mode."""

    __slots__ = ()


@final
class ErrReceived:
    """A received ``-ERR``. ``text`` is the error message without its quotes."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text


type ServerEvent = MsgReceived | InfoReceived | PingReceived | PongReceived | OkReceived | ErrReceived


@final
class ClientParser:
    """Parses server output into events. The parsed events do not depend on how the input is split into chunks."""

    __slots__ = ("_rest", "_wanted")

    def __init__(self) -> None:
        self._rest = bytearray()
        self._wanted = 0  # The number of buffered bytes needed to complete the current message.

    def feed(self, data: bytes) -> list[ServerEvent]:
        """Parse the next chunk of server output, and return the complete events in order.

        Raise ``ProtocolError`` if the server's output violates the NATS protocol.
        """
        if self._rest or self._wanted:
            self._rest += data
            if len(self._rest) < self._wanted:
                return []
            data = bytes(self._rest)
            self._rest.clear()
        self._wanted = 0
        events: list[ServerEvent] = []
        position = 0
        while True:
            line_end = data.find(b"\r\n", position)
            if line_end < 0:
                break
            start = line_end + _CRLF_SIZE
            line = data[position:line_end]
            if line[:4] == b"MSG " or line[:5] == b"HMSG ":  # Under mypyc, ``startswith`` is several times slower.
                fields = line.split(b" ")
                size = _parse_message_size(fields[-1], line)
                stop = start + size
                if len(data) < stop + _CRLF_SIZE:
                    self._wanted = stop + _CRLF_SIZE - position
                    break
                events.append(_parse_message(fields, data[start:stop], line))
                if data[stop : stop + _CRLF_SIZE] != b"\r\n":
                    raise ProtocolError(f"the server sent no CRLF after the payload of {line!r}")
                position = stop + _CRLF_SIZE
            else:
                events.append(_parse_payloadless_line(line))
                position = start
        self._rest += data[position:]
        return events


def connect(options: bytes) -> bytes:
    """Encode ``CONNECT`` with a JSON object of options."""
    return b"CONNECT %b\r\n" % options


def pub(subject: Subject, payload: bytes, reply: Subject = b"") -> bytes:
    """Encode ``PUB``. An empty ``reply`` omits the reply subject."""
    if reply:
        return b"PUB %b %b %d\r\n%b\r\n" % (subject, reply, len(payload), payload)
    return b"PUB %b %d\r\n%b\r\n" % (subject, len(payload), payload)


def hpub(subject: Subject, headers: bytes, payload: bytes, reply: Subject = b"") -> bytes:
    """Encode ``HPUB`` with a header block, such as one built by ``wire.headers.build``."""
    total = len(headers) + len(payload)
    if reply:
        return b"HPUB %b %b %d %d\r\n%b%b\r\n" % (subject, reply, len(headers), total, headers, payload)
    return b"HPUB %b %d %d\r\n%b%b\r\n" % (subject, len(headers), total, headers, payload)


def sub(subject: Subject, sid: bytes, queue: bytes = b"") -> bytes:
    """Encode ``SUB``. An empty ``queue`` creates a plain subscription."""
    if queue:
        return b"SUB %b %b %b\r\n" % (subject, queue, sid)
    return b"SUB %b %b\r\n" % (subject, sid)


def unsub(sid: bytes, max_msgs: int = 0) -> bytes:
    """Encode ``UNSUB``, which takes effect after ``max_msgs`` messages, or immediately if ``max_msgs`` is 0."""
    if max_msgs:
        return b"UNSUB %b %d\r\n" % (sid, max_msgs)
    return b"UNSUB %b\r\n" % sid


def _parse_message(fields: list[bytes], body: bytes, line: bytes) -> MsgReceived:
    """Build a message from the control line ``MSG subject sid [reply] n`` or ``HMSG subject sid [reply] h n``."""
    header_size = 0
    if fields[0] == b"HMSG":
        header_size = _parse_message_size(fields[-2], line)
        del fields[-2]
    if len(fields) not in (4, 5) or header_size > len(body):
        raise ProtocolError(f"the server sent a malformed MSG or HMSG line: {line!r}")
    return MsgReceived(fields[1], fields[2], fields[3] if len(fields) > 4 else b"", header_size, body)  # noqa: PLR2004


def _parse_payloadless_line(line: bytes) -> ServerEvent:
    """Parse a protocol line that has no payload."""
    if line == b"PING":
        return PingReceived()
    if line == b"PONG":
        return PongReceived()
    if line == b"+OK":
        return OkReceived()
    if line.startswith(b"INFO "):
        return InfoReceived(line[5:].strip(b" "))
    if line.startswith(b"-ERR '") and line.endswith(b"'"):
        return ErrReceived(line[6:-1].decode("utf-8", "surrogateescape"))
    raise ProtocolError(f"the server sent an unknown protocol operation: {line!r}")


def _parse_message_size(digits: bytes, line: bytes) -> int:
    size = parse_u64(digits)
    if size is None:
        raise ProtocolError(f"the server sent an invalid message size: {line!r}")
    return size
