"""Test cases for the boundary values of each publish header, alone, in pairs, and in atomic and fast batches."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from typing import Final, NamedTuple

from refjs.conform.families.labels import label_value
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.core.types.units import SECOND


class Header(NamedTuple):
    """The values to test for one header. The first value is valid, and is also used to test pairs of headers."""

    rules: tuple[str, ...]
    values: Sequence[str]


HEADERS: Final[Mapping[str, Header]] = {
    "Nats-Msg-Id": Header(("STR-DUP-001", "STR-DUP-003"), ("new", "1", "1 ", " 1", "")),
    "Nats-Expected-Stream": Header(("STR-EXP-001",), ("%S", "%T", "%s", "%S ", "")),
    "Nats-Expected-Last-Sequence": Header(
        ("STR-EXP-002",), ("4", "0", "3", "5", "04", "+4", "-1", " 4", "4 ", "x", "", "18446744073709551616")
    ),
    "Nats-Expected-Last-Subject-Sequence": Header(("STR-EXP-003",), ("3", "0", "2", "4", "x", "")),
    "Nats-Expected-Last-Subject-Sequence-Subject": Header(("STR-EXP-004",), ("%.b", "%.*", "%.none", "")),
    "Nats-Expected-Last-Msg-Id": Header(("STR-EXP-006",), ("2", "1", "none", "2 ", "")),
    "Nats-Rollup": Header(("STR-ROL-001", "STR-ROL-002"), ("sub", "all", "SUB", " all", "all ", "none", "")),
    "Nats-TTL": Header(
        ("STR-TTL-001", "STR-TTL-002", "STR-TTL-003"),
        ("1h", "never", "NEVER", "3600", "1.5h", "90m10s", " 1h", "1h ", "0", "0s", "-1", "999ms", "1d", "x", ""),
    ),
    "Nats-Incr": Header(("STR-CTR-002",), ("1", "x", "")),
    "Nats-Stream-Source": Header(("STR-SRC-011",), ("O 1 > > a", "")),
    "Nats-Marker-Reason": Header(("STR-SDM-005",), ("MaxAge", "Purge", "Remove")),
    "KV-Operation": Header(("KV-DEL-001",), ("DEL", "PURGE")),
    "Nats-Required-Api-Level": Header(("STR-API-011",), ("1", "99")),
    "Nats-Schedule": Header(
        ("STR-SCH-001", "STR-SCH-002", "STR-SCH-003"), ("@at 2100-01-01T00:00:00Z", "@every 1h", "x", "")
    ),
    "Nats-Schedule-Time-Zone": Header(("STR-SCH-002", "STR-SCH-003"), ("UTC", "Nowhere")),
    "Nats-Scheduler": Header(("STR-SCH-008",), ("%.b",)),
    "Nats-Request-Info": Header(("STR-PUB-005",), ("{}",)),
    "nats-msg-id": Header(("STR-PUB-005",), ("1",)),
    "NATS-ROLLUP": Header(("STR-PUB-005",), ("all",)),
    "Nats-Msg-Id ": Header(("STR-PUB-005",), ("1",)),
    "X": Header(("STR-PUB-005",), ("y", "", "é", "a:b")),
}
PLAIN: Final[Mapping[str, Json]] = {}
ALLOWING: Final[Mapping[str, Json]] = {"allow_rollup_hdrs": True, "allow_msg_ttl": True}
SCHEDULING: Final[Mapping[str, Json]] = {"allow_msg_schedules": True, "allow_msg_ttl": True}
COUNTING: Final[Mapping[str, Json]] = {"allow_msg_counter": True}
FULL: Final[Mapping[str, Json]] = {**ALLOWING, "max_msgs": 4, "discard": "new"}
MARKING: Final[Mapping[str, Json]] = {**ALLOWING, "subject_delete_marker_ttl": 7200 * SECOND}
UNWANTED: Final[Mapping[str, Json]] = {**ALLOWING, "retention": "interest"}
STREAMS: Final[Mapping[str, Mapping[str, Json]]] = {
    "plain": PLAIN,
    "allowing": ALLOWING,
    "scheduling": SCHEDULING,
    "counting": COUNTING,
    "full": FULL,
    "marking": MARKING,
    "marking-last": {**MARKING, "max_msgs_per_subject": 1},
    "unwanted": UNWANTED,
}
"""The stream configurations on which each header value is tested. A counter stream holds only counter messages."""

_ABOUT_SUBJECTS: Final = ("Nats-Rollup", "Nats-Expected-Last-Subject-Sequence", "Nats-Msg-Id")
_LAST_ID: Final = "Nats-Expected-Last-Msg-Id"
"""The header that is not tested in fast batches, because of a nats-server bug.

