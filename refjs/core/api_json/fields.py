"""Decoding of JSON requests into typed values, driven by a table of the fields of each request type.

The decoding rules match nats-server (STR-API-024 to STR-API-028):

- If a request has several errors, the response reports the error that comes first in the JSON text.
- Field names are case-insensitive.
- ``null`` leaves a scalar field unchanged, and clears a list, a map or an optional struct.
- If a field appears twice, maps and structs are merged, and values of any other type are replaced.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import Final, final

from refjs.core.errors.table import INVALID_JSON, ApiError
from refjs.core.types.json_syntax import Json, JsonSyntaxError, parse_json_values, parse_single_json_value
from refjs.core.types.quoting import go_quote
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.time_text import TimeTextError, parse_time
from refjs.core.types.units import Nanos


@final
class Record:
    """The decoded fields of one JSON object in a request, keyed by field name."""

    __slots__ = ("values",)

    def __init__(self) -> None:
        self.values: dict[str, Value] = {}

    def get_string(self, name: str, default: str = "") -> str:
        """Return the value of a string or enum field."""
        value = self.values.get(name, default)
        assert isinstance(value, str), name
        return value

    def get_integer(self, name: str, default: int = 0) -> int:
        """Return the value of an integer field, or of a duration field in nanoseconds."""
        value = self.values.get(name, default)
        assert isinstance(value, int), name
        return value

    def get_bool(self, name: str) -> bool:
        """Return the value of a boolean field."""
        value = self.values.get(name, False)
        assert isinstance(value, bool), name
        return value

    def get_time(self, name: str) -> Nanos | None:
        """Return the value of a time field, or None if the field is unset."""
        value = self.values.get(name)
        assert value is None or isinstance(value, int), name
        return value

    def get_strings(self, name: str) -> list[str]:
        """Return the value of a field that holds a list of strings."""
        value = self.values.get(name)
        return [item for item in value if isinstance(item, str)] if isinstance(value, list) else []

    def get_integers(self, name: str) -> list[int]:
        """Return the value of a field that holds a list of integers."""
        value = self.values.get(name)
        return [item for item in value if isinstance(item, int)] if isinstance(value, list) else []

    def get_string_map(self, name: str) -> dict[str, str]:
        """Return the value of a field that maps strings to strings."""
        value = self.values.get(name)
        return value if isinstance(value, dict) else {}

    def get_record(self, name: str) -> Record | None:
        """Return the value of a struct field, or None if the field is unset."""
        value = self.values.get(name)
        assert value is None or isinstance(value, Record), name
        return value

    def get_records(self, name: str) -> list[Record]:
        """Return the value of a field that holds a list of structs."""
        value = self.values.get(name)
        return [item for item in value if isinstance(item, Record)] if isinstance(value, list) else []


type Value = bool | int | str | list[str] | list[int] | list["Record"] | dict[str, str] | Record | None


class FieldError(ValueError):
    """A JSON value is invalid for its field; the error message matches the message from nats-server."""


class Kind(ABC):
    """The type of a request field.

    ``go_type`` is the name of the Go type that nats-server uses for the field in its error messages.
    """

    def __init__(self, go_type: str) -> None:
        self.go_type = go_type

    @abstractmethod
    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        """Decode ``node`` as the new value of the field at ``path``, whose previous value is ``old``.

        Raise ``FieldError`` if the JSON value is invalid for the field.
        """

    def read_ignoring_unknown_fields(self, node: Json, path: str, old: Value) -> Value:
        """Decode a JSON value like ``decode_value``, but ignore unknown fields."""
        return self.decode_value(node, path, old)

    def type_mismatch_error(self, node: Json, path: str) -> FieldError:
        """Return the error for a JSON value of the wrong type."""
        return FieldError(
            f"json: cannot unmarshal {node.kind} into {_format_json_error_location(path)} of type {self.go_type}"
        )


@final
class Text(Kind):
    """A string field."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        if node.kind == "null":
            return old if isinstance(old, str) else ""
        if node.kind != "string":
            raise self.type_mismatch_error(node, path)
        return node.text


@final
class Flag(Kind):
    """A boolean field."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        if node.kind == "null":
            return old if isinstance(old, bool) else False
        if node.kind != "bool":
            raise self.type_mismatch_error(node, path)
        return node.text == "true"


@final
class Integer(Kind):
    """An integer field with a fixed range, which rejects numbers with a decimal point or an exponent."""

    def __init__(self, go_type: str, low: int, high: int) -> None:
        super().__init__(go_type)
        self.low = low
        self.high = high

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        if node.kind == "null":
            return old if isinstance(old, int) else 0
        if node.kind != "number":
            raise self.type_mismatch_error(node, path)
        if not node.text.removeprefix("-").isdigit() or len(node.text) > len(str(self.high)) + 1:
            raise self._bad_number_error(node, path)
        value = int(node.text)
        if not self.low <= value <= self.high or (self.low == 0 and node.text.startswith("-")):
            raise self._bad_number_error(node, path)
        return value

    def _bad_number_error(self, node: Json, path: str) -> FieldError:
        return FieldError(
            f"json: cannot unmarshal number {node.text} into {_format_json_error_location(path)} of type {self.go_type}"
        )


@final
class Time(Kind):
    """A time field in RFC 3339 format, where ``null`` means unset."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del old
        if node.kind == "null":
            return None
        if node.kind != "string":
            raise self.type_mismatch_error(node, path)
        try:
            return parse_time(node.text)
        except TimeTextError as error:
            raise FieldError(str(error)) from error


