"""Makes a stream's readers wait while its leader removes messages with more than one log entry (STR-LIM-015).

Whatever depends on the stored messages is a reader: a get, a delivery, a report of the stream's size, a schedule, and a
publish with a condition. A monitoring page is no reader, because a removal cannot finish without a quorum.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.engine.timers import Timer, Timers
from refjs.core.types.units import Nanos, Seq

EXPIRY: Final = "expiry"
UPDATE: Final = "update"
PURGE: Final = "purge"
ROLLUP: Final = "rollup"
PAUSE: Final = "pause"
"""No removal, but a job that has the stream to itself (``jetstream.streams.stream_pause``)."""


@final
class ReadGates:
    """The gates of all streams on one server, for the publishes that depend on more than one stream."""

    def __init__(self, timers: Timers, time: Callable[[], Nanos]) -> None:
        self.timers = timers
        self.time = time
        self.closed: list[ReadGate] = []


@final
class ReadGate:
    """The unfinished removals of one stream of ``account``, and the reads that wait for them."""

    def __init__(self, gates: ReadGates, account: str) -> None:
        self._gates = gates
        self.account = account
        self._removals: dict[str, Seq] = {}
        self._waiting: deque[Callable[[], None]] = deque()
        self._timer = Timer(self._retry_reads)
        self.end: Seq = 0
        """Messages below this sequence may be about to be removed. It is 0 if no removal is unfinished."""
        self.abandoned = 0
        """How often this server has stopped leading the stream, and so has given up its removals."""
        self.is_urgent = False
        """Whether so many publishes wait that the unfinished removals must skip their remaining steps."""
        self.is_overfull = False
        """Whether the waiting publishes take so much memory that even a paused stream must finish its job at once."""

    def close(self, removal: str, end: Seq) -> None:
        """Hide the messages below the sequence ``end`` until ``open`` is called for ``removal``."""
        if not self._removals:
            self._gates.closed.append(self)
        self._removals[removal] = max(end, self._removals.get(removal, 1))
        self.end = max(self.end, self._removals[removal])

    def open(self, removal: str) -> None:
        """Record that the last log entry of ``removal`` has been applied."""
        if removal in self._removals:
            del self._removals[removal]
            self.end = max(self._removals.values(), default=0)
            if not self._removals:
                self._gates.closed.remove(self)
                self.is_urgent = self.is_overfull = False
            # The caller is applying log entries, so the reads run later in this turn.
            self._gates.timers.set(self._timer, self._gates.time())

    def abandon_removals(self) -> None:
        """Let the waiting reads find out that this server no longer leads the stream."""
        self.abandoned += 1
        for removal in [each for each in self._removals if each != PAUSE]:
            self.open(removal)

    def may_remove(self, seq: Seq) -> bool:
        """Return whether an unfinished removal may take the message at ``seq``. A pause alone takes none."""
        return any(seq < end for removal, end in self._removals.items() if removal != PAUSE)

    def defer_read(self, retry: Callable[[], None]) -> None:
        """Call ``retry`` after the next removal has finished. ``retry`` must check ``end`` again."""
        self._waiting.append(retry)

    def run_when_open(self, read: Callable[[], None]) -> None:
        """Call ``read`` as soon as all removals are finished or abandoned, which is usually at once."""
        if self.end:
            self.defer_read(partial(self.run_when_open, read))
        else:
            read()

    def _retry_reads(self, _now: Nanos) -> None:
        left = len(self._waiting)
        try:
            while left:
                left -= 1
                self._waiting.popleft()()
        finally:
            if left:  # One read has met a disk error. The others may belong to other streams.
                self._gates.timers.set(self._timer, self._gates.time())
