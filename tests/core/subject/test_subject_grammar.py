"""The subject functions agree with a regular expression and with each other."""

import itertools
import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from refjs.core.subject.grammar import (
    has_wildcards,
    is_subset,
    is_valid_config_subject,
    is_valid_literal,
    is_valid_pattern,
    matches,
    patterns_overlap,
    tokens,
)
from tests.core.subject.subjects import literals, patterns, wild_literals

# Every literal of up to five tokens over an alphabet that has one letter no pattern mentions.
_UNIVERSE = [b".".join(parts) for size in range(1, 6) for parts in itertools.product([b"a", b"b", b"z"], repeat=size)]
_small_patterns = patterns.filter(lambda p: set(tokens(p)) <= {b"a", b"b", b"*", b">"})


def as_regex(pattern: bytes) -> re.Pattern[bytes]:
    """Return a regular expression that matches what ``pattern`` does."""
    special = {b"*": rb"[^.]+", b">": rb"[^.]+(?:\.[^.]+)*"}
    return re.compile(rb"\.".join(special.get(t, re.escape(t)) for t in pattern.split(b".")), re.DOTALL)


@pytest.mark.req("PRO-SUB-001", "PRO-SUB-003")
@given(patterns, wild_literals)
def test_matching_agrees_with_a_regular_expression(pattern: bytes, literal: bytes) -> None:
    """A pattern matches exactly the subjects that its regular expression matches."""
    assert matches(pattern, literal) == (as_regex(pattern).fullmatch(literal) is not None)


@pytest.mark.req("PRO-SUB-001", "PRO-SUB-002", "PRO-SUB-003")
@given(st.one_of(wild_literals, patterns, st.binary(max_size=6)))
@example(b"")
@example(b".")
@example(b">.a")
def test_literal_and_pattern_validity_follow_the_grammar(subject: bytes) -> None:
    """A literal is a pattern without wildcards; a pattern has neither an empty token nor a ``>`` before the last."""
    assert is_valid_literal(subject) == (is_valid_pattern(subject) and not has_wildcards(subject))
    parts = subject.split(b".")
    assert is_valid_pattern(subject) == (all(parts) and b">" not in parts[:-1])


@given(literals)
def test_literal_subject_is_valid_and_matches_itself(literal: bytes) -> None:
    """A literal subject, read as a pattern, matches itself."""
    assert is_valid_literal(literal)
    assert matches(literal, literal)


@pytest.mark.req("PRO-SUB-009")
@given(_small_patterns, _small_patterns)
def test_patterns_collide_iff_some_subject_matches_both(first: bytes, second: bytes) -> None:
    """Two patterns collide, in either order, exactly if some short literal matches both."""
    common = any(matches(first, literal) and matches(second, literal) for literal in _UNIVERSE)
    assert patterns_overlap(first, second) == common
    assert patterns_overlap(second, first) == common


@given(_small_patterns, _small_patterns)
def test_pattern_is_a_subset_iff_no_subject_matches_only_it(inner: bytes, outer: bytes) -> None:
    """A pattern is a subset of another exactly if no short literal matches only the first."""
    outside = any(matches(inner, literal) and not matches(outer, literal) for literal in _UNIVERSE)
    assert is_subset(inner, outer) == (not outside)


@given(patterns, patterns, patterns)
def test_subset_is_reflexive_transitive_and_implies_collision(first: bytes, second: bytes, third: bytes) -> None:
    """Being a subset is reflexive and transitive, and implies a collision."""
    assert is_subset(first, first)
    if is_subset(first, second):
        assert patterns_overlap(first, second)
        if is_subset(second, third):
            assert is_subset(first, third)


@pytest.mark.req("PRO-SUB-004")
@pytest.mark.parametrize(
    ("subject", "valid"),
    [
        (b"a.b.*.>", True),
        ("größe.ß".encode(), True),
        (b"\xe2\x80\x80", True),
        (b"a b", False),
        (b"a\tb", False),
        (b"a\fb", False),
        (b"a\x00b", True),
        (b"a\x0bb", True),
        (b"a\xff", True),
        (b"a..b", False),
        (b">.a", False),
        (b"", False),
    ],
)
def test_config_subjects_reject_whitespace_but_allow_other_bytes(subject: bytes, valid: bool) -> None:  # noqa: FBT001
    """A configuration accepts valid patterns without whitespace, even if they contain other control bytes."""
    assert is_valid_config_subject(subject) == valid
