"""Test cases for invalid mirror and source settings, source cycles, user-created consumers and full streams."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, ms, publish
from refjs.conform.families.labels import label_value
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.core.types.units import MINUTE

_COPY: Final = "%C"
_KINDS: Final = ("mirror", "sources")
_OWN: Final[Object] = {"name": "C", "deliver_subject": "d%.c"}
_REFUSED: Final[Sequence[Object]] = (
    {"consumer": {"name": "C"}},
    {"consumer": {"deliver_subject": "d%.c"}},
    {"consumer": {"name": "a.b", "deliver_subject": "d%.c"}},
    {"consumer": {"name": "C", "deliver_subject": "d%.*"}},
    {"consumer": _OWN, "filter_subject": "%.a"},
    {"consumer": _OWN, "opt_start_seq": 2},
    {"subject_transforms": [{"src": "%..a", "dest": "c%.a"}]},
    {"subject_transforms": [{"src": "%.*", "dest": "c%.$2"}]},
    {"subject_transforms": [{"src": "%.*", "dest": "c%.$1"}, {"src": "%.a", "dest": "d%.a"}]},
    {"external": {"api": "a..b"}},
    {"external": {"api": "$JS.API"}},
    {"external": {"api": "%.API", "deliver": "d%.*"}},
)
_SEVERAL: Final[Mapping[str, Sequence[Object]]] = {
    "twice": ({}, {}),
    "one-consumer-twice": ({"consumer": _OWN}, {"consumer": {**_OWN, "deliver_subject": "d%.d"}}),
}
_CIRCLES: Final[Sequence[Object]] = ({}, {"filter_subject": "%.a"}, {"filter_subject": "c%.a"})
_RETRIED: Final = 2_500
"""The time in milliseconds within which a mirror or source retries a request to its origin."""


def cases() -> Iterator[Case]:
    """Yield the test cases for invalid mirror and source settings, and then the cases that copy messages."""
    for kind, origin in product(_KINDS, _REFUSED):
        yield _invalid_config_case(
            f"{kind}/{_REFUSED.index(origin) + 1}-{label_value(origin)}", _mirror_or_source_config(kind, origin)
        )
    for name, origins in _SEVERAL.items():
        yield _invalid_config_case(f"sources/{name}", {"sources": [{"name": "%S", **each} for each in origins]})
    yield from map(_source_cycle_case, _CIRCLES)
    yield from map(_source_via_user_consumer_case, _KINDS)
    yield _full_destination_stream_case()


def _mirror_or_source_config(kind: str, origin: Object) -> Object:
    said: Object = {"name": "%S", **origin}
    return {"mirror": said} if kind == "mirror" else {"sources": [said], "duplicate_window": MINUTE}


def _create_mirror_or_source(trace: TraceBuilder, config: Mapping[str, Json]) -> None:
    trace.ask(f"STREAM.CREATE.{_COPY}", {"name": _COPY, "storage": "memory", **config})


def _invalid_config_case(name: str, config: Object) -> Case:
    trace = TraceBuilder()
    trace.create()
    _create_mirror_or_source(trace, config)
    title = "The server rejects a stream with an invalid mirror or source configuration."
    return trace.case(f"copies/refused/{name}", title, "STR-MIR-013", "STR-SRC-014")


def _source_cycle_case(back: Object) -> Case:
    trace = TraceBuilder()
    trace.create()
    _create_mirror_or_source(
        trace, {"subjects": ["c%.>"], **_mirror_or_source_config("sources", {"filter_subject": "%.a"})}
    )
    trace.update(sources=[{"name": _COPY, **back}], duplicate_window=MINUTE)
    title = "Two streams may source from each other only if their filters prevent a message loop."
    return trace.case(f"copies/circle/{label_value(back)}", title, "STR-SRC-009")


def _source_via_user_consumer_case(kind: str) -> Case:
    trace = TraceBuilder()
    trace.create()
    publish(trace, "abab")
    flowing: Object = {"ack_policy": "flow_control", "flow_control": True, "idle_heartbeat": ms(1_000)}
    create_consumer(trace, {"deliver_subject": "d%.c", "filter_subject": "%.b", **flowing})
    _create_mirror_or_source(trace, _mirror_or_source_config(kind, {"consumer": _OWN}))
    trace.request_info_when_idle(_COPY, _RETRIED)
    publish(trace, "ab")
    trace.request_info_when_idle(_COPY)
    title = "A mirror or source receives the messages of a consumer that the user created for it."
    return trace.case(f"copies/{kind}/by-own-consumer", title, "STR-SRC-014")


def _full_destination_stream_case() -> Case:
    trace = TraceBuilder()
    trace.create()
    publish(trace, "abab")
    _create_mirror_or_source(trace, {"max_msgs": 2, "discard": "new", **_mirror_or_source_config("sources", {})})
    trace.wait(_RETRIED)
    trace.ask(f"STREAM.PURGE.{_COPY}")
    trace.request_info_when_idle(_COPY, 4 * _RETRIED)
    trace.ask(f"STREAM.MSG.GET.{_COPY}", {"seq": 3})
    title = "A full stream pauses sourcing, and resumes with the same message after space is freed."
    return trace.case("copies/sources/without-room", title, "STR-SRC-010")
