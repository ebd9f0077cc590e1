"""Consumers that deliver at the pace at which messages came."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, info, publish, pull
from refjs.conform.traces.builder import Case, TraceBuilder

_GAP: Final = 400
"""Ms between two messages."""


def cases() -> Iterator[Case]:
    """Yield a replay that is pushed and one that is pulled."""
    yield from map(_replayed, ("push", "pull"))


def _replayed(kind: str) -> Case:
    trace = TraceBuilder()
    trace.create()
    for subject in "abc":
        publish(trace, subject)
        trace.wait(_GAP)
    if kind == "push":
        trace.subscribe("d%.c")
    create_consumer(trace, {"replay_policy": "original", "deliver_subject": "d%.c" if kind == "push" else None})
    if kind == "pull":
        pull(trace, 9)
    trace.wait(3 * _GAP)
    publish(trace, "a")
    info(trace)
    title = "A consumer replays what is stored as far apart as it came, and what is new at once."
    return trace.case(f"consumers/paces/original/{kind}", title, "CON-CFG-012")
