"""A new consumer skips the messages that its filter excludes, if a pull request finds a request waiting.

Random traces rarely send a second request to such a consumer, so these tests generate the pairs of requests.
"""

from collections.abc import Iterator
from itertools import product
from typing import Final

import pytest

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace
from refjs.core.types.units import SECOND
from tests.search.reference import JUDGE

_SECOND_REQUESTS: Final[list[dict[str, Json]]] = [
    {},
    {"expires": -1},
    {"no_wait": True},
    {"no_wait": True, "expires": -1},
    {"no_wait": True, "expires": SECOND},
    {"batch": 9},
]


def generate_second_requests() -> Iterator[tuple[str, Trace]]:
    """Yield named traces that store an excluded message, and then send each kind of request."""
    for second, is_waiting, max_waiting in product(_SECOND_REQUESTS, (False, True), (1, 2)):
        config: dict[str, Json] = {"durable_name": "C", "filter_subject": "%.a", "max_batch": 5}
        builder = TraceBuilder()
        builder.create(storage="memory")
        builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config | {"max_waiting": max_waiting}})
        if is_waiting:
            builder.ask("CONSUMER.MSG.NEXT.%S.C", {})
        builder.publish("%.b")
        builder.ask("CONSUMER.MSG.NEXT.%S.C", second)
        builder.ask("CONSUMER.INFO.%S.C")
        yield f"{second}, waiting: {is_waiting}, max_waiting: {max_waiting}", builder.trace()


@pytest.mark.req("CON-POS-014")
def test_second_request_moves_a_new_consumer_as_in_the_reference() -> None:
    """A request that expires at once still makes the consumer search for the request that is waiting."""
    verdicts = {name: JUDGE.decide(trace, 0) for name, trace in generate_second_requests()}
    assert {name: each.failure for name, each in verdicts.items() if each.failure} == {}
