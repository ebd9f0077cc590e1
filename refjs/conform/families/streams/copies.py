"""Test cases for mirrors and sources, covering filters, start positions and changes to either stream.

Before each check, the case waits until the mirror or source has caught up with its origin.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.labels import label_value
from refjs.conform.families.streams.shapes import SHAPES, STORAGES, describe_stream_for_title
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.core.types.units import SECOND

Action = Callable[[TraceBuilder], object]

_ORIGIN: Final = "%S"
_COPY: Final = "%C"
_KINDS: Final = {"mirror": "mirror", "sources": "sourcing stream"}
FORMS: Final[Mapping[str, Object]] = {
    "plain": {},
    "filter": {"filter_subject": "%.a"},
    "wildcard": {"filter_subject": "%.x.*"},
    "none": {"filter_subject": "%.none"},
    "from-1": {"opt_start_seq": 1},
    "from-3": {"opt_start_seq": 3},
    "from-6": {"opt_start_seq": 6},
    "from-7": {"opt_start_seq": 7},
    "from-long-ago": {"opt_start_time": "2020-01-01T00:00:00Z"},
    "from-later": {"opt_start_time": "2090-01-01T00:00:00Z"},
    "filter-from-2": {"filter_subject": "%.b", "opt_start_seq": 2},
    "transform": {"subject_transforms": [{"src": "%.a", "dest": "c%.a"}]},
    "transforms": {"subject_transforms": [{"src": "%.x.*", "dest": "c%.$1"}, {"src": "%.b", "dest": ""}]},
    "transform-all": {"subject_transforms": [{"src": ">", "dest": "c%.>"}]},
    "filter-and-transform": {"filter_subject": "%.a", "subject_transforms": [{"src": "%.a", "dest": "c%.a"}]},
}
_BEGUN: Final = 400
"""The maximum time in milliseconds that a mirror or source needs to start copying from its origin stream.

A test case waits for copying to start before it publishes. A mirror or source with a future start time might skip a
message that is published before copying starts.
"""
_SHAPES: Final = ("empty", "full", "gapped", "without-first", "without-last", "purged", "went-on", "starting-at-10")
CONFIGS: Final[Mapping[str, Object]] = {
    "max_msgs": {"max_msgs": 2},
    "max_msgs_per_subject": {"max_msgs_per_subject": 1},
    "max_bytes": {"max_bytes": 100},
    "workqueue": {"retention": "workqueue"},
    "transform": {"subject_transform": {"src": "%.*", "dest": "t%.$1"}},
    "denying": {"deny_delete": True, "deny_purge": True},
    "ttl": {"allow_msg_ttl": True, "allow_rollup_hdrs": True},
}
ACTIONS: Final[Mapping[str, Action]] = {
    "publish": lambda trace: trace.publish("%.a", "new", headers={"Nats-Msg-Id": "1", "X": "y"}),
    "rollup": lambda trace: trace.publish("%.a", "new", headers={"Nats-Rollup": "sub"}),
    "delete-at-origin": lambda trace: trace.ask("STREAM.MSG.DELETE.%S", {"seq": 2}),
    "purge-origin": lambda trace: trace.ask("STREAM.PURGE.%S"),
    "delete-copy": lambda trace: trace.ask("STREAM.MSG.DELETE.%C", {"seq": 2}),
    "purge-copy": lambda trace: trace.ask("STREAM.PURGE.%C"),
    "purge-part-of-copy": lambda trace: trace.ask("STREAM.PURGE.%C", {"filter": "%.a"}),
    "purge-copy-up-to": lambda trace: trace.ask("STREAM.PURGE.%C", {"seq": 4}),
    "delete-origin": lambda trace: trace.ask("STREAM.DELETE.%S"),
}
_EVENTS: Final = {
    "publish": "a publish to its origin",
    "rollup": "a rollup in its origin",
    "delete-at-origin": "a message is deleted from its origin",
    "purge-origin": "its origin is purged",
    "delete-copy": "one of its own messages is deleted",
    "purge-copy": "it is purged",
    "purge-part-of-copy": "one of its subjects is purged",
    "purge-copy-up-to": "it is purged up to sequence 4",
    "delete-origin": "its origin is deleted",
}
"""The phrase that describes each action in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield mirror and source cases that vary the origin's options and content, the limits and later changes."""
    for number, (kind, form) in enumerate(product(_KINDS, FORMS)):
        for index, shape in enumerate(("full", "gapped", "starting-at-10")):
            yield _mirror_or_source_case(kind, form, shape, STORAGES[(number + index) % 2])
    for kind, shape, storage in product(_KINDS, _SHAPES, STORAGES):
        if shape not in {"full", "gapped", "starting-at-10"}:
            yield _mirror_or_source_case(kind, "plain", shape, storage)
    for kind, name, storage in product(_KINDS, CONFIGS, STORAGES):
        yield _build_mirror_source_settings_case(kind, name, storage)
    for kind, name, storage in product(_KINDS, ACTIONS, STORAGES):
        yield _build_change_after_copying_case(kind, name, storage)


