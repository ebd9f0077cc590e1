"""Plays cases in this process, in threads, in coroutines or in worker processes.

``concurrent.futures`` is not safe against ``KeyboardInterrupt``. An interrupt can leave a future locked, and a pool's
shutdown then waits for that lock for ever. This module therefore defers signals during every call into that package.
"""

import asyncio
import os
import signal
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Hashable, Mapping
from concurrent.futures import Future, ProcessPoolExecutor, ThreadPoolExecutor
from multiprocessing import get_context, parent_process
from multiprocessing.connection import Connection, wait
from queue import Empty, SimpleQueue
from threading import Event, Thread
from typing import Any, Final, Protocol, Self, final

from refjs.search.signals import block_signals_for_new_processes, defer_signals, handle_signals, unblock_signals

POLL_SECONDS: Final = 0.05
"""The longest time for which ``collect`` waits."""
_STOPPING_SECONDS: Final = 30
STOP_REQUESTED: Final = Event()
"""In a worker process, this is set when the pool is closing. A long play should then return."""


class Workers[Case, Result](Protocol):
    """Plays several cases at a time."""

    def has_room(self, case: Case | None = None) -> bool:
        """Return whether ``case`` may start, or else a new case."""

    def start(self, case: Case) -> Hashable:
        """Start to play a case, and return the key of its result."""

    def collect(self) -> Mapping[Any, Result]:
        """Wait for a short time, and return the results that are ready by their keys. Raise the error of a play."""


class Pool[Case, Result](ABC):
    """Workers that play up to ``capacity`` cases. Leaving the block drops the unfinished plays."""

    def __init__(self, capacity: int) -> None:
        self.capacity = capacity
        self.pending = 0
        """The number of started plays whose results have not been collected."""
        self._finished: SimpleQueue[Future[Result]] = SimpleQueue()  # It is written in C, so it is safe to interrupt.

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with handle_signals(lambda *_: None):
            self._shut_down()

    def has_room(self, case: Case | None = None) -> bool:
        """Return whether another case may start."""
        del case
        return self.pending < self.capacity

    def start(self, case: Case) -> Hashable:
        """Start to play a case, and return the key of its result."""
        with defer_signals():
            future = self._submit(case)
            future.add_done_callback(self._finished.put)
            self.pending += 1
        return future

    def collect(self) -> Mapping[Hashable, Result]:
        """Return at most one result, so that a search with one worker does not depend on timing."""
        try:
            future = self._finished.get(timeout=POLL_SECONDS)
        except Empty:
            return {}
        with defer_signals():
            self.pending -= 1
            return {future: future.result()}

    @abstractmethod
    def _submit(self, case: Case) -> Future[Result]: ...

    @abstractmethod
    def _shut_down(self) -> None: ...


@final
class InlineWorker[Case, Result]:
    """Plays one case at a time in the caller's thread."""

    def __init__(self, play: Callable[[Case], Result]) -> None:
        self._play = play
        self._cases: list[Case] = []

    def has_room(self, case: Case | None = None) -> bool:
        """Return whether the last case has been played."""
        del case
        return not self._cases

    def start(self, case: Case) -> Hashable:
        """Keep the case until ``collect`` is called."""
        self._cases.append(case)
        return None

    def collect(self) -> Mapping[Hashable, Result]:
        """Play the case."""
        return {None: self._play(self._cases.pop())}


@final
class ThreadPool[Case, Result](Pool[Case, Result]):
    """Plays each case in a thread. Leaving the block waits for the plays that have begun."""

    def __init__(self, play: Callable[[Case], Result], jobs: int) -> None:
        super().__init__(jobs)
        self._play, self._executor = play, ThreadPoolExecutor(jobs)

    def _submit(self, case: Case) -> Future[Result]:
        return self._executor.submit(self._play, case)

    def _shut_down(self) -> None:
        self._executor.shutdown(cancel_futures=True)


@final
class CoroutinePool[Case, Result](Pool[Case, Result]):
    """Plays each case in an event loop of another thread, to which ``submit`` passes a coroutine."""

    def __init__(
        self,
        play: Callable[[Case], Coroutine[Any, Any, Result]],
        jobs: int,
        submit: Callable[[Coroutine[Any, Any, Any]], Future[Any]],
    ) -> None:
        super().__init__(jobs)
        self._play, self._run_in_loop = play, submit
        self._tasks: set[asyncio.Task[Result]] = set()

    def _submit(self, case: Case) -> Future[Result]:
        return self._run_in_loop(self._play_in_task(case))

    async def _play_in_task(self, case: Case) -> Result:
        self._tasks.add(task := asyncio.create_task(self._play(case)))
        task.add_done_callback(self._tasks.discard)
        return await task

    def _shut_down(self) -> None:
        self._run_in_loop(cancel_and_wait(self._tasks)).result()


async def cancel_and_wait[Result](tasks: set[asyncio.Task[Result]]) -> None:
    """Cancel the tasks, and give them time to stop their servers and processes."""
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=_STOPPING_SECONDS)


@final
class ProcessPool[Case, Result](Pool[Case, Result]):
    """Plays cases in ``jobs`` processes, or in one per core. ``play``, cases and results must be picklable."""

    def __init__(
        self, play: Callable[[Case], Result], jobs: int | None, prepare_worker: Callable[[], object] = tuple
    ) -> None:
        super().__init__(2 * (jobs or os.cpu_count() or 1))  # No worker has to wait for its next case.
        spawning = get_context("spawn")  # Forking is unsafe while the progress display has threads.
        self._play = play
        self._stop_reader, self._stop_writer = spawning.Pipe(duplex=False)
        self._executor = ProcessPoolExecutor(jobs, spawning, _init_worker, (self._stop_reader, prepare_worker))

    def _submit(self, case: Case) -> Future[Result]:
        with block_signals_for_new_processes():
            return self._executor.submit(self._play, case)

    def _shut_down(self) -> None:
        self._stop_writer.close()
        self._executor.shutdown(cancel_futures=True)
        self._stop_reader.close()


def _init_worker(stop_reader: Connection, prepare_worker: Callable[[], object]) -> None:
    """Initialize a worker process so that it never receives SIGINT, and does not outlive its parent."""
    prepare_worker()
    unblock_signals(signal.SIGTERM)  # The executor ends the other workers with SIGTERM if one of them dies.
    Thread(target=_watch_for_stop_or_parent_exit, args=(stop_reader,), daemon=True).start()


def _watch_for_stop_or_parent_exit(stop_reader: Connection) -> None:
    wait([stop_reader])
    STOP_REQUESTED.set()
    if parent := parent_process():
        parent.join()
        os._exit(1)  # The parent was killed, so the worker would wait for its next case for ever.
