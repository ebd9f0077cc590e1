"""The three ways to play traces on a server: in lockstep, on schedule, and on schedule with restarts."""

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
"""For traces from files.  They may contain durations that ``stretched`` does not know, such as a message TTL."""
_SILENCES: Final = (25 * MILLISECOND, 150 * MILLISECOND, 600 * MILLISECOND)
"""How long lockstep waits, at each speed, after a step that refjs does not answer."""
_TIMEOUT: Final = (SECOND, 4 * SECOND, 15 * SECOND)
"""How long lockstep waits, at each speed, for a reply that refjs sends.  nats-server retries a source after 10 s."""
_CLEANUP: Final = 10 * SECOND
"""How long the server may take to delete the streams of aborted traces."""
_GREETING: Final = 10 * SECOND
_LATENESS: Final = 40 * MILLISECOND
"""If a step was later than this, the machine was busy and a difference is inconclusive."""
_SHORTEST_LIFE: Final = 4 * SECOND
"""An idle ephemeral consumer lives at least this long.  The server deletes it after five seconds."""
_SLOW: Final = SECOND
"""A lockstep trace takes less than this, unless the server is busy or a reply is missing."""
_FEWEST: Final = 8
_AT_A_TURN: Final = 8
"""How many traces start before the running ones are served again.  refjs plays each one first, which takes time."""
_TIMERS: Final = frozenset({"Nats-Schedule", "Nats-TTL"})
"""Headers that start a timer of at least one second."""
_SHARING: Final = 100
"""How many traces share the restarts of a server."""
_TRIES: Final = 3
"""How often a trace is played if it differs while the machine is too busy."""

Evaluate: TypeAlias = Callable[[Recording], Finding | None]


class Target(NamedTuple):
    """A server, and how to compare it with refjs."""

    url: str
    profile: Profile = DEFAULT
    """The release that refjs imitates."""
    restart: Restarter | None = None
    factors: Sequence[int] = STRETCHED
    at_first: int = 16
    """How many timed traces start at once.  Hundreds would all be late.  On a busy machine, half as many run."""

    def comparison(self, need: Need) -> Comparison:
        """Return a new comparison for traces that have this ``need``."""
        if need is Need.RESTARTS:
            return Interrupted(self)
        if need is Need.TIME:
            return InTime(self, self.at_first, max(_FEWEST, self.at_first // 2))
        return InSteps(self, InSteps.at_once, _FEWEST)


def restarter(server: OwnedServer) -> Restarter:
    """Return a function that restarts ``server`` as a ``Restart`` step asks."""
    return lambda step: server.restart(kill=step.kill)


def check_alive(url: str) -> None:
    """Raise ``TargetError`` unless the server at ``url`` sends something to a new connection."""
    link = SocketLink(url)
    try:
        link.open("new")
        arrivals = link.arrivals(link.now() + _GREETING)
        if not arrivals or arrivals[0].data is None:
            raise TargetError("The server no longer sends INFO to new connections.")
    finally:
        link.close_all()


def _new_prefix() -> str:
    """Return a unique prefix that is as long as the one refjs uses, and sorts like it."""
    return f"x0{secrets.token_hex(4)}"


def _clock_offset() -> Nanos:
    return time.time_ns() - time.monotonic_ns()


class _Try(NamedTuple):
    """A running trace.  ``name`` is the key of its first try."""

    name: str
    trace: Trace
    speed: int
    evaluate: Evaluate
    number: int


class _Concurrent(Comparison):
    """Plays each trace on its own connection: ``at_first`` at the start, then between ``fewest`` and ``at_once``."""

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
        """Raise the concurrency until a trace is slow.  Then lower it, and raise it again gradually."""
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
            check_alive(self._target.url)  # a crash is not a difference in every running trace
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
        with suppress(TargetError):  # the server is gone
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
    """Plays traces that do not depend on time.  Each step is sent after the replies to the previous one."""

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
    """Sends each step when it is due."""

    def __init__(self, trace: Trace) -> None:
        self.player = Player(trace, _new_prefix(), checks=True)

    def turn(self, now: Nanos) -> bytes:
        return self.player.act(now) if now >= self.player.due() else b""


def _find_timed(target: Target, trace: Trace, speed: int, recording: Recording, *, jitter: bool) -> Finding | None:
    """Compare the ``recording`` of a stretched ``trace`` with refjs.  The finding holds the original trace."""
    factor = target.factors[speed]
    finding = find(stretched(trace, factor), recording, factor, target.profile, jitter=jitter and speed != FAST)
    return finding and finding._replace(trace=trace)


@final
class InTime(_Concurrent):
    """Plays traces on schedule, slowed down.  refjs then replays each one at the recorded times."""

    at_once = 300  # most of them are waiting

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
    """Plays traces that restart the server.  They run in batches, and all traces of a batch share the restarts."""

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
        speed = max(speed for _, speed in self._next.values())  # these are few, so they delay the others least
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
