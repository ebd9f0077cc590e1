"""Test cases for a consumer's start position and ``num_pending``, with each deliver policy and stream content.

Two kinds of consumer are not tested, because they trigger bugs in nats-server 2.15.3 (docs/lists/nats-server-bugs.md):

- A consumer that has both a start time and several filters.
- A consumer with the deliver policy ``last_per_subject``, if one of its initial messages is removed before delivery.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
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

_LAST: Final = 7


def _fill_with_gaps(trace: TraceBuilder) -> None:
    publish(trace, "abcabca")
    delete(trace, 2, 4, 6)


def _fill_and_delete_first_and_last(trace: TraceBuilder) -> None:
    publish(trace, "abcabca")
    delete(trace, 1, 2, 7)


def _fill_and_purge(trace: TraceBuilder) -> None:
    publish(trace, "abcabca")
    trace.ask("STREAM.PURGE.%S")


def _fill_and_purge_below_seq(trace: TraceBuilder) -> None:
    publish(trace, "abcabca")
    trace.ask("STREAM.PURGE.%S", {"seq": 4})


def _fill_and_purge_subject(trace: TraceBuilder) -> None:
    publish(trace, "abcabca")
    trace.ask("STREAM.PURGE.%S", {"filter": "%.a"})


_FILLINGS: Final[Mapping[str, tuple[Object, Callable[[TraceBuilder], None]]]] = {
    "empty": ({}, lambda _: None),
    "full": ({}, lambda trace: publish(trace, "abcabca")),
    "gapped": ({}, _fill_with_gaps),
    "without-ends": ({}, _fill_and_delete_first_and_last),
    "purged": ({}, _fill_and_purge),
    "purged-below": ({}, _fill_and_purge_below_seq),
    "purged-subject": ({}, _fill_and_purge_subject),
    "latest-of-each": ({"max_msgs_per_subject": 1}, lambda trace: publish(trace, "abcabca")),
    "latest": ({"max_msgs": 3}, lambda trace: publish(trace, "abcabca")),
    "first-seq": ({"first_seq": 5}, lambda trace: publish(trace, "abc")),
}
_POLICIES: Final[tuple[Object, ...]] = (
    {"deliver_policy": "all"},
    {"deliver_policy": "last"},
    {"deliver_policy": "new"},
    {"deliver_policy": "last_per_subject"},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 1},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 4},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": _LAST},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": _LAST + 1},
    {"deliver_policy": "by_start_time", "opt_start_time": "{@0}"},
    {"deliver_policy": "by_start_time", "opt_start_time": "{@7200000}"},
)
_FILTERS: Final[tuple[Object, ...]] = (
    {},
    {"filter_subject": "%.>"},
    {"filter_subject": "%.a"},
    {"filter_subject": "%.*"},
    {"filter_subject": "%.z"},
    {"filter_subjects": ["%.a", "%.b"]},
    {"filter_subjects": ["%.c", "%.z"]},
    {"filter_subjects": ["%.a"]},
)
_RULES: Final = {
    "all": "CON-POS-001",
    "last": "CON-POS-002",
    "new": "CON-POS-003",
    "by_start_sequence": "CON-POS-004",
    "by_start_time": "CON-POS-005",
    "last_per_subject": "CON-POS-006",
}


def cases() -> Iterator[Case]:
    """Yield a case for each deliver policy, stream content and filter, alternating memory and file storage."""
    for number, (filling, (config, fill)) in enumerate(_FILLINGS.items()):
        for position, policy in enumerate(_POLICIES):
            for index, filters in enumerate(_FILTERS):
                if not _hits_known_bug(filling, policy, filters):
                    trace = TraceBuilder()
                    storage = "file" if (number + position + index) % 2 else "memory"
                    trace.create(storage=storage, **config)
                    fill(trace)
                    yield _build_start_position_case(trace, filling, policy, filters)
    for policy in _POLICIES[:5]:
        for most in (1, 2, 4):
            yield _max_ack_pending_case(policy, most, pushed=False)
            yield _max_ack_pending_case(policy, most, pushed=True)


def _max_ack_pending_case(policy: Object, most: int, *, pushed: bool) -> Case:
    """Build a case in which a consumer reaches ``max_ack_pending`` and the client then acks one message at a time."""
    trace, config = TraceBuilder(), {**policy, "filter_subject": "%.*", "max_ack_pending": most}
    trace.create()
    publish(trace, "abcabca")
    if pushed:
        trace.subscribe("%out")
        config["deliver_subject"] = "%out"
    create_consumer(trace, config)
    publish(trace, "ab")
    if not pushed:
        pull(trace, 9)
    for nth in (1, 2):
        info(trace)
        trace.ack("%S.C", nth)
    info(trace)
    return trace.case(
        f"consumers/positions/held-back/{label_fields(policy)}/{most}/{'push' if pushed else 'pull'}",
        f"A consumer with deliver policy {policy['deliver_policy']} observes a max_ack_pending limit of {most}.",
        "CON-DLV-007",
        _RULES[str(policy["deliver_policy"])],
    )


def _build_start_position_case(trace: TraceBuilder, filling: str, policy: Object, filters: Object) -> Case:
    """Create the consumer, publish one more message, and pull all available messages."""
    create_consumer(trace, {**policy, **filters})
    publish(trace, "a")
    info(trace)
    pull(trace, 9)
    info(trace)
    trace.request_stream_info()
    kind = str(policy["deliver_policy"])
    return trace.case(
        f"consumers/positions/{filling}/{label_fields(policy)}/{label_fields(filters) or 'unfiltered'}",
        f"A consumer with deliver policy {kind} starts at the correct message and reports the correct num_pending.",
        _RULES[kind],
        "CON-POS-009",
        "CON-POS-008",
    )


def _hits_known_bug(filling: str, policy: Object, filters: Object) -> bool:
    """Return whether this stream content, deliver policy and filter trigger a known nats-server bug."""
    kind = policy["deliver_policy"]
    return (kind == "by_start_time" and "filter_subjects" in filters) or (
        kind == "last_per_subject" and filling == "latest"
    )
