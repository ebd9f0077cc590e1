"""The world that everything simulated lives in: one clock of integer nanoseconds and the streams of randomness.

Its agenda holds plain actions, for a node is a state machine already and an event around each would cost as much as the
rest.  SimPy's processes take their turns here, too (``sim.world.processes``), and go first in their nanosecond.  What
else is due then runs in the order in which it was scheduled; races are explored because the network draws every delay
to the nanosecond.

A run is a function of the scenario and the seed.  Each subsystem draws from a stream of its own, found by name, so that
one more draw in one place shifts nothing anywhere else.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from typing import Final, TypeAlias, final

from refjs.types.rng import Rng
from refjs.types.units import Nanos
from sim.world.cues import Cues

Action: TypeAlias = Callable[[], None]

EPOCH_NS: Final[Nanos] = 1_767_225_600_000_000_000
"""What every true clock shows when a simulation begins: 2026-01-01T00:00:00Z."""

NEVER: Final[Nanos] = (1 << 62) - 1
"""Later than anything that happens."""

STUCK_AFTER: Final = 100_000
"""So many actions in a row without delay are no work any more, but a circle."""

_NEAR: Final = 8
"""How many of the next actions are looked at one by one: most of what is asked for is due among them."""


@final
class _Due:
    """An action on the agenda; its ``turn`` is twice its time, and one less where it goes before others."""

    __slots__ = ("action", "turn")

    def __init__(self, turn: int, action: Action) -> None:
        self.turn = turn
        self.action = action


class StuckError(Exception):
    """Time stands still: actions go on causing one another at one instant."""


@final
class World:
    """Simulated time (ns since the beginning of the run), its agenda, and seeded randomness.

    The agenda is a sorted list that ends with what comes next: most of what is asked for is due soon, so that little
    moves to make room for it.
    """

    __slots__ = ("_at_once", "_queue", "_until", "actions", "cues", "now", "seed")

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.now: Nanos = 0
        """The simulated time that has passed, in ns."""
        self.actions = 0
        self.cues = Cues()
        self._at_once = 0
        self._queue: list[_Due] = []
        self._until: Nanos = 0

    def stream(self, name: str) -> Rng:
        """Return the generator of the subsystem ``name``: the same numbers for the same seed and name."""
        digest = blake2b(f"{self.seed}/{name}".encode(), digest_size=8).digest()
        return Rng(int.from_bytes(digest, "big"))

    def after(self, delay: Nanos, action: Action, *, first: bool = False) -> None:
        """Run ``action`` in ``delay`` ns; it cannot be cancelled, so it asks whether it is still wanted.

        With ``first`` it goes before all that is due then, but for what is ``first`` itself and was asked for sooner.
        Raises ``StuckError`` where nothing but actions without delay has been asked for, too many times in a row.
        """
        assert delay >= 0, "nothing happens in the past"
        self.actions += 1
        self._at_once = 0 if delay else self._at_once + 1
        if self._at_once > STUCK_AFTER:
            raise StuckError(f"time stands still at {self.now} ns")
        turn = (self.now + delay) << 1  # no product: compiled code has to allocate for large ones
        if first:
            turn -= 1
        queue = self._queue
        position = len(queue)
        near = position - _NEAR
        while (
            position > 0 and queue[position - 1].turn <= turn
        ):  # before its equals, which were asked for and come sooner
            position -= 1
            if position == near:
                position = _index_below(queue, turn, position)
                break
        queue.insert(position, _Due(turn, action))

    def at(self, when: Nanos, action: Action) -> None:
        """Run ``action`` at ``when``, or at once where ``when`` is past."""
        self.after(max(0, when - self.now), action)

    def run_until(self, when: Nanos) -> None:
        """Let time pass until ``when``; what is due exactly then has not happened yet."""
        self._until = when
        queue, end = self._queue, (when << 1) - 1
        while queue and queue[-1].turn < end:
            due = queue.pop()
            self.now = (due.turn + 1) >> 1
            due.action()
        self.now = max(self.now, when)

    def wait(self, until: Nanos, unless: Callable[[], bool]) -> bool:
        """Let time pass within an action, until then or until ``unless()`` holds; return whether it may pass on.

        It does not where ``run_until`` ends.  Of two actions that wait, the first goes on only when the second is over.
        """
        queue, end = self._queue, (min(until, self._until) << 1) - 1
        while not unless():
            if not queue or queue[-1].turn >= end:
                self.now = max(self.now, min(until, self._until))
                break
            due = queue.pop()
            self.now = (due.turn + 1) >> 1
            due.action()
        return self.now < self._until


def _index_below(queue: list[_Due], turn: int, end: int) -> int:
    """Return where ``turn`` belongs among the first ``end`` of an agenda."""
    low = 0
    while low < end:
        middle = (low + end) >> 1
        if queue[middle].turn > turn:
            low = middle + 1
        else:
            end = middle
    return low
