"""Test cases with hundreds of messages, many or long subjects, or megabytes of data in several storage blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, pull
from refjs.conform.families.hunted.steps import add_idle_restart_steps
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_CHARACTERS: Final = [chr(code) for code in range(0x21, 0x7F) if chr(code) not in "%*.>{}"]
_LOADS: Final[Mapping[str, tuple[Sequence[str], int, Object]]] = {
    "hundreds of messages": ([f"%.k{number % 7}.v" for number in range(300)], 300, {"max_bytes": 124_000}),
    "hundreds of subjects": ([f"%.k{number}.v" for number in range(270)], 1, {}),
    "subjects that differ in one character": ([f"%.k{each}.v" for each in _CHARACTERS], 1, {}),
    "long subjects": ([f"%.k{'x' * 250 * (number % 5)}{number % 3}.v" for number in range(30)], 1, {}),
    "megabytes of data": ([f"%.k{number % 3}.v" for number in range(12)], 400_000, {"max_bytes": 6_000_000}),
    "compressed megabytes": ([f"%.k{number % 3}.v" for number in range(24)], 400_000, {"compression": "s2"}),
}
"""The subjects, the payload size and the stream settings of each load. A size limit makes storage blocks small."""


def _delete_every_nth_message(trace: TraceBuilder, subjects: Sequence[str], _config: Object) -> None:
    for seq in range(2, len(subjects), max(2, len(subjects) // 40)):
        trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq, "no_erase": True})


def _purge_by_filter(trace: TraceBuilder, subjects: Sequence[str], _config: Object) -> None:
    trace.ask("STREAM.PURGE.%S", {"filter": subjects[1]})
    trace.ask("STREAM.PURGE.%S", {"filter": "%.*.v", "keep": len(subjects) // 3})


def _purge_by_sequence(trace: TraceBuilder, subjects: Sequence[str], _config: Object) -> None:
    trace.ask("STREAM.PURGE.%S", {"seq": len(subjects) * 2 // 3})


def _lower_stream_message_limits(trace: TraceBuilder, subjects: Sequence[str], config: Object) -> None:
    trace.update(**config, max_msgs_per_subject=2, max_msgs=len(subjects) // 2)


_CHANGES: Final[Mapping[str, tuple[Callable[[TraceBuilder, Sequence[str], Object], None], str]]] = {
    "many deletes": (_delete_every_nth_message, "STR-MDEL-004"),
    "filtered purges": (_purge_by_filter, "STR-PRG-007"),
    "a purge of most messages": (_purge_by_sequence, "STR-PRG-004"),
    "lowered limits": (_lower_stream_message_limits, "STR-UPD-007"),
}


def cases() -> Iterator[Case]:
    """Yield a case for each load, each way to remove messages, and each storage type or a kill."""
    for load, change, storage in product(_LOADS, _CHANGES, (*STORAGES, "killed file")):
        subjects, size, settings = _LOADS[load]
        config: Object = {**settings, "storage": storage.rpartition(" ")[2]}
        remove, rule = _CHANGES[change]
        trace = TraceBuilder(pace=4)
        trace.create(**config)
        for subject in subjects:
            trace.publish(subject, "x" * size)
        remove(trace, subjects, config)
        if storage not in STORAGES:
            add_idle_restart_steps(trace, kill=True)
        trace.request_stream_info()
        for name, policy in (("C", "all"), ("D", "last_per_subject")):
            consumer = {"filter_subject": "%.*.v", "deliver_policy": policy, "headers_only": True, "ack_wait": FAR}
            create_consumer(trace, consumer, name)
            pull(trace, 2, name, no_wait=True)
        trace.publish(subjects[-1], "x", headers={"Nats-Expected-Last-Subject-Sequence": "1"})
        title = f"A {storage} stream with {load} is consistent after {change}."
        yield trace.case(f"volume/{load}/{change}/{storage}", title, rule, "STR-INF-002")
