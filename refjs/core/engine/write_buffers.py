"""Tells when the bytes that the broker has sent to a connection have left the embedder's write buffer.

A process that is killed loses its write buffers, and the buffer of a slow subscriber can hold megabytes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, final

from refjs.core.engine.connection import Connection
from refjs.core.engine.timers import Timer, Timers
from refjs.core.types.units import MILLISECOND, ConnId, Nanos

_POLL_INTERVAL: Final[Nanos] = 10 * MILLISECOND

type Written = Callable[[Nanos | None], None]
"""A callback that receives the time at which the bytes had been written, or None if the connection closed first."""


@final
class WriteBuffers:
    """The callbacks that wait for write buffers. ``count_unwritten`` returns the size of a connection's buffer."""

    def __init__(self, timers: Timers) -> None:
        self.count_unwritten: Callable[[ConnId], int] = lambda _conn: 0
        self._timers = timers
        self._timer = Timer(self._poll)
        self._waiting: dict[Connection, deque[tuple[int, Written]]] = {}
        """The callbacks of each connection, each after the number of bytes that must have been written."""

    def call_when_written(self, connection: Connection, callback: Written, now: Nanos) -> None:
        """Call ``callback`` after everything that earlier turns have sent to ``connection`` has been written."""
        self._waiting.setdefault(connection, deque()).append((connection.flushed, callback))
        if self._timer.deadline is None:
            self._timers.set(self._timer, now + _POLL_INTERVAL)

    def _poll(self, now: Nanos) -> None:
        for connection, waiting in list(self._waiting.items()):
            is_open = not (connection.closing or connection.stopped)
            written = connection.flushed - self.count_unwritten(connection.id)
            while waiting and (not is_open or waiting[0][0] <= written):
                waiting.popleft()[1](now if is_open else None)
            if not waiting:
                del self._waiting[connection]
        if self._waiting:
            self._timers.set(self._timer, now + _POLL_INTERVAL)
