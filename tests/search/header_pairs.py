"""Traces of messages that have two faults in their headers."""

from collections.abc import Iterator
from itertools import combinations
from typing import Final

from msgspec.structs import replace

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace

_BAD_SUBJECTS: Final = ("%.a", "%.*", "%.a b", "%..b", "outside%")
_FAULTS: Final = {
    "Nats-Schedule": ("x",),
    "Nats-Schedule-Target": ("", *_BAD_SUBJECTS),
    "Nats-Schedule-Source": ("%.b", *_BAD_SUBJECTS),
    "Nats-Schedule-TTL": ("x", "5s"),
    "Nats-Schedule-Rollup": ("all",),
    "Nats-Schedule-Time-Zone": ("Nowhere",),
    "Nats-Schedule-Next": ("x",),
    "Nats-Scheduler": ("%.a b",),
    "Nats-Rollup": ("x", "all"),
    "Nats-TTL": ("x",),
    "Nats-Incr": ("x", "1"),
    "Nats-Expected-Stream": ("N",),
    "Nats-Expected-Last-Sequence": ("999",),
    "Nats-Expected-Last-Subject-Sequence": ("999",),
    "Nats-Expected-Last-Subject-Sequence-Subject": ("%.b",),
    "Nats-Msg-Id": ("first",),
    "Padding": ("x" * 400,),
}
_SCHEDULE: Final = {"Nats-Schedule": "@hourly", "Nats-Schedule-Target": "%.b"}
_STREAMS: Final[dict[str, dict[str, Json]]] = {
    "plain": {},
    "schedules": {"allow_msg_schedules": True},
    "schedules and TTLs": {"allow_msg_schedules": True, "allow_msg_ttl": True},
    "counters": {"allow_msg_counter": True, "allow_rollup_hdrs": True},
}
WAYS: Final = ("publish", "atomic batch", "fast batch")
_PER_TRACE: Final = 50


def generate_header_pairs(way: str) -> Iterator[tuple[str, Trace]]:
    """Yield named traces that send every pair of faults to every kind of stream."""
    faults = [(name, value) for name, values in _FAULTS.items() for value in values]
    pairs = [dict(pair) for pair in combinations(faults, 2) if len(dict(pair)) == 2]
    for kind, config in _STREAMS.items():
        if "schedules" in kind:
            messages = [_SCHEDULE | pair for pair in pairs]
        else:  # These streams refuse any schedule before they look at its other headers.
            messages = [pair for pair in pairs if not any(name.startswith("Nats-Schedule-") for name in pair)]
        for start in range(0, len(messages), _PER_TRACE):
            yield f"{way}, {kind}, {start}", _send_messages(way, config, messages[start : start + _PER_TRACE])


def _send_messages(way: str, config: dict[str, Json], messages: list[dict[str, str]]) -> Trace:
    builder = TraceBuilder()
    builder.create(storage="memory", allow_atomic=True, allow_batched=True, max_msg_size=400, **config)
    increment = {"Nats-Incr": "1"} if "allow_msg_counter" in config else {}
    builder.publish("%.c", "", headers={"Nats-Msg-Id": "first", **increment})
    for number, headers in enumerate(messages):
        batch = {"Nats-Batch-Id": f"b{number}", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}
        builder.publish("%.a", "", headers=headers | (batch if way == "atomic batch" else {}))
        if way == "fast batch":
            builder.steps[-1] = replace(builder.steps[-1], lane=f"fast.b{number}.1.fail.1.2.$FI")
    builder.ask("STREAM.DELETE.%S")
    return builder.trace()
