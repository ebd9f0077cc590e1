"""Doing several things at a time, so that an interrupt ends all of them at once."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")


def side_by_side(do: Callable[[T], R], groups: Sequence[tuple[Iterable[T], int]]) -> list[list[R]]:
    """Return what ``do`` returns for each item of each group, of which so many are done at a time.

    An item is taken when its turn has come: it may be made only then.  The first exception is raised here, and nothing
    new is begun.  The threads do not keep a program from ending.
    """
    results: list[dict[int, R]] = [{} for _ in groups]
    failures: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()
    stopped = threading.Event()

    def work(waiting: Iterator[tuple[int, T]], taking: threading.Lock, done: dict[int, R]) -> None:
        try:
            while not stopped.is_set():
                with taking:
                    taken = next(waiting, None)
                if taken is None:
                    break
                number, item = taken
                done[number] = do(item)
            failures.put(None)
        except BaseException as error:  # noqa: BLE001 (raised by the thread that waits)
            failures.put(error)

    running = 0
    for (items, at_a_time), done in zip(groups, results, strict=True):
        shared = enumerate(items), threading.Lock(), done
        for _ in range(at_a_time):
            threading.Thread(target=work, args=shared, daemon=True).start()
            running += 1
    try:
        for _ in range(running):
            failure = failures.get()
            if failure is not None:
                raise failure
    finally:
        stopped.set()
    return [[done[number] for number in range(len(done))] for done in results]
