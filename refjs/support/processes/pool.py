"""A pool of worker processes that shuts down cleanly whenever Ctrl-C or SIGTERM arrives.

``concurrent.futures`` is not safe against ``KeyboardInterrupt``. An interrupt can leave a future locked, and the pool's
shutdown then waits for that lock for ever. This module therefore defers signals during every call into the executor.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import contextmanager
from multiprocessing import get_context, parent_process
from multiprocessing.connection import Connection, wait
from queue import SimpleQueue
from threading import Event, Thread, current_thread, main_thread
from typing import Final, Generic, Self, TypeVar

Result = TypeVar("Result")
_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)
_HAS_SIGNAL_MASK: Final = hasattr(signal, "pthread_sigmask")  # Windows has none.
STOP_REQUESTED: Final = Event()
"""In a worker, this is set when the pool is closing. A long task should then return."""


class WorkerPool(Generic[Result]):
    """Runs tasks in ``jobs`` processes, or in one per core. Leaving the block cancels the queued tasks."""

    def __init__(self, jobs: int | None, prepare_worker: Callable[[], None]) -> None:
        self.pending = 0
        """The number of submitted tasks whose results ``next_result`` has not returned yet."""
        self._finished: SimpleQueue[Future[Result]] = SimpleQueue()
        spawning = get_context("spawn")  # Forking is unsafe while the progress display has threads.
        self._stop_reader, self._stop_writer = spawning.Pipe(duplex=False)
        self._executor = ProcessPoolExecutor(jobs, spawning, _init_worker, (self._stop_reader, prepare_worker))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with _use_temporary_signal_handler(lambda *_: None):
            self.request_stop()
            self._executor.shutdown(cancel_futures=True)
            self._stop_reader.close()

    def request_stop(self) -> None:
        """Set ``STOP_REQUESTED`` in every worker."""
        self._stop_writer.close()

    def has_result(self) -> bool:
        """Return whether ``next_result`` would return at once."""
        return not self._finished.empty()

    def submit(self, task: Callable[[], Result]) -> None:
        """Queue ``task``, which must be picklable."""
        with defer_signals(), _block_signals_for_new_workers():
            self._executor.submit(task).add_done_callback(self._finished.put)
            self.pending += 1

    def next_result(self) -> Result:
        """Wait until a task finishes, and return its result or raise its exception."""
        future = self._finished.get()  # SimpleQueue is written in C, so it is safe to interrupt.
        with defer_signals():
            self.pending -= 1
            return future.result()


@contextmanager
def sigterm_as_interrupt() -> Iterator[None]:
    """Treat SIGTERM like Ctrl-C, and ignore both after the first one, so that a command can save its results."""
    received: list[int] = []

    def interrupt(number: int, _frame: object) -> None:
        received.append(number)
        if len(received) == 1:
            raise KeyboardInterrupt

    with _use_temporary_signal_handler(interrupt):
        yield


@contextmanager
def defer_signals() -> Iterator[None]:
    """Deliver SIGINT and SIGTERM after the block. A signal mask is not enough, because it covers only one thread."""
    received: list[int] = []
    try:
        with _use_temporary_signal_handler(lambda number, _frame: received.append(number)):
            yield
    finally:
        if received:
            signal.raise_signal(received[0])


@contextmanager
def _use_temporary_signal_handler(handler: Callable[[int, object], None]) -> Iterator[None]:
    """Install ``handler`` for SIGINT and SIGTERM, unless a signal is ignored. Only the main thread runs handlers."""
    numbers = _SIGNALS if current_thread() is main_thread() else ()
    before = {number: old for number in numbers if (old := signal.getsignal(number)) not in (signal.SIG_IGN, None)}
    try:
        for number in before:
            signal.signal(number, handler)
        yield
    finally:
        for number, old in before.items():
            signal.signal(number, old)


def leave_process_group() -> None:
    """Protect this worker from signals to its parent's process group. Call this from ``prepare_worker``.

    The ``timeout`` command signals a whole group. If that kills a worker while a large task or result is in a pipe,
    the executor waits for ever.
    """
    if _HAS_SIGNAL_MASK:
        os.setpgid(0, 0)
        before = signal.signal(signal.SIGTERM, signal.SIG_IGN)  # This discards a signal that arrived during the start.
        signal.signal(signal.SIGTERM, before)


@contextmanager
def _block_signals_for_new_workers() -> Iterator[None]:
    """Block SIGINT and SIGTERM in this thread. A worker that starts meanwhile inherits the signal mask."""
    if not _HAS_SIGNAL_MASK:
        yield
        return
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _init_worker(stop_reader: Connection, prepare_worker: Callable[[], None]) -> None:
    """Initialize a worker process so that it never receives SIGINT, and does not outlive its parent."""
    prepare_worker()
    if _HAS_SIGNAL_MASK:  # The executor ends the other workers with SIGTERM if one of them dies.
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    Thread(target=_watch_for_stop_or_parent_exit, args=(stop_reader,), daemon=True).start()


def _watch_for_stop_or_parent_exit(stop_reader: Connection) -> None:
    wait([stop_reader])
    STOP_REQUESTED.set()
    if parent := parent_process():
        parent.join()
        os._exit(1)  # The parent was killed, so the worker would wait for its next task for ever.
