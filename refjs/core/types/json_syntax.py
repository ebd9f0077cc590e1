"""A JSON parser that matches nats-server's behaviour and error messages, and keeps each value's source text.

A request body may contain several JSON values in a row, and nats-server merges all of them into one request
(STR-API-024). If a request body has a syntax error, the parser returns both the error and the values that precede it.
The offset in a syntax error counts bytes and points just past the offending input. The modules ``api_json.fields`` and
``account.claims.claim_fields`` convert the parsed JSON values to typed fields.
"""

import re
from typing import Final, final

from refjs.core.types.quoting import go_quote_char, quote_escape_sequence

DEPTH_MAX: Final = 10_000
"""The maximum nesting depth of arrays and objects."""

UNEXPECTED_END: Final = "unexpected EOF"

_VALUE: Final = "looking for beginning of value"
_KEY: Final = "looking for beginning of object key string"

_BLANKS: Final = re.compile(rb"[ \t\r\n]*")
_PLAIN: Final = re.compile(rb'[^"\\\x00-\x1f]*')
_DIGITS: Final = re.compile(rb"[0-9]+")
_HEX: Final = re.compile(rb"[0-9a-fA-F]{0,4}")
_LITERALS: Final = {ord("t"): b"true", ord("f"): b"false", ord("n"): b"null"}
_ESCAPES: Final = {b'"': '"', b"\\": "\\", b"/": "/", b"b": "\b", b"f": "\f", b"n": "\n", b"r": "\r", b"t": "\t"}
_HIGH: Final = f"{chr(0xD800)}-{chr(0xDBFF)}"  # use chr() because mypyc cannot compile a literal with a lone surrogate
_LOW: Final = f"{chr(0xDC00)}-{chr(0xDFFF)}"
_SURROGATES: Final = re.compile(f"[{_HIGH}{_LOW}]")
_PAIRS: Final = re.compile(f"([{_HIGH}])([{_LOW}])")


@final
class Json:
    """A parsed JSON value.

    ``kind`` is nats-server's name for the type: null, bool, number, string, array or object. ``text`` is the decoded
    string or the verbatim literal. ``items`` holds an array's elements or an object's values, and ``keys`` holds an
    object's field names. ``raw`` is the value's source text.
    """

    __slots__ = ("items", "keys", "kind", "raw", "text")

    def __init__(self, kind: str, text: str = "") -> None:
        self.kind = kind
        self.text = text
        self.raw = b""
        self.items: list[Json] = []
        self.keys: list[str] = []


class JsonSyntaxError(ValueError):
    """The input is not valid JSON. ``str(error)`` is nats-server's error message.

    ``offset`` is the position of the error, or 0 if the input ended prematurely.
    """

    def __init__(self, reason: str, offset: int = 0) -> None:
        super().__init__(reason)
        self.offset = offset


def parse_json_values(body: bytes) -> tuple[list[Json], str]:
    """Return the JSON values in ``body`` and the text of any syntax error, or an empty string for valid input."""
    reader = _Reader(body)
    values: list[Json] = []
    try:
        while not reader.at_end():
            values.append(reader.parse_value())
    except JsonSyntaxError as error:
        return values, f"{error} at offset {error.offset}" if error.offset else str(error)
    return values, ""


def parse_single_json_value(body: bytes) -> Json:
    """Parse ``body`` as exactly one JSON value, as for pull requests, or raise ``JsonSyntaxError`` (CON-PUL-014)."""
    reader = _Reader(body)
    try:
        value = reader.parse_value()
    except JsonSyntaxError as error:
        if error.offset:
            raise
        raise JsonSyntaxError("unexpected end of JSON input") from error
    if not reader.at_end():
        raise reader.invalid_character_error("after top-level value")
    return value


def decode_utf8_lossy(raw: bytes) -> str:
    """Decode UTF-8, replacing each invalid byte with U+FFFD as nats-server does."""
    try:
        return raw.decode()
    except UnicodeDecodeError:
        return _SURROGATES.sub("\ufffd", raw.decode(errors="surrogateescape"))


