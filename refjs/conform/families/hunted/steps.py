"""Steps that several families share."""

from __future__ import annotations

from random import Random
from typing import Final

from refjs.conform.families.consumers.requests import pull
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.setup import Setup

_QUIET: Final = 240
"""The time in milliseconds that a test case waits before and after it restarts the server."""


def add_idle_restart_steps(trace: TraceBuilder, *, kill: bool, setup: Setup | None = None) -> None:
    """Let the server write its state, and then restart or kill it."""
    trace.wait(_QUIET)
    trace.restart(kill=kill, setup=setup)
    trace.wait(_QUIET)


def add_single_pull_steps(trace: TraceBuilder, count: int) -> None:
    """Pull up to ``count`` messages one at a time, without waiting.

    Old releases end a partly filled ``no_wait`` batch with the wrong status, which would hide every later difference.
    """
    for _ in range(count):
        pull(trace, no_wait=True)


def make_case_rng(family: str, number: int | str) -> Random:
    """Return the random generator of one case, which produces the same choices in every run."""
    return Random(f"{family} {number}")  # noqa: S311 (not a secret)
