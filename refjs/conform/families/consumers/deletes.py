"""Test cases that delete an undelivered, pending or acknowledged message and then check the consumer's counters."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import (
    create_consumer,
    delete,
    info,
    label_fields,
    publish,
    pull,
)
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_FILTERS: Final[Sequence[Object]] = ({}, {"filter_subject": "%.b"}, {"filter_subjects": ["%.b", "%.c"]})
_FORMER: Final[Object] = {"filter_subject": "%.a"}
"""The filter that a consumer has initially in the test cases that later update its filter."""
_TAKEN: Final = ((0, False), (1, False), (1, True), (2, False), (2, True), (9, False))
"""Each pair gives the number of messages to pull before a deletion, and whether to ack the first message."""
_STAYS: Final = (1, (1, False))
"""The combination of deleted sequence and pulled messages that is skipped because of a nats-server bug.

nats-server 2.15.3 keeps a deleted message pending if the consumer's updated filter excludes that message
(docs/lists/nats-server-bugs.md).
"""


def cases() -> Iterator[Case]:
    """Yield a case for deleting each message under each consumer filter, including filters set by an update."""
    for number, (filters, seq, taken) in enumerate(product(_FILTERS, range(1, 6), _TAKEN)):
        yield _message_delete_case(filters, filters, seq, taken, ("memory", "file")[number % 2])
    for number, (filters, seq, taken) in enumerate(product(_FILTERS[1:], range(1, 6), _TAKEN[:3])):
        if (seq, taken) != _STAYS:
            yield _message_delete_case(_FORMER, filters, seq, taken, ("memory", "file")[number % 2])


def _message_delete_case(former: Object, filters: Object, seq: int, taken: tuple[int, bool], storage: str) -> Case:
    count, acked = taken
    trace = TraceBuilder()
    trace.create(storage=storage)
    create_consumer(trace, former)
    publish(trace, "abcab")
    if count:
        pull(trace, count, no_wait=True)
    if acked:
        trace.ack("%S.C", 0)
    if filters != former:
        create_consumer(trace, filters)
        info(trace)
    delete(trace, seq)
    info(trace)
    publish(trace, "b")
    pull(trace, 9, no_wait=True)
    info(trace)
    wants = label_fields(filters) or "unfiltered"
    if filters == former:
        kind, title = (
            wants,
            "After a message is deleted, a consumer no longer counts that message and continues to deliver.",
        )
    else:
        kind, title = (
            f"{wants},updated",
            f"Message {seq} is deleted after an update changes a consumer's filter.",
        )
    name = f"consumers/deletes/{seq}/{kind}/taken={count}{',acked' if acked else ''}"
    return trace.case(name, title, "CON-PRG-004", "CON-POS-009", "CON-POS-011")
