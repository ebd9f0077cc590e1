"""Parses the requests that ``refjs oracle`` accepts, which are called questions.

An oracle request is one line of JSON that describes a client action or advances the clock. Oracle requests use the same
field names as the conformance test vectors. Each oracle request is fully validated before it runs, so a rejected
request has no effect.
"""

import base64
import json
from collections.abc import Callable, Mapping
from typing import Final, final

from refjs.core.types.units import Nanos
from refjs.support.durations import parse_duration_with_days
from refjs.support.wording import truncate_for_quote

Json = object

SIZE_MAX: Final = 64 << 20
"""The maximum size of an oracle input line, and of the data that one request may send.

The limit of 64 MiB equals the largest payload that nats-server supports.
"""

_SHOWN: Final = 40
_BYTES: Final = ("text", "base64", "json")
_SENT: Final = (*_BYTES, "repeat")
_MESSAGE: Final = ("on", "subject", "headers", "header_block", *_SENT)

OPS: Final[Mapping[str, tuple[str, ...]]] = {
    "new": ("release", "as", "ping_interval"),
    "connect": ("on", "options"),
    "open": ("on",),
    "close": ("on",),
    "send": ("on", *_SENT),
    "sub": ("on", "subject", "sub", "queue"),
    "unsub": ("sub", "max"),
    "pub": (*_MESSAGE, "reply"),
    "request": (*_MESSAGE, "sub"),
    "wait": ("time",),
    "restart": ("kill", "time"),
}
"""The operations that the oracle supports, and the JSON fields that each operation accepts."""

_NEEDED: Final[Mapping[str, str]] = {"sub": "subject", "unsub": "sub", "pub": "subject", "request": "subject"}


class QuestionError(Exception):
    """An oracle request is invalid. The error message explains the problem in one sentence."""


def _is_text(value: Json) -> bool:
    return isinstance(value, str) and _encode_utf8(value) is not None


def _is_non_negative_int(value: Json) -> bool:
    return isinstance(value, int) and not isinstance(value, bool) and value >= 0


def _is_duration(value: Json) -> bool:
    return _is_non_negative_int(parse_duration_with_days(value) if isinstance(value, str) else value)


def _is_valid_header_map(value: Json) -> bool:
    return isinstance(value, dict) and all(
        _is_text(name) and all(_is_text(each) for each in (values if isinstance(values, list) else [values]))
        for name, values in value.items()
    )


_TEXT: Final = (_is_text, "a string")
_COUNT: Final = (_is_non_negative_int, "a non-negative integer")
_DURATION: Final = (_is_duration, 'a duration such as "300ms" or a number of nanoseconds')
_TYPES: Final[Mapping[str, tuple[Callable[[Json], bool], str]]] = {
    "max": _COUNT,
    "repeat": _COUNT,
    "time": _DURATION,
    "ping_interval": _DURATION,
    "kill": (lambda value: isinstance(value, bool), "true or false"),
    "options": (lambda value: isinstance(value, dict), "an object"),
    "headers": (_is_valid_header_map, "an object whose values are strings or lists of strings"),
    "json": (lambda _: True, "anything"),
}
"""Maps each JSON field of an oracle request to a validation function and a description of its type.

A request field that is missing from this table must be a string.
"""


