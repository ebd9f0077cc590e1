"""Test cases for the fields of pull requests, and for the ways in which a waiting pull request can end.

The results of the pull request cases do not depend on timing. Every waiting pull request is either served by a later
step of the test case or does not expire for at least an hour.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from refjs.conform.families.consumers.requests import (
    FAR,
    create_consumer,
    delete,
    info,
    label_fields,
    pairs_without_shared_fields,
    publish,
    pull,
)
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_SIZE: Final = 44
"""The approximate size of one test message in bytes, as counted against a pull request's ``max_bytes``."""
_LEAST: Final = 56
"""A ``max_bytes`` value that is slightly too small for a pull request to receive any test message."""
_HEADER: Final = 30
_ROOM: Final = 16

FIELDS: Final[tuple[Object, ...]] = (
    {"batch": 0},
    {"batch": -1},
    {"batch": 2},
    {"batch": 3},
    {"batch": 4},
    {"no_wait": True},
    {"expires": FAR},
    {"expires": -1},
    {"max_bytes": 1},
    {"max_bytes": _SIZE},
    {"max_bytes": 3 * _SIZE},
    {"max_bytes": 1 << 20},
    {"max_bytes": -1},
    {"expires": FAR, "no_wait": True},
    {"idle_heartbeat": FAR // 2},
    {"idle_heartbeat": FAR // 2 + 1},
    {"idle_heartbeat": -1},
    {"group": "g"},
    {"min_pending": 1},
    {"min_ack_pending": 1},
    {"priority": 1},
    {"priority": 10},
    {"id": "nobody"},
    {"nothing_known": 1},
)
"""Pull request fields that are tested alone and in every pairwise combination."""

_LIMITS: Final[tuple[Object, ...]] = (
    {"max_batch": 2},
    {"max_expires": FAR},
    {"max_bytes": 3 * _SIZE},
    {"max_ack_pending": 2},
    {"max_waiting": 1},
    {"headers_only": True},
    {"max_deliver": 1},
)
_BODIES: Final = (
    *("", " ", "0", "1", "2", "-1", " 2 ", "+2", "2.5", "x", "null", "[]", "{", "{}", "{]", '{"batch":"1"}'),
    *('{"batch":1}x', '{"batch":1.5}', '{"no_wait":1}', '{"expires":"1s"}', '{"batch":1,"batch":2}', '{"Batch":2}'),
    '{"batch":99999999999999999999}',
)


def cases() -> Iterator[Case]:
    """Yield cases for pull requests on empty and non-empty streams, followed by cases for waiting requests."""
    for text in _BODIES:
        yield _raw_pull_body_case(text)
    for fields in FIELDS:
        for filled in (True, False):
            yield _build_pull_request_fields_case(fields, filled=filled)
    for first, second in pairs_without_shared_fields(FIELDS):
        yield _build_pull_request_fields_case({**first, **second}, filled=len(label_fields(first)) % 2 == 0)
    for limit in _LIMITS:
        for fields in FIELDS:
            yield _pull_against_limit_case(limit, fields)
    for batch in (1, 2, 3):
        for headers_only in (False, True):
            yield _max_bytes_case(batch, headers_only=headers_only)
    for name, wait in _WAITING.items():
        for filters in ({}, {"filter_subject": "%.a"}):
            yield _waiting_pull_case(name, wait, filters)


def _begin_trace_with_filled_stream(subjects: str = "abc") -> TraceBuilder:
    trace = TraceBuilder()
    trace.create()
    publish(trace, subjects)
    return trace


def _raw_pull_body_case(text: str) -> Case:
    trace = _begin_trace_with_filled_stream()
    create_consumer(trace)
    trace.ask("CONSUMER.MSG.NEXT.%S.C", text=text)
    info(trace)
    return trace.case(
        f"consumers/pulls/body/{text}",
        "The server accepts or rejects the tested pull request body.",
        "CON-PUL-002",
        "CON-PUL-014",
    )


def _build_pull_request_fields_case(fields: Object, *, filled: bool) -> Case:
    """Build a case that sends a pull request with ``fields`` and then publishes messages to serve it."""
    trace = _begin_trace_with_filled_stream("abc" if filled else "")
    create_consumer(trace)
    _add_pull_step(trace, fields)
    info(trace)
    publish(trace, "ab")
    _add_pull_step(trace, {"no_wait": True, "batch": 5})
    info(trace)
    name = f"consumers/pulls/{label_fields(fields)}/{'filled' if filled else 'empty'}"
    return trace.case(
        name,
        f"A client sends a pull request that sets the field {' and the field '.join(fields)}.",
        *_rule_ids_for_fields(fields),
    )


def _pull_against_limit_case(limit: Object, fields: Object) -> Case:
    trace = _begin_trace_with_filled_stream()
    create_consumer(trace, limit)
    _add_pull_step(trace, fields)
    _add_pull_step(trace, {"batch": 3, "expires": FAR})
    trace.ack("%S.C", 0)
    info(trace)
    publish(trace, "a")
    info(trace)
    name = f"consumers/pulls/limit/{label_fields(limit)}/{label_fields(fields)}"
    title = f"A consumer with the option {next(iter(limit))} receives a pull request that sets {' and '.join(fields)}."
    return trace.case(name, title, "CON-CFG-019", *_rule_ids_for_fields(fields))


def _max_bytes_case(batch: int, *, headers_only: bool) -> Case:
    """Build a case that raises ``max_bytes`` one byte at a time until the next messages fit."""
    trace = _begin_trace_with_filled_stream("ababababa")
    create_consumer(trace, {"headers_only": headers_only})
    least = _LEAST + (_HEADER if headers_only else 0)
    for room in range(_ROOM):
        pull(trace, batch, max_bytes=batch * least + room, no_wait=True)
    info(trace)
    name = f"consumers/pulls/sizes/{batch}{'/headers' if headers_only else ''}"
    return trace.case(
        name, "The max_bytes limit of a pull request is enforced to the exact byte.", "CON-PUL-009", "CON-PUL-004"
    )


def _add_pull_step(trace: TraceBuilder, fields: Object) -> str:
    return trace.ask("CONSUMER.MSG.NEXT.%S.C", dict(fields) if "batch" in fields else {"batch": 1, **fields})


_RULES: Final[Mapping[str, str]] = {
    "batch": "CON-PUL-002",
    "no_wait": "CON-PUL-007",
    "expires": "CON-PUL-006",
    "max_bytes": "CON-PUL-009",
    "idle_heartbeat": "CON-PUL-010",
    "nothing_known": "CON-PUL-002",
}


def _rule_ids_for_fields(fields: Object) -> tuple[str, ...]:
    return tuple(dict.fromkeys(_RULES.get(field, "CON-PRI-001") for field in fields))


# -- waiting requests


def _waiting_pull_case(name: str, wait: Callable[[TraceBuilder], tuple[str, ...]], filters: Mapping[str, Json]) -> Case:
    trace = TraceBuilder()
    trace.create()
    create_consumer(trace, {"max_waiting": 3, **filters})
    rules = wait(trace)
    if name != "stream-deleted":
        info(trace)
    kind = label_fields(filters) or "unfiltered"
    return trace.case(f"consumers/waiting/{name}/{kind}", _TITLES[name], *rules)


def _serve_pulls_round_robin(trace: TraceBuilder) -> tuple[str, ...]:
    pull(trace, 2)
    pull(trace, 2, expires=FAR)
    info(trace)
    publish(trace, "abaab")
    return ("CON-PUL-012", "CON-PUL-018")


def _pull_larger_batch_first(trace: TraceBuilder) -> tuple[str, ...]:
    pull(trace, 3)
    pull(trace, 1)
    pull(trace, 2)
    publish(trace, "aaabaa")
    return ("CON-PUL-012", "CON-PUL-018")


def _exceed_max_waiting(trace: TraceBuilder) -> tuple[str, ...]:
    for _ in range(4):
        pull(trace)
    pull(trace, no_wait=True)
    pull(trace, expires=FAR, idle_heartbeat=FAR // 4)
    info(trace)
    publish(trace, "aa")
    pull(trace)
    return ("CON-PUL-011", "CON-PUL-018")


def _pull_no_wait_after_others(trace: TraceBuilder) -> tuple[str, ...]:
    pull(trace, 2)
    pull(trace, 1, no_wait=True)
    publish(trace, "a")
    pull(trace, 1, no_wait=True)
    pull(trace, 1, no_wait=True, expires=FAR)
    publish(trace, "aa")
    return ("CON-PUL-007", "CON-PUL-008")


def _delete_consumer(trace: TraceBuilder) -> tuple[str, ...]:
    pull(trace, 2)
    pull(trace, 1, expires=FAR, max_bytes=1000)
    publish(trace, "a")
    trace.ask("CONSUMER.DELETE.%S.C")
    pull(trace)
    return ("CON-PUL-017", "CON-PUL-016")


def _delete_stream_during_pull(trace: TraceBuilder) -> tuple[str, ...]:
    pull(trace, 2)
    pull(trace, 1, expires=FAR)
    trace.ask("STREAM.DELETE.%S")
    pull(trace)
    return ("CON-PUL-017", "CON-PUL-016")


def _purge_stream_during_pull(trace: TraceBuilder) -> tuple[str, ...]:
    publish(trace, "ab")
    pull(trace, 3)
    trace.ask("STREAM.PURGE.%S")
    publish(trace, "aa")
    return ("CON-PRG-001", "CON-PUL-012")


def _unsubscribe_waiting_pull(trace: TraceBuilder) -> tuple[str, ...]:
    lane = pull(trace, 2)
    pull(trace, 1)
    trace.unsubscribe(lane)
    info(trace)
    publish(trace, "aa")
    return ("CON-PUL-013", "CON-PUL-018")


def _unsubscribe_mid_batch(trace: TraceBuilder) -> tuple[str, ...]:
    publish(trace, "a")
    lane = pull(trace, 2)
    trace.unsubscribe(lane)
    publish(trace, "aa")
    info(trace)
    pull(trace, 3)
    return ("CON-PUL-013", "CON-POS-009")


def _update_consumer_during_pull(trace: TraceBuilder) -> tuple[str, ...]:
    pull(trace, 3)
    publish(trace, "a")
    create_consumer(trace, {"max_waiting": 3, "filter_subject": "%.>", "max_ack_pending": 2})
    publish(trace, "aab")
    trace.ack("%S.C", 0)
    return ("CON-CFG-034", "CON-DLV-007")


def _pull_with_tiny_max_bytes(trace: TraceBuilder) -> tuple[str, ...]:
    pull(trace, 2, max_bytes=10)
    pull(trace, 2, max_bytes=1000)
    publish(trace, "aaa")
    return ("CON-PUL-009", "CON-PUL-005")


def _ack_at_max_ack_pending(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace, {"max_waiting": 3, "max_ack_pending": 1, "filter_subject": "%.a"})
    publish(trace, "aaa")
    pull(trace, 2)
    pull(trace, 2)
    info(trace)
    trace.ack("%S.C", 0)
    info(trace)
    trace.ack("%S.C", -1, "-NAK")
    trace.ack("%S.C", -1, "+TERM")
    return ("CON-DLV-007", "CON-PUL-012")


def _delete_message_before_pull(trace: TraceBuilder) -> tuple[str, ...]:
    publish(trace, "aba")
    delete(trace, 1)
    pull(trace, 2)
    info(trace)
    publish(trace, "a")
    delete(trace, 3)
    pull(trace, 2, no_wait=True)
    return ("CON-PRG-005", "CON-POS-009")


_WAITING: Final[Mapping[str, Callable[[TraceBuilder], tuple[str, ...]]]] = {
    "served-in-turn": _serve_pulls_round_robin,
    "larger-first": _pull_larger_batch_first,
    "beyond-max-waiting": _exceed_max_waiting,
    "no-wait-behind-others": _pull_no_wait_after_others,
    "consumer-deleted": _delete_consumer,
    "stream-deleted": _delete_stream_during_pull,
    "stream-purged": _purge_stream_during_pull,
    "client-gone": _unsubscribe_waiting_pull,
    "client-gone-between": _unsubscribe_mid_batch,
    "consumer-updated": _update_consumer_during_pull,
    "too-small": _pull_with_tiny_max_bytes,
    "acks-make-room": _ack_at_max_ack_pending,
    "deleted-before": _delete_message_before_pull,
}
_TITLES: Final = {
    "served-in-turn": "Two waiting pull requests are served in turn.",
    "larger-first": "Three pull requests with different batch sizes wait, with the largest batch requested first.",
    "beyond-max-waiting": "The number of waiting pull requests exceeds max_waiting.",
    "no-wait-behind-others": "Pull requests with no_wait arrive while another pull request is waiting.",
    "consumer-deleted": "A consumer is deleted while pull requests are waiting.",
    "stream-deleted": "A stream is deleted while pull requests are waiting.",
    "stream-purged": "A stream is purged while a pull request is waiting.",
    "client-gone": "A client unsubscribes while its pull request is waiting.",
    "client-gone-between": "A client unsubscribes after its pull request was partly served.",
    "consumer-updated": "A consumer is updated while a pull request is waiting.",
    "too-small": "A message is larger than the max_bytes limit of a waiting pull request.",
    "acks-make-room": "Acks unblock pull requests that are waiting because max_ack_pending was reached.",
    "deleted-before": "Messages are deleted both before and after they are pulled.",
}
"""The title of the test case for each scenario."""
