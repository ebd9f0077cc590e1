"""Test cases for every sequence of three stream operations, which expose bugs in how the operations interact."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

Change = Callable[[TraceBuilder], object]

_STEPS: Final = 7
"""The number of operations in each case."""
_ORDER: Final = 3
_MISCOUNTED: Final = "purge-a,purge-a,delete-4,purge-a,purge-to-4,delete-4,purge-a"
"""The sequence of operations that is skipped on file streams because it triggers a nats-server bug.

The operations leave the stream empty, but nats-server reports a first sequence of 2 (docs/lists/nats-server-bugs.md).
"""
_CONFIG: Final[Object] = {"allow_rollup_hdrs": True, "allow_direct": True}


def _make_delete_action(seq: int) -> Change:
    return lambda trace: trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq})


def _make_purge_action(body: Json) -> Change:
    return lambda trace: trace.ask("STREAM.PURGE.%S", body)


def _make_publish_action(subject: str, rollup: str = "") -> Change:
    headers = {"Nats-Rollup": rollup} if rollup else {}
    return lambda trace: trace.publish(subject, "x", headers=headers)


CHANGES: Final[Mapping[str, Change]] = {
    "a": _make_publish_action("%.a"),
    "b": _make_publish_action("%.b"),
    "delete-2": _make_delete_action(2),
    "delete-4": _make_delete_action(4),
    "delete-5": _make_delete_action(5),
    "purge": _make_purge_action(None),
    "purge-a": _make_purge_action({"filter": "%.a"}),
    "purge-to-4": _make_purge_action({"seq": 4}),
    "keep-1": _make_purge_action({"keep": 1}),
    "keep-1-b": _make_purge_action({"filter": "%.b", "keep": 1}),
    "rollup": _make_publish_action("%.a", "sub"),
}


def cases() -> Iterator[Case]:
    """Yield cases for both storage types that together contain every sequence of three operations."""
    names = list(CHANGES)
    order = [names[location] for location in de_bruijn_sequence(len(names), _ORDER)]
    order += order[:_STEPS]
    for start in range(0, len(order) - _STEPS, _STEPS - _ORDER + 1):
        for storage in STORAGES:
            case = _operation_sequence_case(order[start : start + _STEPS], storage)
            if case.name != f"streams/histories/{_MISCOUNTED}/file":
                yield case


def de_bruijn_sequence(symbols: int, length: int) -> Iterator[int]:
    """Yield a de Bruijn sequence over the integers below ``symbols``.

    When read cyclically, the de Bruijn sequence contains every possible run of ``length`` integers exactly once.
    """
    word = [-1]
    while word:
        word[-1] += 1
        if length % len(word) == 0:
            yield from word
        word = [word[index % len(word)] for index in range(length)]
        while word and word[-1] == symbols - 1:
            word.pop()


def _operation_sequence_case(names: list[str], storage: str) -> Case:
    trace = TraceBuilder()
    config = {**_CONFIG, "storage": storage}
    trace.create(**config)
    for subject in ("%.a", "%.b", "%.a", "%.b"):
        trace.publish(subject, "x")
    for index, name in enumerate(names, 1):
        CHANGES[name](trace)
        if index == _ORDER:
            trace.request_stream_info()
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.ask("STREAM.MSG.GET.%S", {"next_by_subj": "%.*"})
    history = ",".join(names)
    title = f"A {storage} stream undergoes this sequence of publishes and removals: {', '.join(names)}."
    rules = ("STR-INF-002", "STR-MDEL-004", "STR-PRG-003", "STR-PRG-007", "STR-ROL-001")
    return trace.case(f"streams/histories/{history}/{storage}", title, *rules)
