"""Test cases for file streams whose messages span several storage blocks.

If a stream has a small size limit, nats-server starts a new storage block every 32 KiB. Many releases of nats-server
had bugs in removing, finding or counting messages across storage blocks.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from refjs.conform.families.labels import label_value
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_LARGE: Final = "x" * 12_000
"""A payload so large that only two messages fit in one block."""
_CONFIG: Final[Object] = {"storage": "file", "max_bytes": 124_000, "allow_direct": True}
_SUBJECTS: Final = ("%.a", "%.b", "%.x.a", "%.a", "%.b", "%.x.b", "%.b", "%.c")
_QUIET: Final = 240
_UNDATED: Final = ("one-of-each-block", "up-to-4")
"""The pair of removals after which nats-server omits the first message's timestamp (docs/lists/nats-server-bugs.md)."""

REMOVALS: Final[Mapping[str, Sequence[tuple[str, Json]]]] = {
    "nothing": (),
    "first": (("MSG.DELETE", {"seq": 1}),),
    "first-block": (("MSG.DELETE", {"seq": 2}), ("MSG.DELETE", {"seq": 1})),
    "middle-block": (("MSG.DELETE", {"seq": 3}), ("MSG.DELETE", {"seq": 4})),
    "last": (("MSG.DELETE", {"seq": 8}),),
    "last-block": (("MSG.DELETE", {"seq": 7}), ("MSG.DELETE", {"seq": 8})),
    "one-of-each-block": tuple(("MSG.DELETE", {"seq": seq}) for seq in (2, 4, 6, 8)),
    "all-but-last": tuple(("MSG.DELETE", {"seq": seq}) for seq in (4, 5, 6, 7, 3, 2, 1)),
    "all": (("PURGE", None),),
    "subject": (("PURGE", {"filter": "%.b"}),),
    "newest-of-subject-left": (("PURGE", {"filter": "%.b", "keep": 1}),),
    "up-to-3": (("PURGE", {"seq": 3}),),
    "up-to-4": (("PURGE", {"seq": 4}),),
    "keep-1": (("PURGE", {"keep": 1}),),
    "keep-3": (("PURGE", {"keep": 3}),),
    "subject-up-to-5": (("PURGE", {"filter": "%.b", "seq": 5}),),
    "twice": (("PURGE", {"filter": "%.a"}), ("PURGE", {"keep": 2})),
}
_UPDATES: Final[Sequence[Object]] = (
    {"max_msgs": 3},
    {"max_msgs_per_subject": 1},
    {"max_bytes": 40_000},
    {"compression": "s2"},
)
_REMOVING: Final = {
    "nothing": "the initial publishes",
    "first": "a deletion of the first message",
    "first-block": "a deletion of the first block",
    "middle-block": "a deletion of a middle block",
    "last": "a deletion of the last message",
    "last-block": "a deletion of the last block",
    "one-of-each-block": "a deletion of one message per block",
    "all-but-last": "a deletion of all but the last message",
    "all": "a full purge",
    "subject": "a purge of one subject",
    "newest-of-subject-left": "a purge of one subject that keeps its newest message",
    "up-to-3": "a purge up to sequence 3",
    "up-to-4": "a purge up to sequence 4",
    "keep-1": "a purge that keeps one message",
    "keep-3": "a purge that keeps three messages",
    "subject-up-to-5": "a purge of one subject up to sequence 5",
    "twice": "two purges",
}
"""The phrase that describes each removal in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield cases that remove messages and then read, remove more messages, or restart or kill the server."""
    for name in REMOVALS:
        yield _build_message_get_case(name)
        yield _batched_get_case(name)
        for again in ("first", "subject", "keep-1", "up-to-4", "newest-of-subject-left"):
            if (name, again) != _UNDATED:
                yield _second_removal_case(name, again)
        yield _build_server_restart_case(name, kill=False)
        yield _build_server_restart_case(name, kill=True)
    for update in _UPDATES:
        yield _stream_update_case(update)
    yield _build_max_bytes_exceeded_case()


