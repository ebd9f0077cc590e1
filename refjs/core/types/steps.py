"""Work that can stop at any point and continue in a later turn (docs/decisions/0030).

A function whose cost grows with the size of a stream is a generator. It yields the work that it has done since its last
``yield``, and returns its result. One unit of work is about the cost of removing one message. Where the generator stops
has no effect on its result, provided that nothing else changes the stream meanwhile.
"""

from bisect import bisect_left
from collections.abc import Callable, Generator, Iterable, Iterator
from itertools import islice
from typing import Final

from refjs.core.types.internal_sizes import Sizes

type Steps[T] = Generator[int, None, T]

WHOLE_TURN: Final = 1 << 30
"""The work of a step after which nothing else fits into the turn."""
_SAMPLED_MAX: Final = 64
"""The maximum distance between the items of each sorted run that serve as bounds when the runs are merged."""


def finish[T](steps: Steps[T]) -> T:
    """Run all of ``steps`` at once, and return the result."""
    try:
        while True:
            next(steps)
    except StopIteration as stop:
        result: T = stop.value
        return result


def call_between_steps[T](steps: Steps[T], callback: Callable[[], None]) -> Steps[T]:
    """Run ``steps``, and call ``callback`` after each but the last."""
    while True:
        try:
            work = next(steps)
        except StopIteration as stop:
            result: T = stop.value
            return result
        callback()
        yield work


def split_into_chunks[T](items: Iterable[T], size: int) -> Iterator[list[T]]:
    """Yield ``items`` in lists of ``size``."""
    rest = iter(items)
    while chunk := list(islice(rest, size)):
        yield chunk


def sort_in_steps[K: (int, bytes)](items: list[K], sizes: Sizes, wanted: int = 1 << 62) -> Steps[list[K]]:
    """Return the distinct ``items`` in ascending order. The result may end anywhere after the first ``wanted``."""
    length = sizes.sorted_at_once
    distance = min(max(length // 8, 2), _SAMPLED_MAX)
    runs: list[list[K]] = []
    samples: list[K] = []
    for start in range(0, len(items), length):
        runs.append(sorted(items[start : start + length]))
        samples += runs[-1][::distance]
        yield len(runs[-1]) // 8
    if len(runs) <= 1:
        return runs[0] if runs else []
    step, taken, ordered = length // distance, [0] * len(runs), list[K]()
    bounds = (yield from sort_in_steps(samples, sizes))[step::step]
    for number in range(len(bounds) + 1):
        part: list[K] = []
        for at, run in enumerate(runs):
            end = bisect_left(run, bounds[number], taken[at]) if number < len(bounds) else len(run)
            part += run[taken[at] : end]
            taken[at] = end
            yield 1
        ordered += sorted(part)
        yield len(part) // 8
        if len(ordered) >= wanted:
            break
    return ordered
