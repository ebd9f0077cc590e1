"""Traces in which a ``no_wait`` request arrives behind other pull requests."""

from itertools import product
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace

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
