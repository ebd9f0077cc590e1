"""Lists every difference between a message and its pattern, and describes patterns in readable form."""

import base64
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from refjs.conform.language import imitation
from refjs.conform.language.imitation import Imitation
from refjs.conform.language.matching import (
    ABSENT,
    Absent,
    Json,
    Scope,
    find_mismatch,
    format_for_report,
    is_operator_object,
    pair_patterns_to_values,
    substitute_variables,
)
from refjs.conform.language.message import FACETS, Received, extract_message_part
from refjs.conform.language.vector import Message
from refjs.support.frames import decode_utf8_lossless

Object = Mapping[str, Json]

_WORDS: Final = {"$type": "any {}", "$regex": "text matching {}", "$size": "of length {}", "$base64": "base64 of {}"}
_OBJECTS: Final = ("$exact", "$object")


class FieldDifference(NamedTuple):
    """One difference, with its path in the message and the expected and actual values.

    For a missing or unexpected field, ``location`` is the path of the enclosing object. One of the two values is then
    an object with only that field, and the other is an empty object.
    """

    location: str
    expected: Json
    actual: Json
    imitation: Imitation | None = None
    """The kind of difference if no official client acts on it, or None if a client or an application may."""


def diff_received_message(wanted: Message, received: Received, scope: Scope) -> list[FieldDifference]:
    """Return every difference between a message and its pattern, and save the captured values in ``scope``."""
    asked = {
        name: substitute_variables(pattern, scope)
        for name in FACETS
        if (pattern := getattr(wanted, name)) is not ABSENT
    }
    names = (*asked, "status", "description", "text", "reply", "headers")
    return diff_message_parts(
        asked, {name: extract_message_part(received, name, asked.get(name)) for name in names}, scope
    )


def diff_message_parts(asked: Object, parts: Object, scope: Scope) -> list[FieldDifference]:
    """Return every difference between the ``parts`` of a message and the patterns for those parts.

    If the status differs, or only one of the two responses is an error, the other parts are not compared.
    """
    status = parts.get("status")
    if find_mismatch(asked.get("status"), status, scope) is not None:
        payload = parts.get("text", parts.get("json"))
        actual = payload if status is None else f"NATS/1.0 {status} {parts['description']}".strip()
        return [FieldDifference("", _summarize_expected_message(asked), actual)]
    # A delivery or a direct get carries a client's payload, in which every byte matters.
    from_server = not parts.get("headers") and not parts.get("reply")
    found: list[FieldDifference] = []
    for name, pattern in asked.items():
        actual = parts.get(name, ABSENT)
        if name == "text" and from_server and pattern != actual:
            found += _compare_payloads(pattern, actual, scope)
        elif name == "json" and isinstance(actual, dict):
            found += _compare_responses(pattern, actual, scope)
        else:
            found += diff_value_against_pattern(pattern, actual, name, scope)
    return found


def _compare_payloads(pattern: Json, actual: Json, scope: Scope) -> Iterable[FieldDifference]:
    """Compare two payloads. If both are API responses, they are compared field by field."""
    expected, came = imitation.parse_api_response(pattern), imitation.parse_api_response(actual)
    if expected is None or came is None:
        return diff_value_against_pattern(pattern, actual, "text", scope)
    fields = list(_compare_responses(exact_pattern(expected), came, scope))
    return fields or [FieldDifference("text", pattern, actual, Imitation.JSON_LAYOUT)]


def exact_pattern(value: Json) -> Json:
    """Return the pattern that matches only ``value``."""
    if isinstance(value, dict):
        return {"$exact": {name: exact_pattern(each) for name, each in value.items()}}
    return [exact_pattern(each) for each in value] if isinstance(value, list) else value


def _compare_responses(pattern: Json, actual: Object, scope: Scope) -> Iterator[FieldDifference]:
    """Compare two JSON responses. If their errors differ in more than wording, only the errors are reported."""
    asked = required_fields(pattern)
    wanted, came = asked.get("error", ABSENT), actual.get("error", ABSENT)
    wanted = ABSENT if isinstance(wanted, dict) and "$absent" in wanted else wanted
    fields = list(diff_value_against_pattern(pattern, actual, "json", scope))
    if not fields:
        return
    if isinstance(wanted, Absent) != isinstance(came, Absent):
        yield FieldDifference(
            "json", {} if isinstance(wanted, Absent) else {"error": example_for_pattern(wanted)}, dict(actual)
        )
    elif any(each.location.startswith("json.error") and each.imitation is None for each in fields):
        yield FieldDifference("json", {"error": example_for_pattern(wanted)}, {"error": came})
    else:
        yield from fields


def diff_value_against_pattern(pattern: Json, actual: object, location: str, scope: Scope) -> Iterator[FieldDifference]:
    """Yield every difference between a JSON value and a pattern whose variables are already substituted."""
    if find_mismatch(pattern, actual, scope) is None:
        return
    found: list[FieldDifference] = []
    if isinstance(pattern, dict) and isinstance(actual, dict):
        found = list(_compare_objects(pattern, actual, location, scope))
    elif isinstance(actual, list):
        found = list(_compare_lists(pattern, actual, location, scope))
    if not found:
        expected, came = example_for_pattern(pattern), None if isinstance(actual, Absent) else actual
        if isinstance(pattern, dict) and "$base64" in pattern:
            expected, came = example_for_pattern(pattern["$base64"]), try_decode_base64(came)
        found = [
            FieldDifference(location, expected, came, imitation.classify_differing_value(location, expected, came))
        ]
    yield from found


