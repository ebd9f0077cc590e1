"""The initial stream contents ("shapes") for test cases, such as empty, purged, or with deleted messages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder

Shape = Callable[[TraceBuilder, str], None]
"""A function that adds the steps to create and fill the stream ``%S``. The string argument is the storage type."""

STORAGES: Final = ("memory", "file")
MESSAGES: Final = (("%.a", "x"), ("%.b", "hello"), ("%.x.a", ""), ("%.a", "yy"), ("%.b", "x"), ("%.x.b", "z"))
"""The subjects and payloads of the six messages that fill a test stream. Each subject occurs once or twice."""


def create_and_fill_stream(trace: TraceBuilder, storage: str, /, **config: Json) -> None:
    """Create the stream, and publish all of ``MESSAGES`` to it."""
    trace.create(storage=storage, allow_direct=True, **config)
    for subject, text in MESSAGES:
        trace.publish(subject, text)


def _create_empty_stream(trace: TraceBuilder, storage: str) -> None:
    trace.create(storage=storage, allow_direct=True)


def _create_with_one_message(trace: TraceBuilder, storage: str) -> None:
    _create_empty_stream(trace, storage)
    trace.publish("%.a", "x")


def _make_fill_and_delete_action(*seqs: int) -> Shape:
    def write(trace: TraceBuilder, storage: str) -> None:
        create_and_fill_stream(trace, storage)
        for seq in seqs:
            trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq})

    return write


def _make_fill_and_purge_action(body: Json) -> Shape:
    def write(trace: TraceBuilder, storage: str) -> None:
        create_and_fill_stream(trace, storage)
        trace.ask("STREAM.PURGE.%S", body)

    return write


def _make_fill_with_config_action(**config: Json) -> Shape:
    def write(trace: TraceBuilder, storage: str) -> None:
        create_and_fill_stream(trace, storage, **config)

    return write


def _fill_purge_and_publish(trace: TraceBuilder, storage: str) -> None:
    _make_fill_and_purge_action(None)(trace, storage)
    trace.publish("%.b", "new")
    trace.publish("%.a", "new")


SHAPES: Final[Mapping[str, Shape]] = {
    "empty": _create_empty_stream,
    "one": _create_with_one_message,
    "full": create_and_fill_stream,
    "gapped": _make_fill_and_delete_action(2, 4),
    "without-first": _make_fill_and_delete_action(1),
    "without-last": _make_fill_and_delete_action(6),
    "ends-only": _make_fill_and_delete_action(2, 3, 4, 5),
    "deleted-one-by-one": _make_fill_and_delete_action(3, 1, 2, 6, 5, 4),
    "purged": _make_fill_and_purge_action(None),
    "purged-subject": _make_fill_and_purge_action({"filter": "%.b"}),
    "moved-on": _make_fill_and_purge_action({"seq": 100}),
    "went-on": _fill_purge_and_publish,
    "starting-at-10": _make_fill_with_config_action(first_seq=10),
    "limited": _make_fill_with_config_action(max_msgs=3),
    "last-of-each": _make_fill_with_config_action(max_msgs_per_subject=1),
}
_DESCRIPTIONS: Final = {
    "empty": "that is empty",
    "one": "with one message",
    "full": "with six messages",
    "gapped": "with gaps in its sequence numbers",
    "without-first": "whose first message was deleted",
    "without-last": "whose last message was deleted",
    "ends-only": "in which only the first and last messages remain",
    "deleted-one-by-one": "whose messages were all deleted individually",
    "purged": "that was purged",
    "purged-subject": "in which one subject was purged",
    "moved-on": "that was purged beyond its last sequence",
    "went-on": "that received new messages after a purge",
    "starting-at-10": "that starts at sequence 10",
    "limited": "that has reached max_msgs",
    "last-of-each": "that keeps one message per subject",
}
"""The phrase that describes each stream shape in the title of a test case."""


def describe_stream_for_title(shape: str, storage: str) -> str:
    """Return a noun phrase for the title of a test case, such as ``a file stream that was purged``."""
    return f"a {storage} stream {_DESCRIPTIONS[shape]}"
