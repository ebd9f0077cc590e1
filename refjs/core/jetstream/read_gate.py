"""Makes a stream's readers wait while its leader removes messages with more than one log entry (STR-LIM-015)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.types.units import Nanos, Seq

EXPIRY: Final = "expiry"
UPDATE: Final = "update"
PURGE: Final = "purge"
ROLLUP: Final = "rollup"


@final
class ReadGate:
    """The unfinished removals of one stream, and the reads that wait for them. Publishers never wait."""

    def __init__(self, engine: Engine, wake_consumers: Callable[[], None]) -> None:
        self._engine = engine
        self._wake_consumers = wake_consumers
        self._removals: dict[str, Seq] = {}
        self._waiting: list[Callable[[], None]] = []
        self._timer = Timer(self._retry_reads)
        self.end: Seq = 0
        """Messages below this sequence may be about to be removed. It is 0 if no removal is unfinished."""
        self.abandoned = 0
        """How often this server has stopped leading the stream, and so has given up its removals."""

    def close(self, removal: str, end: Seq) -> None:
        """Hide the messages below the sequence ``end`` until ``open`` is called for ``removal``."""
        self._removals[removal] = max(end, self._removals.get(removal, 0))
        self.end = max(self.end, end)

    def open(self, removal: str) -> None:
        """Record that the last log entry of ``removal`` has been applied."""
        if removal in self._removals:
            del self._removals[removal]
            self.end = max(self._removals.values(), default=0)
            # The caller is applying log entries, so the reads run later in this turn.
            self._engine.timers.set(self._timer, self._engine.now)

    def abandon_removals(self) -> None:
        """Let the waiting reads find out that this server no longer leads the stream."""
        self.abandoned += 1
        for removal in list(self._removals):
            self.open(removal)

    def defer_read(self, retry: Callable[[], None]) -> None:
        """Call ``retry`` after the next removal has finished. ``retry`` must check ``end`` again."""
        self._waiting.append(retry)

    def _retry_reads(self, _now: Nanos) -> None:
        self._wake_consumers()
        waiting, self._waiting = self._waiting, []
        for retry in waiting:
            retry()
