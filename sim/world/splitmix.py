"""A vectorised SplitMix64 generator that uses NumPy to compute batches for ``BatchedRng``.

SplitMix64 can be vectorised because each output depends on only one state, and the state advances by a constant.
NumPy's unsigned integers wrap around exactly as the algorithm requires. This module is separate so that commands that
need no random numbers, such as listing the scenarios, do not import NumPy.
"""

from typing import Final

import numpy as np

from refjs.core.types.rng import FIRST_MIX, SECOND_MIX, STEP

type Numbers = "np.ndarray[tuple[int], np.dtype[np.uint64]]"

ROLLED: Final = 1024
_STEPS: Final = np.arange(1, ROLLED + 1, dtype=np.uint64) * np.uint64(STEP)
_MIXES: Final = (np.uint64(30), np.uint64(FIRST_MIX)), (np.uint64(27), np.uint64(SECOND_MIX))
_LAST_SHIFT: Final = np.uint64(31)
_HALF: Final = np.uint64(32)
_LOWER: Final = np.uint64((1 << 32) - 1)


def generate_batch(state: int) -> tuple[Numbers, int]:
    """Return the next batch of numbers that ``Rng.next64`` would produce, and the generator's new state."""
    mixed = _STEPS + np.uint64(state)
    last = int(mixed[-1])
    for shift, factor in _MIXES:
        mixed = (mixed ^ (mixed >> shift)) * factor
    return mixed ^ (mixed >> _LAST_SHIFT), last


def scale_to_bound(mixed: Numbers, bound: int) -> list[int]:
    """Scale 64-bit numbers into ``[0, bound)`` by taking the upper 64 bits of ``number * bound``.

    If the bound fits in 32 bits, NumPy computes the products by long multiplication on 32-bit halves.
    """
    if bound > _LOWER:
        return [number * bound >> 64 for number in mixed.tolist()]
    factor = np.uint64(bound)
    found: list[int] = (((mixed >> _HALF) * factor + ((mixed & _LOWER) * factor >> _HALF)) >> _HALF).tolist()
    return found
