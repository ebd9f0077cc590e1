"""Test cases for each request that reads or removes messages, on memory and file streams with various contents."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from refjs.conform.families.labels import label_value
from refjs.conform.families.streams.shapes import SHAPES, STORAGES, describe_stream_for_title
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, TraceBuilder

_PATTERNS: Final = ("%.a", "%.b", "%.*", "%.x.*", "%.*.a", "%.>", ">", "%.none", "%.x")
_LONG_AGO, _FAR_AHEAD = "2020-01-01T00:00:00Z", "2090-01-01T00:00:00Z"


class Reading(NamedTuple):
    """A series of read-only requests to one endpoint."""

    rules: tuple[str, ...]
    endpoint: str
    bodies: Sequence[Json]


READINGS: Final[Mapping[str, Reading]] = {
    "info": Reading(
        ("STR-INF-002", "STR-INF-003", "STR-INF-004"),
        "STREAM.INFO.%S",
        (None, {"deleted_details": True}, *({"subjects_filter": each} for each in _PATTERNS)),
    ),
    "info-page": Reading(
        ("STR-INF-005", "STR-INF-004", "STR-API-014"),
        "STREAM.INFO.%S",
        tuple({"subjects_filter": ">", "offset": offset} for offset in (0, 1, 2, 4, 5, 9)),
    ),
    "get-seq": Reading(
        ("STR-MGET-001", "STR-MGET-003"),
        "STREAM.MSG.GET.%S",
        tuple({"seq": seq} for seq in (0, 1, 2, 4, 6, 7, 8, 10, 100)),
    ),
    "get-last": Reading(
        ("STR-MGET-004", "STR-MGET-003"),
        "STREAM.MSG.GET.%S",
        tuple({"last_by_subj": each} for each in (*_PATTERNS, "")),
    ),
    "get-next": Reading(
        ("STR-MGET-005", "STR-MGET-003"),
        "STREAM.MSG.GET.%S",
        (
            *({"next_by_subj": each} for each in ("%.a", "%.*", ">", "%.none")),
            *({"next_by_subj": "%.b", "seq": seq} for seq in (0, 1, 2, 3, 5, 6, 8, 12)),
        ),
    ),
    "get-time": Reading(
        ("STR-MGET-006",),
        "STREAM.MSG.GET.%S",
        (
            {"start_time": _LONG_AGO},
            {"start_time": _FAR_AHEAD},
            {"start_time": _LONG_AGO, "next_by_subj": "%.b"},
            {"start_time": _FAR_AHEAD, "next_by_subj": "%.b"},
        ),
    ),
    "get-wrong": Reading(
        ("STR-MGET-002",),
        "STREAM.MSG.GET.%S",
        (None, {}, {"seq": 1, "last_by_subj": "%.a"}, {"last_by_subj": "%.a", "next_by_subj": "%.a"}),
    ),
    "direct-seq": Reading(
        ("STR-DIR-002", "STR-DIR-003"),
        "DIRECT.GET.%S",
        tuple({"seq": seq} for seq in (0, 1, 2, 4, 6, 7, 8, 10, 100)),
    ),
    "direct-last": Reading(
        ("STR-DIR-002", "STR-DIR-003"), "DIRECT.GET.%S", tuple({"last_by_subj": each} for each in _PATTERNS)
    ),
    "direct-next": Reading(
        ("STR-DIR-002", "STR-DIR-003"),
        "DIRECT.GET.%S",
        (
            *({"next_by_subj": each} for each in ("%.a", "%.*", ">", "%.none")),
            *({"next_by_subj": "%.b", "seq": seq} for seq in (0, 1, 2, 3, 5, 6, 8, 12)),
        ),
    ),
    "direct-time": Reading(
        ("STR-DIR-002", "STR-SEQ-006"),
        "DIRECT.GET.%S",
        (
            {"start_time": _LONG_AGO},
            {"start_time": _FAR_AHEAD},
            {"start_time": _LONG_AGO, "next_by_subj": "%.b"},
            {"start_time": _LONG_AGO, "batch": 2},
            {"start_time": _FAR_AHEAD, "batch": 2},
        ),
    ),
    "direct-wrong": Reading(
        ("STR-DIR-003", "STR-DIR-004"),
        "DIRECT.GET.%S",
        (None, {}, {"seq": 1, "last_by_subj": "%.a"}, {"last_by_subj": "%.a", "next_by_subj": "%.a"}),
    ),
    "direct-conflicts": Reading(
        ("STR-DIR-004",),
        "DIRECT.GET.%S",
        (
            {"batch": 2},
            {"batch": 2, "last_by_subj": "%.a"},
            {"multi_last": ["%.a"], "last_by_subj": "%.a"},
            {"multi_last": ["%.a"], "next_by_subj": "%.a"},
            {"multi_last": ["%.>"], "up_to_seq": 3, "up_to_time": _FAR_AHEAD},
            {"seq": 1, "start_time": _LONG_AGO},
            {"multi_last": []},
        ),
    ),
    "direct-batch": Reading(
        ("STR-DIR-006", "STR-DIR-007", "STR-DIR-008"),
        "DIRECT.GET.%S",
        (
            *({"batch": count, "seq": 1} for count in (-1, 1, 2, 6, 10)),
            {"batch": -1, "seq": 99},
            {"batch": -1, "seq": 2, "next_by_subj": "%.b"},
            {"batch": -1, "next_by_subj": "%.none"},
            *({"batch": 10, "seq": seq} for seq in (2, 4, 6, 7, 11)),
        ),
    ),
    "direct-batch-next": Reading(
        ("STR-DIR-006", "STR-DIR-007", "STR-DIR-008"),
        "DIRECT.GET.%S",
        (
            *({"batch": 10, "next_by_subj": each} for each in ("%.a", "%.*", "%.*.*", ">", "%.none")),
            *({"batch": 1, "next_by_subj": "%.b", "seq": seq} for seq in (1, 2, 3, 6)),
        ),
    ),
    "direct-batch-bytes": Reading(
        ("STR-DIR-009", "STR-DIR-006"),
        "DIRECT.GET.%S",
        tuple({"batch": 10, "seq": 1, "max_bytes": size} for size in (1, 12, 13, 14, 30, 31, 1000)),
    ),
    "direct-multi": Reading(
        ("STR-DIR-010", "STR-DIR-011"),
        "DIRECT.GET.%S",
        (
            *({"multi_last": list(each)} for each in (("%.a",), ("%.a", "%.b"), ("%.*",), ("%.>", "%.a"), ("%.no",))),
            {"multi_last": ["%.>"], "batch": 1},
            {"multi_last": ["%.>"], "batch": 2},
            {"multi_last": ["%.>"], "seq": 5},
            {"multi_last": ["%.>"], "max_bytes": 14},
        ),
    ),
    "direct-multi-up-to": Reading(
        ("STR-DIR-010", "STR-DIR-012"),
        "DIRECT.GET.%S",
        (
            *({"multi_last": ["%.>"], "up_to_seq": seq} for seq in (1, 2, 3, 4, 5, 6)),
            {"multi_last": ["%.>"], "up_to_time": _LONG_AGO},
            {"multi_last": ["%.>"], "up_to_time": _FAR_AHEAD},
        ),
    ),
    "direct-bare": Reading(
        ("STR-DIR-005",),
        "DIRECT.GET.%S",
        (
            {"seq": 2, "no_hdr": True},
            {"last_by_subj": "%.a", "no_hdr": True},
            {"batch": 3, "seq": 1, "no_hdr": True},
            {"multi_last": ["%.>"], "no_hdr": True},
        ),
    ),
}
PURGES: Final[Sequence[Json]] = (
    None,
    {},
    *({"seq": seq} for seq in (0, 1, 2, 3, 6, 7, 8, 12)),
    *({"keep": keep} for keep in (0, 1, 2, 5, 6, 7)),
    *({"filter": each} for each in ("%.a", "%.*", "%.x.*", "%.>", ">", "%.none", "")),
    *({"filter": "%.b", "seq": seq} for seq in (1, 2, 3, 5, 6, 9)),
    *({"filter": "%.b", "keep": keep} for keep in (1, 2, 3)),
    {"filter": "%.>", "seq": 9},
    {"filter": ">", "seq": 9},
    {"filter": "%.*", "keep": 1},
    {"filter": "%.>", "keep": 2},
    {"seq": 2, "keep": 1},
)
_SKIPPED: Final = frozenset({("direct-multi-up-to", "one", "file")})
"""A file stream in nats-server finds no messages if ``up_to_seq`` is beyond its last sequence (STR-DIR-010)."""
_SUBJECT_SEQUENCE: Final = "Nats-Expected-Last-Subject-Sequence"
_LAST_SEQUENCE: Final = "Nats-Expected-Last-Sequence"
_DELETED: Final = (0, 1, 2, 3, 6, 7, 99)


def cases() -> Iterator[Case]:
    """Yield the test cases that apply every read and removal request to every initial stream content."""
    for shape in SHAPES:
        for storage in STORAGES:
            for name, reading in READINGS.items():
                if (name, shape, storage) not in _SKIPPED:
                    yield _build_read_requests_case(shape, storage, name, reading)
            yield _expected_sequence_case(shape, storage, _SUBJECT_SEQUENCE)
            yield _expected_sequence_case(shape, storage, _LAST_SEQUENCE)
            yield _unchanged_config_case(shape, storage)
            for seq in _DELETED:
                yield _message_delete_case(shape, storage, seq)
    for number, body in enumerate(PURGES):
        for index, shape in enumerate(SHAPES):
            yield _build_stream_purge_case(shape, STORAGES[(number + index) % 2], body)


def _expected_sequence_case(shape: str, storage: str, header: str) -> Case:
    """Build a case that publishes with a series of right and wrong values for an expected-sequence header."""
    trace = TraceBuilder()
    SHAPES[shape](trace, storage)
    for guess in ("1", "4", "5", "6", "0", "13", "99", "7", "8"):
        trace.publish("%.b", guess, headers={header: guess})
    trace.request_stream_info()
    path = f"streams/requests/{header}/{shape}/{storage}"
    title = (
        f"Messages with right and wrong values of the header {header} are published to "
        f"{describe_stream_for_title(shape, storage)}."
    )
    return trace.case(path, title, "STR-EXP-003" if header == _SUBJECT_SEQUENCE else "STR-EXP-002")


def _unchanged_config_case(shape: str, storage: str) -> Case:
    """Build a case that creates an existing stream again and updates it with the same configuration."""
    trace = TraceBuilder()
    SHAPES[shape](trace, storage)
    trace.request_stream_info()
    trace.create(storage=storage, allow_direct=True)
    trace.update(storage=storage, allow_direct=True)
    trace.request_stream_info()
    trace.publish("%.b", "next")
    trace.update(storage=storage, allow_direct=True)
    trace.request_stream_info()
    title = (
        f"Create and update requests repeat the current configuration of {describe_stream_for_title(shape, storage)}."
    )
    return trace.case(f"streams/requests/again/{shape}/{storage}", title, "STR-CRT-003", "STR-UPD-010", "STR-INF-002")


def _build_read_requests_case(shape: str, storage: str, name: str, reading: Reading) -> Case:
    trace = TraceBuilder()
    SHAPES[shape](trace, storage)
    for body in reading.bodies:
        trace.ask(reading.endpoint, body)
    path = f"streams/requests/{name}/{shape}/{storage}"
    return trace.case(
        path,
        f"Requests to the endpoint {reading.endpoint.removesuffix('.%S')} (request set {name!r}) "
        f"read from {describe_stream_for_title(shape, storage)}.",
        *reading.rules,
    )


def _message_delete_case(shape: str, storage: str, seq: int) -> Case:
    trace = TraceBuilder()
    SHAPES[shape](trace, storage)
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq})
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq, "no_erase": True})
    trace.request_stream_info()
    trace.publish("%.a", "next")
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.b"})
    trace.request_stream_info()
    path = f"streams/requests/delete-{seq}/{shape}/{storage}"
    title = f"A client sends two delete requests for sequence {seq} to {describe_stream_for_title(shape, storage)}."
    return trace.case(path, title, "STR-MDEL-004", "STR-MDEL-002", "STR-INF-002")


def _build_stream_purge_case(shape: str, storage: str, body: Json) -> Case:
    trace = TraceBuilder()
    SHAPES[shape](trace, storage)
    trace.ask("STREAM.PURGE.%S", body)
    trace.request_stream_info()
    trace.publish("%.a", "next")
    trace.ask("STREAM.MSG.GET.%S", {"next_by_subj": "%.b"})
    trace.request_stream_info()
    path = f"streams/requests/purge={label_value(body)}/{shape}/{storage}"
    title = (
        f"A purge request with {'no body' if body is None else 'the body ' + label_value(body)} is sent "
        f"to {describe_stream_for_title(shape, storage)}."
    )
    return trace.case(path, title, *_rule_ids_for_purge(body), "STR-INF-002")


def _rule_ids_for_purge(body: Json) -> tuple[str, ...]:
    if not isinstance(body, dict) or not body:
        return ("STR-PRG-003", "STR-PRG-002")
    named = {"filter": "STR-PRG-007", "keep": "STR-PRG-006", "seq": "STR-PRG-004"}
    rules = [rule for name, rule in named.items() if name in body]
    return ("STR-PRG-001", *rules) if {"seq", "keep"} <= body.keys() else (*rules, "STR-PRG-002")
