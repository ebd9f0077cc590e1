"""Import transforms map subjects between the exporting and the importing account, in both directions."""

import pytest
from hypothesis import HealthCheck, assume, given, settings
from hypothesis import strategies as st

from refjs.core.subject.grammar import matches, patterns_overlap
from refjs.core.subject.import_transform import (
    exporter_subject,
    parse_service_import,
    parse_stream_import,
    references_to_wildcards,
)
from refjs.core.subject.transform import Transform
from refjs.core.types.rng import Rng
from tests.core.subject.subjects import literals, patterns

_words = st.sampled_from([b"a", b"b", b"c"])


@st.composite
def _imports(draw: st.DrawFn) -> tuple[bytes, bytes]:
    """Return a pattern and a local name for it, with the wildcards in any order, written as ``*`` or by number."""
    subject = draw(patterns)
    tokens = subject.split(b".")
    count = tokens.count(b"*")
    order = draw(st.permutations(range(1, count + 1)))
    plain = list(order) == sorted(order) and draw(st.booleans())
    name = [b"*" if plain else b"$%d" % index for index in order]
    for word in draw(st.lists(_words, max_size=2)):
        name.insert(draw(st.integers(0, len(name))), word)
    if tokens[-1] == b">":
        name.append(b">")
    return subject, b".".join(name or [b"x"])


def _named(subject: bytes, to: bytes) -> Transform:
    transform = parse_stream_import(subject, to)
    assert isinstance(transform, Transform), transform
    return transform


@pytest.mark.req("PRO-ACC-002")
@settings(max_examples=60, suppress_health_check=[HealthCheck.filter_too_much])
@given(_imports(), literals, patterns)
@pytest.mark.long
def test_mapped_interest_matches_exactly_the_wanted_messages(
    names: tuple[bytes, bytes], literal: bytes, wanted: bytes
) -> None:
    """Interest that is mapped back to the exporter matches a message only if the importer's subscription does."""
    subject, to = names
    assume(matches(subject, literal) and patterns_overlap(references_to_wildcards(to), wanted))
    there = _named(subject, to).rewrite_subject(literal, Rng(0))

    assert matches(exporter_subject(subject, to, wanted), literal) == matches(wanted, there)


@pytest.mark.req("PRO-ACC-003")
@settings(max_examples=60)
@given(_imports(), literals)
def test_service_import_transform_inverts_stream_import_transform(names: tuple[bytes, bytes], literal: bytes) -> None:
    """A service request to the subject that a stream import produces is mapped back to the original subject."""
    subject, to = names
    assume(matches(subject, literal))
    there = _named(subject, to).rewrite_subject(literal, Rng(0))
    request = parse_service_import(to, subject)
    assert isinstance(request, Transform), request

    assert request.apply(there, Rng(0)) == (literal if b"*" in subject or b">" in subject else subject)
