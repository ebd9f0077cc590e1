"""Traces that update only the start options of a source."""

from itertools import permutations, product
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace

_STARTS: Final[dict[str, dict[str, Json]]] = {
    "first": {},
    "2": {"opt_start_seq": 2},
    "3": {"opt_start_seq": 3},
    "future": {"opt_start_time": "2090-01-01T00:00:00Z"},
}


def _update_start(retention: str, before: str, after: str, earlier_count: int) -> Trace:
    """Return a trace that publishes ``earlier_count`` messages, updates the source, and publishes three more."""
    builder = TraceBuilder()
    builder.create(storage="memory", retention=retention)
    for endpoint, start, count in (("CREATE", before, earlier_count), ("UPDATE", after, 3)):
        config: Json = {"name": "%C", "storage": "memory", "sources": [{"name": "%S", **_STARTS[start]}]}
        builder.ask(f"STREAM.{endpoint}.%C", config, "unsettled")
        builder.wait(400)
        for _ in range(count):
            builder.publish("%.a")
        builder.wait(100)
    for seq in range(1, 5):
        builder.ask("STREAM.MSG.GET.%C", {"seq": seq})
    return builder.trace()


def generate_start_updates(retention: str) -> dict[str, Trace]:
    """Return a named trace for each change of the start options, on an origin with ``retention``."""
    return {
        f"{before} to {after}, {count} earlier": _update_start(retention, before, after, count)
        for (before, after), count in product(permutations(_STARTS, 2), (0, 1))
    }
