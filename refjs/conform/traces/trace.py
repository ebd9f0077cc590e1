"""What a trace is: a timetable of what one client does to a server, as plain JSON.

Nothing in a trace says what should come back: it is played on two servers and what they did is compared
(``trace_compare``).  Each step has its time in ms since the start, so that leaving a step out moves no other.

``%`` in a subject or a text stands for a prefix that no other trace has; ``{lane}`` for the name that came on that
lane: of a consumer named by the server, or of a client that it pinned.  ``{pin}`` is the client that was pinned last,
and ``{@500}`` the time 500 ms after the beginning.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final, TypeAlias, final

import msgspec

from refjs.conform.matching import Json
from refjs.types.saved_text import as_utf8

MARK: Final = "%"
"""Stands for the prefix of a trace."""

REST: Final = "rest"
"""How lanes begin whose requests wait until something has come to rest: a server in real time is asked until then."""


class TraceError(Exception):
    """A file holds no trace; ``str(error)`` is one sentence."""


class _Step(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True, tag_field="do"):
    """What all steps have: when they happen, in ms since the trace began."""

    at: int


@final
class Request(_Step, frozen=True, kw_only=True, tag="request"):
    """Publish ``json`` or ``text`` on ``subject``; what answers is collected on ``lane`` (empty: no reply subject)."""

    lane: str = ""
    subject: str
    headers: dict[str, str] = {}
    json: Json = None
    text: str = ""


@final
class Subscribe(_Step, frozen=True, kw_only=True, tag="subscribe"):
    """Collect what is published on ``subject``, as a member of the group ``queue`` where one is named."""

    lane: str
    subject: str
    queue: str = ""


@final
class Unsubscribe(_Step, frozen=True, kw_only=True, tag="unsubscribe"):
    """Listen on ``lane`` no more."""

    lane: str


@final
class Ack(_Step, frozen=True, kw_only=True, tag="ack"):
    """Acknowledge a delivery with ``text``; nothing happens where there was none yet.

    Of what ``consumer`` (``<stream>.<name>``) delivered so far, by consumer sequence, the one at index ``nth`` modulo
    their number.  A confirmation is collected on ``lane`` (empty: not asked for).
    """

    lane: str = ""
    consumer: str
    nth: int
    text: str


@final
class Confirm(_Step, frozen=True, kw_only=True, tag="confirm"):
    """Answer the last flow-control request that came on ``lane``; nothing happens where there was none yet.

    In ``headers``, ``{consumer}`` and ``{stream}`` are the sequences of the last message that came there.
    """

    lane: str
    headers: dict[str, str] = {}


@final
class Restart(_Step, frozen=True, kw_only=True, tag="restart"):
    """Stop the server and start it again; the client comes back with all its subscriptions.

    ``takes`` is how many ms no server is there.  Where it takes longer, all later steps are as much later.  With
    ``kill`` the server has no time to store what it has in memory.
    """

    takes: int = 0
    kill: bool = False


Step: TypeAlias = Request | Subscribe | Unsubscribe | Ack | Confirm | Restart


@final
class Trace(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Steps in the order of their times; what comes until ``end`` (ms) counts."""

    steps: Sequence[Step]
    end: int


def has_restarts(trace: Trace) -> bool:
    """Tell whether ``trace`` restarts its server."""
    return any(isinstance(step, Restart) for step in trace.steps)


def encode(trace: Trace) -> str:
    """Return ``trace`` as JSON, a step a line."""
    lines = ",\n".join(f"  {msgspec.json.encode(step).decode()}" for step in trace.steps)
    return f'{{"end": {trace.end}, "steps": [\n{lines}\n]}}\n'


def decode(data: bytes | str, name: str = "the trace") -> Trace:
    """Return the trace that ``data`` holds; raise ``TraceError`` where it holds none."""
    try:
        trace = msgspec.json.decode(data, type=Trace)
    except (msgspec.DecodeError, RecursionError) as error:
        raise TraceError(f"{name} is not a valid trace: {error}.") from error
    times = [step.at for step in trace.steps]
    if times != sorted(times):
        raise TraceError(f"{name} is not a valid trace: its steps must be sorted by time.")
    return trace


def read(path: Path) -> Trace:
    """Return the trace in a file; raise ``TraceError`` where it cannot be read."""
    try:
        return decode(as_utf8(path.read_bytes()), str(path))
    except OSError as error:
        raise TraceError(f"{path} cannot be read: {error.strerror}.") from error
