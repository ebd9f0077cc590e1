"""The loop and the shrinker that every search shares."""

import time
from collections.abc import Callable, Sequence
from random import Random

import pytest

from refjs.search.loop import Loop, Task, play_each, run_task
from refjs.search.shrinking import Pace, shrink_failure
from refjs.search.workers import InlineWorker, ThreadPool


def shrink(parts: int, fails: Callable[[list[int]], bool], pace: Pace) -> tuple[list[int], list[int]]:
    """Return the parts that remain, and the number of plays in each round."""
    rounds: list[int] = []

    def play_without(case: list[int], removals: list[list[int]]) -> Task[list[int], bool, list[list[int] | None]]:
        cases = [[each for each in case if each not in removal] for removal in removals]
        rounds.append(len(cases))
        return [each if failed else None for each, failed in zip(cases, (yield cases), strict=True)]

    return run_task(InlineWorker(fails), shrink_failure(list(range(parts)), list, play_without, pace)), rounds


@pytest.mark.parametrize("pace", Pace)
def test_shrunk_case_fails_and_needs_each_of_its_parts(pace: Pace) -> None:
    """A failure may have several causes, so that two removals work apart but not together."""
    random = Random(1)
    for parts in range(25):
        causes = [set(random.sample(range(parts), random.randint(0, min(parts, 4)))) for _ in range(3)]

        def fails(case: Sequence[int], causes: list[set[int]] = causes) -> bool:
            return any(each <= set(case) for each in causes)

        small, _ = shrink(parts, fails, pace)
        assert fails(small)
        assert not any(fails([each for each in small if each != part]) for part in small)


def test_faster_pace_needs_fewer_rounds_and_more_plays() -> None:
    """One needed part among 64 takes a logarithmic number of single plays, or three rounds."""
    single, _, whole = (shrink(64, lambda case: 40 in case, pace)[1] for pace in Pace)
    assert (max(single), len(whole)) == (1, 3)
    assert sum(single) <= 14 < sum(whole)


def test_results_in_order_do_not_depend_on_which_play_ends_first() -> None:
    """The first case takes longest."""

    def play(case: int) -> int:
        time.sleep(0.05 if case == 0 else 0)
        return case

    with ThreadPool(play, 3) as pool:
        assert list(play_each(pool, range(6), in_order=True)) == list(range(6))


def test_endless_task_does_not_starve_new_ones() -> None:
    """A new task starts after ``new_every`` cases of the running ones."""
    played: list[str] = []

    def task(name: str, rounds: int) -> Task[str, None, None]:
        for _ in range(rounds):
            yield [name]

    Loop(InlineWorker(played.append), new_every=2).run([task("a", 7), task("b", 1), task("c", 1)])
    assert "".join(played) == "aaabaacaa"
