"""How traces are played on a server and compared with the reference: step by step, or each at its own times."""

from __future__ import annotations

import time
from abc import abstractmethod
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final, NamedTuple, TypeAlias, final

from refjs.conform.hunting.fatal import check_alive
from refjs.conform.hunting.pursuits import Comparison
from refjs.conform.link import SocketLink, TargetError
from refjs.conform.traces.compare import ANY_TIME, compare_as, observe
from refjs.conform.traces.lockstep import Pace
from refjs.conform.traces.play import LOST, Player, Recording, Restarter
from refjs.conform.traces.rounds import Round, Rounds, find, said
from refjs.conform.traces.run import Finding, try_here
from refjs.conform.traces.stage import Performer, Stage
from refjs.conform.traces.stretch import stretched
from refjs.conform.traces.trace import Request, Trace
from refjs.types.profile import Profile
from refjs.types.units import MILLISECOND, SECOND, Nanos

_SILENCES: Final = (25 * MILLISECOND, 150 * MILLISECOND, 600 * MILLISECOND)
"""How long a silence stands for an answer that is not expected, the calmer the longer."""
_PATIENCE: Final = (SECOND, 4 * SECOND, 15 * SECOND)
"""How long is waited for an answer that the reference gives."""
_PARTING: Final = 10 * SECOND
"""How long the server may take to remove the streams of what was not played to its end."""
_LATENESS: Final = 40 * MILLISECOND
"""Where steps were later than that, the machine was busy, and a difference tells nothing."""
_SHORTEST_LIFE: Final = 4 * SECOND
"""So long an ephemeral consumer surely lives that nothing uses: the server deletes it after five seconds."""
_SLOW: Final = SECOND
"""A trace without waits is over sooner, unless answers have to be waited for in vain."""
_FEWEST: Final = 8
_AT_A_TURN: Final = 8
"""So many traces begin before the others are heard again: the reference plays each first, which takes a while."""
_TIMERS: Final = frozenset({"Nats-Schedule", "Nats-TTL"})
"""Headers that let something happen by itself, after a second at the soonest."""
_SHARING: Final = 100
"""How many traces share the restarts of a server."""
_FACTORS: Final = (3, 5, 8)
"""How much more slowly traces are played whose times matter."""
_RESTARTING: Final = (1, 3, 5)
"""The same for traces in which the server restarts: most of them say nothing about time."""
_TRIES: Final = 3
"""So often a trace is played in which the servers differ while the machine is too busy to tell."""

Judged: TypeAlias = Callable[[Recording], tuple[Finding | None, bool]]
"""Compares what a server did in one trace with the reference, and tells whether it came too late for that."""


class _Try(NamedTuple):
    """A trace that is being played, under the name of its first try."""

    name: str
    trace: Trace
    calm: int
    judge: Judged
    number: int


class _SideBySide(Comparison):
    """Plays ``at_first`` so many traces on connections of their own, then up to ``at_once``; fewer where it is slow.

    What comes late tells nothing, and the more traces there are the later all is.  ``salt`` and a number, from
    ``count`` on, make the names of each trace its own.
    """

    at_once: int
    at_first: int

    def __init__(self, url: str, salt: str, profile: Profile, count: int = 0) -> None:
        self._url = url
        self._stage = Stage(SocketLink(url), time.time_ns() - time.monotonic_ns())
        self._salt = salt
        self._profile = profile
        self._count = count
        self._tries: dict[str, _Try] = {}
        self._room = float(self.at_first)
        self._was_ever_slow = False
        self._begun = 0

    @abstractmethod
    def _prepare(self, trace: Trace, prefix: str, calm: int) -> tuple[Performer, Judged]:
        """Return what plays ``trace``, and what judges it then."""

    @abstractmethod
    def _was_slow(self, recording: Recording) -> bool:
        """Tell whether the server took so long in a trace that little can be said of it."""

    def has_room(self) -> bool:
        return self._begun < _AT_A_TURN and len(self._stage) < self._room

    def _adapt(self, recording: Recording) -> None:
        """Play more at a time until one is slow, then fewer, and slowly more again; all that play may be slow, too."""
        if self._was_slow(recording):
            self._was_ever_slow = True
            self._room = max(_FEWEST, self._room * (1 - 1 / (2 * self._room)))
        else:
            self._room = min(self.at_once, self._room + (1 / self._room if self._was_ever_slow else 1))

    def begin(self, trace: Trace, calm: int) -> str:
        return self._try("", trace, calm, 1)

    def _try(self, first: str, trace: Trace, calm: int, number: int) -> str:
        self._count += 1
        self._begun += 1
        performer, judge = self._prepare(trace, f"x{self._salt:0>2}q{self._count:06d}", calm)
        name = self._stage.begin(performer)
        self._tries[name] = _Try(first or name, trace, calm, judge, number)
        return name

    def turn(self) -> Mapping[str, Finding | None]:
        self._begun = 0
        ended = self._stage.turn()
        if any(recording.errors[-1:] == [LOST] for recording in ended.values()):
            check_alive(self._url)  # else the server has ended with them
        findings: dict[str, Finding | None] = {}
        for name, recording in ended.items():
            self._adapt(recording)
            tried = self._tries.pop(name)
            finding, is_late = tried.judge(recording)
            if finding is not None and is_late and tried.number < _TRIES:
                self._try(tried.name, tried.trace, tried.calm, tried.number + 1)
            else:
                findings[tried.name] = None if is_late else finding
        return findings

    def close(self) -> None:
        with suppress(TargetError):  # a server that is gone keeps nothing
            self._stage.clear(_PARTING)
        self._stage.link.close_all()


