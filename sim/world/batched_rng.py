"""Dice: the same numbers as an ``Rng`` draws, rolled many at a time, for callers that need some for every message.

Few bounds are asked for, again and again, and each is applied to a whole roll (``splitmix``), too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.types.rng import Rng

if TYPE_CHECKING:
    from sim.world.splitmix import Numbers


@final
class BatchedRng:
    """Draws what ``rng`` would have drawn, which is not to be used beside them."""

    __slots__ = ("_at", "_below", "_bound", "_end", "_known", "_mixed", "_state")

    def __init__(self, rng: Rng) -> None:
        self._state = rng.state
        self._mixed: Numbers | None = None
        """The numbers of this roll, of 64 bits each."""
        self._at = self._end = 0
        """Which of them is the next, and how many there are."""
        self._bound = 0
        self._below: list[int] = []
        """What they are below ``_bound``, which was asked for last."""
        self._known: dict[int, list[int]] = {}
        """What they are below each bound that was asked for."""

    def below(self, bound: int) -> int:
        """Return a number in ``[0, bound)``."""
        assert bound > 0
        if self._at == self._end:
            self._roll()
        if bound != self._bound:
            self._turn_to(bound)
        self._at += 1
        return self._below[self._at - 1]

    def _roll(self) -> None:
        """Make the next numbers ready, as ``Rng.next64`` does one by one."""
        from sim.world.splitmix import ROLLED, roll  # noqa: PLC0415 - see there

        self._mixed, self._state = roll(self._state)
        self._at, self._bound, self._end = 0, 0, ROLLED
        self._known = {}

    def _turn_to(self, bound: int) -> None:
        """Have the numbers of this roll below another bound."""
        known = self._known.get(bound)
        if known is None:
            from sim.world.splitmix import below  # noqa: PLC0415 - see there

            assert self._mixed is not None, "a roll comes first"
            known = self._known[bound] = below(self._mixed, bound)
        self._bound, self._below = bound, known
