"""Test cases for resetting, pausing and listing consumers, and for consumers on mirrored or sourced streams."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import (
    create_consumer,
    delete,
    info,
    label_fields,
    publish,
    pull,
)
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_NEVER: Final = "0001-01-01T00:00:00Z"
_LATER: Final = "{@7200000}"
_STARTS: Final[Sequence[Object]] = (
    {},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 2},
    {"deliver_policy": "by_start_time", "opt_start_time": "{@0}"},
    {"deliver_policy": "last"},
    {"deliver_policy": "new"},
    {"ack_policy": "none"},
    {"filter_subject": "%.a"},
    {"max_deliver": 1},
    {"max_ack_pending": 2},
)
_TARGETS: Final[Sequence[Json]] = (None, {}, {"seq": 0}, {"seq": 1}, {"seq": 2}, {"seq": 4}, {"seq": -1}, {"seq": "1"})
_TIMES: Final[Sequence[Json]] = (
    *(None, {}, {"pause_until": _NEVER}, {"pause_until": "{@0}"}, {"pause_until": _LATER}, {"pause_until": 1}),
    {"pause_until": "soon"},
)
_PAGES: Final[Sequence[Json]] = (
    *(None, {}, {"offset": 0}, {"offset": 1}, {"offset": 2}, {"offset": 3}, {"offset": 9}, {"offset": -1}),
    *({"offset": "1"}, {"subject": "%.a"}, {"nothing_known": 1}),
)


def cases() -> Iterator[Case]:
    """Yield cases for resets, pauses, paged lists, and consumers on mirrored or sourced streams."""
    for start in _STARTS:
        for target in _TARGETS:
            yield _build_consumer_reset_case(start, target)
    yield _max_deliver_reset_case()
    for first in _TIMES:
        for created in (None, _NEVER, "{@0}", _LATER):
            yield _build_consumer_pause_case(created, first)
    for page in _PAGES:
        yield _build_list_consumers_case(page)
    for start in _STARTS:
        for kind in ("mirror", "sources"):
            yield _build_mirror_source_consumer_case(kind, start)


def _build_consumer_reset_case(start: Object, target: Json) -> Case:
    trace = TraceBuilder()
    trace.create()
    publish(trace, "abaa")
    create_consumer(trace, start)
    pull(trace, 3)
    trace.ack("%S.C", 0)
    trace.ack("%S.C", 1, "-NAK")
    trace.ask("CONSUMER.RESET.%S.C", target)
    info(trace)
    pull(trace, 2)
    trace.ack("%S.C", -1)
    info(trace)
    where = label_fields({"to": target})
    name = f"consumers/resets/{label_fields(start) or 'all'}/{where}"
    return trace.case(
        name, "After a reset, a consumer resumes delivery at the requested sequence.", "CON-RST-001", "CON-RST-002"
    )


def _build_consumer_pause_case(created: str | None, until: Json) -> Case:
    trace = TraceBuilder()
    trace.create()
    trace.subscribe_to_advisories()
    publish(trace, "ab")
    create_consumer(trace, {"pause_until": created})
    pull(trace)
    trace.ask("CONSUMER.PAUSE.%S.C", until)
    info(trace)
    publish(trace, "a")
    pull(trace, 2)
    create_consumer(trace, {"description": "d", "pause_until": _LATER})
    trace.ask("CONSUMER.PAUSE.%S.C", {"pause_until": "{@0}"})
    info(trace)
    name = f"consumers/pauses/{label_fields({'created': created})}/{label_fields({'paused': until})}"
    return trace.case(name, "A paused consumer delivers no messages.", "CON-PAU-001", "CON-PAU-002", "CON-CFG-027")


def _build_list_consumers_case(page: Json) -> Case:
    trace = TraceBuilder()
    trace.create()
    trace.ask("CONSUMER.NAMES.%S", page)
    for name in ("b", "C", "a"):
        create_consumer(trace, {"filter_subject": f"%.{name}"}, name)
    trace.ask("CONSUMER.NAMES.%S", page)
    trace.ask("CONSUMER.LIST.%S", page)
    trace.ask("CONSUMER.INFO.%S.C", page)
    trace.ask("CONSUMER.DELETE.%S.C", page)
    trace.ask("CONSUMER.DELETE.%S.a")
    trace.ask("CONSUMER.NAMES.%S", page)
    trace.ask("CONSUMER.NAMES.%T", page)
    name = f"consumers/lists/{label_fields({'asked': page})}"
    return trace.case(
        name, "Consumer lists are sorted and start at the requested offset.", "CON-API-014", "CON-API-015"
    )


def _build_mirror_source_consumer_case(kind: str, start: Object) -> Case:
    """Build a case that consumes from a mirror or a sourcing stream after one of its messages is deleted."""
    trace = TraceBuilder()
    trace.create("%T")
    publish(trace, "abab")
    origin: Json = {"name": "%T"}
    trace.create(subjects=None, **{kind: origin if kind == "mirror" else [origin]})
    trace.request_info_when_idle()
    delete(trace, 2)
    create_consumer(trace, start)
    pull(trace, 3)
    trace.ack("%S.C", 0)
    info(trace)
    name = f"consumers/copies/{kind}/{label_fields(start) or 'all'}"
    return trace.case(
        name,
        f"A consumer reads from {'a mirror' if kind == 'mirror' else 'a stream that has sources'}.",
        "CON-POS-001",
        "CON-POS-009",
        "STR-MIR-001",
    )


def _max_deliver_reset_case() -> Case:
    trace = TraceBuilder()
    trace.create()
    publish(trace, "abab")
    create_consumer(trace, {"max_deliver": 1})
    pull(trace, 3)
    trace.ack("%S.C", 0, "-NAK")
    info(trace)
    trace.ask("CONSUMER.RESET.%S.C")
    pull(trace, 9, no_wait=True)
    title = (
        "After a reset, a consumer skips a message that reached max_deliver and resumes at the first pending message."
    )
    return trace.case("consumers/resets/behind-given-up", title, "CON-RST-001")
