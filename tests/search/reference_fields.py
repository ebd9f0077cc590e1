"""Converts the JSON of an API request into the dataclasses of ``refjs.reference``.

The names and types of the supported fields come from those dataclasses, so a new field needs no change here.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import is_dataclass
from functools import cache
from types import NoneType, UnionType
from typing import Any, Final, Literal, get_args, get_origin, get_type_hints

from refjs.core.types.time_text import parse_time

WITHOUT_EFFECT: Final[Mapping[str, tuple[object, ...]]] = {
    "metadata": ({"k": "v"}, {"k": "w", "l": ""}, {"_nats.ver": "x"}),
    "sample_freq": ("100", "100%", "0"),
    "no_erase": (False, True),
    **dict.fromkeys(("pedantic", "direct", "sourcing"), (False,)),
}
"""The fields that change nothing that the reference models, each with values that a server always accepts."""
_UNSIGNED: Final = ("seq", "first_seq", "opt_start_seq", "up_to_seq", "rate_limit_bps")
_INTEGER_MAX: Final = (1 << 31) - 1
_DURATION_MAX: Final = 1 << 62
_UNCHECKED_SUBJECTS: Final = ("filter", "last_by_subj", "next_by_subj", "multi_last", "subject")
"""The fields in which a server accepts an invalid subject, with results that no rule describes."""
_NULL_WORD: Final = re.compile(rb'"(retention|storage|discard|compression|persist_mode|action|\w+_policy)":null')
"""A server refuses null for these fields, whereas it ignores null for the others."""


class UnmodelledError(Exception):
    """The reference has no rule for a request. The message names the part that it lacks."""


def require(condition: object, what: str) -> None:
    """Raise ``UnmodelledError`` unless ``condition`` holds."""
    if not condition:
        raise UnmodelledError(what)


def is_pattern(text: object) -> bool:
    """Return whether ``text`` is a valid subject or filter."""
    return isinstance(text, str) and all(text.split(".")) and ">" not in text.split(".")[:-1] and text.split() == [text]


def parse_object(payload: bytes) -> dict[str, Any]:
    """Return the fields of a JSON object that are not null. An empty payload has no fields."""
    try:
        body = json.loads(payload or b"{}")
    except (ValueError, RecursionError) as error:
        raise UnmodelledError("invalid JSON") from error
    require(isinstance(body, dict), "JSON that is not an object")
    require(not _NULL_WORD.search(payload), "null in place of a word")
    return {name: value for name, value in body.items() if value is not None}


@cache
def field_types(record: type) -> Mapping[str, Any]:
    """Return the type of each field of a dataclass."""
    return get_type_hints(record)


def build_record[T](record: type[T], body: Mapping[str, Any]) -> T:
    """Return the dataclass instance that ``body`` describes."""
    kind: type = record  # mypy does not regard ``type[_T]`` as hashable.
    try:
        return record(**convert_fields(body, field_types(kind)))
    except TypeError as error:
        raise UnmodelledError("a missing field") from error


def convert_fields(body: Mapping[str, Any], types: Mapping[str, Any]) -> dict[str, Any]:
    """Convert each field of ``body`` to its type in ``types``, and leave out the fields that have no effect."""
    converted = {}
    for name, value in body.items():
        if name == "persist_mode" and value == "":
            continue
        if name in types and value is not None:
            converted[name] = _convert_value(name, value, types[name])
        elif value is not None:
            accepted = WITHOUT_EFFECT.get(name, ())
            require(any(value == each and type(value) is type(each) for each in accepted), name)
    return converted


def _convert_value(name: str, value: object, kind: Any) -> object:  # noqa: ANN401 (a type annotation)
    if kind == int | None:  # The reference uses this type only for timestamps.
        return _convert_time(name, value)
    if isinstance(kind, UnionType):
        [kind] = [each for each in get_args(kind) if each is not NoneType]
    if get_origin(kind) is Literal:
        require(value in get_args(kind), name)
    elif get_origin(kind) is tuple:
        require(isinstance(value, list), name)
        assert isinstance(value, list)
        return tuple(_convert_value(name, each, get_args(kind)[0]) for each in value)
    elif is_dataclass(kind) and isinstance(value, dict):
        return build_record(kind, value)
    elif type(value) is not kind:
        raise UnmodelledError(name)
    elif isinstance(value, str):
        require(name not in _UNCHECKED_SUBJECTS or is_pattern(value) or (not value and name != "multi_last"), name)
    elif isinstance(value, int):
        # The reference does not check that a number fits into its type.
        highest = _INTEGER_MAX if name == "max_msg_size" else _DURATION_MAX
        require((0 if name in _UNSIGNED else -highest) <= value <= highest, name)
    return value


def _convert_time(name: str, value: object) -> int:
    try:
        time = parse_time(str(value))
    except ValueError as error:
        raise UnmodelledError(name) from error
    require(0 < time <= _DURATION_MAX, name)
    return time
