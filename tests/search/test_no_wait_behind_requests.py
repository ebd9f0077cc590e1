"""A ``no_wait`` request arrives while earlier pull requests wait and messages are available.

Random traces rarely combine several waiting requests with unusual batch sizes, so these tests generate every pair.
"""

from __future__ import annotations

from itertools import product
from typing import Final

import pytest

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace
from tests.search.reference import JUDGE

BATCH_PAIRS: Final = list(product((-2, -1, 0, 1, 3), repeat=2))


def pull_behind_requests(batches: tuple[int, ...]) -> Trace:
    """Return a trace in which a paused consumer has a request for each batch size, and gets one message at a time."""
    builder = TraceBuilder()
    builder.create(storage="memory")
    config: Json = {"durable_name": "C", "ack_policy": "explicit", "pause_until": "{@3600000}"}
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    for batch in batches:
        builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": batch}, "pull")
    for _ in range(3):
        builder.publish("%.a")
        builder.ask("CONSUMER.MSG.NEXT.%S.C", {"no_wait": True}, "pull")
    return builder.trace()


@pytest.mark.req("CON-PUL-007")
@pytest.mark.parametrize("batches", BATCH_PAIRS, ids=str)
def test_no_wait_request_behind_others_gets_the_same_status_as_in_the_reference(batches: tuple[int, ...]) -> None:
    """``tests/differential`` plays the traces on nats-server, unless the total is negative, which is a known bug."""
    trace = pull_behind_requests(batches)
    verdict = JUDGE.decide(trace, 0)
    assert (verdict.failure, verdict.judged.steps) == ("", trace.steps)
