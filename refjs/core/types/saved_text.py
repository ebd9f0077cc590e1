"""Decoding of text files in any common encoding, with or without a byte order mark (BOM).

A file that has no BOM and is not valid Unicode is decoded as Windows-1252. Windows-1252 is common in older programs and
is compatible with ASCII.
"""

from __future__ import annotations

import codecs
from typing import Final

_MARKS: Final = (  # UTF-32 must precede UTF-16, because the UTF-32 LE mark starts with the UTF-16 LE mark
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_ZEROS: Final = (  # which of the first four bytes are zero if the text starts with ASCII characters
    ((True, True, True, False), "utf-32-be"),
    ((False, True, True, True), "utf-32-le"),
    ((True, False, True, False), "utf-16-be"),
    ((False, True, False, True), "utf-16-le"),
)


def detect_encoding(data: bytes) -> str:
    """Detect a file's encoding and return its Python codec name."""
    for mark, name in _MARKS:
        if data.startswith(mark):
            return name
    zeros = tuple([byte == 0 for byte in data[:4]])
    for digits, name in _ZEROS:
        if zeros == digits:
            return name
    try:
        data.decode()
    except UnicodeDecodeError:
        return "cp1252"
    return "utf-8"


def as_utf8(data: bytes) -> bytes:
    """Convert a file's contents to UTF-8 without a BOM. Undecodable bytes become U+FFFD."""
    encoding = detect_encoding(data)
    return data if encoding == "utf-8" else data.decode(encoding, "replace").encode()
