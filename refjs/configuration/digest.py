"""Computes the configuration digest, which is the SHA-256 hash of the values encoded as JSON (CFG-CLI-003).

Variables and includes are resolved before hashing. Comments, key order and number formatting do not affect the digest.
"""

import hashlib
import json
from collections.abc import Iterator
from typing import Final, assert_never

from refjs.configuration.values import Content, Date, Value

_ESCAPED: Final = {ord("<"): "\\u003c", ord(">"): "\\u003e", ord("&"): "\\u0026", 0x2028: "\\u2028", 0x2029: "\\u2029"}
_LARGE: Final = 1e21
_SMALL: Final = 1e-6


def compute_config_digest(values: dict[str, Value]) -> str:
    """Return the hexadecimal digest of ``values``, prefixed with ``sha256:``."""
    hashed = hashlib.sha256()
    for piece in _iter_json_chunks(values):
        hashed.update(piece.encode())
    return f"sha256:{hashed.hexdigest()}"


def _iter_json_chunks(values: dict[str, Value]) -> Iterator[str]:
    """Yield the JSON encoding in pieces, using an explicit stack instead of recursion."""
    rest: list[str | Value] = ["\n", Value(values)]
    while rest:
        piece = rest.pop()
        if isinstance(piece, str):
            yield piece
            continue
        match piece.content:
            case dict():
                rest.append("}")
                entries = sorted(piece.content.items(), key=lambda entry: entry[0].encode(), reverse=True)
                for index, (key, value) in enumerate(entries, 1):
                    comma = "," if index < len(entries) else ""
                    rest += [value, f"{comma}{_string_to_json(key)}:"]
                rest.append("{")
            case list():
                rest.append("]")
                for index, value in enumerate(reversed(piece.content), 1):
                    rest += [value, "," if index < len(piece.content) else ""]
                rest.append("[")
            case _:
                yield _scalar_to_json(piece.content)


def _scalar_to_json(content: Content) -> str:
    match content:
        case bool():
            return "true" if content else "false"
        case int():
            return str(content)
        case float():
            return _format_float(content)
        case str():
            return _string_to_json(content)
        case Date():
            return f'"{content.text}"'
        case list() | dict():
            raise AssertionError("expected a scalar value")
        case _:
            assert_never(content)


def _string_to_json(text: str) -> str:
    return json.dumps(text, ensure_ascii=False).translate(_ESCAPED)


def _format_float(number: float) -> str:
    """Format ``number`` with as few digits as possible. Only very large or small numbers get an exponent."""
    if number == 0 or _SMALL <= abs(number) < _LARGE:
        from decimal import Decimal  # noqa: PLC0415 - few configuration files contain floats

        text = format(Decimal(repr(number)), "f")
        return text.rstrip("0").removesuffix(".") if "." in text else text
    digits, _, exponent = repr(number).partition("e")
    return f"{digits.removesuffix('.0')}e{exponent[0]}{exponent[1:].lstrip('0')}"