@final
class Word(Kind):
    """An enum field, whose value must be one of ``words``, written without JSON escapes.

    A value that is not in ``words`` is rejected with the error message ``refusal``. The placeholders ``{quoted}`` and
    ``{raw}`` in the error message are replaced with the rejected JSON text. ``synonyms`` maps alternative spellings to
    enum values.
    """

    def __init__(
        self,
        words: tuple[str, ...],
        refusal: str = "can not unmarshal {quoted}",
        *,
        synonyms: Mapping[str, str] | None = None,
        any_case: bool = False,
    ) -> None:
        super().__init__("string")
        self.words = {word: word for word in words} | dict(synonyms or {})
        self.refusal = refusal
        self.any_case = any_case

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del path, old
        raw = node.raw.decode(errors="replace")
        word = self.words.get((raw.lower() if self.any_case else raw)[1:-1]) if node.kind == "string" else None
        if word is not None:
            return word
        raise FieldError(self.refusal.replace("{quoted}", go_quote(raw)).replace("{raw}", raw))


@final
class CompressionWord(Kind):
    """The compression algorithm field, which nats-server decodes as a plain string before validating the value."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del path, old
        if node.kind not in ("string", "null"):
            raise self.type_mismatch_error(node, "")
        if node.text not in ("none", "s2"):
            raise FieldError("unknown compression algorithm")
        return node.text


@final
class Texts(Kind):
    """A field that holds a list of strings."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del old
        if node.kind == "null":
            return None
        if node.kind != "array":
            raise self.type_mismatch_error(node, path)
        values = [TEXT.decode_value(item, f"{path}.{index}", "") for index, item in enumerate(node.items)]
        return [value for value in values if isinstance(value, str)]


@final
class Durations(Kind):
    """A field that holds a list of durations."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del old
        if node.kind == "null":
            return None
        if node.kind != "array":
            raise self.type_mismatch_error(node, path)
        values = [DURATION.decode_value(item, f"{path}.{index}", 0) for index, item in enumerate(node.items)]
        return [value for value in values if isinstance(value, int)]


@final
class TextMap(Kind):
    """A field that maps strings to strings."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        if node.kind == "null":
            return None
        if node.kind != "object":
            raise self.type_mismatch_error(node, path)
        merged = dict(old) if isinstance(old, dict) else {}
        for key, item in zip(node.keys, node.items, strict=True):
            value = TEXT.decode_value(item, f"{path}.{key}", "")
            assert isinstance(value, str)
            merged[key] = value
        return merged


@final
class Struct(Kind):
    """A field that holds a nested struct, where ``null`` means unset."""

    def __init__(self, go_type: str, fields: Mapping[str, Kind]) -> None:
        super().__init__(go_type)
        self.fields = fields

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        return self._decode_object(node, path, old, strict=True)

    def read_ignoring_unknown_fields(self, node: Json, path: str, old: Value) -> Value:
        return self._decode_object(node, path, old, strict=False)

    def _decode_object(self, node: Json, path: str, old: Value, *, strict: bool) -> Value:
        if node.kind == "null":
            return None
        if node.kind != "object":
            raise self.type_mismatch_error(node, path)
        record = old if isinstance(old, Record) else Record()
        self.read_into(record, node, path, strict=strict)
        return record

    def read_into(self, record: Record, node: Json, path: str, *, strict: bool) -> None:
        """Decode the fields of a JSON object into ``record``; unknown fields are an error only in strict mode."""
        for key, item in zip(node.keys, node.items, strict=True):
            name = key if key in self.fields else _casefold_key(key)
            kind = self.fields.get(name)
            if kind is not None:
                read = kind.decode_value if strict else kind.read_ignoring_unknown_fields
                record.values[name] = read(item, f"{path}.{name}", record.values.get(name))
            elif strict:
                raise FieldError(f"json: unknown field {go_quote(key)}")


