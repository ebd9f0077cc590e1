"""Vector patterns: which values they match, what they save, and how they report a difference."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.conform.language.matching import (
    ABSENT,
    PatternError,
    Scope,
    find_mismatch,
    pair_patterns_to_values,
    substitute_variables,
    validate_pattern_syntax,
)

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text("abc", min_size=1, max_size=3), inner, max_size=3)
    ),
    max_leaves=8,
)

ACCEPTED: list[tuple[Any, Any]] = [
    ({"a": 1}, {"a": 1, "b": 2}),
    ({"$exact": {"a": 1}}, {"a": 1}),
    ({"a": {"$absent": True}}, {"b": 1}),
    ({"$any": True}, None),
    ({"$type": "int"}, 3),
    ({"$type": "string"}, ""),
    ({"$type": "bool"}, False),
    ({"$type": "time"}, "2026-11-23T05:00:00.123456789Z"),
    ({"$type": "nonempty"}, [0]),
    ({"$regex": "[a-c]+"}, "abc"),
    ({"$range": [1, None]}, 1),
    ({"$range": [None, 5]}, 5),
    ({"$approx": [10, 2]}, 12),
    ({"$unordered": [{"$type": "int"}, 1]}, [1, 2]),
    ({"$contains": [2]}, [1, 2, 3]),
    ({"$size": 3}, "abc"),
    ({"$tokens": ["$JS", {"$type": "int"}, "x"]}, "$JS.7.x"),
    ({"$tokens": ["007"]}, "007"),
    ({"$base64": "hi"}, "aGk="),
    ({"$one_of": [1, 2]}, 2),
    ({"$object": {"$KV.x": 1}}, {"$KV.x": 1, "y": 2}),
    ({"$type": "int", "$range": [1, 2]}, 2),
]

REFUSED: list[tuple[Any, Any, str]] = [
    (1, True, "$"),
    (True, 1, "$"),
    ({"a": {"b": 1}}, {"a": {"b": 2}}, "$.a.b"),
    ({"a": 1}, {}, "$.a"),
    ({"a": {"$type": "int"}}, {}, "$.a"),
    ([1, 2], [1], "$"),
    ([1, 2], [1, 3], "$[1]"),
    ({"$exact": {"a": 1}}, {"a": 1, "b": 2}, "$.b"),
    ({"a": {"$absent": True}}, {"a": None}, "$.a"),
    ({"$type": "int"}, True, "$"),
    ({"$type": "time"}, "yesterday", "$"),
    ({"$type": "nonempty"}, {}, "$"),
    ({"$regex": "[a-c]+"}, "abcd", "$"),
    ({"$range": [1, 2]}, "1", "$"),
    ({"$approx": [10, 2]}, 13, "$"),
    ({"$unordered": [1, 1]}, [1, 2], "$"),
    ({"$contains": [4]}, [1, 2, 3], "$"),
    ({"$size": 3}, "ab", "$.length"),
    ({"$tokens": ["a", 1]}, "a.2", "$[1]"),
    ({"$base64": "hi"}, "?", "$"),
    ({"$one_of": [1, 2]}, 3, "$"),
    ({"$type": "int", "$range": [1, 2]}, 3, "$"),
]


@pytest.mark.parametrize(("pattern", "value"), ACCEPTED, ids=repr)
def test_pattern_accepts_matching_value(pattern: Any, value: Any) -> None:  # noqa: ANN401 (any JSON)
    """A pattern accepts a value that it describes."""
    assert find_mismatch(pattern, value, {}) is None


@pytest.mark.parametrize(("pattern", "value", "place"), REFUSED, ids=repr)
def test_pattern_rejects_other_value_and_reports_location(pattern: Any, value: Any, place: str) -> None:  # noqa: ANN401 (any JSON)
    """A pattern rejects any other value and reports the location of the difference."""
    difference = find_mismatch(pattern, value, {})
    assert difference is not None
    assert difference.location == place


@given(JSON)
def test_a_value_matches_itself_and_is_saved_as_it_is(value: Any) -> None:  # noqa: ANN401 (any JSON)
    """Every JSON value matches itself, and ``$as`` saves it unchanged."""
    scope: Scope = {}
    assert find_mismatch(value, value, scope) is None
    assert find_mismatch({"$as": "saved"}, value, scope) is None
    assert substitute_variables("{{saved}}", scope) == value


def test_saved_values_are_substituted_in_strings_lists_and_keys() -> None:
    """A saved value replaces its placeholder in strings, lists, objects and keys. A lone placeholder keeps its type."""
    scope: Scope = {"u": "K7", "n": 5}
    assert substitute_variables({"S{{u}}": ["{{n}}", "a{{n}}", 1]}, scope) == {"SK7": [5, "a5", 1]}


def test_a_name_that_was_never_saved_is_an_error() -> None:
    """Using a name that no step saved is an error in the vector."""
    with pytest.raises(PatternError, match="`later`"):
        substitute_variables("{{later}}", {})


def test_as_operator_rejects_an_absent_field_and_saves_nothing() -> None:
    """``$as`` does not match an absent member."""
    scope: Scope = {}
    assert find_mismatch({"$as": "saved"}, ABSENT, scope) is not None
    assert scope == {}


@given(st.lists(st.lists(st.booleans(), min_size=4, max_size=4), max_size=4))
def test_unordered_matching_assigns_each_value_at_most_once(table: list[list[bool]]) -> None:
    """An assignment gives each pattern a distinct matching value, and is found whenever exhaustive search finds one."""
    chosen = pair_patterns_to_values(len(table), 4, lambda pattern, value: table[pattern][value])
    reachable = {frozenset[int]()}
    for row in table:
        reachable = {used | {value} for used in reachable for value in range(4) if row[value] and value not in used}
    assert (chosen is not None) == bool(reachable)
    if chosen is not None:
        assert len(set(chosen)) == len(chosen)
        assert all(table[pattern][value] for pattern, value in enumerate(chosen))


def test_names_in_an_object_may_begin_with_a_dollar() -> None:
    """The keys inside ``$exact`` and ``$object`` are field names, not operators. Their patterns are still checked."""
    for operator in ("$exact", "$object"):
        validate_pattern_syntax({operator: {"$KV.a": 1, "$KV.b": {"$any": True}}}, "$")
        with pytest.raises(PatternError, match="unknown matcher `\\$b`"):
            validate_pattern_syntax({operator: {"$KV.a": {"$b": 1}}}, "$")
