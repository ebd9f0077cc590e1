"""A get request finds a message whose subject has an empty token, which only a transform can store.

Random traces rarely search such a stream by pattern, so these tests generate every kind of search.
"""

from __future__ import annotations

from typing import Final

import pytest

from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace
from tests.search.reference import JUDGE

pytestmark = pytest.mark.req("STR-TRF-006")

ANY_REST: Final = (">", "d%.>")
"""The patterns for which all searches of nats-server agree, in both types of storage."""
_PATTERNS: Final = (*ANY_REST, "d%.*.*", "d%.*.a", "d%.b.*", "d%.b.>")


def search_empty_tokens(pattern: str, storage: str) -> Trace:
    """Return a trace that stores ``d..a``, ``d.b.a``, ``d.b.`` and ``d..a``, and then searches for ``pattern``."""
    transform = {"src": "%.*.*", "dest": "d%.{{split(1,x)}}.{{split(2,x)}}"}
    builder = TraceBuilder()
    builder.create(subjects=["%.*.*"], subject_transform=transform, storage=storage, allow_direct=True)
    for subject in ("%.x.a", "%.b.a", "%.b.x", "%.x.a"):
        builder.publish(subject)
    for seq in range(6):
        builder.ask("STREAM.MSG.GET.%S", {"next_by_subj": pattern, "seq": seq})
        builder.ask("DIRECT.GET.%S", {"next_by_subj": pattern, "seq": seq})
        builder.ask("DIRECT.GET.%S", {"next_by_subj": pattern, "seq": seq, "batch": 3})
    builder.ask("STREAM.MSG.GET.%S", {"last_by_subj": pattern})
    builder.ask("DIRECT.GET.%S", {"multi_last": [pattern]})
    return builder.trace()


@pytest.mark.parametrize("pattern", _PATTERNS)
def test_get_finds_the_same_subjects_with_empty_tokens_as_the_reference(pattern: str) -> None:
    """Every kind of get treats an empty token like any other token."""
    trace = search_empty_tokens(pattern, "memory")
    verdict = JUDGE.decide(trace, 0)
    assert (verdict.failure, verdict.judged.steps) == ("", trace.steps)


@pytest.mark.parametrize("subject", ["d%..a", "d%.b.", "d%..b", "d%.*.a"])
def test_expected_subject_sequence_with_an_empty_token_matches_the_reference(subject: str) -> None:
    """A publish expects each possible last sequence of ``subject``."""
    transform = {"src": "%.*.*", "dest": "d%.{{split(1,x)}}.{{split(2,x)}}"}
    builder, header = TraceBuilder(), "Nats-Expected-Last-Subject-Sequence"
    builder.create(subjects=["%.*.*"], subject_transform=transform, storage="memory")
    builder.publish("%.x.a")
    builder.publish("%.b.x")
    for seq in range(3):
        builder.publish("%.c.c", headers={header: str(seq), f"{header}-Subject": subject})
    verdict = JUDGE.decide(builder.trace(), 0)
    assert (verdict.failure, verdict.judged.steps) == ("", builder.steps)