def _mirror_or_source_config(kind: str, form: Object) -> Object:
    """Return the configuration fields that make a stream mirror or source ``%S``.

    A stream with sources sets its duplicate window explicitly, because the default differs between releases.
    """
    origin = {"name": _ORIGIN, **form}
    return {"mirror": origin} if kind == "mirror" else {"sources": [origin], "duplicate_window": 120 * SECOND}


def _create_mirror_or_source(trace: TraceBuilder, kind: str, form: Object, storage: str, **config: object) -> None:
    trace.ask(
        f"STREAM.CREATE.{_COPY}", {"name": _COPY, "storage": storage, **_mirror_or_source_config(kind, form), **config}
    )


def _add_final_read_steps(trace: TraceBuilder) -> None:
    trace.request_info_when_idle(_COPY)
    trace.ask(f"STREAM.MSG.GET.{_COPY}", {"next_by_subj": ">"})
    trace.ask(f"STREAM.MSG.GET.{_COPY}", {"last_by_subj": ">"})


def _mirror_or_source_case(kind: str, form: str, shape: str, storage: str) -> Case:
    trace = TraceBuilder()
    SHAPES[shape](trace, storage)
    _create_mirror_or_source(trace, kind, FORMS[form], storage)
    trace.request_info_when_idle(_COPY)
    if "opt_start_time" in FORMS[form]:
        trace.wait(_BEGUN)
    trace.publish("%.a", "next")
    _add_final_read_steps(trace)
    title = (
        f"A {_KINDS[kind]} with the origin options {form!r} copies from {describe_stream_for_title(shape, storage)}."
    )
    rules = ("STR-MIR-004", "STR-MIR-014", "STR-MIR-001") if kind == "mirror" else ("STR-SRC-003", "STR-SRC-012")
    return trace.case(f"copies/{kind}/{form}/{shape}/{storage}", title, *rules)


def _build_mirror_source_settings_case(kind: str, name: str, storage: str) -> Case:
    trace = TraceBuilder()
    SHAPES["full"](trace, storage)
    _create_mirror_or_source(trace, kind, {}, storage, **CONFIGS[name])
    trace.request_info_when_idle(_COPY)
    trace.publish("%.a", "next", headers={"Nats-Msg-Id": "1"})
    _add_final_read_steps(trace)
    title = f"A {_KINDS[kind]} uses {storage} storage and the settings {label_value(CONFIGS[name])}."
    rules = ("STR-MIR-008",) if kind == "mirror" else ("STR-SRC-013",)
    return trace.case(f"copies/{kind}/with-{name}/{storage}", title, *rules)


def _build_change_after_copying_case(kind: str, name: str, storage: str) -> Case:
    trace = TraceBuilder()
    SHAPES["full"](trace, storage)
    trace.update(storage=storage, allow_rollup_hdrs=True)
    _create_mirror_or_source(trace, kind, {}, storage)
    trace.request_info_when_idle(_COPY)
    ACTIONS[name](trace)
    trace.request_info_when_idle(_COPY)
    trace.publish("%.b", "last")
    _add_final_read_steps(trace)
    title = f"A {_KINDS[kind]} with {storage} storage is checked after {_EVENTS[name]}."
    rules = ("STR-MIR-005", "STR-MIR-008") if kind == "mirror" else ("STR-SRC-004", "STR-SRC-005")
    return trace.case(f"copies/{kind}/after-{name}/{storage}", title, *rules)
