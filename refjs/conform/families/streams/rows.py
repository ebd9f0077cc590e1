"""Test cases that remove or count many messages at once, in streams of 24 messages.

In a large stream, refjs removes and counts messages incrementally. The simulator scenario ``traces`` often lowers the
thresholds for incremental work to a few messages, so that these small test cases exercise the incremental code.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, delete, info, publish, pull
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

Change = Callable[[TraceBuilder, str], object]
"""A function that adds the steps that change the stream. The string argument is the stream's storage type."""

_SUBJECTS: Final = "aabacabaaaabcaaabdaaacab"
_GAPS: Final[Mapping[str, tuple[int, ...]]] = {"whole": (), "gapped": (1, 4, 9, 10, 11, 17, 23)}


def _make_purge_action(**request: Json) -> Change:
    return lambda trace, _storage: trace.ask("STREAM.PURGE.%S", request)


def _make_stream_update_action(**config: Json) -> Change:
    return lambda trace, storage: trace.update(storage=storage, allow_direct=True, **config)


_CHANGES: Final[Mapping[str, Change]] = {
    "nothing": lambda _trace, _storage: None,
    "purge-subject": _make_purge_action(filter="%.a"),
    "purge-subject-below": _make_purge_action(filter="%.a", seq=20),
    "purge-subject-but-three": _make_purge_action(filter="%.a", keep=3),
    "purge-subjects-but-three": _make_purge_action(filter="%.*", keep=3),
    "purge-below": _make_purge_action(seq=15),
    "purge-but-four": _make_purge_action(keep=4),
    "max_msgs": _make_stream_update_action(max_msgs=5),
    "max_bytes": _make_stream_update_action(max_bytes=250),
    "max_msgs_per_subject": _make_stream_update_action(max_msgs_per_subject=2),
}
_STARTS: Final[Mapping[str, Object]] = {
    "subject": {"filter_subject": "%.a", "opt_start_seq": 6},
    "subjects": {"filter_subjects": ["%.b", "%.c"], "opt_start_seq": 5},
    "rare-subject": {"filter_subject": "%.d", "opt_start_seq": 2},
    "all": {"opt_start_seq": 8},
}


def cases() -> Iterator[Case]:
    """Yield a case for each bulk change with a consumer that starts mid-stream, and cases for interest retention."""
    for number, (change, gaps, storage) in enumerate(product(_CHANGES, _GAPS, STORAGES)):
        starts = list(_STARTS) if change == "nothing" else [list(_STARTS)[number % len(_STARTS)]]
        yield from (_bulk_change_case(change, gaps, storage, start) for start in starts)
    for storage in STORAGES:
        yield _consumer_delete_case(storage)
        yield _build_switch_to_interest_case(storage)


def _bulk_change_case(change: str, gaps: str, storage: str, start: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_direct=True)
    publish(trace, _SUBJECTS)
    delete(trace, *_GAPS[gaps])
    _CHANGES[change](trace, storage)
    trace.request_stream_info()
    create_consumer(trace, {"deliver_policy": "by_start_sequence", **_STARTS[start]})
    publish(trace, "ba")
    pull(trace, 6, no_wait=True)
    info(trace)
    trace.ask("DIRECT.GET.%S", {"seq": 3, "batch": 8, "next_by_subj": "%.a"})
    title = "A consumer starts in the middle of a stream from which many messages may have been removed at once."
    return trace.case(f"streams/rows/{change}/{gaps}/{storage}/{start}", title, "STR-PRG-002", "CON-POS-009")


def _consumer_delete_case(storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, retention="interest")
    create_consumer(trace, {"filter_subject": "%.b"}, "D")
    create_consumer(trace)
    publish(trace, _SUBJECTS)
    trace.ask("CONSUMER.DELETE.%S.C")
    trace.request_info_when_idle()
    info(trace, "D")
    title = "An interest stream removes all messages that only a deleted consumer needed."
    return trace.case(f"streams/rows/consumer-deleted/{storage}", title, "STR-RET-006")


def _build_switch_to_interest_case(storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage)
    publish(trace, _SUBJECTS)
    create_consumer(trace, {"ack_policy": "all"})
    pull(trace, 15)
    trace.ack("%S.C", 12)
    trace.update(storage=storage, retention="interest")
    trace.request_info_when_idle()
    info(trace)
    title = "A stream that is updated to interest retention removes all messages that were already acknowledged."
    return trace.case(f"streams/rows/turned-to-interest/{storage}", title, "STR-UPD-008")
