"""Test cases for ephemeral and ordered consumers, the subjects of create requests, and flow control acks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import (
    FAR,
    create_consumer,
    delete,
    info,
    label_fields,
    publish,
)
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_ORDERED: Final[Object] = {
    "ack_policy": "none",
    "max_deliver": 1,
    "mem_storage": True,
    "num_replicas": 1,
    "ack_wait": 22 * FAR,
    "inactive_threshold": FAR,
}
_STARTS: Final[Sequence[Object]] = (
    {},
    {"filter_subject": "%.a"},
    {"filter_subjects": ["%.a", "%.b"]},
    {"deliver_policy": "last"},
    {"deliver_policy": "last_per_subject", "filter_subject": "%.>"},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 3},
    {"headers_only": True},
    {"durable_name": "C"},
    {"name": "C"},
)
_SUBJECTS: Final = (
    "CONSUMER.CREATE.%S",
    "CONSUMER.CREATE.%S.C",
    "CONSUMER.CREATE.%S.C.%.a",
    "CONSUMER.CREATE.%S.C.%.b",
    "CONSUMER.CREATE.%S.C.%.>",
    "CONSUMER.CREATE.%S.D",
    "CONSUMER.CREATE.%T.C",
    "CONSUMER.DURABLE.CREATE.%S.C",
    "CONSUMER.DURABLE.CREATE.%S.D",
    "CONSUMER.DURABLE.CREATE.%S",
)
_NAMED: Final[Sequence[Object]] = (
    {},
    {"name": "C"},
    {"durable_name": "C"},
    {"durable_name": "C", "name": "D"},
    {"durable_name": "C", "filter_subject": "%.a"},
    {"name": "C", "filter_subjects": ["%.a"]},
)


def cases() -> Iterator[Case]:
    """Yield the test cases for ordered consumers, consumer naming and flow control acks."""
    for start in _STARTS:
        for pushes in (False, True):
            yield _build_ordered_consumer_case(start, pushes=pushes)
    for subject in _SUBJECTS:
        for named in _NAMED:
            yield _build_consumer_name_match_case(subject, named)
    for most in (1, 2, 3, 1000):
        for told_of in (("{consumer}", "{stream}"), ("1", "1"), ("", "")):
            yield _flow_control_ack_case(most, *told_of)


def _build_ordered_consumer_case(start: Object, *, pushes: bool) -> Case:
    """Build a case that reads from an ordered consumer and recreates it, as clients do after a missed message."""
    trace = TraceBuilder()
    trace.create()
    publish(trace, "abca")
    delete(trace, 2)
    push: Object = {"deliver_subject": "%d.C", "flow_control": True, "idle_heartbeat": FAR} if pushes else {}
    if pushes:
        trace.subscribe("%d.C")
    lane = trace.ask("CONSUMER.CREATE.%S", {"stream_name": "%S", "config": {**_ORDERED, **push, **start}})
    name = "C" if "name" in start or "durable_name" in start else f"{{{lane}}}"
    trace.ask(f"CONSUMER.MSG.NEXT.%S.{name}", {"batch": 2})
    publish(trace, "a")
    trace.ask(f"CONSUMER.INFO.%S.{name}")
    trace.ask(f"CONSUMER.DELETE.%S.{name}")
    again: Object = {"deliver_policy": "by_start_sequence", "opt_start_seq": 4}
    trace.ask("CONSUMER.CREATE.%S", {"stream_name": "%S", "config": {**_ORDERED, **push, **again}})
    kind = f"{'push' if pushes else 'pull'}/{label_fields(start) or 'all'}"
    title = "An ordered consumer assigns consecutive consumer sequence numbers, starting at 1."
    return trace.case(f"consumers/ordered/{kind}", title, "CON-ORD-001", "CON-API-011")


def _build_consumer_name_match_case(subject: str, named: Object) -> Case:
    trace = TraceBuilder()
    trace.create()
    publish(trace, "ab")
    trace.ask(subject, {"stream_name": "%S", "config": {"ack_policy": "explicit", "inactive_threshold": FAR, **named}})
    trace.ask("CONSUMER.INFO.%S.C")
    trace.ask("CONSUMER.INFO.%S.D")
    name = f"consumers/names/{subject.removeprefix('CONSUMER.')}/{label_fields(named) or 'unnamed'}"
    return trace.case(
        name,
        "The subject and the body of a consumer create request must specify the same consumer name.",
        "CON-API-005",
        "CON-API-006",
    )


def _flow_control_ack_case(most: int, consumer: str, stream: str) -> Case:
    """Build a case in which the client replies to one flow control request.

    The consumer sends a heartbeat every second, so the result of the test case depends on the timing of its steps.
    """
    trace = TraceBuilder()
    trace.create()
    lane = trace.subscribe("%d.C")
    create_consumer(trace, {"ack_policy": "flow_control", "deliver_subject": "%d.C", "max_ack_pending": most})
    publish(trace, "abc")
    info(trace)
    trace.answer_flow_control(lane, {"Nats-Last-Consumer": consumer, "Nats-Last-Stream": stream} if consumer else None)
    trace.wait(100)
    info(trace)
    name = f"consumers/flow/max_ack_pending={most}/{consumer.strip('{}') or 'nothing'}"
    return trace.case(
        name,
        "The reply to a flow control request acknowledges messages up to the sequence in its headers.",
        "CON-PSH-007",
    )
