"""Test cases for stream limits, covering values around each limit, pairs of limits and updates of limits."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations, product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer
from refjs.conform.families.labels import label_value
from refjs.conform.families.streams.shapes import MESSAGES, STORAGES
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_DISCARDS: Final = ("old", "new")
_SUBJECT: Final = 12
"""The length in bytes of a subject such as ``%.a``, in which ``%`` expands to a ten-byte prefix."""
_OVERHEAD: Final = {"memory": 16, "file": 30}
"""The storage overhead of each message in bytes, in addition to its subject and payload (STR-INF-007)."""
_BLOCK: Final = len("NATS/1.0\r\nX: y\r\n\r\n")
_ROOMS: Final = (-1, 0, 1)
_SIZES: Final = {-1: "one byte below", 0: "equal to", 1: "one byte above"}
_LIMITS: Final[Mapping[str, Sequence[Json]]] = {
    "max_msgs": (1, 3),
    "max_msgs_per_subject": (1, 2),
    "max_bytes": (60, 130),
    "max_msg_size": (2, 4),
    "discard": _DISCARDS,
    "storage": STORAGES,
    "retention": ("limits", "workqueue", "interest"),
    "allow_rollup_hdrs": (True,),
    "discard_new_per_subject": (True,),
}
_LOWERED: Final[Sequence[Mapping[str, int]]] = (
    *({"max_msgs": limit} for limit in (1, 2, 5, 6, 7)),
    *({"max_msgs_per_subject": limit} for limit in (1, 2)),
    *({"max_bytes": limit} for limit in (1, 40, 100, 150, 400)),
    *({"max_msg_size": limit} for limit in (1, 2)),
    {"max_msgs": 3, "max_msgs_per_subject": 1},
    {"max_bytes": 100, "max_msgs": 2},
)
"""The limits that an update applies to a stream that holds six messages."""


def cases() -> Iterator[Case]:
    """Yield the cases for each limit, for each pair of limits, and for limits set by an update."""
    for storage, discard in product(STORAGES, _DISCARDS):
        for limit in (1, 2, 3):
            yield _message_limit_case("max_msgs", limit, storage, discard)
            yield _message_limit_case("max_msgs_per_subject", limit, storage, discard)
        for room in _ROOMS:
            yield _max_bytes_case(room, storage, discard, block=False)
            yield _max_bytes_case(room, storage, discard, block=True)
            yield _build_replace_when_full_case(room, storage, discard)
    for storage, room in product(STORAGES, _ROOMS):
        yield _max_msg_size_case(room, storage)
    for first, second in combinations(_LIMITS, 2):
        for one, other in product(_LIMITS[first], _LIMITS[second]):
            yield _limit_pair_case({first: one, second: other})
    yield from _limit_update_cases()


def _read_info_oldest_and_newest(trace: TraceBuilder) -> None:
    """Request the stream info, the oldest message, and the newest message on ``%.a``."""
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"next_by_subj": ">"})
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})


def _message_limit_case(field: str, limit: int, storage: str, discard: str) -> Case:
    """Build a case that publishes beyond a message limit, deletes a message, and reuses the freed space."""
    trace = TraceBuilder()
    trace.create(**{field: limit}, storage=storage, discard=discard)
    for number in range(limit + 1):
        trace.publish("%.a", str(number), headers={"Nats-Msg-Id": str(number)})
    trace.publish("%.b", "b")
    _read_info_oldest_and_newest(trace)
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": limit})
    trace.publish("%.a", "room", headers={"Nats-Msg-Id": str(limit)})
    trace.publish("%.a", "none")
    _read_info_oldest_and_newest(trace)
    name = f"streams/limits/{field}={limit}/{discard}/{storage}"
    title = f"A publish exceeds the limit {field}={limit} of a {storage} stream with discard policy {discard}."
    return trace.case(name, title, *_rule_ids_for_limit(field, discard), "STR-LIM-009")


def _rule_ids_for_limit(field: str, discard: str) -> tuple[str, ...]:
    if field == "max_msgs":
        return ("STR-LIM-001",) if discard == "old" else ("STR-LIM-004",)
    return ("STR-LIM-003",) if discard == "old" else ("STR-LIM-006", "STR-LIM-003")


def _max_bytes_case(room: int, storage: str, discard: str, *, block: bool) -> Case:
    """Build a case in which ``max_bytes`` is the size of two messages plus ``room`` bytes."""
    trace = TraceBuilder()
    headers = {"X": "y"} if block else {}
    extra = _BLOCK + (4 if storage == "file" else 0) if block else 0
    size = _OVERHEAD[storage] + _SUBJECT + 5 + extra
    trace.create(max_bytes=2 * size + room, storage=storage, discard=discard)
    for _ in range(3):
        trace.publish("%.a", "hello", headers=headers)
        trace.request_stream_info()
    trace.publish("%.a", "", headers=headers)
    _read_info_oldest_and_newest(trace)
    trace.publish("%.b", "x" * (2 * size + room))
    _read_info_oldest_and_newest(trace)
    name = f"streams/limits/max_bytes{room:+d}/{discard}/{storage}{'/headers' if block else ''}"
    title = (
        f"A {storage} stream with discard policy {discard} has a max_bytes limit {_SIZES[room]} the "
        "size of two messages."
    )
    rules = ("STR-LIM-002", "STR-SEQ-003") if discard == "old" else ("STR-LIM-005",)
    return trace.case(name, title, *rules, "STR-INF-007")


def _build_replace_when_full_case(room: int, storage: str, discard: str) -> Case:
    """Build a case that replaces a subject's only message in a full stream with a message of a different size."""
    trace = TraceBuilder()
    size = _OVERHEAD[storage] + _SUBJECT + 5
    trace.create(max_bytes=2 * size, max_msgs_per_subject=1, storage=storage, discard=discard)
    trace.publish("%.a", "hello")
    trace.publish("%.b", "hello")
    trace.publish("%.a", "x" * (5 + room))
    trace.publish("%.b", "x" * (5 - room))
    trace.publish("%.c", "")
    _read_info_oldest_and_newest(trace)
    name = f"streams/limits/replace{room:+d}/{discard}/{storage}"
    title = (
        f"In a full {storage} stream, a message replaces another message, and the new size is "
        f"{_SIZES[room]} the old size."
    )
    return trace.case(name, title, "STR-LIM-006", "STR-LIM-003", "KV-CFG-004")