@final
class Question:
    """A validated oracle request, in which each field has the correct type."""

    def __init__(self, members: Mapping[str, Json]) -> None:
        """Validate a request's fields. Raise ``QuestionError`` if a field is invalid for the requested operation."""
        self._members = members
        self.op: Final = str(members.get("op", ""))
        if self.op not in OPS:
            raise QuestionError(
                f'"op" must be one of {", ".join(OPS)}, not {_format_truncated_json(members.get("op"))}.'
            )
        for name, value in members.items():
            if name not in {"op", "server", *OPS[self.op]}:
                known = ", ".join(OPS[self.op])
                raise QuestionError(
                    f'"{self.op}" has no field {_format_truncated_json(name)}: its fields are {known}, and server.'
                )
            fits, kind = _TYPES.get(name, _TEXT)
            if not fits(value):
                raise QuestionError(f'"{name}" must be {kind}, not {_format_truncated_json(value)}.')
        needed = _NEEDED.get(self.op)
        if needed is not None and needed not in members:
            raise QuestionError(f'"{self.op}" needs "{needed}".')
        self.data: Final = self._build_payload()
        """The bytes to send."""

    def has_field(self, name: str) -> bool:
        """Return whether the oracle request has the field ``name``."""
        return name in self._members

    def text(self, name: str, default: str = "") -> str:
        """Return the value of a string field."""
        return str(self._members.get(name, default))

    def count(self, name: str, default: int = 0) -> int:
        """Return the value of an integer field."""
        value = self._members.get(name, default)
        assert isinstance(value, int)
        return value

    def duration_field(self, name: str) -> Nanos:
        """Return the value of a duration field in nanoseconds, or 0 if the field is missing."""
        value = self._members.get(name, 0)
        return value if isinstance(value, int) else parse_duration_with_days(str(value)) or 0

    def headers(self) -> dict[str, list[str]]:
        """Return the headers to publish, as a mapping from each header name to its values."""
        given = self._members.get("headers", {})
        assert isinstance(given, dict)
        return {name: values if isinstance(values, list) else [values] for name, values in given.items()}

    def connect_options_json(self) -> bytes | None:
        """Return the CONNECT options as JSON, or None if the oracle request specifies no options."""
        return _encode_json(self._members["options"]) if "options" in self._members else None

    def _build_payload(self) -> bytes:
        given = [name for name in _BYTES if name in self._members]
        if len(given) > 1:
            raise QuestionError(f"Give the payload in only one field, not in {' and '.join(given)}.")
        data = self._decode_payload(given[0]) if given else b""
        times = self.count("repeat", 1)
        if max(len(data), 1) * times > SIZE_MAX:
            raise QuestionError(f"One question can send at most {SIZE_MAX} bytes.")
        return data * times

    def _decode_payload(self, how: str) -> bytes:
        value = self._members[how]
        if how == "json":
            return _encode_json(value)
        if how == "text":
            return _encode_utf8(str(value)) or b""
        try:
            return base64.b64decode(str(value), validate=True)
        except ValueError as error:
            raise QuestionError(f"{_format_truncated_json(value)} is not base64.") from error


def parse_request_line(line: bytes) -> Question:
    """Parse one input line. Raise ``QuestionError`` if the line is not a valid oracle request."""
    if not line.strip():
        raise QuestionError("The line is empty.")
    try:
        members = json.loads(line)
        if isinstance(members, dict):
            return Question(members)
        raise QuestionError(
            f'A question must be a JSON object, such as {{"op":"connect"}}, not {_format_truncated_json(members)}.'
        )
    except (ValueError, RecursionError) as error:
        raise QuestionError(
            f"A question must be a JSON object on one line, but {_describe_parse_error(error)}."
        ) from error


def _describe_parse_error(error: Exception) -> str:
    if isinstance(error, json.JSONDecodeError):
        return f"this line is invalid at character {error.pos + 1}: {error.msg}"
    if isinstance(error, UnicodeDecodeError):
        return "this line is not UTF-8"
    return "this line is nested too deeply or has a number with too many digits"


def _encode_json(value: Json) -> bytes:
    """Encode a value as JSON without whitespace, as NATS client libraries do."""
    try:
        data = _encode_utf8(json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")))
    except (ValueError, RecursionError) as error:
        raise QuestionError(
            f"{_format_truncated_json(value)} cannot be sent: it contains a number that JSON cannot represent."
        ) from error
    if data is None:
        raise QuestionError("A string contains an unpaired surrogate.")
    return data


def _encode_utf8(text: str) -> bytes | None:
    """Encode text as UTF-8 with ``surrogateescape``. Return None if a lone surrogate cannot be encoded."""
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return None


def _format_truncated_json(value: Json) -> str:
    return truncate_for_quote(json.dumps(value), _SHOWN)