def _compare_objects(pattern: Object, actual: Object, location: str, scope: Scope) -> Iterator[FieldDifference]:
    if is_operator_object(pattern):
        others = {name: each for name, each in pattern.items() if name not in _OBJECTS}
        if find_mismatch(others, actual, scope) is not None:
            return
    asked = required_fields(pattern)
    for name, each in asked.items():
        if name not in actual:
            if find_mismatch(each, ABSENT, scope) is not None:
                expected = example_for_pattern(each)
                yield FieldDifference(
                    location, {name: expected}, {}, imitation.classify_missing_field(location, name, expected)
                )
        elif isinstance(each, dict) and "$absent" in each:
            yield _build_extra_field_difference(location, name, actual[name])
        else:
            yield from diff_value_against_pattern(each, actual[name], f"{location}.{name}", scope)
    if "$exact" in pattern:
        yield from (
            _build_extra_field_difference(location, name, value) for name, value in actual.items() if name not in asked
        )


def _build_extra_field_difference(location: str, name: str, value: Json) -> FieldDifference:
    return FieldDifference(location, {}, {name: value}, imitation.classify_extra_field(location, name, value))


def _compare_lists(pattern: Json, actual: list[Json], location: str, scope: Scope) -> Iterator[FieldDifference]:
    """Compare the objects in two lists of equal length. Yield nothing if the lists can only be compared as a whole."""
    unordered = isinstance(pattern, dict) and pattern.keys() == {"$unordered"}
    wanted = pattern["$unordered"] if isinstance(pattern, dict) and unordered else pattern
    if not isinstance(wanted, list) or len(wanted) != len(actual) or not all(isinstance(each, dict) for each in actual):
        return

    def fits(first: int, second: int) -> bool:
        return all(
            each.imitation for each in diff_value_against_pattern(wanted[first], actual[second], location, dict(scope))
        )

    order = pair_patterns_to_values(len(wanted), len(actual), fits) if unordered else range(len(actual))
    for number, index in enumerate(order or ()):
        yield from diff_value_against_pattern(wanted[number], actual[index], f"{location}[{index}]", scope)


def try_decode_base64(value: Json) -> Json:
    """Return the text that ``value`` encodes, or ``value`` itself if it is not valid base64."""
    try:
        return decode_utf8_lossless(base64.b64decode(str(value), validate=True))
    except ValueError:
        return value


def required_fields(pattern: Json) -> Object:
    """Return the fields that a pattern requires of an object, or an empty dict if it requires none."""
    if not isinstance(pattern, dict):
        return {}
    if not is_operator_object(pattern):
        return pattern
    inner = next((pattern[name] for name in _OBJECTS if name in pattern), None)
    return inner if isinstance(inner, dict) else {}


def example_for_pattern(pattern: Json) -> Json:
    """Return a readable example of a value that matches the pattern."""
    if isinstance(pattern, list):
        return [example_for_pattern(each) for each in pattern]
    if not isinstance(pattern, dict):
        return pattern
    if not is_operator_object(pattern) or any(name in pattern for name in _OBJECTS):
        present = required_fields(pattern).items()
        return {
            name: example_for_pattern(each)
            for name, each in present
            if not (isinstance(each, dict) and "$absent" in each)
        }
    tokens = pattern.get("$tokens")
    if isinstance(tokens, list):
        return ".".join(str(example_for_pattern(token)) for token in tokens)
    return example_for_pattern(pattern["$unordered"]) if "$unordered" in pattern else _describe_pattern(pattern)


def _describe_pattern(pattern: Object) -> str:
    match pattern:
        case {"$range": [low, None]}:
            return f"at least {low}"
        case {"$range": [None, high]}:
            return f"at most {high}"
        case {"$range": [low, high]}:
            return f"between {low} and {high}"
        case {"$approx": [value, tolerance]}:
            return f"within {tolerance} of {value}"
        case {"$one_of": choices}:
            return f"one of {format_for_report(example_for_pattern(choices))}"
        case {"$contains": items}:
            return f"a list that contains {format_for_report(example_for_pattern(items))}"
        case {"$absent": _}:
            return "absent"
        case _:
            words = (
                text.format(example_for_pattern(pattern[name])) for name, text in _WORDS.items() if name in pattern
            )
            return next(words, "any value")


def example_of_expected_message(wanted: Message) -> Json:
    """Return a readable example of the status or the payload that a message pattern expects."""
    return _summarize_expected_message(
        {name: pattern for name in FACETS if (pattern := getattr(wanted, name)) is not ABSENT}
    )


def _summarize_expected_message(asked: Object) -> Json:
    status, description = asked.get("status"), asked.get("description")
    if isinstance(status, int):
        return f"NATS/1.0 {status} {description if isinstance(description, str) else ''}".strip()
    return example_for_pattern(asked.get("json", asked.get("text", "a message")))
