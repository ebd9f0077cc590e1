"""Removes the parts of a case that its failure does not need (delta debugging).

A tool says what the parts are, such as steps, faults or fields, and how to play a case without some of them. The
shrinker tries to remove all parts, then each half, and so on down to single parts. If several removals of one round
keep the failure, the next round combines them.
"""

from collections.abc import Callable, Generator, Iterator, Sequence
from enum import Enum, auto, unique
from functools import partial
from itertools import accumulate, count, islice
from typing import Final

type _Indexes = frozenset[int]

_QUARTERS: Final = 4


@unique
class Pace(Enum):
    """How many removals one round tries. A larger round wastes more plays, but fewer rounds are needed."""

    ONE_BY_ONE = auto()
    """For plays that cannot run side by side."""
    SIZE_BY_SIZE = auto()
    """For cheap plays that mostly wait."""
    ALL_AT_ONCE = auto()
    """For rounds that take long, however many plays they have."""


def shrink_failure[Failure, Part, Round, Results](
    failure: Failure,
    list_parts: Callable[[Failure], Sequence[Part]],
    play_without: Callable[[Failure, list[list[Part]]], Generator[Round, Results, Sequence[Failure | None]]],
    pace: Pace,
    passes: int | None = None,
) -> Generator[Round, Results, Failure]:
    """Return the smallest form of a failure that is found in ``passes``, or when a pass removes nothing.

    ``play_without`` gets a failure and several lists of parts. For each list, it returns the failure of the case
    without those parts. It returns None if that case is not smaller, or does not fail in the same way.
    """
    for _ in islice(count(), passes):
        smaller = yield from remove_parts(list_parts(failure), partial(play_without, failure), pace)
        if smaller is None:
            break
        failure = smaller
    return failure


def remove_parts[Part, Round, Results, Failure](
    parts: Sequence[Part],
    play_without: Callable[[list[list[Part]]], Generator[Round, Results, Sequence[Failure | None]]],
    pace: Pace,
) -> Generator[Round, Results, Failure | None]:
    """Make one pass, which tries earlier parts first. Return the smallest failure, or None if every part is needed."""
    best: Failure | None = None
    removed: _Indexes = frozenset()
    tried = {removed}

    def find_failing(removals: Sequence[_Indexes]) -> Generator[Round, Results, list[tuple[_Indexes, Failure]]]:
        new = [each for each in dict.fromkeys(removals) if each not in tried]
        tried.update(new)
        failures = (yield from play_without([[parts[at] for at in sorted(each)] for each in new])) if new else ()
        return [(each, failure) for each, failure in zip(new, failures, strict=True) if failure is not None]

    for sizes in _list_group_sizes(len(parts), pace):
        left = [at for at in range(len(parts)) if at not in removed]
        groups = [left[start : start + size] for size in sizes for start in range(0, len(left), size)]
        for some in [[each] for each in groups] if pace is Pace.ONE_BY_ONE else [groups]:
            if failing := (yield from find_failing([removed.union(each) for each in some])):
                failing += yield from find_failing(_combine_removals([each for each, _ in failing]))
                removed, best = max(failing, key=lambda each: len(each[0]))
    return best


def _list_group_sizes(parts: int, pace: Pace) -> Iterator[list[int]]:
    if pace is Pace.ALL_AT_ONCE:
        yield sorted({parts, -(-parts // _QUARTERS), 1} - {0}, reverse=True)
        return
    while parts:
        yield [parts]
        parts = (parts + 1) // 2 if parts > 1 else 0


def _combine_removals(removals: list[_Indexes]) -> list[_Indexes]:
    """Return the unions of all removals, and of the first three quarters, half and quarter of them."""
    unions = list(dict.fromkeys(accumulate(removals, lambda one, other: one | other)))
    return [unions[(len(unions) * share - 1) // _QUARTERS] for share in range(_QUARTERS, 0, -1)]
