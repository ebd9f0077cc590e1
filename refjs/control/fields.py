"""The field types of the control API. Each type has a JSON schema and a parser that explains bad values."""

import base64
import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any, Final, final

from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.types.time_text import TimeTextError, parse_time
from refjs.core.types.units import Nanos
from refjs.support.durations import parse_duration_with_days
from refjs.support.release_names import RELEASE_VALUES, parse_release
from refjs.support.wording import truncate_for_quote

Json = dict[str, Any]
"""A JSON object: a request, a reply or a schema."""

_SHOWN_MAX: Final = 60
_LISTED_MAX: Final = 20
_TEXT_MAX: Final = 4096
_CONFIG_MAX: Final = 1 << 18
_NUMBER_MAX: Final = (1 << 63) - 1


class ControlError(Exception):
    """A control request failed. The message is one sentence, and ``code`` is the matching HTTP status."""

    def __init__(self, message: str, code: int = 400) -> None:
        super().__init__(message)
        self.code = code

    def reply(self) -> Json:
        """Return the reply that reports this error."""
        return {"error": {"code": self.code, "description": str(self)}}


def format_value_for_error(value: object) -> str:
    """Return a user's value as short JSON text for an error message."""
    return truncate_for_quote(json.dumps(value, default=repr), _SHOWN_MAX)


def unknown_name_error(kind: str, name: str, known: Iterable[str]) -> ControlError:
    """Return the error for an unknown name, which suggests a similar name or lists the valid names."""
    names = sorted(set(known))
    similar = get_close_matches(name[:_SHOWN_MAX], names, n=1, cutoff=0.8)
    if similar:
        hint = f"did you mean {format_value_for_error(similar[0])}?"
    elif names:
        hint = f"use one of {', '.join(names[:_LISTED_MAX])}{', ...' if len(names) > _LISTED_MAX else ''}"
    else:
        hint = "none exists yet"
    return ControlError(f"there is no {kind} {format_value_for_error(name)}; {hint}", 404)


@final
@dataclass(frozen=True)
class Kind:
    """A field type. ``parse`` converts a JSON value for the handler, and returns None if the value is invalid."""

    expected: str
    """The description of a valid value, which completes the sentence "The field must be ..."."""
    schema: Mapping[str, Any]
    parse: Callable[[Any], Any]


@final
@dataclass(frozen=True)
class Field:
    """A field of a request. A field without a value has its ``default``, which is given as a JSON value."""

    name: str
    kind: Kind
    help: str
    default: Any = None
    required: bool = False
    positional: bool = False
    """Whether the command line and the Python method accept the value without its name."""
    former_name: str = ""
    """The name under which the manual of 0.5.0 shows this field."""

    def parse_from_request(self, request: Mapping[str, Any]) -> Any:  # noqa: ANN401 - the type depends on ``kind``
        """Return the parsed value of this field in ``request``, or None if the field has no value and no default."""
        value = request.get(self.name, request.get(self.former_name))
        value = self.default if value is None else value
        if value is None:
            if self.required:
                raise ControlError(f"the field {self.name} is missing; it must be {self.kind.expected}")
            return None
        parsed = self.kind.parse(value)
        if parsed is None:
            given = (
                "" if self.kind is CONFIG else f", not {format_value_for_error(value)}"
            )  # A configuration holds passwords.
            raise ControlError(f"{self.name} must be {self.kind.expected}{given}")
        return parsed


def parse_fields(operation: str, fields: Sequence[Field], request: Mapping[str, Any]) -> Json:
    """Return the value of each field. Raise ``ControlError`` if one is invalid, or if the request has another."""
    names = [each.name for each in fields]
    for key in request:
        if key not in names and not (key and any(key == each.former_name for each in fields)):
            raise ControlError(str(unknown_name_error(f"{operation} field", key, names)))
    return {each.name: each.parse_from_request(request) for each in fields}


@final
@dataclass(frozen=True)
class Moment:
    """A point in time, which is either a date or an offset from the present."""

    value: Nanos
    is_relative: bool

    def to_absolute_time(self, now: Nanos) -> Nanos:
        """Return the time in nanoseconds since the Unix epoch."""
        return now + self.value if self.is_relative else self.value


