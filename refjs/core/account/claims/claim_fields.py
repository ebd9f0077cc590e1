"""Typed access to the fields of a JSON object, used for parsing JWT claims.

JSON field names are case-insensitive, and if a name is repeated, its last value is used. A ``null`` field is treated as
absent. Unknown fields are ignored. A field of the wrong type makes the whole JSON object invalid.
"""

from collections.abc import Mapping
from typing import Final, final

from refjs.core.types.json_syntax import Json, JsonSyntaxError, parse_single_json_value

_INT64: Final = 1 << 63
_DIGITS: Final = 20
"""The maximum number of characters in a 64-bit integer."""


class ClaimsError(ValueError):
    """A JWT or its claims are invalid. The error message gives the reason."""


@final
class Fields:
    """A JSON object with typed getters. Each getter raises ``ClaimsError`` if the field has the wrong type."""

    __slots__ = ("_members",)

    def __init__(self, value: Json) -> None:
        """Wrap ``value``. Raise ``ClaimsError`` unless it is a JSON object or null."""
        if value.kind not in ("object", "null"):
            raise ClaimsError(f"cannot read a {value.kind} as an object")
        self._members = {
            name.lower(): member for name, member in zip(value.keys, value.items, strict=True) if member.kind != "null"
        }

    def with_fields(self, members: Mapping[str, Json | None]) -> Fields:
        """Return a copy of the object with the given fields replaced. A value of None removes the field."""
        result = Fields(Json("null"))
        merged = {**self._members, **members}
        result._members = {name: value for name, value in merged.items() if value is not None}
        return result

    def as_json(self) -> Json:
        """Return the object as a ``Json`` value."""
        value = Json("object")
        value.keys, value.items = list(self._members), list(self._members.values())
        return value

    def has_field(self, name: str) -> bool:
        """Return whether the field is present and not null."""
        return name in self._members

    def json_type_of(self, name: str) -> str:
        """Return the JSON type of a field, or an empty string if the field is absent."""
        value = self._members.get(name)
        return "" if value is None else value.kind

    def get_string(self, name: str) -> str:
        """Return a string field, or an empty string if the field is absent."""
        value = self._get_typed_field(name, "string")
        return "" if value is None else value.text

    def get_integer(self, name: str, default: int = 0) -> int:
        """Return a 64-bit integer field, or ``default`` if the field is absent."""
        value = self._get_typed_field(name, "number")
        if value is None:
            return default
        try:
            number = int(value.text)
        except ValueError:
            raise ClaimsError(f"{name} is no integer") from None
        if not -_INT64 <= number < _INT64:
            raise ClaimsError(f"{name} is out of range")
        return number

    def get_bool(self, name: str) -> bool:
        """Return a boolean field, or False if the field is absent."""
        value = self._get_typed_field(name, "bool")
        return value is not None and value.text == "true"

    def get_strings(self, name: str) -> tuple[str, ...]:
        """Return the strings of an array field, or an empty tuple if the field is absent."""
        value = self._get_typed_field(name, "array")
        return () if value is None else tuple([require_string(item) for item in value.items])

    def get_object(self, name: str) -> Fields:
        """Return an object field, or an empty object if the field is absent."""
        value = self._get_typed_field(name, "object")
        return Fields(Json("object") if value is None else value)

    def get_objects(self, name: str) -> list[Fields]:
        """Return the objects of an array field, or an empty list if the field is absent."""
        value = self._get_typed_field(name, "array")
        return [] if value is None else [Fields(item) for item in value.items]

    def get_array_items(self, name: str) -> list[Json]:
        """Return the raw items of an array field, or an empty list if the field is absent."""
        value = self._get_typed_field(name, "array")
        return [] if value is None else value.items

    def get_object_items(self, name: str) -> list[tuple[str, Json]]:
        """Return the key-value pairs of a nested JSON object, or an empty list if the field is absent.

        The keys of the nested object keep their original case.
        """
        value = self._get_typed_field(name, "object")
        return [] if value is None else list(zip(value.keys, value.items, strict=True))

    def get_value(self, name: str) -> Json | None:
        """Return a field of any type, or None if the field is absent."""
        return self._members.get(name)

    def _get_typed_field(self, name: str, kind: str) -> Json | None:
        value = self._members.get(name)
        if value is not None and value.kind != kind:
            raise ClaimsError(f"{name} is no {kind}")
        return value


def require_string(value: Json) -> str:
    """Return ``value`` as a string. Raise ``ClaimsError`` if it has another type."""
    if value.kind != "string":
        raise ClaimsError(f"cannot read a {value.kind} as a string")
    return value.text


def require_integer(value: Json) -> int:
    """Return ``value`` as an integer. Raise ``ClaimsError`` if it is not an integer."""
    if value.kind != "number" or not value.text.removeprefix("-").isdecimal() or len(value.text) > _DIGITS:
        raise ClaimsError("expected an integer")
    return int(value.text)


def parse_json_object(text: bytes) -> Fields:
    """Parse ``text`` as a single JSON object. Raise ``ClaimsError`` if parsing fails."""
    try:
        return Fields(parse_single_json_value(text))
    except JsonSyntaxError as error:
        raise ClaimsError(str(error)) from error
