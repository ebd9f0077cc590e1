"""Test cases for consumers that replay messages at their original publish rate."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, info, publish, pull
from refjs.conform.traces.builder import Case, TraceBuilder

_GAP: Final = 400
"""The interval between two publishes, in milliseconds."""


def cases() -> Iterator[Case]:
    """Yield one replay case for a push consumer and one for a pull consumer."""
    yield from map(_original_replay_case, ("push", "pull"))


def _original_replay_case(kind: str) -> Case:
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
    title = (
        "A consumer with replay policy original delivers stored messages at their original "
        "intervals and new messages immediately."
    )
    return trace.case(f"consumers/paces/original/{kind}", title, "CON-CFG-012")
