"""Consumers that deliver at the pace at which messages came."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, info, publish, pull
from refjs.conform.families.script import Case, Script

_GAP: Final = 400
"""Ms between two messages."""


def cases() -> Iterator[Case]:
    """Yield a replay that is pushed and one that is pulled."""
    yield from map(_replayed, ("push", "pull"))


def _replayed(kind: str) -> Case:
    script = Script()
    script.create()
    for subject in "abc":
        publish(script, subject)
        script.wait(_GAP)
    if kind == "push":
        script.subscribe("d%.c")
    create_consumer(script, {"replay_policy": "original", "deliver_subject": "d%.c" if kind == "push" else None})
    if kind == "pull":
        pull(script, 9)
    script.wait(3 * _GAP)
    publish(script, "a")
    info(script)
    title = "A consumer replays what is stored as far apart as it came, and what is new at once."
    return script.case(f"consumers/paces/original/{kind}", title, "CON-CFG-012")
