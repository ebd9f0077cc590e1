"""Matches JSON values against the patterns in a test vector, and substitutes ``{{name}}`` variables.

A pattern is a JSON value. A scalar pattern must equal the actual value, and an array pattern must match element by
element. An object pattern matches any object that has the listed fields, even if that object has additional fields.

In a pattern, an object whose keys all start with ``$`` is a set of operators, such as ``$regex``, and the actual value
must satisfy all of them. docs/test-an-implementation/vectors.md lists the pattern operators. The ``$as`` operator saves
the matched value in a variable. This module does no I/O.
"""

import base64
import binascii
import json
import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, final

Json = object
"""A JSON value, represented as None, a bool, an int, a float, a str, a list or a dict with string keys."""

Scope = dict[str, Json]
"""Maps the name of each ``{{name}}`` variable to its value."""

_VARIABLE: Final = re.compile(r"\{\{([A-Za-z][A-Za-z0-9_]*)\}\}")
_DECIMAL: Final = re.compile("0|[1-9][0-9]{0,399}")
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?Z")
_SHOWN: Final = 300
_HUGE: Final = 1e300


class PatternError(Exception):
    """A pattern is invalid. The exception message describes the problem and its location."""


@final
class Absent:
    """The type of the sentinel that represents a missing JSON field."""

    def __repr__(self) -> str:
        return "nothing"


ABSENT: Final = Absent()


class Difference(NamedTuple):
    """The first location at which a value does not match its pattern."""

    location: str
    expected: str
    actual: str


def format_for_report(value: object) -> str:
    """Format ``value`` as JSON for a report, and truncate the result if it is long."""
    if isinstance(value, Absent):
        return "nothing"
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= _SHOWN else f"{text[:_SHOWN]}... ({len(text)} characters)"


def substitute_variables(value: Json, scope: Mapping[str, Json]) -> Json:
    """Substitute every ``{{name}}`` variable in ``value``.

    If a string consists of exactly one variable, the string is replaced by the variable's value, which may have any
    JSON type.
    """
    if isinstance(value, str):
        return _resolve_string_variables(value, scope)
    if isinstance(value, list):
        return [substitute_variables(item, scope) for item in value]
    if isinstance(value, dict):
        return {substitute_in_text(key, scope): substitute_variables(item, scope) for key, item in value.items()}
    return value


def substitute_in_text(text: str, scope: Mapping[str, Json]) -> str:
    """Substitute every ``{{name}}`` in ``text``. Raise ``PatternError`` if a variable is not set."""
    return _VARIABLE.sub(lambda found: str(_look_up_variable(found[1], scope)), text)


def _resolve_string_variables(text: str, scope: Mapping[str, Json]) -> Json:
    whole = _VARIABLE.fullmatch(text)
    return substitute_in_text(text, scope) if whole is None else _look_up_variable(whole[1], scope)


def _look_up_variable(name: str, scope: Mapping[str, Json]) -> Json:
    if name not in scope:
        raise PatternError(f"no earlier step saves the variable `{name}`")
    return scope[name]


def find_mismatch(pattern: Json, actual: object, scope: Scope, location: str = "$") -> Difference | None:
    """Return the first difference between ``actual`` and ``pattern``, or None if they match.

    The pattern's variables must already be substituted. Values that ``$as`` captures are saved in ``scope``.
    """
    if isinstance(pattern, dict):
        if is_operator_object(pattern):
            return _match_operators(pattern, actual, scope, location)
        return _match_object_fields(pattern, actual, scope, location)
    if isinstance(pattern, list):
        return _match_array_items(pattern, actual, scope, location)
    return (
        None
        if _has_same_type_and_value(pattern, actual)
        else Difference(location, format_for_report(pattern), format_for_report(actual))
    )


def is_operator_object(pattern: Mapping[str, Json]) -> bool:
    """Return whether an object is a matcher, that is, a non-empty object whose keys all start with ``$``."""
    return bool(pattern) and all(key.startswith("$") for key in pattern)


