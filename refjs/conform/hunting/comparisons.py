"""Plays traces on a server in one of three modes: in lockstep, on schedule, or on schedule with restarts."""

from __future__ import annotations

import secrets
import time
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, TypeAlias, final

from refjs.conform.hunting.scheduler import FAST, Comparison
from refjs.conform.hunting.scripts import Need
from refjs.conform.link import SocketLink, TargetError
from refjs.conform.owned import OwnedServer
from refjs.conform.traces.compare import ANY_TIME, compare_as, observe
from refjs.conform.traces.lockstep import Pace
from refjs.conform.traces.normalize import said
from refjs.conform.traces.play import LOST, Player, Recording, Restarter, play
from refjs.conform.traces.replay import find
from refjs.conform.traces.run import Finding, try_here
from refjs.conform.traces.stage import Performer, Stage
from refjs.conform.traces.stretch import stretched
from refjs.conform.traces.trace import Request, Trace
from refjs.types.profile import DEFAULT, Profile
from refjs.types.units import MILLISECOND, SECOND, Nanos

STRETCHED: Final = (3, 5, 8)
"""The factor by which a timed trace is slowed down at each speed."""
UNSTRETCHED: Final = (1, 1, 1)
"""Traces from files are not slowed down, because ``stretched`` cannot scale some durations, such as message TTLs."""
_SILENCES: Final = (25 * MILLISECOND, 150 * MILLISECOND, 600 * MILLISECOND)
"""The time to wait in lockstep mode, at each speed, after a step to which refjs sends no reply."""
_TIMEOUT: Final = (SECOND, 4 * SECOND, 15 * SECOND)
"""The reply timeout in lockstep mode at each speed. The longest covers the 10 s source retry of nats-server."""
_CLEANUP: Final = 10 * SECOND
"""How long the server may take to delete the streams of aborted traces."""
_GREETING: Final = 10 * SECOND
_LATENESS: Final = 40 * MILLISECOND
"""If a step is sent later than this, the machine counts as busy and any difference is inconclusive."""
_SHORTEST_LIFE: Final = 4 * SECOND
"""The minimum lifetime of an idle ephemeral consumer, which the server deletes after five seconds."""
_SLOW: Final = SECOND
"""A lockstep trace finishes within this time unless the server is busy or a reply is missing."""
_FEWEST: Final = 8
_AT_A_TURN: Final = 8
"""The maximum number of traces to start per turn. Starting a trace takes time, because refjs plays it first."""
_TIMERS: Final = frozenset({"Nats-Schedule", "Nats-TTL"})
"""Headers that start a timer of at least one second."""
_SHARING: Final = 100
"""The maximum number of traces in a batch that shares the same server restarts."""
_TRIES: Final = 3
"""The maximum number of attempts for a trace whose result is inconclusive because the machine is busy."""

Evaluate: TypeAlias = Callable[[Recording], Finding | None]


