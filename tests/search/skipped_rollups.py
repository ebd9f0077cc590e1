"""Traces of rollups in which no consumer is interested."""

from collections.abc import Iterator
from itertools import product
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace

_PUBLISHERS: Final = ("publish", "atomic batch", "fast batch", "schedule")
_ORIGIN: Final[dict[str, Json]] = {"allow_msg_schedules": True, "allow_atomic": True, "allow_batched": True}
_COPIES: Final[dict[str, Json]] = {"mirror": {"name": "%S"}, "sources": [{"name": "%S"}]}


def _publish_rollup(builder: TraceBuilder, publisher: str, subject: str, scope: str) -> None:
    rollup = {"Nats-Rollup": scope}
    if publisher == "schedule":
        due = {"Nats-Schedule": "@at 2020-01-01T00:00:00Z", "Nats-Schedule-Target": subject}
        builder.publish("%.b", headers={**due, "Nats-Schedule-Rollup": scope})
    elif publisher == "fast batch":
        builder.publish_fast(subject, "x", "b.10.fail.1.2", headers=rollup)
    elif publisher == "atomic batch":
        builder.publish(subject, headers={**rollup, "Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1"})
        builder.publish("%.c", headers={"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "1"})
    else:
        builder.publish(subject, headers=rollup)


def _skip_rollup(publisher: str, subject: str, scope: str, storage: str, copy: str = "") -> Trace:
    """Store messages on ``a``, ``c`` and ``d``, switch to interest retention, and publish a rollup on ``subject``.

    The only consumer filters on ``b`` and ``c``. With ``copy``, the interest stream is a mirror or has a source.
    """
    builder, stream = TraceBuilder(), "%C" if copy else "%S"
    config: dict[str, Json] = {"name": stream, "storage": storage, "allow_rollup_hdrs": True}
    config |= {copy: _COPIES[copy]} if copy else {"subjects": ["%.>"], **_ORIGIN}
    if copy:
        builder.create(storage=storage, allow_rollup_hdrs=True, **_ORIGIN)
    builder.ask(f"STREAM.CREATE.{stream}", config, "unsettled")
    builder.wait(400 if copy else 0)
    consumer: Json = {"durable_name": "C", "ack_policy": "explicit", "filter_subjects": ["%.b", "%.c"]}
    builder.ask(f"CONSUMER.CREATE.{stream}.C", {"stream_name": stream, "config": consumer})
    for earlier in ("%.c", "%.a", "%.d", "%.a"):
        builder.publish(earlier)
    builder.wait(100)
    builder.ask(f"STREAM.UPDATE.{stream}", {**config, "retention": "interest"}, "unsettled")
    _publish_rollup(builder, publisher, subject, scope)
    builder.wait(700)
    for seq in range(1, 7):
        builder.ask(f"STREAM.MSG.GET.{stream}", {"seq": seq})
    builder.ask(f"CONSUMER.INFO.{stream}.C")
    return builder.trace()


def _generate_traces() -> Iterator[tuple[str, Trace]]:
    """Yield a named trace for each way in which a rollup can reach an interest stream."""
    rollups = (("%.a", "sub"), ("%.e", "sub"), ("%.*", "sub"), ("%.a", "all"))
    for publisher, (subject, scope), storage in product(_PUBLISHERS, rollups, ("file", "memory")):
        if publisher != "schedule" or (scope == "sub" and "*" not in subject):  # The others are invalid.
            yield f"{publisher}, {subject}, {scope}, {storage}", _skip_rollup(publisher, subject, scope, storage)
    for copy, (subject, scope) in product(_COPIES, rollups):
        yield f"{copy}, {subject}, {scope}", _skip_rollup("publish", subject, scope, "file", copy)


TRACES: Final = dict(_generate_traces())
