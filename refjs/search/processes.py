"""Runs whole searches side by side. Each has its own process, so that one that dies does not end the others."""

import os
import pickle
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from select import select
from typing import Any, Final, NamedTuple, final

from refjs.search.signals import block_signals_for_new_processes, defer_signals, unblock_signals
from refjs.support.interrupts import forward_interrupts_from_finalizers

_CONTEXT: Final = get_context("spawn")  # Forking is unsafe while the progress display has threads.
_NEWS_MAX: Final = 2_000
"""The number of bytes that fit into any pipe that is ready for writing."""
GRACE_SECONDS: Final = 20.0
"""How long a process may take to send its last messages."""


class Exited(NamedTuple):
    """The last message of every process."""

    code: int | None


@final
class Processes:
    """Child processes, each of which is known by its end of a pipe."""

    def __init__(self) -> None:
        self._running: dict[Connection, BaseProcess] = {}

    def start(self, work: Callable[[Connection], None], *, is_daemon: bool = False) -> Connection:
        """Call ``work`` in a new process. It ignores Ctrl-C, and ``stop`` raises ``KeyboardInterrupt`` in it."""
        ours, theirs = _CONTEXT.Pipe()
        process = _CONTEXT.Process(target=_run_until_stopped, args=(work, theirs), daemon=is_daemon)
        with theirs, defer_signals(), block_signals_for_new_processes():
            process.start()
            self._running[ours] = process
        return ours

    def receive(self, until: float | None = None) -> Iterator[tuple[Connection, Any]]:
        """Yield each message with its sender, until all processes have exited or none arrives by the time ``until``."""
        while self._running:
            ready = wait(list(self._running), None if until is None else max(until - time.monotonic(), 0))
            if not ready:
                return
            for sender in ready:
                assert isinstance(sender, Connection)
                with defer_signals():  # Half a message would make the pipe unreadable.
                    try:
                        message = sender.recv()
                    except EOFError, OSError:
                        message = self._wait_for_exit(sender)
                yield sender, message

    def offer_to_others(self, news: object, sender: Connection) -> None:
        """Send a short message to each other process whose pipe has room. A busy one may not read for a long time."""
        if os.name == "posix" and len(data := pickle.dumps(news)) <= _NEWS_MAX:
            for connection in select([], [each for each in self._running if each is not sender], [], 0)[1]:
                with suppress(OSError):
                    connection.send_bytes(data)

    def stop(self) -> Iterator[tuple[Connection, Any]]:
        """Interrupt the processes, and yield the messages that they send as they exit."""
        for process in self._running.values():
            process.terminate()
        try:
            yield from self.receive(time.monotonic() + GRACE_SECONDS)
        finally:
            for connection in list(self._running):
                self._wait_for_exit(connection)

    def _wait_for_exit(self, connection: Connection) -> Exited:
        process = self._running.pop(connection)
        connection.close()
        process.join()
        return Exited(process.exitcode)


def _run_until_stopped(work: Callable[[Connection], None], parent: Connection) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # A ConnectionError means that the parent has closed its end of the pipe.
    with suppress(KeyboardInterrupt, ConnectionError), forward_interrupts_from_finalizers():
        unblock_signals(signal.SIGINT, signal.SIGTERM)
        work(parent)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
