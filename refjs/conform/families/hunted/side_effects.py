"""Test cases that send one request, usually an invalid one, and then compare all visible state and the next publish.

A server that applies part of a request before it refuses the rest gives the right response. The damage shows only
later, or only after a restart.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final, NamedTuple

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, publish, pull
from refjs.conform.families.hunted.steps import add_idle_restart_steps
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder

Send = Callable[[TraceBuilder, Object], object]
"""A function that adds a request to a trace. The object is the stream's current configuration."""

_ID: Final = {"Nats-Msg-Id": "next"}
_CONSUMER: Final[Object] = {"ack_wait": FAR, "filter_subjects": ["%.a", "%.b"]}


class _Request(NamedTuple):
    """A request, the stream settings that it needs, and the rule about its outcome."""

    name: str
    rule: str
    config: Object
    send: Send


_REFUSED_PUBLISHES: Final[Mapping[str, tuple[str, Object, Mapping[str, str]]]] = {
    "wrong stream": ("STR-EXP-001", {}, {"Nats-Expected-Stream": "OTHER"}),
    "wrong sequence": ("STR-EXP-002", {}, {"Nats-Expected-Last-Sequence": "99"}),
    "wrong subject sequence": ("STR-EXP-003", {}, {"Nats-Expected-Last-Subject-Sequence": "99"}),
    "wrong last ID": ("STR-EXP-006", {}, {"Nats-Expected-Last-Msg-Id": "other"}),
    "excessive size": ("STR-CFG-011", {"max_msg_size": 200}, {"Padding": "x" * 200}),
    "full stream": ("STR-LIM-004", {"max_msgs": 4, "discard": "new"}, {}),
    "byte limit": ("STR-LIM-005", {"max_bytes": 400, "discard": "new"}, {"Padding": "x" * 300}),
    "full subject": ("STR-LIM-007", {"max_msgs_per_subject": 2, "discard": "new", "discard_new_per_subject": True}, {}),
    "invalid TTL": ("STR-TTL-001", {"allow_msg_ttl": True}, {"Nats-TTL": "soon"}),
    "forbidden TTL": ("STR-TTL-003", {}, {"Nats-TTL": "1h"}),
    "invalid rollup": ("STR-ROL-002", {"allow_rollup_hdrs": True}, {"Nats-Rollup": "some"}),
    "forbidden increment": ("STR-CTR-001", {}, {"Nats-Incr": "1"}),
    "forbidden batch": ("STR-BAT-001", {}, {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1"}),
    "batch with a gap": ("STR-BAT-001", {"allow_atomic": True}, {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "2"}),
    "invalid schedule": ("STR-SCH-001", {"allow_msg_schedules": True}, {"Nats-Schedule": "@at noon"}),
}
"""The rule, the stream settings and the headers for each reason to refuse a publish."""
_STREAM_CHANGES: Final[Mapping[str, Object]] = {
    "max_msgs": {"max_msgs": 1},
    "max_msgs_per_subject": {"max_msgs_per_subject": 1},
    "subjects": {"subjects": ["%.b"]},
    "sealed": {"sealed": True},
    "subject_transform": {"subject_transform": {"src": "%.a", "dest": "%.z"}},
    "republish": {"republish": {"src": "%.>", "dest": "copy%.>"}},
}
"""Valid changes, which must not take effect if the same update also has an invalid change."""
_STREAM_FAULTS: Final[Mapping[str, Object]] = {
    "retention": {"retention": "workqueue"},
    "name": {"name": "%T"},
    "duplicate_window": {"duplicate_window": -1},
    "consumer_limits": {"consumer_limits": {"max_ack_pending": 1}},
    "mirror": {"mirror": {"name": "%T"}},
}
_CONSUMER_CHANGES: Final[Mapping[str, Object]] = {
    "filter_subjects": {"filter_subjects": ["%.c", "%.d"]},
    "max_ack_pending": {"max_ack_pending": 1},
    "headers_only": {"headers_only": True},
    "metadata": {"metadata": {"changed": "yes"}},
}
_CONSUMER_FAULTS: Final[Mapping[str, Object]] = {
    "ack_policy": {"ack_policy": "all"},
    "deliver_policy": {"deliver_policy": "new"},
    "max_waiting": {"max_waiting": 3},
    "deliver_subject": {"deliver_subject": "push%"},
    "backoff": {"backoff": [FAR] * 3, "max_deliver": 2},
}
_OTHERS: Final[Mapping[str, tuple[str, Object, str, Object | None]]] = {
    "a denied purge": ("STR-PRG-001", {"deny_purge": True}, "STREAM.PURGE.%S", None),
    "a purge with seq and keep": ("STR-PRG-001", {}, "STREAM.PURGE.%S", {"seq": 3, "keep": 1}),
    "a purge of an unused subject": ("STR-PRG-007", {}, "STREAM.PURGE.%S", {"filter": "%.none"}),
    "a purge that keeps everything": ("STR-PRG-006", {}, "STREAM.PURGE.%S", {"keep": 9}),
    "a denied delete": ("STR-MDEL-003", {"deny_delete": True}, "STREAM.MSG.DELETE.%S", {"seq": 2}),
    "a delete beyond the end": ("STR-MDEL-004", {}, "STREAM.MSG.DELETE.%S", {"seq": 5}),
    "a stream delete with a body": ("STR-DEL-001", {}, "STREAM.DELETE.%S", {"name": "%S"}),
    "a consumer delete with a body": ("CON-API-013", {}, "CONSUMER.DELETE.%S.C", {"name": "C"}),
    "a conflicting create": ("STR-CRT-004", {}, "STREAM.CREATE.%S", {"name": "%S", "subjects": ["%.a"], "max_msgs": 1}),
    "an overlapping create": ("STR-CRT-001", {}, "STREAM.CREATE.%T", {"name": "%T", "subjects": ["t%", "%.a"]}),
    "an invalid pull": ("CON-PUL-002", {}, "CONSUMER.MSG.NEXT.%S.C", {"batch": 1, "idle_heartbeat": FAR}),
    "an invalid pause": ("CON-PAU-001", {}, "CONSUMER.PAUSE.%S.C", {"pause_until": "soon"}),
    "a consumer beyond the limit": (
        "CON-CFG-036",
        {"max_consumers": 1},
        "CONSUMER.CREATE.%S.D",
        {"stream_name": "%S", "config": {"durable_name": "D", "ack_policy": "explicit"}},
    ),
}


def cases() -> Iterator[Case]:
    """Yield each request for both storage types and two retention policies, and once followed by a kill."""
    for request in _generate_requests():
        for storage, retention in product(STORAGES, ("limits", "interest")):
            yield _build_side_effect_case(request, storage, retention, kill=False)
        yield _build_side_effect_case(request, "file", "limits", kill=True)


def _generate_requests() -> Iterator[_Request]:
    for name, (rule, config, headers) in _REFUSED_PUBLISHES.items():
        yield _Request(f"a publish that is refused ({name})", rule, config, _make_publish_action(headers))
        if "Nats-Rollup" not in headers and name != "full subject":  # A rollup makes room on a full subject.
            rollup = _make_publish_action({**headers, "Nats-Rollup": "all"})
            yield _Request(f"a rollup ({name})", rule, {**config, "allow_rollup_hdrs": True}, rollup)
    for (change, valid), (fault, invalid) in product(_STREAM_CHANGES.items(), _STREAM_FAULTS.items()):
        name = f"a stream update with a valid {change} and an invalid {fault}"
        yield _Request(name, "STR-UPD-001", {}, _make_stream_update_action(valid | invalid))
    for (change, valid), (fault, invalid) in product(_CONSUMER_CHANGES.items(), _CONSUMER_FAULTS.items()):
        name = f"a consumer update with a valid {change} and an invalid {fault}"
        yield _Request(name, "CON-CFG-033", {}, _make_consumer_update_action(valid | invalid))
    for name, (rule, config, endpoint, body) in _OTHERS.items():
        yield _Request(name, rule, config, _make_request_action(endpoint, body))


def _make_publish_action(headers: Mapping[str, str]) -> Send:
    return lambda trace, _: trace.publish("%.a", "x", headers={**_ID, **headers})


def _make_stream_update_action(changes: Object) -> Send:
    return lambda trace, config: trace.update(**config | changes)


def _make_consumer_update_action(changes: Object) -> Send:
    return lambda trace, _: create_consumer(trace, _CONSUMER | changes)


def _make_request_action(endpoint: str, body: Object | None) -> Send:
    return lambda trace, _: trace.ask(endpoint, body)


def _build_side_effect_case(request: _Request, storage: str, retention: str, *, kill: bool) -> Case:
    trace = TraceBuilder()
    config: Object = {"storage": storage, "retention": retention, **request.config}
    trace.create(**config)
    create_consumer(trace, _CONSUMER)
    publish(trace, "aba")
    trace.publish("%.b", "b", headers={"Nats-Msg-Id": "last"})
    pull(trace, 2)
    request.send(trace, config)
    if kill:
        add_idle_restart_steps(trace, kill=True)
    trace.subscribe("copy%.>")
    trace.request_stream_info()
    trace.ask("CONSUMER.NAMES.%S")
    info(trace)
    trace.ask("STREAM.NAMES", {"subject": "t%"})
    trace.publish("%.a", "next", headers={**_ID, "Nats-Expected-Last-Msg-Id": "last"})
    trace.publish("%.c", "other", headers=_ID)
    pull(trace, 2)
    trace.request_stream_info()
    info(trace)
    later = ", even after a kill" if kill else ""
    name = f"side-effects/{request.name}/{storage}/{retention}"
    if kill:
        name += "/kill"
    return trace.case(name, f"Nothing else changes after {request.name}{later}.", request.rule)
