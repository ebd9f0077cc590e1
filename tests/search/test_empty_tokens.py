"""Get requests and consumers on a stream whose subjects have empty tokens, which only a transform can store.

Random traces rarely search such a stream by pattern, so these tests generate every kind of search.
"""

from itertools import product
from typing import Final

import pytest

from refjs.conform.traces.builder import TraceBuilder
from tests.search.empty_tokens import ANY_REST, TRANSFORM, search_empty_tokens
from tests.search.reference import JUDGE

pytestmark = pytest.mark.req("STR-TRF-006")
_PATTERNS: Final = (*ANY_REST, "d%.*.*", "d%.*.a", "d%.b.*", "d%.b.>")


@pytest.mark.parametrize("pattern", _PATTERNS)
def test_get_finds_the_same_subjects_with_empty_tokens_as_the_reference(pattern: str) -> None:
    """Every kind of get treats an empty token like any other token."""
    trace = search_empty_tokens(pattern, "memory")
    verdict = JUDGE.decide(trace, 0)
    assert (verdict.failure, verdict.judged.steps) == ("", trace.steps)


@pytest.mark.parametrize("subject", ["d%..a", "d%.b.", "d%..b", "d%.*.a"])
def test_expected_subject_sequence_with_an_empty_token_matches_the_reference(subject: str) -> None:
    """A publish expects each possible last sequence of ``subject``."""
    builder, header = TraceBuilder(), "Nats-Expected-Last-Subject-Sequence"
    builder.create(subjects=["%.*.*"], subject_transform=TRANSFORM, storage="memory")
    builder.publish("%.x.a")
    builder.publish("%.b.x")
    for seq in range(3):
        builder.publish("%.c.c", headers={header: str(seq), f"{header}-Subject": subject})
    verdict = JUDGE.decide(builder.trace(), 0)
    assert (verdict.failure, verdict.judged.steps) == ("", builder.steps)


@pytest.mark.parametrize("filters", [[], ["d%.b.*", "d%.c.>"], *([each] for each in _PATTERNS)], ids=str)
def test_consumer_filter_skips_the_same_subjects_with_empty_tokens_as_the_reference(filters: list[str]) -> None:
    """One consumer is created before the messages are stored, and one afterwards with each deliver policy."""
    failures = {}
    for retention, policy in product(("limits", "interest"), ("all", "last", "last_per_subject", "by_start_time")):
        builder = TraceBuilder()
        builder.create(subjects=["%.*.*"], subject_transform=TRANSFORM, storage="memory", retention=retention)
        for name, start in (("C", "all"), ("D", policy)):
            config = {"durable_name": name, "deliver_policy": start, "filter_subjects": filters}
            config |= {"opt_start_time": "2000-01-01T00:00:00Z"} if start == "by_start_time" else {}
            builder.ask(f"CONSUMER.CREATE.%S.{name}", {"stream_name": "%S", "config": config})
            for subject in ("%.x.a", "%.b.a", "%.b.x"):
                builder.publish(subject)
        for name in "CD":
            builder.ask(f"CONSUMER.MSG.NEXT.%S.{name}", {"batch": 9, "no_wait": True}, kind="pull")
        verdict = JUDGE.decide(builder.trace(), 0)
        failures[retention, policy] = verdict.failure or len(builder.steps) - len(verdict.judged.steps)
    assert {case: failure for case, failure in failures.items() if failure} == {}


@pytest.mark.parametrize("pattern", ["", *ANY_REST, "d%.*.a"])
def test_mirror_and_source_copy_the_same_subjects_with_empty_tokens_as_the_reference(pattern: str) -> None:
    """The pattern is a filter or the source of a transform. An empty pattern selects every message."""
    selections = ({"filter_subject": pattern}, {"subject_transforms": [{"src": pattern, "dest": ""}]})
    for selection, is_mirror in product(selections, (False, True)):
        builder, origin = TraceBuilder(), {"name": "%S", **selection}
        builder.create(subjects=["%.*.*"], subject_transform=TRANSFORM, storage="memory")
        for subject in ("%.x.a", "%.b.a", "%.b.x"):
            builder.publish(subject)
        builder.ask("STREAM.CREATE.%C", {"name": "%C", **({"mirror": origin} if is_mirror else {"sources": [origin]})})
        verdict = JUDGE.decide(builder.trace(), 0)
        assert (verdict.failure, len(verdict.judged.steps)) == ("", len(builder.steps)), origin