def _max_msg_size_case(room: int, storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(max_msg_size=_BLOCK + 5 + room, storage=storage)
    trace.publish("%.a", "hello", headers={"X": "y"})
    trace.publish("%.a", "x" * (_BLOCK + 5))
    trace.publish("%.a", "x" * (_BLOCK + 5 + room))
    _read_info_oldest_and_newest(trace)
    title = f"A {storage} stream receives a message whose size, including headers, is {_SIZES[-room]} max_msg_size."
    return trace.case(f"streams/limits/max_msg_size{room:+d}/{storage}", title, "STR-CFG-011", "STR-PUB-007")


def _limit_pair_case(config: Object) -> Case:
    """Build a case that publishes to several subjects, deletes and rolls up, and checks which messages remain."""
    trace = TraceBuilder()
    name = "+".join(f"{field}={label_value(value)}" for field, value in config.items())
    if config.get("discard_new_per_subject"):
        config = {"discard": "new", "max_msgs_per_subject": 1, **config}
    trace.create(**config)
    if config.get("retention") == "interest":
        create_consumer(trace)
    for subject, text in MESSAGES:
        trace.publish(subject, text)
    _read_info_oldest_and_newest(trace)
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": 5})
    trace.publish("%.b", "yyy")
    trace.publish("%.a", "z", headers={"Nats-Rollup": "sub"})
    _read_info_oldest_and_newest(trace)
    return trace.case(
        f"streams/limits/pairs/{name}",
        f"Messages are published to a stream that combines the settings {name}.",
        "STR-LIM-008",
        *_rule_ids_for_limit_pair(config),
    )


def _rule_ids_for_limit_pair(config: Object) -> tuple[str, ...]:
    rules = {
        "max_msgs": "STR-LIM-001",
        "max_bytes": "STR-LIM-002",
        "max_msgs_per_subject": "STR-LIM-003",
        "max_msg_size": "STR-CFG-011",
        "discard_new_per_subject": "STR-LIM-007",
        "retention": "STR-RET-008",
    }
    return tuple(rule for field, rule in rules.items() if field in config)


def _limit_update_cases() -> Iterator[Case]:
    """Yield cases in which an update adds a limit to a populated stream and a second update removes the limit."""
    for limit, storage, discard in product(_LOWERED, STORAGES, _DISCARDS):
        trace = TraceBuilder()
        trace.create(storage=storage, discard=discard)
        for subject, text in MESSAGES:
            trace.publish(subject, text)
        trace.update(storage=storage, discard=discard, **limit)
        _read_info_oldest_and_newest(trace)
        trace.publish("%.a", "new")
        trace.update(storage=storage, discard=discard)
        trace.publish("%.a", "newer")
        _read_info_oldest_and_newest(trace)
        name = "+".join(f"{field}={value}" for field, value in limit.items())
        title = f"An update applies the limit {name} to a populated {storage} stream with discard policy {discard}."
        yield trace.case(f"streams/limits/update/{name}/{discard}/{storage}", title, "STR-UPD-007", "STR-LIM-008")
