"""Finds every difference between a message and its pattern, and describes patterns in readable form."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, TypeAlias

from refjs.conform.frames import status_of
from refjs.conform.matching import ABSENT, Absent, Json, Scope, fill, is_matcher, match
from refjs.conform.message import FACETS, Received
from refjs.conform.vector import Message
from refjs.wire.client import MsgReceived

Object: TypeAlias = Mapping[str, Json]

_WORDS: Final = {"$type": "any {}", "$regex": "text matching {}", "$size": "of length {}", "$base64": "base64 of {}"}
_NAMES: Final = ("$exact", "$object")


class FieldDifference(NamedTuple):
    """The location of one difference, with the expected and the actual value."""

    location: str
    expected: Json
    actual: Json


def differences(wanted: Message, came: MsgReceived, scope: Scope) -> Iterator[FieldDifference]:
    """Yield every difference between a message and its pattern.

    If the message is an unexpected error, only the error is reported and the other fields are not compared.
    """
    received = Received(came, "")
    status = status_of(came.headers)
    if status is not None and wanted.status is ABSENT:
        yield FieldDifference("", expected_summary(wanted), f"NATS/1.0 {status[0]} {status[1]}")
        return
    for name, read in FACETS.items():
        pattern: Json = getattr(wanted, name)
        if pattern is ABSENT or name == "sub":
            continue
        filled = fill(pattern, scope)
        actual = read(received)
        if name == "json" and isinstance(actual, dict) and ("error" in actual or _wants_error(filled)):
            yield from _errors(filled, actual, scope)
        else:
            yield from _unlike(filled, actual, name, scope)


def _wants_error(pattern: Json) -> bool:
    error = members_of(pattern).get("error")
    return error is not None and not (isinstance(error, dict) and "$absent" in error)


def members_of(pattern: Json) -> Object:
    """Return the fields that a pattern requires of an object, or an empty dict if it requires none."""
    if not isinstance(pattern, dict):
        return {}
    if not is_matcher(pattern):
        return pattern
    inner = next((pattern[name] for name in _NAMES if name in pattern), None)
    return inner if isinstance(inner, dict) else {}


def example(pattern: Json) -> Json:
    """Return a readable example of a value that matches the pattern."""
    if isinstance(pattern, list):
        return [example(each) for each in pattern]
    if not isinstance(pattern, dict):
        return pattern
    if not is_matcher(pattern) or any(name in pattern for name in _NAMES):
        return {name: example(each) for name, each in members_of(pattern).items()}
    tokens = pattern.get("$tokens")
    if isinstance(tokens, list):
        return ".".join(str(example(token)) for token in tokens)
    if "$unordered" in pattern:
        return example(pattern["$unordered"])
    described = next((words.format(pattern[name]) for name, words in _WORDS.items() if name in pattern), None)
    return described or "anything"


def _errors(pattern: Json, actual: Object, scope: Scope) -> Iterator[FieldDifference]:
    """Compare only the ``error`` fields of two responses, at least one of which is an error."""
    asked = members_of(pattern)
    wanted = asked.get("error", ABSENT)
    wanted = ABSENT if isinstance(wanted, dict) and "$absent" in wanted else wanted
    came = actual.get("error", ABSENT)
    if isinstance(wanted, Absent) or isinstance(came, Absent):
        if type(wanted) is not type(came):
            described = {} if isinstance(wanted, Absent) else {"error": example(wanted)}
            yield FieldDifference("json", described, dict(actual))
    elif match(wanted, came, scope) is not None:
        yield FieldDifference("json", {"error": example(wanted)}, {"error": came})


def _unlike(pattern: Json, actual: object, location: str, scope: Scope) -> Iterator[FieldDifference]:
    exact = isinstance(pattern, dict) and "$exact" in pattern
    asked = members_of(pattern)
    if not isinstance(actual, dict) or not (asked or exact):
        if match(pattern, actual, scope) is not None:
            yield FieldDifference(location, example(pattern), None if isinstance(actual, Absent) else actual)
        return
    missing = [name for name, each in asked.items() if name not in actual and match(each, ABSENT, scope) is not None]
    further = [name for name in actual if name not in asked] if exact else []
    if missing:
        yield FieldDifference(location, {name: example(asked[name]) for name in missing}, {})
    if further:
        yield FieldDifference(location, {}, {name: actual[name] for name in further})
    for name, each in asked.items():
        if name in actual:
            yield from _unlike(each, actual[name], f"{location}.{name}", scope)


def expected_summary(wanted: Message) -> Json:
    """Return a readable example of the payload that a message pattern expects."""
    described = next(
        (getattr(wanted, name) for name in ("json", "text") if getattr(wanted, name) is not ABSENT), "a message"
    )
    return example(described)