If ``Nats-Expected-Last-Msg-Id`` causes a message of a fast batch to be rejected, nats-server does not record the
rejection (docs/lists/nats-server-bugs.md).
"""
_BATCHING: Final[Mapping[str, Json]] = {**ALLOWING, "allow_atomic": True}
_FAST: Final[Mapping[str, Json]] = {**ALLOWING, "allow_batched": True}
_FEATURES: Final = {
    "plain": "with default settings",
    "allowing": "that allows rollups and message TTLs",
    "scheduling": "that allows message schedules",
    "counting": "of counters",
    "full": "that is full",
    "marking": "with delete markers",
    "marking-last": "with delete markers and one message per subject",
    "unwanted": "with interest retention and no consumers",
}
"""The phrase that describes each stream configuration in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield a case for each value of each header, and for each pair of headers."""
    for name, header in HEADERS.items():
        for value in header.values:
            for stream in STREAMS:
                if stream in {"plain", "allowing"} or value in header.values[:2]:
                    yield _single_header_case(name, value, stream, header.rules)
            for location in (1, 2):
                yield _header_in_atomic_batch_case(name, value, location, header.rules)
            if name != _LAST_ID:
                yield _header_in_fast_batch_case(name, value, header.rules)
    for subject in ("%.*", "%.>", "%.x.*"):
        for name in _ABOUT_SUBJECTS:
            for value in HEADERS[name].values[:2]:
                yield _wildcard_subject_case(subject, name, value)
    for first, second in combinations(HEADERS, 2):
        yield _header_pair_case(first, second)


def create_populated_stream(trace: TraceBuilder, config: Mapping[str, Json]) -> None:
    """Create a stream with four messages, of which the last two have IDs. A counter stream gets one message."""
    trace.create(allow_direct=True, **config)
    if "allow_msg_counter" in config:
        trace.publish("%.a", headers={"Nats-Incr": "5", "Nats-Msg-Id": "1"})
        return
    trace.publish("%.a", "one")
    trace.publish("%.b", "two")
    trace.publish("%.a", "three", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.x.a", "four", headers={"Nats-Msg-Id": "2"})


def _request_last_message_and_info(trace: TraceBuilder) -> None:
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.request_stream_info()


def _single_header_case(name: str, value: str, stream: str, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    create_populated_stream(trace, STREAMS[stream])
    trace.publish("%.a", "five", headers={name: value})
    trace.publish("%.a", headers={name: value})
    trace.publish("%.a", "plain")
    trace.publish("%.a", headers={name: value})
    _request_last_message_and_info(trace)
    path = f"publish/headers/{name}={label_value(value)}/{stream}"
    return trace.case(
        path, f"Messages with the header {name} set to {value!r} are published to a stream {_FEATURES[stream]}.", *rules
    )


def _wildcard_subject_case(subject: str, name: str, value: str) -> Case:
    trace = TraceBuilder()
    create_populated_stream(trace, ALLOWING)
    trace.publish(subject, "five", headers={name: value})
    trace.publish(subject, "six")
    _request_last_message_and_info(trace)
    title = f"A message with the header {name} set to {value!r} is published to the wildcard subject {subject}."
    return trace.case(
        f"publish/patterns/{subject}/{name}={label_value(value)}", title, "STR-PUB-007", *HEADERS[name].rules
    )


def _header_pair_case(first: str, second: str) -> Case:
    one, other = HEADERS[first], HEADERS[second]
    names = {first, second}
    stream = "scheduling" if any("Sched" in name for name in names) else "allowing"
    stream = "counting" if "Nats-Incr" in names else stream
    trace = TraceBuilder()
    create_populated_stream(trace, STREAMS[stream])
    text = "" if stream == "counting" else "five"
    trace.publish("%.a", text, headers={first: one.values[0], second: other.values[0]})
    trace.publish("%.a", headers={first: one.values[-1], second: other.values[0]})
    trace.publish("%.b", "seven", headers={first: one.values[0], second: other.values[-1]})
    _request_last_message_and_info(trace)
    title = f"Published messages combine the headers {first} and {second}."
    return trace.case(f"publish/pairs/{first}+{second}", title, "STR-PUB-007", one.rules[0], other.rules[0])


def _header_in_atomic_batch_case(name: str, value: str, location: int, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    create_populated_stream(trace, _BATCHING)
    for sequence in (1, 2, 3):
        headers = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": str(sequence)}
        if sequence == location:
            headers[name] = value
        if sequence == 3:  # noqa: PLR2004 - the last message of the batch
            headers["Nats-Batch-Commit"] = "1"
        trace.publish("%.b" if sequence == 3 else "%.a", f"b{sequence}", headers=headers)  # noqa: PLR2004
    _request_last_message_and_info(trace)
    path = f"publish/atomic/{name}={label_value(value)}/{location}"
    title = f"Message {location} of an atomic batch has the header {name} set to {value!r}."
    return trace.case(path, title, "STR-BAT-015", *rules, "STR-BAT-006")


def _header_in_fast_batch_case(name: str, value: str, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    create_populated_stream(trace, _FAST)
    trace.publish_fast("%.a", "f1", "b.10.fail.1.0")
    trace.publish_fast("%.a", "f2", "b.10.fail.2.1", headers={name: value})
    trace.publish_fast("%.a", "f3", "b.10.fail.3.2")
    _request_last_message_and_info(trace)
    path = f"publish/fast/{name}={label_value(value)}"
    title = f"A message in a fast batch has the header {name} set to {value!r}."
    return trace.case(path, title, "STR-FST-005", "STR-FST-007", *rules)
