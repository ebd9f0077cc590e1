"""Traces in which a message ends a schedule."""

from collections.abc import Iterator
from itertools import product
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace

ENDINGS: Final = ("firing", "publish", "atomic batch", "fast batch")
_ORIGIN: Final[dict[str, Json]] = {"allow_msg_schedules": True, "allow_atomic": True, "allow_batched": True}
_CANCEL: Final = {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "%.a"}
_COPIES: Final[dict[str, dict[str, Json]]] = {
    "no rollups": {},
    "rollups": {"allow_rollup_hdrs": True, "duplicate_window": 10**10},
    "interest": {"allow_rollup_hdrs": True, "retention": "interest"},
    "one subject": {"allow_rollup_hdrs": True, "subject_transform": {"src": "%.b", "dest": "%.a"}},
    "other subjects": {"allow_rollup_hdrs": True, "subject_transform": {"src": "%.*", "dest": "c%.$1"}},
}


def _end_schedule(builder: TraceBuilder, stream: str, ending: str) -> Trace:
    """Store a plain message and a schedule on ``a``, end the schedule through ``b``, and inspect ``stream``."""
    consumer: Json = {"durable_name": "C", "ack_policy": "explicit", "filter_subject": "%.a"}
    builder.ask(f"CONSUMER.CREATE.{stream}.C", {"stream_name": stream, "config": consumer})
    builder.publish("%.a")
    due = "@at 2020-01-01T00:00:00Z" if ending == "firing" else "@every 10s"
    # The empty header prevents the rollup, so the plain message stays until the schedule ends (STR-SCH-004).
    builder.publish("%.a", headers={"Nats-Schedule": due, "Nats-Schedule-Target": "%.b", "Nats-Rollup": ""})
    builder.wait(100)
    if ending == "fast batch":
        builder.publish_fast("%.b", "x", "b.10.fail.1.2", headers=_CANCEL)
    elif ending != "firing":
        batch = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}
        builder.publish("%.b", headers=_CANCEL | (batch if ending == "atomic batch" else {}))
    builder.wait(700)
    for seq in (1, 2, 3):
        builder.ask(f"STREAM.MSG.GET.{stream}", {"seq": seq})
    return builder.trace()


def generate_endings() -> Iterator[tuple[str, Trace]]:
    """Yield a named trace for each way to end a schedule, in its own stream and in each kind of copy."""
    for ending, retention in product(ENDINGS, ("limits", "interest")):
        builder = TraceBuilder()
        builder.create(storage="file", retention=retention, **_ORIGIN)
        yield f"{ending}, {retention}", _end_schedule(builder, "%S", ending)
    origins: dict[str, Json] = {"mirror": {"name": "%S"}, "sources": [{"name": "%S"}]}
    for ending, kind, name in product(ENDINGS[:2], origins, _COPIES):
        builder = TraceBuilder()
        builder.create(storage="file", **_ORIGIN)
        builder.ask("STREAM.CREATE.%C", {"name": "%C", kind: origins[kind], **_COPIES[name]}, "unsettled")
        builder.wait(400)
        yield f"{ending}, {kind}, {name}", _end_schedule(builder, "%C", ending)
