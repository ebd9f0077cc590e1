"""Encoding of the protocol frames that a server sends to its clients (PRO-OPS-007, PRO-OPS-015)."""

from typing import Final

from refjs.core.types.units import Subject

OK: Final = b"+OK\r\n"
PING: Final = b"PING\r\n"
PONG: Final = b"PONG\r\n"
CRLF: Final = b"\r\n"

SIZE_LINES_KEPT: Final = 4096
SIZE_LINES: Final = [b"%d\r\n" % size for size in range(SIZE_LINES_KEPT)]
"""The precomputed endings of MSG control lines for common payload sizes.

Looking up a precomputed line ending is faster than formatting the payload size for each message.
"""


def info(record: bytes) -> bytes:
    """Encode ``INFO`` for the JSON ``record``, with a trailing space before the CRLF (PRO-INF-001)."""
    return b"INFO %b \r\n" % record


def err(text: str) -> bytes:
    """Encode ``-ERR`` with ``text`` in single quotes (PRO-OPS-015)."""
    return b"-ERR '%b'\r\n" % text.encode("utf-8", "surrogateescape")


def encode_size_and_crlf(size: int) -> bytes:
    """Return the payload size and CRLF that end the control line of a ``MSG`` frame."""
    return SIZE_LINES[size] if size < SIZE_LINES_KEPT else b"%d\r\n" % size


def encode_msg_with_prefix(head: bytes, reply: Subject, payload: bytes) -> bytes:
    """Return the ``MSG`` frame that begins with ``head``. An empty ``reply`` omits the reply subject."""
    line_end = encode_size_and_crlf(len(payload))
    if reply:
        return b"%b%b %b%b\r\n" % (head, reply, line_end, payload)
    return b"%b%b%b\r\n" % (head, line_end, payload)


def encode_msg_suffix(reply: Subject, payload: bytes) -> bytes:
    """Return the part of a ``MSG`` frame after ``head``, which is the same for all receivers of the message."""
    return encode_msg_with_prefix(b"", reply, payload)


def msg(subject: Subject, sid: bytes, reply: Subject, payload: bytes) -> bytes:
    """Encode a message without headers as ``MSG``. An empty ``reply`` omits the reply subject."""
    size = len(payload)
    line_end = SIZE_LINES[size] if size < SIZE_LINES_KEPT else b"%d\r\n" % size
    if reply:
        return b"MSG %b %b %b %b%b\r\n" % (subject, sid, reply, line_end, payload)
    return b"MSG %b %b %b%b\r\n" % (subject, sid, line_end, payload)


def hmsg(subject: Subject, sid: bytes, reply: Subject, header_size: int, body: bytes) -> bytes:
    """Encode a message as ``HMSG``. ``body`` starts with ``header_size`` bytes of headers."""
    if reply:
        return b"HMSG %b %b %b %d %d\r\n%b\r\n" % (subject, sid, reply, header_size, len(body), body)
    return b"HMSG %b %b %d %d\r\n%b\r\n" % (subject, sid, header_size, len(body), body)


def message(subject: Subject, sid: bytes, reply: Subject, header_size: int, body: bytes) -> bytes:
    """Encode a message for a subscriber that supports headers, using ``HMSG`` only if the message has headers."""
    if header_size:
        return hmsg(subject, sid, reply, header_size, body)
    return msg(subject, sid, reply, body)