def _has_same_type_and_value(pattern: Json, actual: object) -> bool:
    """Compare two JSON scalars by type and value, so that ``true`` does not equal 1."""
    return type(pattern) is type(actual) and pattern == actual


def _match_object_fields(pattern: Mapping[str, Json], actual: object, scope: Scope, location: str) -> Difference | None:
    if not isinstance(actual, dict):
        return Difference(location, "an object", format_for_report(actual))
    for key, wanted in pattern.items():
        difference = find_mismatch(wanted, actual.get(key, ABSENT), scope, f"{location}.{key}")
        if difference is not None:
            return difference
    return None


def _match_array_items(pattern: list[Json], actual: object, scope: Scope, location: str) -> Difference | None:
    if not isinstance(actual, list):
        return Difference(location, "an array", format_for_report(actual))
    if len(pattern) != len(actual):
        return Difference(location, f"{len(pattern)} elements", f"{len(actual)}: {format_for_report(actual)}")
    for number, (wanted, item) in enumerate(zip(pattern, actual, strict=True)):
        difference = find_mismatch(wanted, item, scope, f"{location}[{number}]")
        if difference is not None:
            return difference
    return None


def _match_operators(pattern: Mapping[str, Json], actual: object, scope: Scope, location: str) -> Difference | None:
    if isinstance(actual, Absent) and "$absent" not in pattern:
        return Difference(location, format_for_report(pattern), "nothing")
    for name, argument in pattern.items():
        if name != "$as":
            difference = OPERATORS[name](argument, actual, scope, location)
            if difference is not None:
                return difference
    if "$as" in pattern:
        scope[str(pattern["$as"])] = actual
    return None


# ------------------------------------------------------------------------------------------------- the operators


def _match_anything(_argument: Json, _actual: object, _scope: Scope, _location: str) -> Difference | None:
    return None


def _match_absent(_argument: Json, actual: object, _scope: Scope, location: str) -> Difference | None:
    return None if isinstance(actual, Absent) else Difference(location, "nothing", format_for_report(actual))


