r"""JSON encoding that matches nats-server's output byte for byte.

The standard library's encoder escapes different characters, so this module applies nats-server's rules (STR-API-023).
The output contains no whitespace between tokens. The escaped characters are ``"``, ``\``, control characters, ``<``,
``>``, ``&``, U+2028 and U+2029. All other characters are written verbatim.
"""

from json import JSONEncoder
from typing import Final

_ENCODER: Final = JSONEncoder(ensure_ascii=False, separators=(",", ":"))
_ESCAPES: Final = {ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"}


def quote(text: str) -> str:
    """Return ``text`` as a JSON string."""
    return _ENCODER.encode(text).translate(_ESCAPES)


def encode_string_array(items: list[str]) -> str:
    """Return ``items`` as a JSON array of strings."""
    return "[" + ",".join([quote(item) for item in items]) + "]"


def encode_int_map(items: dict[str, int]) -> str:
    """Return ``items`` as a JSON object in insertion order.

    The dictionary may be very large, so it is encoded with a single call to the standard library's encoder.
    """
    return _ENCODER.encode(items).translate(_ESCAPES)


def encode_string_map(items: dict[str, str]) -> str:
    """Return ``items`` as a JSON object, sorted by key as nats-server does."""
    return "{" + ",".join([f"{quote(key)}:{quote(items[key])}" for key in sorted(items)]) + "}"
