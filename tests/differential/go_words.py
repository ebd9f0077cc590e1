"""Normalizes JSON error messages, whose wording depends on the Go release that built nats-server."""

import re
from typing import Final

_BYTE: Final = re.compile(r"(?<=invalid character ')\\(?:x|u00)([0-9a-f]{2})(?=')")
_FIELD: Final = re.compile(r"(?<=Go struct field )\S+\.(?=\S+ of type)")


def in_common_words(text: str) -> str:
    """Return the error with an escaped byte as a character, and without the names of a field's enclosing structs."""
    return _FIELD.sub("", _BYTE.sub(lambda found: chr(int(found[1], 16)), text))
