"""Rolls of ``BatchedRng``: many numbers of SplitMix64 side by side, mixed by NumPy.

A number depends on one state alone, and the states follow one another in equal steps; NumPy's unsigned integers wrap
around as the generator's do.  It stands apart, since what draws nothing, such as a list of scenarios, need not load it.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import numpy as np

from refjs.types.rng import FIRST_MIX, SECOND_MIX, STEP

Numbers: TypeAlias = "np.ndarray[tuple[int], np.dtype[np.uint64]]"

ROLLED: Final = 1024
_STEPS: Final = np.arange(1, ROLLED + 1, dtype=np.uint64) * np.uint64(STEP)
_MIXES: Final = (np.uint64(30), np.uint64(FIRST_MIX)), (np.uint64(27), np.uint64(SECOND_MIX))
_LAST_SHIFT: Final = np.uint64(31)
_HALF: Final = np.uint64(32)
_LOWER: Final = np.uint64((1 << 32) - 1)


def roll(state: int) -> tuple[Numbers, int]:
    """Return the next numbers, as ``Rng.next64`` draws them one by one, and the state behind them."""
    mixed = _STEPS + np.uint64(state)
    last = int(mixed[-1])
    for shift, factor in _MIXES:
        mixed = (mixed ^ (mixed >> shift)) * factor
    return mixed ^ (mixed >> _LAST_SHIFT), last


def below(mixed: Numbers, bound: int) -> list[int]:
    """Return the upper 64 bits of the products, as on paper where the halves of the numbers leave room for that."""
    if bound > _LOWER:
        return [number * bound >> 64 for number in mixed.tolist()]
    factor = np.uint64(bound)
    found: list[int] = (((mixed >> _HALF) * factor + ((mixed & _LOWER) * factor >> _HALF)) >> _HALF).tolist()
    return found