@final
class _Reader:
    """A cursor over JSON input. The parsing methods consume input or raise ``JsonSyntaxError``."""

    __slots__ = ("body", "position")

    def __init__(self, body: bytes) -> None:
        self.body = body
        self.position = 0

    def at_end(self) -> bool:
        """Skip whitespace and return whether the end of the input has been reached."""
        blanks = _BLANKS.match(self.body, self.position)
        assert blanks is not None, "the pattern also matches an empty string"
        self.position = blanks.end()
        return self.position == len(self.body)

    def parse_value(self) -> Json:
        """Parse one value. The parser uses an explicit stack because nesting can exceed the recursion limit."""
        around: list[Json] = []
        starts: list[int] = []
        while True:
            start = self._peek_after_whitespace(_VALUE)
            node = self._read_scalar_or_open_bracket(start)
            if node.kind in ("array", "object"):
                if len(around) == DEPTH_MAX:
                    raise JsonSyntaxError("exceeded max depth", self.position)
                around.append(node)
                starts.append(self.position - 1)
                if not self._close_if_empty(node):
                    self._read_key_if_object(node)
                    continue
                node = self._finish_container(around, starts)
            while around:
                around[-1].items.append(node)
                if self._consume_comma_or_close(around[-1]):
                    self._read_key_if_object(around[-1])
                    break
                node = self._finish_container(around, starts)
            if not around:
                return node

    def _finish_container(self, around: list[Json], starts: list[int]) -> Json:
        node = around.pop()
        node.raw = self.body[starts.pop() : self.position]
        return node

    def _read_scalar_or_open_bracket(self, first: int) -> Json:
        """Consume a scalar value or the opening bracket of an array or object."""
        start = self.position
        if first in b"{[":
            self.position += 1
            return Json("object" if first == ord("{") else "array")
        if first == ord('"'):
            node = Json("string", self._read_string())
        elif first == ord("-") or ord("0") <= first <= ord("9"):
            self._skip_number()
            node = Json("number", self.body[start : self.position].decode())
        elif first in _LITERALS:
            node = self._read_literal(_LITERALS[first])
        else:
            raise self.invalid_character_error(_VALUE)
        node.raw = self.body[start : self.position]
        return node

    def _close_if_empty(self, container: Json) -> bool:
        """Consume the closing bracket if the array or object is empty, and return whether it was empty."""
        is_object = container.kind == "object"
        where = _KEY if is_object else _VALUE
        if self._peek_after_whitespace(where) != (ord("}") if is_object else ord("]")):
            return False
        self.position += 1
        return True

    def _consume_comma_or_close(self, container: Json) -> bool:
        """Consume a comma and return True, or consume the closing bracket and return False."""
        is_object = container.kind == "object"
        where = "after object key:value pair" if is_object else "after array element"
        found = self._peek_after_whitespace(where)
        if found != ord(",") and found != (ord("}") if is_object else ord("]")):
            raise self.invalid_character_error(where)
        self.position += 1
        return found == ord(",")

    def _read_key_if_object(self, container: Json) -> None:
        """Consume a field name and its colon. Do nothing if ``container`` is an array."""
        if container.kind == "array":
            return
        if self._peek_after_whitespace(_KEY) != ord('"'):
            raise self.invalid_character_error(_KEY)
        container.keys.append(self._read_string())
        if self._peek_after_whitespace("after object key") != ord(":"):
            raise self.invalid_character_error("after object key")
        self.position += 1

    def _read_literal(self, word: bytes) -> Json:
        for expected in word:
            if self._current_byte() != expected:
                raise self.invalid_character_error(
                    f"in literal {word.decode()} (expecting {go_quote_char(chr(expected))})"
                )
            self.position += 1
        return Json("null" if word == b"null" else "bool", word.decode())

    def _skip_number(self) -> None:
        if self.body[self.position] == ord("-"):
            self.position += 1
        if self._current_byte() == ord("0"):
            self.position += 1
        else:
            self._skip_digits()
        if self.body[self.position : self.position + 1] == b".":
            self.position += 1
            self._skip_digits()
        if self.body[self.position : self.position + 1] in (b"e", b"E"):
            self.position += 1
            if self._current_byte() in b"+-":
                self.position += 1
            self._skip_digits()

    def _skip_digits(self) -> None:
        digits = _DIGITS.match(self.body, self.position)
        if digits is None:
            self._current_byte()
            raise self.invalid_character_error("in numeric literal")
        self.position = digits.end()

    def _read_string(self) -> str:
        """Consume a quoted string and return its decoded value."""
        self.position += 1
        parts: list[str] = []
        while True:
            plain = _PLAIN.match(self.body, self.position)
            assert plain is not None, "the pattern also matches an empty string"
            self.position = plain.end()
            if plain[0]:
                parts.append(decode_utf8_lossy(plain[0]))
            found = self._current_byte()
            if found == ord('"'):
                self.position += 1
                return normalize_surrogates("".join(parts))
            if found != ord("\\"):
                raise self.invalid_character_error("in string")
            parts.append(self._read_escape())

    def _read_escape(self) -> str:
        """Consume an escape sequence and return its character. A surrogate is returned without being paired."""
        start = self.position
        self.position += 1
        self._current_byte()
        char = self.body[self.position : self.position + 1]
        if char in _ESCAPES:
            self.position += 1
            return _ESCAPES[char]
        if char != b"u":
            raise self._bad_escape_error(start, 2)
        digits = _HEX.match(self.body, self.position + 1)
        assert digits is not None, "the pattern also matches an empty string"
        if len(digits[0]) < 4:  # noqa: PLR2004 - \uXXXX
            if digits.end() == len(self.body):
                raise JsonSyntaxError(UNEXPECTED_END)
            raise self._bad_escape_error(start, 6)
        self.position = digits.end()
        return chr(int(digits[0], 16))

    def _bad_escape_error(self, start: int, length: int) -> JsonSyntaxError:
        shown = self.body[start : start + length]
        return JsonSyntaxError(
            f"invalid escape sequence {quote_escape_sequence(shown)} in string at offset {start + len(shown)}"
        )

    def _peek_after_whitespace(self, where: str) -> int:
        """Skip whitespace and return the next byte.

        If the next byte is not ASCII, raise a syntax error whose message ends with ``where``.
        """
        if self.at_end():
            raise JsonSyntaxError(UNEXPECTED_END)
        found = self.body[self.position]
        if found >= 0x80:  # noqa: PLR2004 - all structural characters of JSON are ASCII
            raise self.invalid_character_error(where)
        return found

    def _current_byte(self) -> int:
        if self.position == len(self.body):
            raise JsonSyntaxError(UNEXPECTED_END)
        return self.body[self.position]

    def invalid_character_error(self, where: str) -> JsonSyntaxError:
        """Return an "invalid character" error for the character at the current position."""
        for size in (1, 2, 3, 4):
            try:
                char = self.body[self.position : self.position + size].decode()
            except UnicodeDecodeError:
                continue
            return JsonSyntaxError(f"invalid character {go_quote_char(char)} {where}", self.position + size)
        shown = f"'\\x{self.body[self.position]:02x}'"
        return JsonSyntaxError(f"invalid character {shown} {where}", self.position + 1)


def normalize_surrogates(text: str) -> str:
    """Combine each surrogate pair in ``text`` into one character, and replace lone surrogates with U+FFFD."""
    return text if text.isascii() else _SURROGATES.sub("\ufffd", _PAIRS.sub(_combine_surrogates, text))


def _combine_surrogates(pair: re.Match[str]) -> str:
    return chr(0x10000 + ((ord(pair[1]) - 0xD800) << 10) + (ord(pair[2]) - 0xDC00))
