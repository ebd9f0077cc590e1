"""Test cases for every pair of stream options, either set together at creation or combined by an update."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Final

from refjs.conform.families.labels import label_value
from refjs.conform.families.streams.config import FIELDS, publish_read_and_remove
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.core.types.units import SECOND

OPTIONS: Final[Sequence[tuple[str, Json]]] = (
    ("retention", "interest"),
    ("retention", "workqueue"),
    ("discard", "new"),
    ("discard_new_per_subject", True),
    ("max_msgs", 2),
    ("max_msgs_per_subject", 1),
    ("max_bytes", 100),
    ("max_age", 3600 * SECOND),
    ("duplicate_window", 7200 * SECOND),
    ("first_seq", 10),
    ("no_ack", True),
    ("allow_direct", True),
    ("mirror_direct", True),
    ("deny_delete", True),
    ("deny_purge", True),
    ("sealed", True),
    ("allow_rollup_hdrs", True),
    ("allow_msg_ttl", True),
    ("subject_delete_marker_ttl", 60 * SECOND),
    ("allow_msg_counter", True),
    ("allow_atomic", True),
    ("allow_batched", True),
    ("allow_msg_schedules", True),
    ("persist_mode", "async"),
    ("compression", "s2"),
    ("subject_transform", {"src": "%.a", "dest": "%.b"}),
    ("republish", {"src": "%.>", "dest": "r%.>"}),
    ("sources", [{"name": "%O"}]),
    ("mirror", {"name": "%O"}),
)
_COPYING: Final = ("sources", "mirror")
_LOSES_MESSAGE_IDS: Final = ({"retention": "interest"}, {"duplicate_window": 7200 * SECOND})
"""The stream configuration and update that are skipped because they trigger a nats-server bug.

If an update changes the duplicate window of an interest stream, nats-server discards the IDs of messages that no
consumer was interested in (docs/lists/nats-server-bugs.md).
"""


def cases() -> Iterator[Case]:
    """Yield cases that combine each pair of stream options, either at creation or through an update."""
    for number, ((first, one), (second, other)) in enumerate(combinations(OPTIONS, 2)):
        if first == second:
            continue
        storage = "file" if "persist_mode" in {first, second} else STORAGES[number % 2]
        rules = (_rule_id_for_field(first), _rule_id_for_field(second), "STR-CFG-041")
        name = f"{first}={label_value(one)}+{second}={label_value(other)}"
        yield _stream_create_case({"storage": storage, first: one, second: other}, name, rules)
        if first in _COPYING or second in _COPYING:
            continue
        if ({first: one}, {second: other}) != _LOSES_MESSAGE_IDS:
            yield _stream_update_case({"storage": storage, first: one}, {second: other}, f"{name}/update", rules)
        yield _stream_update_case({"storage": storage, second: other}, {first: one}, f"{name}/backwards", rules)


def _rule_id_for_field(field: str) -> str:
    return FIELDS[field].rules[0] if field in FIELDS else "STR-CFG-020"


def _stream_create_case(config: Object, name: str, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    if "mirror" in config:
        config = {"subjects": None, **config}
    trace.create(**{"allow_direct": True, **config})
    if "mirror" in config or "sources" in config:
        trace.ask("STREAM.DELETE.%S")
        trace.ask("STREAM.NAMES", {"subject": "%.>"})
    else:
        publish_read_and_remove(trace)
    return trace.case(
        f"streams/pairs/{name}", f"A client tries to create and use a stream with the settings {name}.", *rules
    )


def _stream_update_case(config: Object, more: Object, name: str, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    trace.create(**config)
    trace.publish("%.a", "x")
    trace.publish("%.b", "hello", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.a", "y")
    trace.update(**config, **more)
    trace.publish("%.a", "hello", headers={"Nats-Msg-Id": "1"})
    trace.request_stream_info()
    trace.update(**more, storage=config["storage"])
    trace.publish("%.a", "z")
    trace.request_stream_info()
    title = (
        f"An update adds the setting {label_value(more)} to a stream with the settings {label_value(config)}, "
        "and a second update keeps only the new setting."
    )
    return trace.case(f"streams/pairs/{name}", title, *rules, "STR-UPD-003", "STR-UPD-002")
