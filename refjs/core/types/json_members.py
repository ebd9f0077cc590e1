"""A builder that writes JSON objects field by field in nats-server's order, and a JSON pretty-printer.

All JSON responses are first written in compact form. Monitoring pages are then indented for human readers.
"""

import re
from typing import Final, final

from refjs.core.types.json_text import encode_string_array, encode_string_map, quote
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Nanos

_TOKENS: Final = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\],:]|[^"{}\[\],:]+')
_CLOSING: Final = {"{": "}", "[": "]"}


@final
class Members:
    """A JSON object builder that preserves field order. The ``some_`` methods omit zero and empty values."""

    __slots__ = ("_parts",)

    def __init__(self) -> None:
        self._parts: list[str] = []

    def add_raw_json(self, name: str, text: str) -> None:
        """Add a field whose value is already encoded as JSON."""
        self._parts.append(f'"{name}":{text}')

    def text(self, name: str, value: str) -> None:
        """Add a string field."""
        self.add_raw_json(name, quote(value))

    def number(self, name: str, value: int) -> None:
        """Add an integer field."""
        self.add_raw_json(name, str(value))

    def add_bool(self, name: str, *, value: bool) -> None:
        """Add a boolean field."""
        self.add_raw_json(name, "true" if value else "false")

    def add_timestamp(self, name: str, value: Nanos) -> None:
        """Add a timestamp field, given in nanoseconds since the Unix epoch."""
        self.add_raw_json(name, f'"{format_time(value)}"')

    def add_raw_json_if_set(self, name: str, text: str) -> None:
        """Add a field whose value is already encoded as JSON, unless ``text`` is empty."""
        if text:
            self.add_raw_json(name, text)

    def add_string_if_set(self, name: str, value: str) -> None:
        """Add a string field unless the string is empty."""
        if value:
            self.text(name, value)

    def add_strings_if_set(self, name: str, values: list[str]) -> None:
        """Add an array of strings unless the array is empty."""
        if values:
            self.add_raw_json(name, encode_string_array(values))

    def add_int_if_nonzero(self, name: str, value: int) -> None:
        """Add an integer field unless the value is 0."""
        if value:
            self.number(name, value)

    def add_bool_if_true(self, name: str, *, value: bool) -> None:
        """Add a boolean field only if the value is true."""
        if value:
            self.add_bool(name, value=True)

    def add_map_if_set(self, name: str, values: dict[str, str]) -> None:
        """Add an object with string values unless the object is empty."""
        if values:
            self.add_raw_json(name, encode_string_map(values))

    def to_json(self) -> str:
        """Return the finished object as JSON text."""
        return "{" + ",".join(self._parts) + "}"


def json_array(items: list[str]) -> str:
    """Return a JSON array of ``items``, each of which is already encoded as JSON."""
    return "[" + ",".join(items) + "]"


def indent_json(text: str, step: str = "  ") -> str:
    """Pretty-print compact JSON, indenting each level by ``step`` (EVT-MON-001).

    Empty objects and arrays stay on one line.
    """
    parts: list[str] = []
    margin = "\n"
    tokens = _TOKENS.findall(text)
    for index, part in enumerate(tokens):
        if part in ("{", "["):
            margin += step
            parts.append(part if tokens[index + 1] == _CLOSING[part] else part + margin)
        elif part in ("}", "]"):
            margin = margin[: len(margin) - len(step)]
            parts.append(part if tokens[index - 1] in ("{", "[") else margin + part)
        elif part == ",":
            parts.append("," + margin)
        else:
            parts.append(": " if part == ":" else part)
    return "".join(parts)
