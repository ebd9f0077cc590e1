"""Handles Ctrl-C and SIGTERM, so that a search can stop its workers and report what it has found."""

import os
import signal
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from multiprocessing import resource_tracker
from threading import current_thread, main_thread
from types import FrameType
from typing import Final

_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)
_HAS_SIGNAL_MASK: Final = hasattr(signal, "pthread_sigmask")  # Windows has none.


@contextmanager
def handle_signals(
    handler: Callable[[int, FrameType | None], None], signals: Iterable[int] = _SIGNALS
) -> Iterator[None]:
    """Install ``handler`` for each of ``signals`` that is not ignored. Only the main thread runs handlers."""
    numbers = signals if current_thread() is main_thread() else ()
    before = {number: old for number in numbers if (old := signal.getsignal(number)) not in (signal.SIG_IGN, None)}
    try:
        for number in before:
            signal.signal(number, handler)
        yield
    finally:
        for number, old in before.items():
            signal.signal(number, old)


@contextmanager
def defer_signals() -> Iterator[None]:
    """Deliver SIGINT and SIGTERM after the block. A signal mask is not enough, because it covers only one thread."""
    received: list[int] = []
    try:
        with handle_signals(lambda number, _frame: received.append(number)):
            yield
    finally:
        if received:
            signal.raise_signal(received[0])


@contextmanager
def reraise_caught_interrupt() -> Iterator[None]:
    """If a signal raises ``KeyboardInterrupt`` in the block, raise it again at the end, in case it was caught."""
    handlers: dict[int, Callable[[int, FrameType | None], object]]
    handlers = {number: handler for number in _SIGNALS if callable(handler := signal.getsignal(number))}
    interrupts: list[KeyboardInterrupt] = []

    def record_interrupt(number: int, frame: FrameType | None) -> None:
        try:
            handlers[number](number, frame)
        except KeyboardInterrupt as interrupt:
            interrupts.append(interrupt)
            raise

    try:
        with handle_signals(record_interrupt, handlers):
            yield
    finally:
        if interrupts:
            raise interrupts[0]


@contextmanager
def block_signals_for_new_processes() -> Iterator[None]:
    """Block SIGINT and SIGTERM in this thread. A process that starts meanwhile inherits the signal mask."""
    if not _HAS_SIGNAL_MASK:
        yield
        return
    resource_tracker.ensure_running()  # Starting the tracker unblocks both signals.
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def unblock_signals(*numbers: signal.Signals) -> None:
    """Let a new process receive these signals."""
    if _HAS_SIGNAL_MASK:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, numbers)


def leave_process_group() -> None:
    """Protect a new worker from signals to its parent's process group.

    The ``timeout`` command signals a whole group. If that kills a worker while a large case or result is in a pipe,
    the pool waits for ever.
    """
    if _HAS_SIGNAL_MASK:
        os.setpgid(0, 0)
        before = signal.signal(signal.SIGTERM, signal.SIG_IGN)  # This discards a signal that arrived during the start.
        signal.signal(signal.SIGTERM, before)
