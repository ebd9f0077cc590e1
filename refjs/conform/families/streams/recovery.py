"""Test cases that check streams with various contents after the server is restarted or killed.

The restart test cases run only if ``refjs conform`` controls the server process.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer
from refjs.conform.families.streams.retention import add_single_pull_steps
from refjs.conform.families.streams.shapes import SHAPES, describe_stream_for_title
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_QUIET: Final = 240
"""The time in milliseconds that a test case waits before and after it restarts the server."""
_ENDS: Final = {"restart": False, "kill": True}
_STREAMS: Final[Mapping[str, Object]] = {
    "interest": {"retention": "interest"},
    "workqueue": {"retention": "workqueue"},
    "replacing": {"max_msgs_per_subject": 1, "discard": "new"},
    "ttl": {"allow_msg_ttl": True},
    "counting": {"allow_msg_counter": True},
    "sealed": {},
}
_NOUNS: Final = {
    "interest": "An interest stream",
    "workqueue": "A work-queue stream",
    "replacing": "A stream that keeps one message per subject",
    "ttl": "A stream with message TTLs",
    "counting": "A counter stream",
    "sealed": "A sealed stream",
}
"""The phrase that describes each stream configuration in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield a restart case and a kill case for each initial stream content and each special configuration."""
    for shape, end in product(SHAPES, _ENDS):
        yield _contents_after_restart_case(shape, end)
    for name, end in product(_STREAMS, _ENDS):
        yield _config_after_restart_case(name, end)
    yield _memory_stream_restart_case()


def _restart_server(trace: TraceBuilder, end: str) -> None:
    trace.wait(_QUIET)
    trace.restart(kill=_ENDS[end])
    trace.wait(_QUIET)


def _contents_after_restart_case(shape: str, end: str) -> Case:
    trace = TraceBuilder()
    SHAPES[shape](trace, "file")
    trace.publish("%.b", "last", headers={"Nats-Msg-Id": "1"})
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": 3})
    _restart_server(trace, end)
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.publish("%.b", "again", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.b", "new", headers={"Nats-Expected-Last-Msg-Id": "1"})
    trace.ask("STREAM.PURGE.%S", {"filter": "%.b", "keep": 1})
    trace.request_stream_info()
    title = f"A server {end} preserves the state of {describe_stream_for_title(shape, 'file')}."
    return trace.case(f"recovery/{shape}/{end}", title, "STR-SEQ-004", "STR-DUP-004", "STR-MDEL-006", "STR-EXP-006")


def _config_after_restart_case(name: str, end: str) -> Case:
    trace = TraceBuilder()
    config = _STREAMS[name]
    headers = {"counting": {"Nats-Incr": "5"}, "ttl": {"Nats-TTL": "1h"}}.get(name, {})
    trace.create(storage="file", **config)
    if "retention" in config:
        create_consumer(trace)
    for subject in ("%.a", "%.b", "%.a"):
        trace.publish(subject, "" if name == "counting" else "x", headers=headers)
    if "retention" in config:
        add_single_pull_steps(trace, "C", 2)
        trace.ack("%S.C", 0)
    if name == "sealed":
        trace.update(storage="file", sealed=True)
    _restart_server(trace, end)
    trace.request_stream_info()
    trace.publish("%.a", "" if name == "counting" else "y", headers=headers)
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.request_stream_info()
    return trace.case(
        f"recovery/{name}/{end}",
        f"{_NOUNS[name]} behaves correctly after a server {end}.",
        "STR-SEQ-004",
        "STR-TTL-006",
    )


def _memory_stream_restart_case() -> Case:
    trace = TraceBuilder()
    trace.create()
    trace.publish("%.a", "x")
    _restart_server(trace, "restart")
    trace.request_stream_info()
    trace.create()
    trace.publish("%.a", "y")
    trace.request_stream_info()
    return trace.case(
        "recovery/memory", "A stream with memory storage no longer exists after a server restart.", "STR-SEQ-004"
    )
