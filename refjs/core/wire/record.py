"""Typed access to the fields of the JSON object in a protocol handshake.

JSON keys are case-insensitive, and if a key is repeated, its last value is used. Unknown keys are ignored, and a
``null`` value is treated as absent (PRO-CON-005).
"""

import json
from typing import final

from refjs.core.types.json_syntax import normalize_surrogates


@final
class Record:
    """A JSON object with typed getters. ``failed`` is set if a getter finds a value of the wrong type."""

    __slots__ = ("_given", "failed")

    def __init__(self, given: dict[str, object]) -> None:
        self._given = given
        self.failed = False

    def has_value(self, key: str) -> bool:
        """Return whether ``key`` has a non-null value."""
        return self._given.get(key) is not None

    def get_string(self, key: str, default: str = "") -> str:
        """Return the string at ``key``, or ``default`` if the key is absent."""
        value = self._given.get(key)
        if isinstance(value, str):
            return normalize_surrogates(value)
        self.failed = self.failed or value is not None
        return default

    def get_bool(self, key: str, *, default: bool = False) -> bool:
        """Return the boolean at ``key``, or ``default`` if the key is absent."""
        value = self._given.get(key)
        if isinstance(value, bool):
            return value
        self.failed = self.failed or value is not None
        return default

    def get_int(self, key: str, default: int = 0) -> int:
        """Return the integer at ``key``, or ``default`` if the key is absent."""
        value = self._given.get(key)
        if isinstance(value, int) and not isinstance(value, bool):
            return value
        self.failed = self.failed or value is not None
        return default

    def get_strings(self, key: str) -> list[str]:
        """Return the array of strings at ``key``, or an empty list if the key is absent."""
        value = self._given.get(key)
        if value is None:
            return []
        if not isinstance(value, list):
            self.failed = True
            return []
        texts = [normalize_surrogates(each) for each in value if isinstance(each, str)]
        self.failed = self.failed or len(texts) != len(value)
        return texts

    def get_nested_record(self, key: str) -> Record | None:
        """Return the nested object at ``key``, or None if the key is absent."""
        value = self._given.get(key)
        if isinstance(value, dict):
            return Record(value)
        self.failed = self.failed or value is not None
        return None


def parse_json_object(text: bytes) -> Record | None:
    """Parse ``text`` as a JSON object. Return None if ``text`` is not a JSON object."""
    try:
        value: object = json.loads(
            text.decode("utf-8", "replace"), parse_constant=reject_non_finite, object_pairs_hook=_lowercase_keys
        )
    except ValueError, RecursionError:
        return None
    return Record(value) if isinstance(value, dict) else None


def _lowercase_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    return {key.lower(): value for key, value in pairs}


def reject_non_finite(constant: str) -> object:
    """Reject NaN and the infinities, which Python accepts even though they are not valid JSON."""
    raise ValueError(constant)
