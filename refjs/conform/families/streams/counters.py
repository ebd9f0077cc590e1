"""Test cases for counters and message schedules, in which the server computes or publishes messages itself."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.labels import label_value
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.core.types.units import MINUTE

INCREMENTS: Final[Sequence[Sequence[str]]] = (
    ("1", "1", "1"),
    ("5", "-5", "-1"),
    ("+2", "+0", "-0"),
    ("007", "1"),
    ("99999999999999999999999999", "1", "-99999999999999999999999999"),
    ("9223372036854775807", "1", "1"),
    ("1.5", "1e3", "0x1", " 1", "1 ", "", "--1", "1_0"),
)
_FIRING: Final = 700
"""The maximum time in milliseconds that a server needs to publish the message of an overdue schedule."""
_PAST: Final = "@at 2020-01-01T00:00:00Z"
SCHEDULES: Final[Mapping[str, Mapping[str, str]]] = {
    "once": {},
    "source": {"Nats-Schedule-Source": "%.a"},
    "empty-source": {"Nats-Schedule-Source": "%.none"},
    "ttl": {"Nats-Schedule-TTL": "1h"},
    "rollup": {"Nats-Schedule-Rollup": "sub"},
    "own-headers": {"X": "y", "Nats-Msg-Id": "1"},
    "ttl-of-schedule": {"Nats-TTL": "2h"},
}
PATTERNS: Final = (
    *("@at 2100-01-01T00:00:00Z", "@at x", "@at", "@every 1h", "@every 999ms", "@every 1s500ms", "@every", "@yearly"),
    *("@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly", "@Daily", "@secondly", "0 0 0 1 1 *"),
    *("0 0 0 30 2 *", "0 0 0 * * 7", "0 0 * * *", "60 * * * * *", "*/5 0 0 1 JAN mon", "1-0 0 0 1 1 *", "0 0 0 ? 1 ?"),
)


def cases() -> Iterator[Case]:
    """Yield the cases for counters and message schedules."""
    for increments, storage in product(INCREMENTS, STORAGES):
        yield _build_counter_increment_case(increments, storage)
    for storage in STORAGES:
        yield _removed_counter_case(storage)
        yield _counter_batch_case(storage)
        yield _sourced_counter_case(storage)
        for name in SCHEDULES:
            yield _due_schedule_case(name, storage)
    for pattern in PATTERNS:
        yield _schedule_pattern_case(pattern)


def _build_counter_increment_case(increments: Sequence[str], storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_msg_counter=True, max_msgs_per_subject=2)
    for index, increment in enumerate(increments):
        trace.publish("%.a", headers={"Nats-Incr": increment, "Nats-Msg-Id": str(index)})
    trace.publish("%.a", headers={"Nats-Incr": "1", "Nats-Msg-Id": "0"})
    trace.publish("%.a", "text", headers={"Nats-Incr": "1"})
    trace.publish("%.a", "text")
    trace.publish("%.b", headers={"Nats-Incr": "3"})
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.request_stream_info()
    name = f"streams/counters/{label_value(list(increments))}/{storage}"
    return trace.case(
        name,
        f"A counter in a {storage} stream receives the increments {', '.join(map(repr, increments))}.",
        "STR-CTR-001",
        "STR-CTR-002",
    )


def _removed_counter_case(storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_msg_counter=True, allow_rollup_hdrs=True)
    add = {"Nats-Incr": "2"}
    trace.publish("%.a", headers=add)
    trace.publish("%.a", headers=add)
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": 2})
    trace.publish("%.a", headers=add)
    trace.publish("%.a", headers={**add, "Nats-Rollup": "sub"})
    trace.ask("STREAM.PURGE.%S", {"filter": "%.a"})
    trace.publish("%.a", headers=add)
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.request_stream_info()
    title = (
        f"After messages are removed from a {storage} stream, a counter continues from its newest remaining message."
    )
    return trace.case(f"streams/counters/removed/{storage}", title, "STR-CTR-001", "STR-CTR-002")


def _counter_batch_case(storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_msg_counter=True, allow_atomic=True)
    trace.publish("%.a", headers={"Nats-Incr": "1"})
    for sequence, subject in enumerate(("%.a", "%.b", "%.a"), 1):
        headers = {"Nats-Incr": "2", "Nats-Batch-Id": "b", "Nats-Batch-Sequence": str(sequence)}
        trace.publish(subject, headers=headers)
    last = {"Nats-Incr": "3", "Nats-Batch-Id": "b", "Nats-Batch-Sequence": "4", "Nats-Batch-Commit": "1"}
    trace.publish("%.a", headers=last)
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.ask("STREAM.MSG.GET.%S", {"seq": 2})
    trace.request_stream_info()
    title = f"An atomic batch increments the same counter several times in a {storage} stream."
    return trace.case(f"streams/counters/batch/{storage}", title, "STR-CTR-001", "STR-BAT-015")


def _sourced_counter_case(storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_msg_counter=True)
    trace.publish("%.a", headers={"Nats-Incr": "5"})
    into_one: Object = {"name": "%S", "subject_transforms": [{"src": "%.*", "dest": "c%.sum"}]}
    trace.create(
        "%C", storage=storage, subjects=["c%.>"], sources=[into_one], allow_msg_counter=True, duplicate_window=MINUTE
    )
    for subject, increment in (("%.b", "7"), ("c%.sum", "100"), ("%.a", "-2"), ("%.b", "1")):
        trace.request_info_when_idle("%C")
        trace.publish(subject, headers={"Nats-Incr": increment})
    trace.request_info_when_idle("%C")
    for seq in range(1, 6):
        trace.ask("STREAM.MSG.GET.%C", {"seq": seq})
    title = (
        f"A counter in a {storage} stream sums the counters of its source stream and the increments "
        "that clients publish."
    )
    return trace.case(f"streams/counters/summed-up/{storage}", title, "STR-CTR-004")


def _due_schedule_case(name: str, storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_msg_schedules=True, allow_msg_ttl=True)
    trace.publish("%.a", "of a")
    headers = {"Nats-Schedule": _PAST, "Nats-Schedule-Target": "%.b", **SCHEDULES[name]}
    trace.publish("%.s", "of the schedule", headers=headers)
    trace.request_info_when_idle(ms=_FIRING)
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.b"})
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.s"})
    title = f"An overdue schedule (variant {name!r}) in a {storage} stream publishes to its target and is then removed."
    return trace.case(f"streams/schedules/fire/{name}/{storage}", title, "STR-SCH-005", "STR-SCH-006")


def _schedule_pattern_case(pattern: str) -> Case:
    trace = TraceBuilder()
    trace.create(allow_msg_schedules=True)
    headers = {"Nats-Schedule": pattern, "Nats-Schedule-Target": "%.b"}
    trace.publish("%.s", "x", headers=headers)
    trace.publish("%.s", "x", headers={**headers, "Nats-Schedule-Time-Zone": "UTC"})
    trace.publish("%.c", headers={"Nats-Schedule-Next": "purge", "Nats-Scheduler": "%.s"})
    trace.request_stream_info()
    title = f"A client publishes a message with the schedule {pattern!r} and then cancels the schedule."
    return trace.case(f"streams/schedules/{pattern}", title, "STR-SCH-001", "STR-SCH-002", "STR-SCH-008")