class Target(NamedTuple):
    """A server under test, with the settings for comparing it with refjs."""

    url: str
    profile: Profile = DEFAULT
    """The nats-server release that refjs imitates."""
    restart: Restarter | None = None
    factors: Sequence[int] = STRETCHED
    at_first: int = 16
    """The initial number of concurrent timed traces. The number is halved on a busy machine to keep steps on time."""

    def comparison(self, need: Need) -> Comparison:
        """Return a new comparison for traces that have this ``need``."""
        if need is Need.RESTARTS:
            return Interrupted(self)
        if need is Need.TIME:
            return InTime(self, self.at_first, max(_FEWEST, self.at_first // 2))
        return InSteps(self, InSteps.at_once, _FEWEST)


def restarter(server: OwnedServer) -> Restarter:
    """Return a function that performs a ``Restart`` step on ``server``."""
    return lambda step: server.restart(kill=step.kill)


def check_alive(url: str) -> None:
    """Raise ``TargetError`` unless the server at ``url`` sends data on a new connection."""
    link = SocketLink(url)
    try:
        link.open("new")
        arrivals = link.arrivals(link.now() + _GREETING)
        if not arrivals or arrivals[0].data is None:
            raise TargetError("The server no longer sends INFO to new connections.")
    finally:
        link.close_all()


def _new_prefix() -> str:
    """Return a unique name prefix with the same length and sort order as the prefix that refjs uses."""
    return f"x0{secrets.token_hex(4)}"


def _clock_offset() -> Nanos:
    return time.time_ns() - time.monotonic_ns()


class _Try(NamedTuple):
    """One attempt at playing a trace. ``name`` is the key of the trace's first attempt."""

    name: str
    trace: Trace
    speed: int
    evaluate: Evaluate
    number: int


class _Concurrent(Comparison):
    """Plays traces concurrently, each on its own connection.

    The concurrency starts at ``at_first`` and then adapts between ``fewest`` and ``at_once``.
    """

    at_once: int

    def __init__(self, target: Target, at_first: int, fewest: int) -> None:
        self._target = target
        self._stage = Stage(SocketLink(target.url), _clock_offset())
        self._tries: dict[str, _Try] = {}
        self._room = float(at_first)
        self._fewest = fewest
        self._was_ever_slow = False
        self._begun = 0

    @abstractmethod
    def _prepare(self, trace: Trace, speed: int) -> tuple[Performer, Evaluate]:
        """Return the object that plays ``trace`` and the function that evaluates its recording."""

    @abstractmethod
    def _was_slow(self, recording: Recording) -> bool:
        """Return whether the recording shows that the machine is overloaded."""

    def has_room(self) -> bool:
        return self._begun < _AT_A_TURN and len(self._stage) < self._room

    def _adapt(self, recording: Recording) -> None:
        """Raise the concurrency quickly until a trace is slow. After that, lower and raise it gradually."""
        if self._was_slow(recording):
            self._was_ever_slow = True
            self._room = max(self._fewest, self._room * (1 - 1 / (2 * self._room)))
        else:
            self._room = min(self.at_once, self._room + (1 / self._room if self._was_ever_slow else 1))

    def begin(self, trace: Trace, speed: int) -> str:
        return self._try("", trace, speed, 1)

    def _try(self, first: str, trace: Trace, speed: int, number: int) -> str:
        self._begun += 1
        performer, evaluate = self._prepare(trace, speed)
        name = self._stage.begin(performer)
        self._tries[name] = _Try(first or name, trace, speed, evaluate, number)
        return name

    def turn(self) -> Mapping[str, Finding | None]:
        self._begun = 0
        ended = self._stage.turn()
        if any(recording.errors[-1:] == [LOST] for recording in ended.values()):
            check_alive(self._target.url)  # Report a crash once, not as a difference in each trace.
        findings: dict[str, Finding | None] = {}
        for name, recording in ended.items():
            self._adapt(recording)
            tried = self._tries.pop(name)
            finding = tried.evaluate(recording)
            if finding is not None and finding.inconclusive and tried.number < _TRIES:
                self._try(tried.name, tried.trace, tried.speed, tried.number + 1)
            else:
                findings[tried.name] = finding
        return findings

    def close(self) -> None:
        with suppress(TargetError):  # The server may already be down.
            self._stage.clear(_CLEANUP)
        self._stage.link.close_all()


def is_outlived(trace: Trace, recording: Recording, lane: str) -> bool:
    """Return whether the reply on ``lane`` came so late that one of the server's timers may have fired before it."""
    heard = recording.lanes.get(lane, [])
    headers = {name for step in trace.steps if isinstance(step, Request) for name in step.headers}
    lasts = _SHORTEST_LIFE if _TIMERS.isdisjoint(headers) else SECOND
    return bool(heard) and heard[0].at > lasts


@final
class InSteps(_Concurrent):
    """Plays traces that do not depend on time. Each step is sent after the replies to the previous step arrive."""

    at_once = 160

    def _was_slow(self, recording: Recording) -> bool:
        return bool(recording.times) and recording.times[-1] * MILLISECOND > _SLOW

    def _prepare(self, trace: Trace, speed: int) -> tuple[Performer, Evaluate]:
        ours = try_here(trace, self._target.profile)

        def evaluate(recording: Recording) -> Finding | None:
            expected, actual = said(ours), said(observe(recording))
            mismatch = compare_as(self._target.profile, expected, actual, ANY_TIME)
            if mismatch is None:
                return None
            return Finding(trace, mismatch, expected, actual, is_outlived(trace, recording, mismatch.lane))

        return Pace(trace, _new_prefix(), ours, _SILENCES[speed], _TIMEOUT[speed]), evaluate


@final
class _OnSchedule(Performer):
    """Sends each step of a trace at its scheduled time."""

    def __init__(self, trace: Trace) -> None:
        self.player = Player(trace, _new_prefix(), checks=True)

    def turn(self, now: Nanos) -> bytes:
        return self.player.act(now) if now >= self.player.due() else b""


def _find_timed(target: Target, trace: Trace, speed: int, recording: Recording, *, jitter: bool) -> Finding | None:
    """Compare the recording of a slowed-down trace with refjs. The returned finding holds the original trace."""
    factor = target.factors[speed]
    finding = find(stretched(trace, factor), recording, factor, target.profile, jitter=jitter and speed != FAST)
    return finding and finding._replace(trace=trace)


@final
class InTime(_Concurrent):
    """Plays slowed-down traces on schedule, and then replays each trace on refjs at the recorded times."""

    at_once = 300  # Timed traces spend most of their time waiting.

    def _was_slow(self, recording: Recording) -> bool:
        return recording.late > _LATENESS

    def _prepare(self, trace: Trace, speed: int) -> tuple[Performer, Evaluate]:
        factor = self._target.factors[speed]

        def evaluate(recording: Recording) -> Finding | None:
            late = recording.late > factor * _LATENESS
            # Jitter cannot explain a late run, and the extra replays would make the other traces late too.
            finding = _find_timed(self._target, trace, speed, recording, jitter=not late)
            return finding and finding._replace(inconclusive=late)

        return _OnSchedule(stretched(trace, factor)), evaluate


@final
class Interrupted(Comparison):
    """Plays traces that restart the server. All traces in a batch share the same restarts."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._next: dict[str, tuple[Trace, int]] = {}

    def has_room(self) -> bool:
        return len(self._next) < _SHARING

    def begin(self, trace: Trace, speed: int) -> str:
        prefix = _new_prefix()
        self._next[prefix] = trace, speed
        return prefix

    def turn(self) -> Mapping[str, Finding | None]:
        target = self._target
        speed = max(speed for _, speed in self._next.values())  # Slow traces are rare, so run them first.
        batch = {prefix: trace for prefix, (trace, wanted) in self._next.items() if wanted == speed}
        self._next = {prefix: each for prefix, each in self._next.items() if prefix not in batch}
        slower = [stretched(trace, target.factors[speed]) for trace in batch.values()]
        link = SocketLink(target.url)
        try:
            recordings = play(link, slower, list(batch), _clock_offset(), target.restart, checks=True)
        finally:
            link.close_all()
        return {each.prefix: _find_timed(target, batch[each.prefix], speed, each, jitter=True) for each in recordings}

    def close(self) -> None:
        self._next.clear()
