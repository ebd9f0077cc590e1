"""Test cases that create and update streams with the boundary values of each configuration field."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from refjs.conform.families.labels import label_value
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.core.types.units import MILLISECOND, SECOND

Values = Mapping[str, Sequence[Json]]

_HOUR: Final = 3600 * SECOND
_STORAGES: Final = ("memory", "file")


class Field(NamedTuple):
    """The valid and invalid values to test for one field, and the IDs of the rules that define the field."""

    rules: tuple[str, ...]
    accepted: Sequence[Json]
    refused: Sequence[Json] = ()


FIELDS: Final[Mapping[str, Field]] = {
    "description": Field(("STR-CFG-002",), ("", "d", "é<>&\u2028", "d" * 4096), ("d" * 4097, 1)),
    "subjects": Field(
        ("STR-CFG-003", "STR-CRT-006", "STR-UPD-006"),
        (["%.a"], ["%.*"], ["%.a", "%.b"], ["%.x.*", "%.a"], ["%.*.a", "%.>"][:1], [], None),
        (["%..a"], ["%.a", "%.a"], ["%.*", "%.a"], [""], ["%.a b"], ["%.>.a"], ["%.a."], [">"], "%.a"),
    ),
    "retention": Field(("STR-CFG-006",), ("limits", "interest", "workqueue"), ("Limits", "", 1)),
    "max_consumers": Field(("STR-CFG-007",), (-2, -1, 0, 1, 2), ("1", 1.5)),
    "max_msgs": Field(("STR-CFG-008",), (-2, -1, 0, 1, 2, 3), ("1", 1 << 63)),
    "max_bytes": Field(("STR-CFG-009",), (-2, -1, 0, 1, 29, 30, 43, 44, 100), (True,)),
    "max_msgs_per_subject": Field(("STR-CFG-010",), (-2, -1, 0, 1, 2), ({},)),
    "max_msg_size": Field(("STR-CFG-011",), (-2, -1, 0, 1, 4, 5), (1 << 31,)),
    "max_age": Field(("STR-CFG-012",), (0, _HOUR), (-1, 1, 100 * MILLISECOND - 1)),
    "discard": Field(("STR-CFG-013",), ("old", "new", "NEW"), ("newest", "")),
    "storage": Field(("STR-CFG-015",), (), ("disk", "Memory")),
    "num_replicas": Field(("STR-CRT-007", "STR-CFG-016"), (0, 1), (-1, 2, 3, 6)),
    "no_ack": Field(("STR-CFG-017",), (True, False)),
    "duplicate_window": Field(("STR-CFG-018",), (0, SECOND * 60, 2 * _HOUR), (-1, 1, 100 * MILLISECOND - 1)),
    "placement": Field(("STR-CFG-019",), ({}, {"tags": ["t"]}, {"cluster": "c"}), ({"preferred": "s"},)),
    "compression": Field(("STR-CFG-021",), ("none", "s2", "S2"), ("zip",)),
    "first_seq": Field(("STR-CFG-022",), (0, 1, 2, 10, 1 << 40), (-1,)),
    "subject_transform": Field(
        ("STR-CFG-023",),
        ({"src": "%.a", "dest": "%.b"}, {"src": "%.*", "dest": "%.y.{{wildcard(1)}}"}, {}),
        ({"src": "%..a", "dest": "%.b"}, {"src": "%.*", "dest": "%.$2"}, {"src": "%.>", "dest": "%.b"}),
    ),
    "republish": Field(
        ("STR-CFG-024",),
        ({"src": "%.a", "dest": "r%.a"}, {"src": ">", "dest": "r%.>", "headers_only": True}, {"dest": "r%.>"}),
        ({"src": "%.>", "dest": "%.r.>"}, {"src": "%.>", "dest": "r%"}, {"src": "%..", "dest": "r%.a"}),
    ),
    "allow_direct": Field(("STR-CFG-025",), (True, False)),
    "mirror_direct": Field(("STR-CRT-001",), (False,), (True,)),
    "sealed": Field(("STR-CFG-026", "STR-CRT-001"), (False,), (True,)),
    "deny_delete": Field(("STR-CFG-026",), (True, False)),
    "deny_purge": Field(("STR-CFG-026",), (True, False)),
    "allow_rollup_hdrs": Field(("STR-CFG-027",), (True, False)),
    "consumer_limits": Field(
        ("STR-CFG-028",), ({}, {"max_ack_pending": 5}, {"inactive_threshold": _HOUR}), ({"max_ack_pending": "5"},)
    ),
    "allow_msg_ttl": Field(("STR-CFG-029",), (True, False)),
    "subject_delete_marker_ttl": Field(("STR-CFG-030",), (0, SECOND, _HOUR), (-1, 1, SECOND - 1)),
    "allow_msg_counter": Field(("STR-CFG-031",), (True, False)),
    "allow_atomic": Field(("STR-CFG-032",), (True, False)),
    "allow_batched": Field(("STR-CFG-033",), (True, False)),
    "allow_msg_schedules": Field(("STR-CFG-034",), (True, False)),
    "persist_mode": Field(("STR-CFG-035",), ("default", "async"), ("sync",)),
    "metadata": Field(("STR-CFG-036", "STR-CFG-037"), ({}, {"k": "v", "a": ""}, {"_nats.ver": "x"}), ({"k": 1},)),
    "discard_new_per_subject": Field(("STR-CFG-014",), (False,), (True,)),
    "nothing_known": Field(("STR-API-006",), (), (1,)),
}


def cases() -> Iterator[Case]:
    """Yield the cases for every stream configuration field."""
    for name, field in FIELDS.items():
        for value in field.accepted:
            for storage in _STORAGES:
                yield _stream_create_case(name, value, storage, field.rules)
            yield _stream_update_case(name, value, field.rules)
        for value in field.refused:
            yield _rejected_value_case(name, value, field.rules)


def publish_read_and_remove(trace: TraceBuilder) -> None:
    """Publish, read and remove messages, and then request the stream info."""
    trace.publish("%.a", "x")
    trace.publish("%.a", "hello", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.b", "hello", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.b", headers={"Nats-Rollup": "sub"})
    trace.publish("%.x.a", "y")
    trace.request_stream_info()
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": 2})
    trace.ask("STREAM.PURGE.%S", {"filter": "%.b"})
    trace.ask("DIRECT.GET.%S", {"last_by_subj": "%.a"})
    trace.request_stream_info()


def _stream_create_case(field: str, value: Json, storage: str, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    trace.create(**{"storage": storage, "allow_direct": True, field: value})
    publish_read_and_remove(trace)
    name = f"streams/config/{field}={label_value(value)}/create/{storage}"
    return trace.case(
        name, f"A stream is created and used with the field setting {field}={label_value(value)}.", *rules
    )


def _stream_update_case(field: str, value: Json, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    storage = _STORAGES[len(label_value(value)) % 2]
    trace.create(storage=storage)
    trace.publish("%.a", "x", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.a", "hello")
    trace.publish("%.b", "x")
    trace.update(**{"storage": storage, field: value})
    trace.request_stream_info()
    trace.publish("%.a", "x", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.a", "hello")
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": 2})
    trace.update(storage=storage)
    trace.publish("%.b", "x")
    trace.request_stream_info()
    name = f"streams/config/{field}={label_value(value)}/update"
    return trace.case(
        name,
        f"An update applies the stream setting {field}={label_value(value)}, and a second update reverts it.",
        *rules,
    )


def _rejected_value_case(field: str, value: Json, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    trace.create(**{field: value})
    trace.ask("STREAM.INFO.%S")
    trace.create()
    trace.publish("%.a", "x")
    trace.update(**{field: value})
    trace.request_stream_info()
    return trace.case(
        f"streams/config/{field}={label_value(value)}/refused",
        f"The server rejects the value {label_value(value)} for the stream field {field}.",
        *rules,
    )
