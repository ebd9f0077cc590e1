"""The reference agrees with the core on the generated cases of the conformance suite.

These cases try unusual values systematically, so they reach rules that random traces rarely do.
"""

from itertools import islice
from typing import Final

import pytest

from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.stored import read_named_cases
from tests.search.judge import Verdict
from tests.search.reference import JUDGE, Comparison

_SHARDS: Final = 4
_STEPS_MAX: Final = 400
"""The judge compares the whole state after each step, which is too slow for the few cases with thousands of steps."""


@pytest.mark.slow
@pytest.mark.parametrize("shard", range(_SHARDS))
def test_reference_agrees_with_the_core_on_generated_cases(shard: int) -> None:
    """The judge must also reach the end of nearly every case, or the test would prove little."""
    chosen = [case for case in islice(read_named_cases(), shard, None, _SHARDS) if len(case.trace.steps) <= _STEPS_MAX]
    failures, unfinished = dict[str, str](), 0
    for case in chosen:
        comparison = Comparison(case.trace)
        if failure := comparison.decide().failure:
            failures[case.name] = failure
        unfinished += bool(comparison.stopped_by)
    assert failures == {}
    assert unfinished < len(chosen) / 10


@pytest.mark.req("STR-PUB-005", "STR-BAT-007")
@pytest.mark.parametrize("header", [{"Nats-Request-Info": "{}"}, {"Nats-Expected-Last-Sequence": "00"}])
@pytest.mark.parametrize("batch", [{}, {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}])
def test_unusual_header_is_handled_as_in_the_core(header: dict[str, str], batch: dict[str, str]) -> None:
    """A stream does not store ``Nats-Request-Info``, and an expected sequence may have leading zeros."""
    builder = TraceBuilder()
    builder.create(allow_atomic=True)
    builder.publish("%.a", headers=header | batch)
    assert JUDGE.decide(builder.trace(), 0) == Verdict(builder.trace())
