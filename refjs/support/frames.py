"""Converts between the bytes of protocol frames and the strings and header lists that vectors use."""

from collections.abc import Mapping
from typing import Final

from refjs.core.wire import headers

_LONGEST_STATUS: Final = 9


def decode_utf8_lossless(data: bytes) -> str:
    """Decode bytes as UTF-8, and preserve invalid bytes so that ``encode_utf8_lossless`` can restore them."""
    return data.decode("utf-8", "surrogateescape")


def encode_utf8_lossless(text: str) -> bytes:
    """Encode text as UTF-8. This function is the inverse of ``decode_utf8_lossless``."""
    return text.encode("utf-8", "surrogateescape")


def parse_status(block: bytes) -> tuple[int, str] | None:
    """Return the status code and description of a header block, or None if the block has no status."""
    code, _, description = decode_utf8_lossless(headers.status_text(block)).partition(" ")
    return (int(code), description) if code.isdecimal() and len(code) <= _LONGEST_STATUS else None


def parse_headers(block: bytes) -> dict[str, list[str]]:
    """Return the values of each header in a header block, in order."""
    values: dict[str, list[str]] = {}
    for name, value in headers.parse(block):
        values.setdefault(decode_utf8_lossless(name), []).append(decode_utf8_lossless(value))
    return values


def encode_header_block(values: Mapping[str, list[str]]) -> bytes:
    """Encode header names and their values as a NATS header block."""
    pairs = [
        (encode_utf8_lossless(name), encode_utf8_lossless(value)) for name, each in values.items() for value in each
    ]
    return headers.build(b"", pairs)