def is_outlived(trace: Trace, recording: Recording, lane: str) -> bool:
    """Tell whether what came on ``lane`` came so late that a server may have done something by itself meanwhile."""
    heard = recording.lanes.get(lane, [])
    headers = {name for step in trace.steps if isinstance(step, Request) for name in step.headers}
    lasts = _SHORTEST_LIFE if _TIMERS.isdisjoint(headers) else SECOND
    return bool(heard) and heard[0].at > lasts


@final
class InSteps(_SideBySide):
    """Plays traces in which no time matters: the next step comes when the answers to the last have come."""

    at_once = at_first = 160

    def _was_slow(self, recording: Recording) -> bool:
        return bool(recording.times) and recording.times[-1] * MILLISECOND > _SLOW

    def _prepare(self, trace: Trace, prefix: str, calm: int) -> tuple[Performer, Judged]:
        ours = try_here(trace, self._profile)

        def judge(recording: Recording) -> tuple[Finding | None, bool]:
            expected, came = said(ours), said(observe(recording))
            mismatch = compare_as(self._profile, expected, came, ANY_TIME)
            if mismatch is None:
                return None, False
            return Finding(trace, mismatch, expected, came), is_outlived(trace, recording, mismatch.lane)

        return Pace(trace, prefix, ours, _SILENCES[calm], _PATIENCE[calm]), judge


@final
class _Punctual(Performer):
    """Takes each step when it is due."""

    def __init__(self, trace: Trace, prefix: str) -> None:
        self.player = Player(trace, prefix, checks=True)

    def turn(self, now: Nanos) -> bytes:
        return self.player.act(now) if now >= self.player.due() else b""


@final
class InTime(_SideBySide):
    """Plays traces each at its own times, stretched; the reference then plays them at the times that it came to."""

    at_once = 300  # most of them wait
    at_first = 16  # hundreds that begin together are all late, and the first ones are the best

    def _was_slow(self, recording: Recording) -> bool:
        return recording.late > _LATENESS

    def _prepare(self, trace: Trace, prefix: str, calm: int) -> tuple[Performer, Judged]:
        factor = _FACTORS[calm]
        slower = stretched(trace, factor)

        def judge(recording: Recording) -> tuple[Finding | None, bool]:
            finding = find(slower, recording, factor, self._profile)
            return None if finding is None else finding._replace(trace=trace), recording.late > factor * _LATENESS

        return _Punctual(slower, prefix), judge


@final
class Interrupted(Comparison):
    """Plays traces in which the server restarts, a batch of them at a time: all share its restarts."""

    def __init__(self, url: str, salt: str, profile: Profile, restart: Restarter) -> None:
        self._rounds = Rounds(url, salt, restart, profile)
        self._count = 0
        self._next: dict[str, tuple[Trace, int]] = {}

    def has_room(self) -> bool:
        return len(self._next) < _SHARING

    def begin(self, trace: Trace, calm: int) -> str:
        self._count += 1
        self._next[str(self._count)] = trace, calm
        return str(self._count)

    def turn(self) -> Mapping[str, Finding | None]:
        calm = max(calm for _, calm in self._next.values())  # they are few, and hold up others the least
        begun = {name: trace for name, (trace, wanted) in self._next.items() if wanted == calm}
        self._next = {name: each for name, each in self._next.items() if name not in begun}
        findings = self._rounds.sift(list(begun.values()), Round(_RESTARTING[calm], _SHARING))
        pairs = zip(begun.items(), findings, strict=True)
        return {name: None if found is None else found._replace(trace=trace) for (name, trace), found in pairs}

    def close(self) -> None:
        self._next.clear()
