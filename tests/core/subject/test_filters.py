"""An indexed list of filters gives the same answers as a comparison with each of them."""

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.subject.filters import FilterSet, have_overlap
from refjs.core.subject.grammar import matches, patterns_overlap

_SUBJECTS = st.lists(st.sampled_from([b"a", b"a", b"b", b"c", b"*", b">", b""]), min_size=1, max_size=3).map(b".".join)
_PATTERNS = st.lists(_SUBJECTS, max_size=7)


@given(_PATTERNS, _PATTERNS)
def test_filter_set_matches_what_one_of_its_patterns_matches(patterns: list[bytes], subjects: list[bytes]) -> None:
    """That includes invalid patterns, and subjects with empty tokens or wildcard characters."""
    filters = FilterSet(patterns)
    for subject in [*subjects, *patterns]:
        assert filters.matches(subject) == any(matches(each, subject) for each in patterns)


@given(_PATTERNS, _PATTERNS)
def test_two_lists_overlap_if_a_pair_of_their_patterns_does(first: list[bytes], second: list[bytes]) -> None:
    """The index leaves out no pair that overlaps."""
    assert have_overlap(first, second) == any(patterns_overlap(one, two) for one in first for two in second)
