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

    ``lane`` and ``place`` identify the value that differs. ``expected`` is the value that refjs sends, and ``came`` is
    the value that the server sent. ``reference`` and ``answer`` hold all messages on that lane from refjs and from the
    server, respectively.

    A deviation that a vector found also has the vector's ID and the failed ``step``. Such a deviation has a trace only
    if the vector was generated from a trace.
    """

    rules: Sequence[str]
    """The IDs of the rules that the server may have violated, with the most likely rule first."""
    title: str
    """The title of the vector or test case. The title is empty for a random trace."""
    trace: Trace | None = None
    vector: str = ""
    step: Step | None = None
    """The step whose response differs. This field is needed if ``lane`` does not identify a step of ``trace``."""
    earlier: Sequence[Step] = ()
    """The vector's steps, which are used to describe the deviation if there is no trace."""
    lane: str = ""
    place: str = ""
    also: Sequence[str] = ()
    """The other fields that differ in the same responses."""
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
    """Whether the test crashes or hangs the server."""
    needs: str = ""
    """The test's extra requirement, which is ``time``, ``restart``, ``cluster`` or an empty string."""
    seconds: float = 0.0
    """The number of seconds from the start of the search until this deviation was found."""
