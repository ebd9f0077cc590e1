"""Strictly parses the JSON files that users write, namely vectors and baselines."""

import json
import math
from pathlib import Path
from typing import Any, Final

from refjs.conform.language.limits import MAX_FILE_BYTES, MAX_NESTING, is_nested_too_deeply
from refjs.conform.language.matching import Json, format_for_report
from refjs.support.input_files import FileTooLargeError, read_text_file

_MAX_DIGITS: Final = 400
"""The limit on the digits in a number, which still lets a vector send a number that overflows a 64-bit float."""


class JsonFileError(ValueError):
    """A file is unreadable or contains invalid JSON. The caller prefixes the error message with the file name."""


def read_file_as_utf8(path: Path) -> bytes:
    """Read a text file and return its content converted to UTF-8."""
    try:
        return read_text_file(path, MAX_FILE_BYTES).encode()
    except FileTooLargeError as error:
        raise JsonFileError(error.strerror) from error
    except OSError as error:
        raise JsonFileError(f"cannot be read: {error.strerror}") from error


def parse_strict_json(data: bytes, *, unique_keys: bool = True) -> Any:  # noqa: ANN401 (the caller checks the shape)
    """Parse ``data`` as JSON, and reject input that other JSON parsers might reject or read differently."""
    too_deep = f"the JSON is nested more than {MAX_NESTING} levels deep"
    try:
        value = json.loads(
            data.decode(),
            parse_int=_parse_integer,
            parse_float=_parse_finite_float,
            parse_constant=_parse_finite_float,
            object_pairs_hook=_reject_duplicate_keys if unique_keys else dict,
        )
    except json.JSONDecodeError as error:
        raise JsonFileError(f"invalid JSON: {error.msg} in line {error.lineno}, column {error.colno}") from error
    except RecursionError as error:
        raise JsonFileError(too_deep) from error
    if is_nested_too_deeply(value):
        raise JsonFileError(too_deep)
    return value


def _parse_integer(text: str) -> int:
    if len(text) > _MAX_DIGITS:
        raise JsonFileError(f"a number has more than {_MAX_DIGITS} digits")
    return int(text)


def _parse_finite_float(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise JsonFileError(f"invalid JSON: {text[:_MAX_DIGITS]} is not a finite number")
    return number


def _reject_duplicate_keys(pairs: list[tuple[str, Json]]) -> dict[str, Json]:
    fields: dict[str, Json] = {}
    for name, value in pairs:
        if name in fields:
            raise JsonFileError(f"the key {format_for_report(name)} appears twice in one object")
        fields[name] = value
    return fields
