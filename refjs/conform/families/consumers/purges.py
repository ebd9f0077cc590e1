"""Test cases that purge a stream and then check the consumer's position, ack floor and counters.

Before the purge, the consumer has pulled none, some or all of the messages. A purge by subject is not tested on a
consumer that has pulled messages, unless the consumer filters on the single subject ``%.b``. nats-server 2.15.3
mishandles a purge by subject if a consumer has pulled messages and also reads other subjects
(docs/lists/nats-server-bugs.md).

The last message in the stream matches every consumer's filter. If the last message did not match, the server could skip
a nondeterministic number of non-matching messages before the purge.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, info, label_fields, publish, pull
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_FILTERS: Final[Sequence[Object]] = ({}, {"filter_subject": "%.b"}, {"filter_subjects": ["%.b", "%.c"]})
_PURGES: Final[Sequence[Object]] = (
    {},
    {"keep": 1},
    {"keep": 4},
    {"keep": 5},
    {"seq": 1},
    {"seq": 3},
    {"seq": 5},
    {"seq": 6},
    {"seq": 9},
    {"filter": "%.a"},
    {"filter": "%.b"},
    {"filter": "%.b", "keep": 1},
    {"filter": "%.b", "seq": 5},
)
_TAKEN: Final = (0, 1, 2, 9)


def cases() -> Iterator[Case]:
    """Yield a case for each purge and each consumer, with and without an ack of the first message."""
    for number, (filters, purge, taken, acked) in enumerate(product(_FILTERS, _PURGES, _TAKEN, (False, True))):
        if (acked and not taken) or (taken and "filter" in purge and not _is_within_purge_filter(filters)):
            continue
        trace = TraceBuilder()
        trace.create(storage=("memory", "file")[number // 2 % 2])
        create_consumer(trace, filters)
        publish(trace, "abcab")
        if taken:
            pull(trace, taken)
        if acked:
            trace.ack("%S.C", 0)
        trace.ask("STREAM.PURGE.%S", purge)
        info(trace)
        publish(trace, "b")
        pull(trace, 9)
        info(trace)
        kind = (
            f"{label_fields(purge) or 'all'}/{label_fields(filters) or 'unfiltered'}/"
            f"taken={taken}{',acked' if acked else ''}"
        )
        title = "After a purge, a consumer counts the remaining messages and skips the purged messages."
        yield trace.case(f"consumers/purges/{kind}", title, _rule_id_for_purge(purge), "CON-POS-009", "CON-POS-011")


def _is_within_purge_filter(filters: Object) -> bool:
    return filters.get("filter_subject") == "%.b"


def _rule_id_for_purge(purge: Object) -> str:
    if "filter" in purge:
        return "CON-PRG-003"
    return "CON-PRG-002" if purge else "CON-PRG-001"