@final
class Structs(Kind):
    """A field that holds a list of structs."""

    def __init__(self, element: Struct) -> None:
        super().__init__(f"[]*{element.go_type}")
        self.element = element

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del old
        return self._decode_object_array(node, path, self.element.decode_value)

    def read_ignoring_unknown_fields(self, node: Json, path: str, old: Value) -> Value:
        del old
        return self._decode_object_array(node, path, self.element.read_ignoring_unknown_fields)

    def _decode_object_array(self, node: Json, path: str, read: Callable[[Json, str, Value], Value]) -> Value:
        if node.kind == "null":
            return None
        if node.kind != "array":
            raise self.type_mismatch_error(node, path)
        values = [read(item, f"{path}.{index}", None) for index, item in enumerate(node.items)]
        return [value if isinstance(value, Record) else Record() for value in values]


_BLANKS: Final = b" \t\r\n"

TEXT: Final = Text("string")
FLAG: Final = Flag("bool")
INT: Final = Integer("int", -(1 << 63), (1 << 63) - 1)
INT64: Final = Integer("int64", -(1 << 63), (1 << 63) - 1)
INT32: Final = Integer("int32", -(1 << 31), (1 << 31) - 1)
UINT64: Final = Integer("uint64", 0, (1 << 64) - 1)
DURATION: Final = Integer("time.Duration", -(1 << 63), (1 << 63) - 1)
TIME: Final = Time("time.Time")
TEXTS: Final = Texts("[]string")
DURATIONS: Final = Durations("[]time.Duration")
TEXT_MAP: Final = TextMap("map[string]string")


def decode_request_body(body: bytes, request: Struct, profile: ReleaseBehaviour) -> Record | ApiError:
    """Decode ``body`` using the field definitions in ``request``; an empty body gives an empty record (STR-API-008)."""
    record = Record()
    values, fault = parse_json_values(body)
    name = request.go_type.rpartition(".")[2]
    try:
        for value in values:
            if value.kind == "object":
                request.read_into(record, value, name, strict=profile.strict_json)
            elif value.kind != "null":
                raise request.type_mismatch_error(value, "")
        if profile.newer_members:
            _reject_or_drop_newer_fields(record, profile)
    except FieldError as error:
        return _invalid_json_error(str(error), profile)
    return _invalid_json_error(fault, profile) if fault else record


def _reject_or_drop_newer_fields(record: Record, profile: ReleaseBehaviour) -> None:
    """Treat fields that are newer than the emulated nats-server version as unknown fields.

    Raise ``FieldError`` if the emulated version rejects unknown fields. Otherwise remove the newer fields from
    ``record``.
    """
    for name, value in list(record.values.items()):
        if name in profile.newer_members:
            if profile.strict_json:
                raise FieldError(f"json: unknown field {go_quote(name)}")
            del record.values[name]
        for part in value if isinstance(value, list) else [value]:
            if isinstance(part, Record):
                _reject_or_drop_newer_fields(part, profile)


def decode_leniently(body: bytes, request: Struct) -> Record | str:
    """Decode a body that contains a single JSON value, or return an error message if the body is invalid.

    A body of ``null`` gives an empty record. Unknown fields are ignored regardless of the emulated nats-server version.
    Error messages do not include byte offsets.
    """
    record = Record()
    try:
        value = parse_single_json_value(body)
        if value.kind == "object":
            request.read_into(record, value, request.go_type.rpartition(".")[2], strict=False)
        elif value.kind != "null":
            raise request.type_mismatch_error(value, "")
    except (JsonSyntaxError, FieldError) as error:
        return str(error)
    return record


def decode_optional_body(body: bytes, request: Struct, profile: ReleaseBehaviour) -> Record | ApiError:
    """Decode an optional request body, ignoring a body that does not start with ``{`` or ``[`` (STR-API-010)."""
    return decode_request_body(body if body.lstrip(_BLANKS)[:1] in (b"{", b"[") else b"", request, profile)


def is_empty_request(body: bytes) -> bool:
    """Return whether a request body is empty or is an empty JSON object (STR-API-009)."""
    if not body:
        return True
    stripped = body.strip(_BLANKS)
    return stripped[:1] == b"{" and stripped[-1:] == b"}" and not stripped[1:-1].strip(_BLANKS)


def _invalid_json_error(reason: str, profile: ReleaseBehaviour) -> ApiError:
    """Return the "invalid JSON" error, which omits the reason in nats-server 2.10 and earlier (ERR-GEN-008)."""
    if profile.invalid_json_reason:
        return INVALID_JSON.filled(reason)
    return ApiError(INVALID_JSON.status, INVALID_JSON.code, "invalid JSON")


def _casefold_key(name: str) -> str:
    """Case-fold a JSON key so that it can be matched against field names case-insensitively."""
    return name.lower().replace("\u017f", "s")


def _format_json_error_location(path: str) -> str:
    """Return the phrase that identifies the location of an invalid JSON value in nats-server's error messages."""
    if not path:
        return "Go value"
    return path if path.rpartition(".")[2].isdigit() else f"Go struct field {path}"
