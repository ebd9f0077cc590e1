"""The text of a file as editors, shells and spreadsheets save it: in any common encoding, marked or not.

What is neither marked nor UTF-8 is taken for Windows-1252, the usual one of old programs: ASCII is the same in it.
"""

from __future__ import annotations

import codecs
from typing import Final

_MARKS: Final = (  # the longer ones first: that of UTF-32 begins with that of UTF-16
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_ZEROS: Final = (  # where the bytes of the first ASCII letters are 0
    ((True, True, True, False), "utf-32-be"),
    ((False, True, True, True), "utf-32-le"),
    ((True, False, True, False), "utf-16-be"),
    ((False, True, False, True), "utf-16-le"),
)


def encoding_of(data: bytes) -> str:
    """Return the encoding of a file's text, as Python calls it."""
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
    """Return the text of a file in UTF-8, without a mark; bytes that mean nothing become U+FFFD."""
    encoding = encoding_of(data)
    return data if encoding == "utf-8" else data.decode(encoding, "replace").encode()
