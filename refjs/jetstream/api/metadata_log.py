"""The metadata log, as the API sees it, and how a lone server keeps it short."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Protocol, TypeAlias, final

from refjs.engine.engine import Engine, Worker
from refjs.errors.table import ApiError
from refjs.replica.metadata_entries import MetaEntry
from refjs.storage.disk import DiskError
from refjs.storage.log import Log
from refjs.types.log_line import Level

Done: TypeAlias = Callable[[ApiError | None], None]
"""Told what became of a proposal: None, or why it was refused when its turn came."""


class MetadataLog(Protocol):
    """The metadata log, seen from the API."""

    def leads(self) -> bool:
        """Tell whether this server answers for what no single stream can answer for."""

    def propose(self, entry: MetaEntry, done: Done | None = None) -> None:
        """Propose ``entry``; ``done`` is called once it is applied here and this server led all the while.

        Where too many wait for that already, the request is dropped, and nothing is proposed (STR-API-017).
        """

    def postpone(self, again: Callable[[], None], late: deque[Callable[[], None]]) -> None:
        """Let a request wait among ``late`` ones for the change before it; it is dropped where too many wait."""


@final
class MetadataCompaction(Worker):
    """Puts the state, which ``snapshot`` returns, in the place of a log that has grown long.

    That happens at the end of a turn, when everything that was proposed is applied.
    """

    def __init__(self, engine: Engine, log: Log[MetaEntry], snapshot: Callable[[], bytes]) -> None:
        self._engine = engine
        self._log = log
        self._snapshot = snapshot

    def look(self) -> None:
        """See whether there is something to do."""
        if self._log.is_long():
            self._engine.wake(self)

    def work(self) -> None:
        """Compact the log; where the disk does not let us, it stays as it is until there is more."""
        try:
            self._log.compact(self._snapshot())
        except DiskError as error:
            self._engine.log_rate_limited(Level.WARN, f"JetStream metadata cannot be compacted: {error}", "meta")
