"""Runs work in daemon threads, so that Ctrl-C stops the program immediately."""

import queue
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence


def map_groups_concurrently[T, R](do: Callable[[T], R], groups: Sequence[tuple[Iterable[T], int]]) -> list[list[R]]:
    """Call ``do`` on every item of every group and return the results, group by group.

    Each group is a pair of an iterable of items and the number of threads that process those items. Items are read
    lazily, so they can be generated on demand. If a call to ``do`` raises an exception, no further calls start and this
    function re-raises the exception. The worker threads do not prevent the program from exiting.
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
        except BaseException as error:  # noqa: BLE001 (re-raised in the calling thread)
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
