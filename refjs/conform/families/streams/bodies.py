"""Test cases for empty, blank, malformed and wrongly typed request bodies, and for unusual stream names."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer
from refjs.conform.families.labels import label_value
from refjs.conform.families.streams.shapes import SHAPES, STORAGES, describe_stream_for_title
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

ENDPOINTS: Final[Mapping[str, str]] = {
    "STREAM.CREATE.%T": "STR-CRT-001",
    "STREAM.UPDATE.%S": "STR-UPD-001",
    "STREAM.INFO.%S": "STR-API-010",
    "STREAM.PURGE.%S": "STR-PRG-001",
    "STREAM.MSG.GET.%S": "STR-MGET-002",
    "STREAM.MSG.DELETE.%S": "STR-MDEL-003",
    "STREAM.DELETE.%S": "STR-DEL-001",
    "STREAM.SNAPSHOT.%S": "STR-SNAP-001",
    "STREAM.RESTORE.%T": "STR-RST-001",
    "DIRECT.GET.%S": "STR-DIR-003",
    "CONSUMER.CREATE.%S.C": "STR-API-008",
    "CONSUMER.NAMES.%S": "STR-API-010",
    "CONSUMER.INFO.%S.C": "STR-API-009",
    "CONSUMER.DELETE.%S.C": "STR-API-009",
}
TEXTS: Final = ("", "{}", " {} ", "  ", "null", "[]", "0", '"a"', "junk", "{", '{"seq":1}', '{"SEQ":1}', "{} {}", "{}x")
NAMES: Final = (
    *("%.a", "% a", "%*", "%>", "%/a", "%\\a", "%\ta", "%é", "%-_=+", "%$", "%{}", "%#", "%,", "%:"),
    *(f"%{'n' * length}" for length in (244, 245, 246)),
)
_CLUSTERED: Final = (
    *("STREAM.LEADER.STEPDOWN.%S", "STREAM.PEER.REMOVE.%S", "CONSUMER.LEADER.STEPDOWN.%S.C"),
    *("STREAM.NONE.%S", "STREAM.INFO", "STREAM.INFO.%S.x", "STREAM.MSG.GET", "STREAM"),
)
SNAPSHOTS: Final[Sequence[Json]] = (
    {"deliver_subject": "snapshot%.*"},
    {"deliver_subject": ""},
    {"chunk_size": 1024},
    {"deliver_subject": "snapshot%", "no_consumers": True, "chunk_size": 1024},
)


def cases() -> Iterator[Case]:
    """Yield the test cases for unusual request bodies, unusual stream names and stream snapshots."""
    for endpoint, rule in ENDPOINTS.items():
        for text in TEXTS:
            yield _build_request_body_case(endpoint, text, rule)
        yield _missing_stream_case(endpoint, rule)
    for name in NAMES:
        yield _stream_name_case(name)
    for endpoint in _CLUSTERED:
        yield _cluster_api_on_standalone_case(endpoint)
    for number, shape in enumerate(SHAPES):
        yield _build_stream_snapshot_case(shape, STORAGES[number % 2])


def _begin_trace_with_consumer(*, direct: bool = True) -> TraceBuilder:
    trace = TraceBuilder()
    trace.create(allow_direct=direct)
    create_consumer(trace)
    trace.publish("%.a", "x")
    return trace


def _build_request_body_case(endpoint: str, text: str, rule: str) -> Case:
    trace = _begin_trace_with_consumer()
    trace.ask(endpoint, text=text)
    trace.request_stream_info()
    path = f"requests/body/{endpoint}/{text or 'empty'}"
    return trace.case(
        path,
        f"A request to the endpoint {endpoint} has the body {text!r}.",
        rule,
        "STR-API-007",
        "STR-API-008",
        "STR-API-009",
    )


def _missing_stream_case(endpoint: str, rule: str) -> Case:
    trace = TraceBuilder()
    trace.ask(endpoint)
    trace.ask(endpoint, {"seq": 1})
    trace.ask(endpoint, {"name": "%S"})
    trace.ask("STREAM.DELETE.%S")
    path = f"requests/missing/{endpoint}"
    return trace.case(
        path, f"A request to the endpoint {endpoint} names a stream that does not exist.", "STR-INF-006", rule
    )


def _stream_name_case(name: str) -> Case:
    trace = TraceBuilder()
    shown = name if len(name) < 20 else f"%({len(name) + 9})"  # noqa: PLR2004 - % expands to ten characters
    token = name if not set(name) & set(" .*>\t") else "%S"
    config: Object = {"name": name, "subjects": ["%.>"], "storage": "memory"}
    trace.ask(f"STREAM.CREATE.{token}", config)
    trace.ask("STREAM.CREATE.%S", config)
    trace.publish("%.a", "x")
    trace.ask(f"STREAM.INFO.{token}")
    trace.ask(f"STREAM.UPDATE.{token}", {**config, "max_msgs": 1})
    trace.ask(f"STREAM.DELETE.{token}")
    return trace.case(
        f"requests/names/{label_value(shown)}",
        f"A client tries to create a stream with the name {shown!r}.",
        "STR-CFG-001",
        "STR-CRT-001",
    )


def _cluster_api_on_standalone_case(endpoint: str) -> Case:
    trace = _begin_trace_with_consumer()
    trace.ask(endpoint)
    trace.ask(endpoint, {"peer": "x"})
    trace.request_stream_info()
    title = f"A request to the endpoint {endpoint} is sent to a standalone server."
    return trace.case(f"requests/lone/{endpoint}", title, "STR-CLU-001", "ERR-GEN-006")


def _build_stream_snapshot_case(shape: str, storage: str) -> Case:
    trace = TraceBuilder()
    SHAPES[shape](trace, storage)
    for body in SNAPSHOTS:
        trace.ask("STREAM.SNAPSHOT.%S", body)
    trace.request_stream_info()
    title = f"A client requests snapshots of {describe_stream_for_title(shape, storage)}."
    return trace.case(f"requests/snapshot/{shape}/{storage}", title, "STR-SNAP-001", "STR-SNAP-003")
