"""Runs an application's threads one at a time, and lets simulated time pass while all of them wait.

The threads are real, so thread-local data works. A thread runs until it calls ``wait``. The thread that started the run
is the application's main thread. While it waits, it resumes the other threads and runs the simulated servers.
"""

import _thread
import math
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import ClassVar, Final, final

from refjs.core.types.units import MICROSECOND, SECOND, Nanos
from sim.app.services import Process
from sim.world.world import NEVER, World

BLOCKED_SECONDS: Final = 60
"""The real time after which a thread that has not called ``wait`` counts as blocked outside the simulation."""
_SLEEP_MIN: Final = 50e-6
_STOP_ATTEMPTS: Final = 20


@final
class RunEnded(SystemExit):
    """Unwinds the application's stack after the verdict. asyncio lets a ``SystemExit`` pass through its loop."""


@final
class Worker:
    """A thread that the application has started."""

    def __init__(self, process: Process | None, join: Callable[[], None], *, is_daemon: bool) -> None:
        self.process = process
        self.join = join
        self.is_daemon = is_daemon
        self.is_done = False
        self.is_ready: Callable[[], object] = lambda: True
        self.deadline = NEVER
        self.turn = _thread.allocate_lock()
        self.turn.acquire()


@final
class Scheduler:
    """The clock and the threads of one run."""

    current: ClassVar[Scheduler | None] = None
    """The scheduler of the run in progress."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.workers: list[Worker] = []
        self.worker: Worker | None = None
        """The running thread, or None for the main thread."""
        self.thread_id = 0
        """The ID of the thread that runs the application's code now, or 0 while the simulator's code runs."""
        self.waits = 0
        self.is_over = False
        self.is_blocked = False
        self.internal_error: Exception | None = None
        self.on_resume: Callable[[], None] = lambda: None
        self.on_progress: Callable[[], None] = lambda: None
        """Called after the servers have run. Unlike a timer of the world, it leaves the run's fingerprint alone."""
        self._last_read: Nanos = 0
        self._main_turn = _thread.allocate_lock()
        self._main_turn.acquire()

    @staticmethod
    def of_caller() -> Scheduler | None:
        """Return the scheduler if the caller is the application's code, or else None."""
        current = Scheduler.current
        return current if current is not None and current.thread_id == _thread.get_ident() else None

    @property
    def now(self) -> Nanos:
        """The application's time, which can be slightly ahead of the servers' time."""
        return max(self.world.now, self._last_read)

    def read_clock(self) -> Nanos:
        """Return a time after the last one read, so that timers keep their order and no measured duration is zero."""
        self._last_read = self.now + MICROSECOND
        return self._last_read

    @contextmanager
    def outside(self) -> Iterator[None]:
        """Give the caller the real clocks, locks and sockets."""
        inside, self.thread_id = self.thread_id, 0
        try:
            yield
        finally:
            self.thread_id = inside

    def sleep(self, seconds: float) -> None:
        """Block the calling thread, as ``time.sleep`` does."""
        if not seconds >= 0:
            raise ValueError("sleep length must be non-negative")
        self.wait(lambda: False, max(seconds, _SLEEP_MIN))

    def wait(self, is_ready: Callable[[], object], seconds: float | None = None) -> bool:
        """Block the calling thread until a condition holds or ``seconds`` pass. Return whether the condition holds."""
        deadline = NEVER if seconds is None else self.now + math.ceil(min(seconds * SECOND, NEVER >> 1))
        self.waits += 1
        with self.outside():
            if (worker := self.worker) is None:
                self._run_other_threads_until(is_ready, deadline)
            else:
                worker.is_ready, worker.deadline = is_ready, deadline
                self._main_turn.release()
                worker.turn.acquire()
            self.on_resume()
        if self.is_over:
            raise RunEnded
        return bool(is_ready())

    def _run_other_threads_until(self, is_ready: Callable[[], object], deadline: Nanos) -> None:
        world = self.world
        while not self.is_over and not is_ready() and world.now < deadline:
            until = deadline
            for worker in self.workers.copy():
                if worker.deadline <= world.now or worker.is_ready():
                    self._resume_worker_thread(worker)
                    until = min(until, self.now + MICROSECOND)
                else:
                    until = min(until, worker.deadline)
            try:
                world.run_until(min(until, world.next_due() + 1))
                self.on_progress()
            except Exception as error:  # noqa: BLE001 - the application must not catch a bug of the simulator
                self.internal_error, self.is_over = error, True

    def _resume_worker_thread(self, worker: Worker) -> None:
        if self.is_blocked:
            return
        self.worker = worker
        worker.turn.release()
        self.is_blocked = True  # This stays true if the user interrupts the wait.
        self.is_blocked = not self._main_turn.acquire(timeout=-1 if sys.gettrace() else BLOCKED_SECONDS)
        self.is_over |= self.is_blocked
        self.worker, self.thread_id = None, 0
        if worker.is_done:
            self.workers.remove(worker)
            worker.join()

    def run_worker(self, worker: Worker, work: Callable[[], None]) -> None:
        """Run ``work`` in the calling thread, which is new, whenever it is the turn of ``worker``."""
        worker.turn.acquire()
        self.thread_id = _thread.get_ident()
        try:
            work()
        finally:
            worker.is_done, self.thread_id = True, 0
            self._main_turn.release()

    def stop_workers(self) -> None:
        """Raise ``RunEnded`` in every thread. A thread that keeps catching it stays suspended for ever."""
        self.is_over = True
        for _ in range(_STOP_ATTEMPTS):
            for worker in self.workers.copy():
                self._resume_worker_thread(worker)