def _is_int(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _is_timestamp_string(value: object) -> bool:
    return isinstance(value, str) and _TIME.fullmatch(value) is not None


def _is_nonempty(value: object) -> bool:
    return isinstance(value, (str, list, dict)) and len(value) > 0


TYPES: Final[Mapping[str, Callable[[object], bool]]] = {
    "int": _is_int,
    "string": lambda value: isinstance(value, str),
    "bool": lambda value: isinstance(value, bool),
    "object": lambda value: isinstance(value, dict),
    "array": lambda value: isinstance(value, list),
    "time": _is_timestamp_string,
    "nonempty": _is_nonempty,
}


def _match_type(argument: Json, actual: object, _scope: Scope, location: str) -> Difference | None:
    return None if TYPES[str(argument)](actual) else Difference(location, f"type {argument}", format_for_report(actual))


def _match_regex(argument: Json, actual: object, _scope: Scope, location: str) -> Difference | None:
    _validate_regex_syntax(
        argument, location
    )  # Validate the regex again, because substituting variables can make it invalid.
    if isinstance(actual, str) and re.fullmatch(str(argument), actual, re.DOTALL) is not None:
        return None
    return Difference(location, f"text matching {argument}", format_for_report(actual))


def _match_range(argument: Json, actual: object, _scope: Scope, location: str) -> Difference | None:
    assert isinstance(argument, list)
    low, high = argument
    _require_numeric_arguments([bound for bound in argument if bound is not None], "$range", location)
    if _is_number(actual) and (low is None or actual >= low) and (high is None or actual <= high):
        return None
    return Difference(
        location, f"a number from {format_for_report(low)} to {format_for_report(high)}", format_for_report(actual)
    )


def _is_number(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool)


def _require_numeric_arguments(values: list[Json], name: str, location: str) -> None:
    if not all(isinstance(value, (int, float)) and _is_number(value) and abs(value) < _HUGE for value in values):
        raise PatternError(
            f"at {location}: `{name}` takes numbers between -{_HUGE} and {_HUGE}, not {format_for_report(values)}"
        )


def _match_approx(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    assert isinstance(argument, list)
    _require_numeric_arguments(argument, "$approx", location)
    value, tolerance = argument
    return _match_range([value - tolerance, value + tolerance], actual, scope, location)


def _match_without_extra_fields(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    assert isinstance(argument, dict)
    difference = _match_object_fields(argument, actual, scope, location)
    if difference is not None:
        return difference
    assert isinstance(actual, dict)
    for key, value in actual.items():
        if key not in argument:
            return Difference(f"{location}.{key}", "nothing", format_for_report(value))
    return None


def _match_object(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    assert isinstance(argument, dict)
    return _match_object_fields(argument, actual, scope, location)


def _match_unordered(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    assert isinstance(argument, list)
    if not isinstance(actual, list) or len(actual) != len(argument):
        return Difference(location, f"an array of {len(argument)} elements", format_for_report(actual))
    assigned = pair_patterns_to_values(
        len(argument), len(actual), lambda i, j: find_mismatch(argument[i], actual[j], dict(scope)) is None
    )
    if assigned is None:
        return Difference(location, f"{format_for_report(argument)} in any order", format_for_report(actual))
    for number, index in enumerate(assigned):
        find_mismatch(argument[number], actual[index], scope)
    return None


def _match_array_contains(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    assert isinstance(argument, list)
    for wanted in argument:
        if not isinstance(actual, list) or all(find_mismatch(wanted, item, scope) is not None for item in actual):
            return Difference(location, f"an array containing {format_for_report(wanted)}", format_for_report(actual))
    return None


def _match_length(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    if not isinstance(actual, (str, list, dict)):
        return Difference(location, "a string, an array or an object", format_for_report(actual))
    return find_mismatch(argument, len(actual), scope, f"{location}.length")


def _match_subject_tokens(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    if not isinstance(actual, str):
        return Difference(location, "a subject", format_for_report(actual))
    tokens: list[object] = [int(token) if _is_decimal(token) else token for token in actual.split(".")]
    return find_mismatch(argument, tokens, scope, location)


def _is_decimal(token: str) -> bool:
    return _DECIMAL.fullmatch(token) is not None


def _match_base64(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    try:
        decoded = base64.b64decode(str(actual), validate=True).decode("utf-8", "surrogateescape")
    except binascii.Error, ValueError:
        return Difference(location, "base64", format_for_report(actual))
    return find_mismatch(argument, decoded, scope, location)


def _match_one_of(argument: Json, actual: object, scope: Scope, location: str) -> Difference | None:
    assert isinstance(argument, list)
    if any(find_mismatch(pattern, actual, scope) is None for pattern in argument):
        return None
    return Difference(location, f"one of {format_for_report(argument)}", format_for_report(actual))


type Operator = Callable[[Json, object, Scope, str], "Difference | None"]

OPERATORS: Final[Mapping[str, Operator]] = {
    "$any": _match_anything,
    "$absent": _match_absent,
    "$type": _match_type,
    "$regex": _match_regex,
    "$range": _match_range,
    "$approx": _match_approx,
    "$exact": _match_without_extra_fields,
    "$object": _match_object,
    "$unordered": _match_unordered,
    "$contains": _match_array_contains,
    "$size": _match_length,
    "$tokens": _match_subject_tokens,
    "$base64": _match_base64,
    "$one_of": _match_one_of,
}


def pair_patterns_to_values(patterns: int, values: int, fits: Callable[[int, int], bool]) -> list[int] | None:
    """Pair each pattern with a different value that matches it.

    Returns the index of the value that was chosen for each pattern, or None if no complete pairing exists.
    """
    table = [[value for value in range(values) if fits(pattern, value)] for pattern in range(patterns)]
    owners: dict[int, int] = {}
    if not all(_augment_bipartite_matching(pattern, table, owners) for pattern in range(patterns)):
        return None
    return sorted(owners, key=owners.__getitem__)


def _augment_bipartite_matching(pattern: int, table: list[list[int]], owners: dict[int, int]) -> bool:
    """Assign a value to ``pattern``, and reassign other patterns if necessary (bipartite matching).

    ``owners`` maps each assigned value to its pattern. Returns whether an assignment was found.
    """
    reached: dict[int, tuple[int, int | None]] = {}  # value -> (new pattern, that pattern's current value)
    waiting: list[tuple[int, int | None]] = [(pattern, None)]
    for seeker, held in waiting:
        for value in table[seeker]:
            if value in reached:
                continue
            reached[value] = seeker, held
            if value not in owners:
                free: int | None = value
                while free is not None:
                    owners[free], free = reached[free]
                return True
            waiting.append((owners[value], value))
    return False


# ---------------------------------------------------------------------------------------------- pattern validation

_OBJECTS: Final = frozenset({"$exact", "$object"})
_LISTS: Final = frozenset({"$unordered", "$contains", "$tokens", "$one_of"})
_PAIRS: Final = frozenset({"$range", "$approx"})


def validate_pattern_syntax(pattern: object, location: str) -> None:
    """Raise ``PatternError`` if ``pattern`` has an unknown operator or an invalid operator argument."""
    if isinstance(pattern, list):
        for number, item in enumerate(pattern):
            validate_pattern_syntax(item, f"{location}[{number}]")
    elif isinstance(pattern, dict):
        matcher = is_operator_object(pattern)
        for key, value in pattern.items():
            if matcher and key == "$as" and not (isinstance(value, str) and _VARIABLE.fullmatch(f"{{{{{value}}}}}")):
                raise PatternError(f"at {location}.$as: the name must be a letter followed by letters, digits or _")
            if matcher and key != "$as":
                _validate_operator_argument(key, value, f"{location}.{key}")
            # The keys inside ``$exact`` and ``$object`` are field names, even if they start with $.
            if matcher and key in _OBJECTS:
                validate_pattern_syntax(list(value.values()), f"{location}.{key}")
            else:
                validate_pattern_syntax(value, f"{location}.{key}")


def _validate_operator_argument(name: str, argument: object, location: str) -> None:
    if name not in OPERATORS:
        raise PatternError(f"at {location}: unknown matcher `{name}`")
    if name == "$type" and str(argument) not in TYPES:
        raise PatternError(f"at {location}: unknown type {format_for_report(argument)}")
    if name == "$regex":
        _validate_regex_syntax(argument, location)
    wanted = _operator_argument_type(name)
    if wanted is not None and not isinstance(argument, wanted):
        raise PatternError(f"at {location}: `{name}` takes {'an object' if wanted is dict else 'an array'}")
    if name in _PAIRS and isinstance(argument, list) and len(argument) != len(("low", "high")):
        raise PatternError(f"at {location}: `{name}` takes an array of two numbers")
    if name in _PAIRS and isinstance(argument, list):
        known = [each for each in argument if not (isinstance(each, str) and _VARIABLE.fullmatch(each))]
        _require_numeric_arguments([each for each in known if each is not None or name == "$approx"], name, location)


def _operator_argument_type(name: str) -> type | None:
    if name in _OBJECTS:
        return dict
    return list if name in _LISTS or name in _PAIRS else None


def _validate_regex_syntax(argument: object, location: str) -> None:
    try:
        re.compile(str(argument))
    except (re.error, OverflowError, RecursionError) as error:
        raise PatternError(f"at {location}: invalid regular expression: {error}") from error


def get_nested_field(value: Json, *path: str) -> Json:
    """Return the value at a path of nested objects, or None if there is none."""
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value
