"""Traces played step by step: the next one comes when the answers to the last have come, however long that takes.

What is to be waited for is known from refjs, which played the trace before: everything that came until the next step.
Nothing depends on the load of the machine then, and nothing is slower than the server: only where no answer is
expected, a short silence must do.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final, final

from refjs.conform.matching import Json
from refjs.conform.traces.compare import ANY_TIME, Observations, agrees
from refjs.conform.traces.play import Player
from refjs.conform.traces.stage import Performer
from refjs.conform.traces.trace import REST, Request, Trace
from refjs.types.units import MILLISECOND, SECOND, Nanos

_GAP_MAX: Final = SECOND
_POLL: Final = 8 * MILLISECOND
"""How often all players are looked at: those that heard nothing may have waited long enough."""


@final
class Pace(Performer):
    """One trace, and what it waits for.

    An answer that is ``expected`` is waited for as long as ``timeout``; ``silence`` stands for one that is not.
    """

    def __init__(self, trace: Trace, prefix: str, expected: Observations, silence: Nanos, timeout: Nanos) -> None:
        self.player = Player(trace, prefix)
        self._lanes = [step.lane if isinstance(step, Request) else "" for step in trace.steps]
        self._starts = [*(step.at for step in trace.steps), ANY_TIME]
        self._expected = expected
        self._times = {lane: _times_of(heard) for lane, heard in expected.items()}
        self._missed: set[str] = set()
        """On which lanes something was waited for in vain."""
        self._silence = silence
        self._longest = timeout
        self._next = 0
        self._awaited: dict[str, int] = {}
        self._since: Nanos = 0
        self._asks = ""
        """The lane that is asked until it says what refjs said."""
        self._rests: bool | None = None
        self._asked: Nanos = 0
        self._gap = _POLL
        """How long it takes until it is asked again: ever longer."""
        self._timeout = timeout

    def turn(self, now: Nanos) -> bytes:
        return self._go_on(now) if self._may_go_on(now) else self._ask_again(now)

    def _may_go_on(self, now: Nanos) -> bool:
        """Tell whether the last step has had its answers, or its time."""
        timeout = self._timeout if self._asks else self._longest
        if now >= self._since + (timeout if self._is_waiting() else self._silence):
            return True
        hurries = bool(self._awaited) and 0 < self._next < len(self._lanes) and not self._rests_next()
        return hurries and not self._is_waiting()

    def _rests_next(self) -> bool:
        """Tell whether the next step is to find everything at rest: what is under way may not have begun yet."""
        return self._lanes[self._next].startswith(REST)

    def _is_waiting(self) -> bool:
        return bool(self._lagging_lanes()) or (bool(self._asks) and not self._is_at_rest())

    def _is_at_rest(self) -> bool:
        """Tell whether the last answer says what refjs said; each is looked at once."""
        if self._rests is None and self.player.recording.lanes[self._asks]:
            self._rests = agrees(self.player.recording, self._asks, self._expected.get(self._asks, ()))
        return self._rests is True

    def _ask_again(self, now: Nanos) -> bytes:
        """Return what asks once more whether all is at rest, where the last answer says that it is not."""
        if not self._asks or now < self._asked + self._gap or not self.player.recording.lanes[self._asks]:
            return b""
        self._asked = now
        self._gap = min(2 * self._gap, _GAP_MAX)
        self._rests = None
        return self.player.ask_again()

    def _go_on(self, now: Nanos) -> bytes:
        """Return what the next step sends.

        A player that waited in vain once differs, and waits no more on that lane, or for rest.
        """
        if self._asks and self._is_waiting():
            self._timeout = max(self._silence, _POLL)
        self._since = self._asked = now
        self._asks, self._rests, self._gap = "", None, _POLL
        if self._next == len(self._lanes):
            self.player.finished = True
            return b""
        self._missed |= self._lagging_lanes()
        self._awaited = self._answers_to(self._next)
        lane = self._lanes[self._next]
        self._next += 1
        if lane.startswith(REST):
            self._asks = lane
        return self.player.act(now)

    def _answers_to(self, location: int) -> dict[str, int]:
        """Return how many messages refjs received on each lane between the step at ``location`` and the next."""
        start, end = self._starts[location], self._starts[location + 1]
        counts = {lane: bisect_left(times, end) for lane, times in self._times.items() if lane not in self._missed}
        return {lane: count for lane, count in counts.items() if count > bisect_left(self._times[lane], start)}

    def _lagging_lanes(self) -> set[str]:
        """Return on which lanes less came than was waited for."""
        lanes = self.player.recording.lanes
        return {lane for lane, count in self._awaited.items() if len(lanes.get(lane, ())) < count}


def _times_of(heard: Sequence[Json]) -> list[int]:
    """Return when each message came, in ms; errors have no time, and are not waited for."""
    return sorted(int(str(each["at"])[1:]) for each in heard if isinstance(each, dict))
