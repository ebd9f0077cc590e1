"""Go-style (``%q``) quoting of strings, characters and escape sequences, as in nats-server's error messages.

Printable characters are unchanged. Other characters use Go's shortest escape sequence.
"""

from typing import Final

_SHORT: Final = {
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    "\\": "\\\\",
}


def go_quote(text: str) -> str:
    """Return ``text`` in double quotes, escaped as Go would escape it."""
    if text.isprintable() and '"' not in text and "\\" not in text:
        return f'"{text}"'
    return '"' + "".join([_escape_char(char, '"') for char in text]) + '"'


def go_quote_char(char: str) -> str:
    """Return ``char`` in single quotes, escaped as Go would escape it."""
    return "'" + _escape_char(char, "'") + "'"


def escape_unprintable(text: str) -> str:
    """Escape the unprintable characters in ``text`` as Go does, so that the result is one terminal-safe line.

    Quotes and backslashes are kept, so text that ``go_quote`` returned does not change.
    """
    if text.isprintable():
        return text
    return "".join([char if char.isprintable() else _escape_char(char, "") for char in text])


def quote_escape_sequence(sequence: bytes) -> str:
    """Quote a JSON escape sequence as Go does: in backquotes if possible, or else in double quotes with escapes."""
    text = sequence.decode("latin-1")
    if text.isascii() and text.isprintable() and "`" not in text and " " not in text:
        return f"`{text}`"
    return '"' + "".join([_escape_char(char, '"') if char.isascii() else f"\\x{ord(char):02x}" for char in text]) + '"'


def _escape_char(char: str, quote: str) -> str:
    if char == quote:
        return "\\" + char
    if char in _SHORT:
        return _SHORT[char]
    if char.isprintable():
        return char
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # noqa: PLR2004 - a byte that is not UTF-8, decoded with ``surrogateescape``
        return f"\\x{code & 0xFF:02x}"
    if code < 0x80:  # noqa: PLR2004 - ASCII
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"  # noqa: PLR2004 - the Basic Multilingual Plane
