"""The loop of every search, which gives the cases of many tasks to one set of workers.

A task is a generator. It yields a round of cases, receives their results in the same order, and decides what to play
next. One task typically plays a new case, and then confirms and shrinks its failure.
"""

import time
from collections import deque
from collections.abc import Callable, Generator, Hashable, Iterable, Iterator, Sequence
from heapq import heappop, heappush
from itertools import count
from typing import Any, NamedTuple, final

from refjs.search.workers import POLL_SECONDS, Workers

type Task[Case, Result, Value] = Generator[Sequence[Case], Sequence[Result], Value]


class _Round(NamedTuple):
    """The cases that a task has yielded, and their results so far by index."""

    task: Task[Any, Any, None]
    cases: Sequence[Any]
    results: dict[int, Any]


@final
class Loop[Case, Result]:
    """Runs tasks on ``workers``.

    Waiting cases start in the order of their ``rank``. A new task starts after at most ``new_every`` of them, so that
    shrinking cannot starve the search. Its first ``together`` cases do not wait.
    """

    def __init__(
        self,
        workers: Workers[Case, Result],
        *,
        rank: Callable[[Case], tuple[float, ...]] = lambda _: (),
        new_every: int = 4,
        together: int = 1,
    ) -> None:
        self._workers, self._rank, self._new_every, self._together = workers, rank, new_every, together
        self._waiting: list[tuple[tuple[float, ...], int, _Round, int]] = []
        self._playing: dict[Hashable, tuple[_Round, int]] = {}
        self._arrivals = count()
        self._since_new = 0

    def run(
        self,
        tasks: Iterable[Task[Case, Result, None]],
        is_over: Callable[[], bool] = lambda: False,
        must_wait: Callable[[], bool] = lambda: False,
    ) -> None:
        """Run ``tasks`` until all have finished or ``is_over``. No task starts while ``must_wait``."""
        turns = self.take_turns(tasks, must_wait)
        while not is_over() and next(turns, False):
            pass

    def take_turns(
        self, tasks: Iterable[Task[Case, Result, None]], must_wait: Callable[[], bool] = lambda: False
    ) -> Iterator[bool]:
        """Run ``tasks``, and yield True after each short turn."""
        remaining, has_more = iter(tasks), True
        while has_more or self._waiting or self._playing:
            while True:
                may_start_new = has_more and self._workers.has_room() and not must_wait()
                if self._can_start_waiting_case() and not (may_start_new and self._since_new >= self._new_every):
                    self._since_new += 1
                    self._start_case(*heappop(self._waiting)[2:])
                elif not may_start_new:
                    break
                elif (task := next(remaining, None)) is None:
                    has_more = False
                else:
                    self._since_new = 0
                    self._resume_task(task, None, self._together)
            if self._playing:
                for key, result in self._workers.collect().items():
                    self._record_result(*self._playing.pop(key), result)
            elif has_more or self._waiting:
                time.sleep(POLL_SECONDS)
            yield True

    def add_task(self, task: Task[Case, Result, None]) -> None:
        """Start a task that follows up on a result. Its cases wait for their turn."""
        self._resume_task(task, None)

    def requeue_running_cases(self) -> None:
        """Play the running cases again, because the workers have lost them."""
        for playing in self._playing.values():
            self._queue_case(*playing)
        self._playing.clear()

    def _can_start_waiting_case(self) -> bool:
        if not self._waiting:
            return False
        _, _, round_, index = self._waiting[0]
        return self._workers.has_room(round_.cases[index])

    def _start_case(self, round_: _Round, index: int) -> None:
        self._playing[self._workers.start(round_.cases[index])] = round_, index

    def _queue_case(self, round_: _Round, index: int) -> None:
        heappush(self._waiting, (self._rank(round_.cases[index]), next(self._arrivals), round_, index))

    def _record_result(self, round_: _Round, index: int, result: Result) -> None:
        round_.results[index] = result
        if len(round_.results) == len(round_.cases):
            self._resume_task(round_.task, [round_.results[each] for each in range(len(round_.cases))])

    def _resume_task(self, task: Task[Case, Result, None], results: list[Result] | None, at_once: int = 0) -> None:
        try:
            cases = next(task) if results is None else task.send(results)
            while not cases:
                cases = task.send([])
        except StopIteration:
            return
        round_ = _Round(task, cases, {})
        for index in range(len(cases)):
            if index < at_once:
                self._start_case(round_, index)
            else:
                self._queue_case(round_, index)


def run_task[Case, Result, Value](workers: Workers[Case, Result], task: Task[Case, Result, Value]) -> Value:
    """Run one task to its end, and return its value."""
    values: list[Value] = []

    def keep_value() -> Task[Case, Result, None]:
        values.append((yield from task))

    Loop(workers).run([keep_value()])
    return values[0]


def play_each[Case, Result](
    workers: Workers[Case, Result], cases: Iterable[Case], *, in_order: bool = False
) -> Iterator[Result]:
    """Play each case once. Yield the results as they arrive, or ``in_order`` of the cases."""
    ready, early, due = deque[Result](), dict[int, Result](), 0

    def play(number: int, case: Case) -> Task[Case, Result, None]:
        nonlocal due
        (result,) = yield [case]
        early[number if in_order else due] = result
        while due in early:
            ready.append(early.pop(due))
            due += 1

    for _ in Loop(workers).take_turns(map(play, count(), cases)):
        while ready:
            yield ready.popleft()