def _fill_stream_then_remove(trace: TraceBuilder, removal: str) -> None:
    trace.create(**_CONFIG)
    for subject in _SUBJECTS:
        trace.publish(subject, _LARGE)
    _remove_messages(trace, removal)


def _remove_messages(trace: TraceBuilder, removal: str) -> None:
    for endpoint, body in REMOVALS[removal]:
        trace.ask(f"STREAM.{endpoint}.%S", body)


def _build_message_get_case(name: str) -> Case:
    trace = TraceBuilder()
    _fill_stream_then_remove(trace, name)
    trace.request_stream_info()
    for pattern in ("%.a", "%.b", "%.*", "%.x.*"):
        trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": pattern})
        trace.ask("STREAM.MSG.GET.%S", {"next_by_subj": pattern, "seq": 3})
    title = f"Messages are read from a stream with several storage blocks after {_REMOVING[name]}."
    return trace.case(f"streams/blocks/read/{name}", title, "STR-MGET-004", "STR-MGET-005", "STR-INF-002")


def _batched_get_case(name: str) -> Case:
    trace = TraceBuilder()
    _fill_stream_then_remove(trace, name)
    for body in (
        {"batch": 9, "seq": 2, "next_by_subj": "%.b"},
        {"multi_last": ["%.>"]},
        {"multi_last": ["%.b", "%.c"]},
    ):
        trace.ask("DIRECT.GET.%S", dict(body))
    trace.request_stream_info()
    title = f"Batched direct gets read from a stream with several storage blocks after {_REMOVING[name]}."
    return trace.case(f"streams/blocks/batch/{name}", title, "STR-DIR-006", "STR-DIR-010")


def _second_removal_case(name: str, again: str) -> Case:
    trace = TraceBuilder()
    _fill_stream_then_remove(trace, name)
    _remove_messages(trace, again)
    trace.request_stream_info()
    trace.publish("%.b", "new", headers={"Nats-Expected-Last-Subject-Sequence": "0"})
    trace.publish("%.b", _LARGE)
    trace.request_stream_info()
    title = f"A stream with several storage blocks is checked after {_REMOVING[name]} and then {_REMOVING[again]}."
    rules = ("STR-PRG-006", "STR-PRG-004", "STR-MDEL-004", "STR-PRG-003")
    return trace.case(f"streams/blocks/remove/{name}+{again}", title, *rules)


def _build_server_restart_case(name: str, *, kill: bool) -> Case:
    trace = TraceBuilder()
    _fill_stream_then_remove(trace, name)
    trace.wait(_QUIET)
    trace.restart(kill=kill)
    trace.wait(_QUIET)
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.b"})
    trace.publish("%.b", "new")
    trace.ask("STREAM.PURGE.%S", {"filter": "%.b", "keep": 1})
    trace.request_stream_info()
    end = "kill" if kill else "restart"
    title = f"A stream with several storage blocks survives a server {end} after {_REMOVING[name]}."
    return trace.case(f"recovery/blocks/{name}/{end}", title, "STR-SEQ-004", "STR-MDEL-006", "STR-INF-002")


def _stream_update_case(update: Object) -> Case:
    trace = TraceBuilder()
    _fill_stream_then_remove(trace, "nothing")
    trace.update(**{**_CONFIG, **update})
    trace.request_stream_info()
    trace.publish("%.b", _LARGE)
    trace.request_stream_info()
    title = f"An update applies the setting {label_value(update)} to a stream with several storage blocks."
    return trace.case(f"streams/blocks/update/{label_value(update)}", title, "STR-UPD-007")


def _build_max_bytes_exceeded_case() -> Case:
    trace = TraceBuilder()
    _fill_stream_then_remove(trace, "one-of-each-block")
    for subject in ("%.a", "%.b", "%.c", "%.a", "%.b", "%.c", "%.a", "%.b"):
        trace.publish(subject, _LARGE)
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"next_by_subj": "%.b"})
    title = "A stream with several storage blocks reaches max_bytes and discards its oldest messages."
    return trace.case("streams/blocks/full", title, "STR-LIM-002", "STR-INF-002")
