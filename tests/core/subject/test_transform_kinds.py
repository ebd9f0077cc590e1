"""Each kind of subject transform gives the specified result for any subject."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.subject.grammar import matches
from refjs.core.subject.transform import Transform, parse_transform
from refjs.core.types.rng import Rng
from tests.core.subject.subjects import literals, patterns, wild_literals

_PIECES = (b"{{", b"}}", b"left", b"(", b")", b"1", b",", b".", b"$", b">")
_tokens = st.text("ab-\u00e9", min_size=1, max_size=9).map(str.encode)


def _transform(source: bytes, destination: bytes) -> Transform:
    transform = parse_transform(source, destination)
    assert isinstance(transform, Transform), transform
    return transform


@pytest.mark.req("STR-TRF-001", "STR-TRF-002")
@given(patterns, wild_literals)
def test_identity_transform_leaves_matching_subjects_unchanged(pattern: bytes, subject: bytes) -> None:
    """A destination that keeps every wildcard in place changes no subject, and applies only to matching subjects."""
    index = 0
    rebuilt: list[bytes] = []
    for token in pattern.split(b"."):
        index += token == b"*"
        rebuilt.append(b"$%d" % index if token == b"*" else token)
    transform = _transform(pattern, b".".join(rebuilt))

    assert transform.apply(subject, Rng(0)) == (subject if matches(pattern, subject) else None)


@pytest.mark.req("STR-TRF-002")
@given(patterns, literals, st.integers(1, 9))
def test_partitions_are_stable_and_in_range(pattern: bytes, subject: bytes, count: int) -> None:
    """A partition depends on the subject alone and is a number below the count."""
    tail = b".>" if pattern.endswith(b">") and pattern.split(b".")[-1] == b">" else b""
    transform = _transform(pattern, b"{{partition(%d)}}" % count + tail)
    first = transform.apply(subject, Rng(1))

    assert transform.apply(subject, Rng(2)) == first
    assert first is None or 0 <= int(first.split(b".")[0]) < count


@pytest.mark.req("STR-TRF-002", "STR-TRF-003")
@given(_tokens, st.integers(-2, 12))
def test_split_and_slice_keep_every_byte_in_order(token: bytes, size: int) -> None:
    """Splitting and slicing keep all bytes in order; left and right are the ends of the two splits."""
    cuts = {
        name: _transform(b"*", b"{{%b(1,%d)}}" % (name, size)).rewrite_subject(token, Rng(0))
        for name in (b"left", b"right", b"splitfromleft", b"splitfromright", b"slicefromleft", b"slicefromright")
    }

    for name in (b"splitfromleft", b"splitfromright", b"slicefromleft", b"slicefromright"):
        assert cuts[name].replace(b".", b"") == token
    assert cuts[b"left"] == cuts[b"splitfromleft"].split(b".")[0]
    assert cuts[b"right"] == cuts[b"splitfromright"].split(b".")[-1]
    if 0 < size < len(token):
        assert {len(piece) for piece in cuts[b"slicefromleft"].split(b".")[:-1]} == {size}
        assert {len(piece) for piece in cuts[b"slicefromright"].split(b".")[1:]} == {size}


@pytest.mark.req("STR-TRF-006")
@given(_tokens)
def test_split_drops_empty_tokens(token: bytes) -> None:
    """A split gives the pieces between delimiters, none of them empty."""
    found = _transform(b"*", b"{{split(1,-)}}").rewrite_subject(token, Rng(0))

    assert found == b".".join(filter(None, token.split(b"-")))


@pytest.mark.req("STR-TRF-005")
@given(
    st.binary(max_size=6), st.lists(st.sampled_from([b"{{", b"}}", b"left", b"(", b")", b"1", b",", b".", b"$", b">"]))
)
def test_arbitrary_transform_is_parsed_or_refused(source: bytes, pieces: list[bytes]) -> None:
    """Any source and destination are either parsed or refused with an error message."""
    transform = parse_transform(source, b"".join(pieces))

    assert isinstance(transform, Transform) or transform.startswith("invalid")