def _parse_signed_duration(value: object) -> Nanos | None:
    return parse_duration_with_days(value) if isinstance(value, str) and len(value) <= _SHOWN_MAX else None


def _parse_nonnegative_duration(value: object) -> Nanos | None:
    parsed = _parse_signed_duration(value)
    return None if parsed is None or parsed < 0 else parsed


def _parse_time_or_offset(value: object) -> Moment | None:
    if not isinstance(value, str) or len(value) > _SHOWN_MAX:
        return None
    offset = _parse_signed_duration(value)
    try:
        return Moment(parse_time(value), is_relative=False) if offset is None else Moment(offset, is_relative=True)
    except TimeTextError:
        return None


def _parse_text(value: object, longest: int = _TEXT_MAX) -> str | None:
    is_valid = isinstance(value, str) and 0 < len(value) <= longest
    return value if is_valid and isinstance(value, str) and not re.search("[\ud800-\udfff]", value) else None


def _parse_subject_filter(value: object) -> str | None:
    text = _parse_text(value)
    return text if text is not None and is_valid_pattern(text.encode()) and not re.search(r"\s", text) else None


def _parse_text_list(value: object) -> list[str] | None:
    values: list[Any] = value if isinstance(value, list) else [value]
    return values if values and all(_parse_text(each) is not None for each in values) else None


def _parse_release(value: object) -> str | None:
    try:
        return parse_release(value)
    except ValueError:
        return None


def _parse_base64(value: object) -> bytes | None:
    try:
        return base64.b64decode(value, validate=True) if isinstance(value, str) else None
    except ValueError:
        return None


def _parse_probability(value: object) -> float | None:
    return float(value) if isinstance(value, int | float) and not isinstance(value, bool) and 0 < value <= 1 else None


def make_integer_field_type(least: int, most: int = _NUMBER_MAX) -> Kind:
    """Return the type of whole numbers from ``least`` to ``most``."""
    expected = f"a whole number of at least {least}" if most == _NUMBER_MAX else f"a number from {least} to {most}"
    return Kind(
        expected,
        {"type": "integer", "minimum": least, "maximum": most},
        lambda value: value if type(value) is int and least <= value <= most else None,
    )


def make_enum_field_type(*words: str) -> Kind:
    """Return the type whose values are ``words``."""
    return Kind(
        f"one of {', '.join(words)}",
        {"type": "string", "enum": list(words)},
        lambda value: value if value in words else None,
    )


_STRING: Final = {"type": "string", "minLength": 1, "maxLength": _TEXT_MAX}
TEXT: Final = Kind(f"a text of 1 to {_TEXT_MAX} characters", _STRING, _parse_text)
CONFIG: Final = Kind(
    f"the text of a configuration, with at most {_CONFIG_MAX} characters",
    _STRING | {"maxLength": _CONFIG_MAX},
    lambda value: _parse_text(value, _CONFIG_MAX),
)
TEXTS: Final = Kind("a list of names", {"type": ["array", "string"], "items": _STRING, "minItems": 1}, _parse_text_list)
RELEASE: Final = Kind(f"a string with {RELEASE_VALUES}", _STRING, _parse_release)
SUBJECT: Final = Kind("a subject, which may contain the wildcards * and >", _STRING, _parse_subject_filter)
FLAG: Final = Kind("true or false", {"type": "boolean"}, lambda value: value if isinstance(value, bool) else None)
CHANCE: Final = Kind(
    "a number above 0 and at most 1", {"type": "number", "exclusiveMinimum": 0, "maximum": 1}, _parse_probability
)
BYTES: Final = Kind("base64 text", {"type": "string", "contentEncoding": "base64"}, _parse_base64)
DURATION: Final = Kind(
    'a length of time that has a unit and is not negative, such as "30s", "1h30m" or "7d"',
    {"type": "string", "pattern": r"^\+?(0|([0-9]*\.?[0-9]*(ns|us|µs|μs|ms|s|m|h|d))+)$"},
    _parse_nonnegative_duration,
)
MOMENT: Final = Kind(
    'a time such as "2030-01-01T00:00:00Z", or an offset such as "-1h"', {"type": "string"}, _parse_time_or_offset
)
