"""The record of one way in which a server's behaviour differs from the reference."""

from __future__ import annotations

from collections.abc import Sequence
from typing import final

import msgspec

from refjs.conform.matching import Json
from refjs.conform.traces.trace import Step, Trace


@final
class Deviation(msgspec.Struct, frozen=True, kw_only=True):
    """One distinct bug in a server, with the shortest test that reproduces it.

    ``lane`` names the request or subscription whose messages differ, and ``place`` is the path of the differing value
    within those messages. ``expected`` is the value that refjs sends, and ``came`` is the value that the tested server
    sent. ``reference`` holds all messages that refjs sent for the request or subscription, and ``answer`` holds all
    messages that the tested server sent for it.

    If a test vector found the bug, ``vector`` is the vector's ID and ``step`` is the step that failed. For a bug that a
    vector found, ``trace`` is None unless the vector was generated from a trace.
    """

    rules: Sequence[str]
    """The IDs of the rules that the server may have violated, with the most likely rule first."""
    title: str
    """The title of the vector or test case that found the bug, or an empty string if a random trace found it."""
    trace: Trace | None = None
    vector: str = ""
    step: Step | None = None
    """The test step that got the wrong response.

    The step must be set unless it can be looked up in ``trace`` by the name in ``lane``.
    """
    earlier: Sequence[Step] = ()
    """The steps of the failed test vector, which the report shows if the deviation has no trace."""
    lane: str = ""
    place: str = ""
    also: Sequence[str] = ()
    """The paths of any additional response fields that differ from the responses of refjs."""
    expected: Json = None
    came: Json = None
    reference: Sequence[Json] = ()
    answer: Sequence[Json] = ()
    explains: int = 1
    """The number of tests that fail because of this deviation."""
    releases: Sequence[str] = ()
    """The nats-server releases that are known to have the same bug."""
    missing: bool = False
    """Whether the server lacks the tested feature entirely."""
    fatal: bool = False
    """Whether the test that reproduces this deviation crashes or hangs the server."""
    needs: str = ""
    """The capability that the reproducing test needs: ``time``, ``restart``, ``cluster``, or an empty string for none.
    """
    seconds: float = 0.0
    """The number of seconds from the start of the search until this deviation was found."""
