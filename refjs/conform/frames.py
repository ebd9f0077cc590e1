"""Converts between the bytes of protocol frames and the strings and header lists that vectors use."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from refjs.wire import headers

_LONGEST_STATUS: Final = 9


def text_of(data: bytes) -> str:
    """Decode bytes as UTF-8, and preserve invalid bytes so that ``bytes_of`` can restore them."""
    return data.decode("utf-8", "surrogateescape")


def bytes_of(text: str) -> bytes:
    """Encode text as UTF-8. This function is the inverse of ``text_of``."""
    return text.encode("utf-8", "surrogateescape")


def status_of(block: bytes) -> tuple[int, str] | None:
    """Return the status code and description of a header block, or None if the block has no status."""
    code, _, description = text_of(headers.status_line(block)).partition(" ")
    return (int(code), description) if code.isdecimal() and len(code) <= _LONGEST_STATUS else None


def headers_of(block: bytes) -> dict[str, list[str]]:
    """Return the values of each header in a header block, in order."""
    values: dict[str, list[str]] = {}
    for name, value in headers.parse(block):
        values.setdefault(text_of(name), []).append(text_of(value))
    return values


def header_block_of(values: Mapping[str, list[str]]) -> bytes:
    """Encode header names and their values as a NATS header block."""
    pairs = [(bytes_of(name), bytes_of(value)) for name, each in values.items() for value in each]
    return headers.build(b"", pairs)
