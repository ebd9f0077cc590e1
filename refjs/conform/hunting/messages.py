"""Defines the task that a hunt gives to a search process, and the messages that the two exchange."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from refjs.conform.deviation import Deviation
from refjs.conform.hunting.cases import Need, Part
from refjs.conform.hunting.triage import Dropped
from refjs.conform.running.selection import Selection
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace
from refjs.search.confirmation import Counts
from refjs.support.internal_error import InternalError


class Search(NamedTuple):
    """The parameters of a search process, including the expected nats-server release and the time limit.

    If ``command`` is set, the search process starts its own server with that command. If ``command`` is empty, the
    search process connects to ``url``.
    """

    need: Need
    url: str
    command: str
    release: str
    seed: int
    seconds: float
    selection: Selection = Selection()
    strict: bool = False
    part: Part = Part.ALL
    cores: float | None = None
    """The number of cores that the search and its servers may use on average, if there is a limit."""
    control: str = ""
    """The command that starts the control, or an empty string if the server is compared with refjs."""
    overtime: float = 0.0
    """The seconds after ``seconds`` in which the search still decides its differences, unless the parent stops it."""
    gives_way: bool = False
    """Whether the search starts no new traces while the search without timers is examining bugs."""
    shard: int = 0
    shards: int = 1
    """The number of searches that divide the corpus among them."""


class Caught(NamedTuple):
    """A message that reports a new difference and the case that showed it. ``minimal`` is set if it was shrunk."""

    need: Need
    deviation: TraceDeviation
    case: Case
    minimal: bool


class Fatal(NamedTuple):
    """A message that reports a crash or hang. ``trace`` is None if the trace that caused it is unknown."""

    need: Need
    reason: str
    trace: Trace | None
    log: str = ""
    suspects: Sequence[Trace] = ()
    """The traces that were running at the time of the crash. They are listed only if the cause is unknown."""
    counts: Counts | None = None
    """How often each server crashed when the trace was repeated. If the control crashed, this is a probable fix."""


class Stopped(NamedTuple):
    """A message that reports that a search cannot continue, for example because its server does not start."""

    need: Need
    reason: str


class Untried(NamedTuple):
    """A message that says what was not examined, and why."""

    text: str
    is_doubt: bool = False
    """Whether this omission makes the hunt inconclusive."""


class Progress(NamedTuple):
    """A status update from a search of traces without timers to the other searches."""

    is_examining: bool = False
    """Whether the sender is shrinking a crash or many bugs. A slower search would only find the same ones."""
    passed: frozenset[str] = frozenset()
    """The fields and statuses that the sender has started to ignore since its last update."""
    differing: frozenset[str] = frozenset()
    """The cases that have differed since the last update. A slower environment would show the same bug."""


class Done(NamedTuple):
    """The final message of a search."""

    need: Need
    played: int
    explains: tuple[int, ...]
    """For each ``Caught`` message in order, the number of traces that showed the same difference."""
    unexamined: int
    """The number of differences that were neither reported nor attributed to a reported one."""
    part: Part = Part.ALL
    unconfirmed: int = 0
    """The number of differences that there was no time to confirm."""
    dropped: Mapping[Dropped, int] = {}
    """The number of other differences that were not reported, by reason."""
    random: int = 0
    """The number of random traces that were examined."""
    examined: int = 0
    abandoned: int = 0
    passed: frozenset[str] = frozenset()
    """The fields and statuses that the search ignored because they differed so often."""
    cpu_seconds: float = 0.0
    """The CPU time that the search process has used. The servers under test are not included."""


Message = Caught | Deviation | Fatal | Trace | Stopped | Untried | Progress | Done | InternalError
"""A ``Trace`` that is sent on its own crashes both servers."""
News = TraceDeviation | Trace | Progress
