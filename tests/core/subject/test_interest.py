"""The interest index gives the same results as a naive matcher."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from refjs.core.subject import interest
from refjs.core.subject.grammar import has_no_empty_tokens, matches, patterns_overlap
from refjs.core.subject.interest import Interest
from tests.core.subject.subjects import patterns, wild_literals

items = st.integers(0, 3)


class InterestMatchingMachine(RuleBasedStateMachine):
    """After any insertions and removals, cached and uncached lookups match a linear search of all pairs."""

    def __init__(self) -> None:
        super().__init__()
        self.index: Interest[int] = Interest()
        self.pairs: dict[tuple[bytes, int], None] = {}
        self.asked: dict[bytes, None] = {}

    @rule(pattern=patterns, item=items)
    def insert(self, pattern: bytes, item: int) -> None:
        """Add a pair, perhaps again."""
        self.index.insert(pattern, item)
        self.pairs[pattern, item] = None

    @rule(pattern=patterns, item=items)
    def remove_any(self, pattern: bytes, item: int) -> None:
        """Remove a pair that is usually absent."""
        assert self.index.remove(pattern, item) == ((pattern, item) in self.pairs)
        self.pairs.pop((pattern, item), None)

    @rule(choice=st.integers(0, 50))
    def remove_one(self, choice: int) -> None:
        """Remove an existing pair."""
        if self.pairs:
            pattern, item = list(self.pairs)[choice % len(self.pairs)]
            assert self.index.remove(pattern, item)
            del self.pairs[pattern, item]

    @rule(literal=wild_literals)
    def match(self, literal: bytes) -> None:
        """Add a subject to those that are looked up after every step."""
        self.asked[literal] = None

    @rule(pattern=patterns)
    def collide(self, pattern: bytes) -> None:
        """Check which patterns overlap with ``pattern``."""
        expected = sorted({held for held, _ in self.pairs if patterns_overlap(held, pattern)})
        assert sorted(self.index.overlapping_patterns(pattern)) == expected

    @invariant()
    def answers_agree(self) -> None:
        """Each subject that has been looked up so far matches exactly the expected items."""
        assert len(self.index) == len(self.pairs)
        for literal in self.asked:
            expected = sorted(item for pattern, item in self.pairs if matches(pattern, literal))
            assert sorted(self.index.match(literal)) == expected
            assert self.index.has_interest(literal) == bool(expected)


TestInterest = pytest.mark.req("PRO-SUB-001", "PRO-SUB-003", "PRO-SUB-009")(InterestMatchingMachine.TestCase)


@given(st.lists(st.tuples(patterns, items), max_size=20), wild_literals)
def test_index_is_empty_after_removing_every_pattern(pairs: list[tuple[bytes, int]], literal: bytes) -> None:
    """After all patterns are removed, the index has no nodes and behaves like a new one."""
    index: Interest[int] = Interest()
    for pattern, item in pairs:
        index.insert(pattern, item)
    index.match(literal)
    for pattern, item in dict.fromkeys(pairs):
        assert index.remove(pattern, item)
    assert len(index) == 0
    assert index.match(literal) == ()
    assert index.overlapping_patterns(b">") == []


@given(st.lists(st.tuples(patterns, items), max_size=20), wild_literals)
def test_match_order_does_not_depend_on_earlier_lookups(pairs: list[tuple[bytes, int]], literal: bytes) -> None:
    """Two indexes with the same insertions return matches in the same order, regardless of earlier lookups."""
    calm: Interest[int] = Interest()
    busy: Interest[int] = Interest()
    for pattern, item in pairs:
        calm.insert(pattern, item)
        busy.insert(pattern, item)
        busy.match(literal)
    assert calm.match(literal) == busy.match(literal)


@given(st.lists(st.tuples(patterns, items), max_size=20), wild_literals, wild_literals)
def test_subjects_sharing_the_deciding_prefix_match_the_same_items(
    pairs: list[tuple[bytes, int]], asked: bytes, other: bytes
) -> None:
    """Every valid literal that starts with the prefix that decided a result has the same result."""
    index: Interest[int] = Interest()
    for pattern, item in pairs:
        index.insert(pattern, item)
    answer, decided = index.find(asked)
    assert answer == index.match(asked)
    assert not decided or asked[decided - 1 : decided] == b"."
    if decided and has_no_empty_tokens(other):
        assert index.match(asked[:decided] + other) == answer


def test_match_cache_stays_bounded_with_unique_subjects() -> None:
    """However many subjects are looked up once, the cache holds a bounded number of references."""
    index: Interest[int] = Interest()
    for item in range(100):
        index.insert(b"inbox.*", item)
    bound = 2 * (interest._CACHED_MAX + 101)
    for number in range(1000):
        assert len(index.match(b"inbox.%d" % number)) == 100
        held = sum(1 + len(answer) for cache in (index._young, index._old) for answer in cache.values())
        assert held <= bound


def test_subject_with_thousands_of_tokens_is_matched() -> None:
    """The number of tokens in a subject does not affect the recursion depth."""
    index: Interest[int] = Interest()
    deep = b".".join([b"t"] * 5000)
    index.insert(deep, 1)
    index.insert(b"t.>", 2)
    assert index.match(deep) == (2, 1)
    assert index.overlapping_patterns(b">") == [b"t.>", deep]
    assert index.remove(deep, 1)
    assert index.match(deep) == (2,)
