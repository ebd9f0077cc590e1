r"""Functions that read and build message header blocks directly as bytes (PRO-DLV-007, STR-PUB-005).

A header block consists of the line ``NATS/1.0[ <status>[ <text>]]``, any number of ``Name: value`` lines, and an empty
line. Each line of a header block ends with CRLF. Publishers may send arbitrary bytes as a header block, and malformed
blocks are not rejected.

Like nats-server, ``get`` treats the bytes between ``\r\n<name>:`` and the next CRLF, or the end of the block, as the
header value [observed 2.15.1]. Looking up headers by substring search has four consequences:

- The first line of a header block is never treated as a header.
- A header is not found if there is a space before its name or before its colon.
- A bare LF does not end a header value.
- The search for a header continues past an empty line in the header block.
"""

from collections.abc import Iterable, Sequence
from typing import Final

CRLF: Final = b"\r\n"
VERSION_LINE: Final = b"NATS/1.0\r\n"
_VERSION: Final = b"NATS/1.0"

Pairs = Iterable[tuple[bytes, bytes]]


def get(block: bytes, name: bytes) -> bytes | None:
    """Return the first value of the case-sensitive header ``name``, or None if it is absent (STR-PUB-005).

    Spaces after the colon are skipped, but tabs are not. Trailing spaces are part of the value.
    """
    key = b"\r\n%b:" % name
    at = block.find(key)
    if at < 0:
        return None
    start = at + len(key)
    end = block.find(CRLF, start)
    return (block[start:end] if end >= 0 else block[start:]).lstrip(b" ")


def has_header(block: bytes, name: bytes) -> bool:
    """Return whether the block contains the header ``name``."""
    return len(block.partition(b"\r\n%b:" % name)[1]) > 0  # ``partition`` is much faster than ``find`` or ``in``.


def status_text(block: bytes) -> bytes:
    """Return the trimmed status after ``NATS/1.0``, such as ``b"503"`` or ``b"100 Idle Heartbeat"``."""
    first = block.partition(CRLF)[0]
    return first[8:].strip(b" \t") if first.startswith(b"NATS/1.0") else b""


def without_status(block: bytes) -> bytes:
    """Remove the status from a header block. Return empty bytes if the block contained only a status."""
    end = block.find(CRLF)
    if end <= len(_VERSION) or not block.startswith(_VERSION):
        return block
    rest = block[end + len(CRLF) :]
    return b"" if rest == CRLF else VERSION_LINE + rest


def parse(block: bytes) -> list[tuple[bytes, bytes]]:
    """Return all headers in order, including repeated headers. Lines without a colon are skipped."""
    pairs: list[tuple[bytes, bytes]] = []
    for line in block.split(CRLF)[1:]:
        name, colon, value = line.partition(b":")
        if colon:
            pairs.append((name, value.lstrip(b" ")))
    return pairs


def build(status: bytes, pairs: Pairs) -> bytes:
    """Build a header block from headers and an optional status, such as ``b"503"`` or ``b"404 No Messages"``."""
    lines = b"".join([b"%b: %b\r\n" % (name, value) for name, value in pairs])
    if status:
        return b"NATS/1.0 %b\r\n%b\r\n" % (status, lines)
    return b"NATS/1.0\r\n%b\r\n" % lines


def with_headers(block: bytes, pairs: Pairs) -> bytes:
    """Append headers to ``block``. If ``block`` is empty, build a new header block."""
    return with_lines(block, b"".join([b"%b: %b\r\n" % pair for pair in pairs]))


def with_lines(block: bytes, lines: bytes) -> bytes:
    """Do the same as ``with_headers`` for headers that are already encoded, each with its CRLF."""
    return b"%b%b\r\n" % (block.removesuffix(CRLF) if block else b"NATS/1.0\r\n", lines)


def replace_value(block: bytes, name: bytes, value: bytes) -> bytes:
    """Replace the first value of the header ``name``, which must be present in ``block``."""
    key = b"\r\n%b:" % name
    start = block.index(key) + len(key)
    end = block.find(CRLF, start)
    return b"%b %b%b" % (block[:start], value, block[end:] if end >= 0 else CRLF)


def without_headers(block: bytes, names: Sequence[bytes]) -> bytes:
    """Remove all headers listed in ``names``. Return empty bytes if that leaves the block with no headers."""
    shorter = block
    for name in names:
        key = b"\r\n%b:" % name
        at = shorter.find(key)
        while at >= 0:
            end = shorter.find(CRLF, at + len(key))
            shorter = shorter[:at] + (shorter[end:] if end >= 0 else CRLF + CRLF)
            at = shorter.find(key, at)
    return b"" if shorter == VERSION_LINE + CRLF != block else shorter
