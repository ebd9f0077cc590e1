"""Random choices that both plans and clients make."""

from collections.abc import Sequence

from refjs.core.types.rng import Rng


def pick_one[T](rng: Rng, choices: Sequence[T]) -> T:
    """Return a random element of ``choices``."""
    return choices[rng.below(len(choices))]
