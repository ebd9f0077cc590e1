"""Locks and threads that wait in simulated time. ``threading`` and ``queue`` build all other primitives on locks."""

import _thread
import ctypes
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, final

from sim.app.scheduler import RunEnded, Scheduler, Worker
from sim.app.services import PROCESS

_START: Final = threading.Thread.start
_JOIN: Final = threading.Thread.join
_WATCH_SECONDS: Final = 0.2


@final
class VirtualLock:
    """A ``threading.Lock``. Outside a run it is a real lock, because a library may keep it."""

    def __init__(self) -> None:
        self._at_fork_reinit()

    def _at_fork_reinit(self) -> None:
        self._lock = _thread.allocate_lock()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:  # noqa: FBT001, FBT002 - as in threading
        """Take the lock, and return whether that succeeded."""
        scheduler = Scheduler.of_caller()
        if scheduler is None or not blocking:
            return self._lock.acquire(blocking, timeout)
        if self.locked():
            scheduler.wait(lambda: not self.locked(), None if timeout < 0 else timeout)
        return self._lock.acquire(blocking=False)

    def release(self) -> None:
        """Release the lock."""
        self._lock.release()

    def locked(self) -> bool:
        """Return whether a thread holds the lock."""
        return self._lock.locked()

    __enter__ = acquire

    def __exit__(self, *_error: object) -> None:
        self.release()


def start_thread(scheduler: Scheduler, on_error: Callable[[BaseException], None], thread: Any) -> None:
    """Start a ``threading.Thread`` that runs only when the scheduler resumes it."""
    if thread.ident is not None:
        raise RuntimeError("threads can only be started once")
    run = thread.run

    def work() -> None:
        try:
            run()
        except SystemExit:
            pass
        except BaseException as error:  # noqa: BLE001 - this stands for Python's own handler
            on_error(error)
            threading.excepthook(threading.ExceptHookArgs([type(error), error, error.__traceback__, thread]))

    worker = Worker(PROCESS.get(), partial(_JOIN, thread), is_daemon=thread.daemon)
    thread.run, thread.daemon = partial(scheduler.run_worker, worker, work), True
    with scheduler.outside():
        _START(thread)
    scheduler.workers.append(worker)


def join_thread(scheduler: Scheduler, thread: threading.Thread, timeout: float | None = None) -> None:
    """Wait for a thread to end."""
    _JOIN(thread, 0)  # This raises the usual errors, for example if the thread has not started.
    scheduler.wait(lambda: not thread.is_alive(), timeout)


@contextmanager
def interrupt_endless_loops(
    scheduler: Scheduler, seconds: Callable[[], float], on_loop: Callable[[int], None]
) -> Iterator[None]:
    """Raise ``RunEnded`` in a thread that computes for ``seconds()`` without waiting. ``on_loop`` gets its ID first."""
    running = _thread.allocate_lock()

    def watch() -> None:
        waits, since = -1, 0.0
        while not running.acquire(timeout=_WATCH_SECONDS):
            thread_id = scheduler.thread_id
            if waits != scheduler.waits or not thread_id:
                waits, since = scheduler.waits, time.process_time()
            elif time.process_time() - since > seconds():
                on_loop(thread_id)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread_id), ctypes.py_object(RunEnded))

    watcher = threading.Thread(target=watch, daemon=True)
    with running:
        watcher.start()
        yield
    watcher.join()
