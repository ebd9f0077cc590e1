"""A random number generator that produces the same sequence as ``Rng``, but computes it in batches.

Generating random numbers in batches speeds up code that needs a random number for every message. The simulator requests
random numbers from only a few different ranges, so a whole batch is scaled to a range at once (see ``splitmix``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.core.types.rng import Rng

if TYPE_CHECKING:
    from sim.world.splitmix import Numbers


@final
class BatchedRng:
    """Produces the numbers that ``rng`` would produce. The caller must not use ``rng`` itself afterwards."""

    __slots__ = ("_at", "_below", "_bound", "_end", "_known", "_mixed", "_state")

    def __init__(self, rng: Rng) -> None:
        self._state = rng.state
        self._mixed: Numbers | None = None
        """The 64-bit random numbers of the current batch."""
        self._at = self._end = 0
        """The index of the next unused number, and the size of the batch."""
        self._bound = 0
        self._below: list[int] = []
        """The current batch of random numbers, scaled to the most recently requested range."""
        self._known: dict[int, list[int]] = {}
        """The current batch of random numbers, scaled to each range requested so far and keyed by upper bound."""

    def below(self, bound: int) -> int:
        """Return a random number in ``[0, bound)``."""
        assert bound > 0
        if self._at == self._end:
            self._generate_batch()
        if bound != self._bound:
            self._rescale_batch(bound)
        self._at += 1
        return self._below[self._at - 1]

    def _generate_batch(self) -> None:
        """Generate the next batch, which equals the results of repeated calls to ``Rng.next64``."""
        from sim.world.splitmix import ROLLED, generate_batch  # noqa: PLC0415 - NumPy is slow to import

        self._mixed, self._state = generate_batch(self._state)
        self._at, self._bound, self._end = 0, 0, ROLLED
        self._known = {}

    def _rescale_batch(self, bound: int) -> None:
        """Scale the current batch of random numbers to a different range."""
        known = self._known.get(bound)
        if known is None:
            from sim.world.splitmix import scale_to_bound  # noqa: PLC0415 - NumPy is slow to import

            assert self._mixed is not None, "a batch must be generated before it is scaled"
            known = self._known[bound] = scale_to_bound(self._mixed, bound)
        self._bound, self._below = bound, known
