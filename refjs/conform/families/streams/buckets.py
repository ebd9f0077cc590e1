"""Test cases that use streams as key-value stores and object stores, as client libraries do."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.core.types.units import SECOND

_BUCKET: Final = "KV_%"
_KEYS: Final = "$KV.%."
_OBJECTS: Final = "OBJ_%"
_LAST: Final = "Nats-Expected-Last-Subject-Sequence"
_DELETE: Final = {"KV-Operation": "DEL"}
_PURGE: Final = {"KV-Operation": "PURGE", "Nats-Rollup": "sub"}
_HISTORIES: Final = (1, 3, 64)

Scene = Callable[[TraceBuilder], None]


def _create_kv_bucket(trace: TraceBuilder, storage: str, history: int, **more: object) -> None:
    config: Object = {
        "name": _BUCKET,
        "subjects": [f"{_KEYS}>"],
        "max_msgs_per_subject": history,
        "discard": "new",
        "allow_rollup_hdrs": True,
        "deny_delete": True,
        "allow_direct": True,
        "max_msgs": -1,
        "max_consumers": -1,
        "storage": storage,
        "num_replicas": 1,
        **more,
    }
    trace.ask(f"STREAM.CREATE.{_BUCKET}", config)


def _put_key(trace: TraceBuilder, key: str, value: str = "", headers: Mapping[str, str] | None = None) -> None:
    trace.publish(f"{_KEYS}{key}", value, headers=headers)


def _get_key(trace: TraceBuilder, key: str) -> None:
    trace.ask(f"DIRECT.GET.{_BUCKET}.{_KEYS}{key}")


def _put_and_get_keys(trace: TraceBuilder) -> None:
    for number in range(4):
        _put_key(trace, "k", str(number))
    _put_key(trace, "a/b=c_d.E-f", "")
    _get_key(trace, "k")
    _get_key(trace, "a/b=c_d.E-f")
    _get_key(trace, "none")
    trace.ask(f"STREAM.MSG.GET.{_BUCKET}", {"last_by_subj": f"{_KEYS}k"})
    trace.ask(f"DIRECT.GET.{_BUCKET}", {"seq": 1})


def _create_keys_if_absent(trace: TraceBuilder) -> None:
    _put_key(trace, "k", "1", {_LAST: "0"})
    _put_key(trace, "k", "2", {_LAST: "0"})
    _put_key(trace, "k", "", _DELETE)
    _put_key(trace, "k", "3", {_LAST: "0"})
    _get_key(trace, "k")
    _put_key(trace, "k", "4", {_LAST: "2"})
    _put_key(trace, "k", "5", {_LAST: "2"})
    _put_key(trace, "k", "6", {_LAST: "3"})
    _get_key(trace, "k")


def _delete_keys(trace: TraceBuilder) -> None:
    for key in ("k", "l", "k"):
        _put_key(trace, key, "x")
    _put_key(trace, "k", "", _DELETE)
    _get_key(trace, "k")
    _put_key(trace, "l", "", _PURGE)
    _put_key(trace, "l", "", {**_PURGE, _LAST: "9"})
    _put_key(trace, "none", "", _DELETE)
    _get_key(trace, "l")
    trace.ask(f"STREAM.PURGE.{_BUCKET}", {"filter": f"{_KEYS}k", "keep": 1})
    trace.ask(f"STREAM.PURGE.{_BUCKET}", {"filter": f"{_KEYS}l"})


def _try_forbidden_deletes(trace: TraceBuilder) -> None:
    _put_key(trace, "k", "1")
    trace.ask(f"STREAM.MSG.DELETE.{_BUCKET}", {"seq": 1})
    _put_key(trace, "k", "", {"Nats-Rollup": "all"})
    _get_key(trace, "k")


def _watch_keys(trace: TraceBuilder) -> None:
    for key in ("a", "b.x", "a", "b.y"):
        _put_key(trace, key, key)
    _put_key(trace, "b.x", "", _DELETE)
    lane = trace.subscribe("w%")
    config: Object = {
        "deliver_subject": "w%",
        "deliver_policy": "last_per_subject",
        "ack_policy": "none",
        "filter_subject": f"{_KEYS}>",
        "max_deliver": 1,
        "ack_wait": 22 * 3600 * SECOND,
        "inactive_threshold": 300 * SECOND,
        "num_replicas": 1,
        "mem_storage": True,
    }
    trace.ask(f"CONSUMER.CREATE.{_BUCKET}.W.{_KEYS}>", {"stream_name": _BUCKET, "config": {**config, "name": "W"}})
    _put_key(trace, "a", "new")
    _put_key(trace, "c", "", _PURGE)
    trace.unsubscribe(lane)
    trace.ask(f"CONSUMER.DELETE.{_BUCKET}.W")


SCENES: Final[Mapping[str, tuple[Scene, tuple[str, ...]]]] = {
    "put-and-get": (_put_and_get_keys, ("KV-GET-001", "KV-PUT-001", "KV-CFG-002", "KV-KEY-001", "KV-GET-002")),
    "create-and-update": (_create_keys_if_absent, ("KV-PUT-002", "KV-PUT-003")),
    "delete-and-purge": (_delete_keys, ("KV-DEL-001", "KV-PRG-001", "KV-DEL-003")),
    "keep": (_try_forbidden_deletes, ("KV-CFG-002", "STR-MDEL-003")),
    "watch": (_watch_keys, ("KV-WAT-001", "KV-WAT-002")),
}
_ACTIONS: Final = {
    "put-and-get": "put and get keys",
    "create-and-update": "create and update keys",
    "delete-and-purge": "delete and purge keys",
    "keep": "try to remove stored messages",
    "watch": "watch keys",
}
"""The phrase that describes each scenario in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield the cases for key-value stores and object stores."""
    for (name, (scene, rules)), history, storage in product(SCENES.items(), _HISTORIES, STORAGES):
        trace = TraceBuilder()
        _create_kv_bucket(trace, storage, history)
        scene(trace)
        trace.request_stream_info(_BUCKET)
        title = f"Clients {_ACTIONS[name]} in a key-value bucket with history {history} and {storage} storage."
        yield trace.case(f"buckets/kv/{name}/{history}/{storage}", title, *rules, "KV-STA-001")
    for storage in STORAGES:
        yield _full_bucket_case(storage)
        yield _object_store_case(storage)
        yield _sealed_store_case(storage)
    yield _build_list_buckets_case()


def _full_bucket_case(storage: str) -> Case:
    trace = TraceBuilder()
    _create_kv_bucket(trace, storage, 1, max_bytes=150)
    for key, value in (("a", "1"), ("b", "1"), ("c", "1"), ("d", "1"), ("a", "2"), ("a", "22"), ("b", "x" * 99)):
        _put_key(trace, key, value)
    _put_key(trace, "a", "", _PURGE)
    _put_key(trace, "b", "", _DELETE)
    trace.request_stream_info(_BUCKET)
    title = f"Clients write keys to a full key-value bucket with {storage} storage."
    return trace.case(f"buckets/kv/full/{storage}", title, "KV-CFG-004", "KV-DEL-003", "STR-LIM-006")


def _build_list_buckets_case() -> Case:
    trace = TraceBuilder()
    _create_kv_bucket(trace, "memory", 1)
    trace.ask("STREAM.CREATE.KV_%2", {"name": "KV_%2", "subjects": ["$KV.%2.>"], "storage": "memory"})
    trace.ask("STREAM.NAMES", {"subject": f"{_KEYS}>"})
    trace.ask("STREAM.NAMES", {"subject": "$KV.%2.k"})
    trace.ask("STREAM.LIST", {"subject": f"{_KEYS}k"})
    return trace.case("buckets/kv/listed", "Key-value buckets are listed by subject.", "KV-CFG-005", "STR-INF-012")


def _object_meta_json(chunks: int, *, deleted: bool = False) -> str:
    known = {"name": "o", "bucket": "%", "nuid": "N1", "size": 5 * chunks, "chunks": chunks, "digest": "SHA-256=x"}
    return json.dumps({**known, "deleted": True} if deleted else known)


def _create_object_store(trace: TraceBuilder, storage: str) -> None:
    config: Object = {
        "name": _OBJECTS,
        "subjects": ["$O.%.C.>", "$O.%.M.>"],
        "discard": "new",
        "allow_rollup_hdrs": True,
        "allow_direct": True,
        "storage": storage,
    }
    trace.ask(f"STREAM.CREATE.{_OBJECTS}", config)
    trace.ask(f"STREAM.MSG.GET.{_OBJECTS}", {"last_by_subj": "$O.%.M.bw=="})
    for chunk in ("12345", "67890"):
        trace.publish("$O.%.C.N1", chunk)
    trace.publish("$O.%.M.bw==", _object_meta_json(2), headers={"Nats-Rollup": "sub"})


def _object_store_case(storage: str) -> Case:
    trace = TraceBuilder()
    _create_object_store(trace, storage)
    trace.ask("STREAM.NAMES", {"subject": "$O.%.C.N1"})
    trace.ask(f"DIRECT.GET.{_OBJECTS}.$O.%.M.bw==")
    trace.ask(f"DIRECT.GET.{_OBJECTS}", {"seq": 1, "batch": 9, "next_by_subj": "$O.%.C.N1"})
    trace.publish("$O.%.M.bw==", _object_meta_json(0, deleted=True), headers={"Nats-Rollup": "sub"})
    trace.ask(f"STREAM.PURGE.{_OBJECTS}", {"filter": "$O.%.C.N1"})
    trace.request_stream_info(_OBJECTS)
    title = f"An object is written, read and deleted in an object store with {storage} storage."
    return trace.case(f"buckets/objects/whole/{storage}", title, "OBJ-PUT-001", "OBJ-GET-001", "OBJ-DEL-001")


def _sealed_store_case(storage: str) -> Case:
    trace = TraceBuilder()
    _create_object_store(trace, storage)
    sealed: Object = {"name": _OBJECTS, "subjects": ["$O.%.C.>", "$O.%.M.>"], "discard": "new", "storage": storage}
    trace.ask(f"STREAM.UPDATE.{_OBJECTS}", {**sealed, "sealed": True, "allow_direct": True})
    trace.publish("$O.%.C.N2", "x")
    trace.ask(f"STREAM.PURGE.{_OBJECTS}")
    trace.ask(f"STREAM.MSG.DELETE.{_OBJECTS}", {"seq": 1})
    trace.ask(f"STREAM.UPDATE.{_OBJECTS}", sealed)
    trace.request_stream_info(_OBJECTS)
    title = f"An object store with {storage} storage is sealed."
    return trace.case(f"buckets/objects/sealed/{storage}", title, "OBJ-SEAL-001", "STR-UPD-004", "STR-CFG-026")
