"""The interface that API handlers use to access the metadata log, and log compaction on a standalone server."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Protocol, TypeAlias, final

from refjs.core.engine.engine import Engine, Worker
from refjs.core.errors.table import ApiError
from refjs.core.replica.metadata_entries import MetaEntry
from refjs.core.storage.disk import DiskError
from refjs.core.storage.log import Log
from refjs.core.types.log_line import Level

Done: TypeAlias = Callable[[ApiError | None], None]
"""A callback for the result of a proposal: None on success, or the error from applying the entry."""


class MetadataLog(Protocol):
    """The metadata log operations that API handlers need."""

    def leads(self) -> bool:
        """Return whether this server is the metadata leader."""

    def propose(self, entry: MetaEntry, done: Done | None = None) -> None:
        """Propose an entry to the metadata log.

        ``done`` is called after this server applies the entry, provided that this server has remained the leader. If
        the API queue is full, the client's request is dropped and no metadata entry is proposed (STR-API-017).
        """

    def postpone_stream_update(self, again: Callable[[], None], late: deque[Callable[[], None]]) -> None:
        """Queue a stream update until an earlier change is applied, or drop the update if the API queue is full."""


@final
class MetadataCompaction(Worker):
    """Replaces the metadata log with a snapshot when the log grows too long.

    Compaction runs at the end of an event loop turn, after all proposed entries have been applied.
    """

    def __init__(self, engine: Engine, log: Log[MetaEntry], snapshot: Callable[[], bytes]) -> None:
        self._engine = engine
        self._log = log
        self._snapshot = snapshot

    def schedule_if_needed(self) -> None:
        """Schedule a compaction if the metadata log is too long."""
        if self._log.needs_compaction():
            self._engine.wake(self)

    def work(self) -> None:
        """Compact the metadata log.

        After a disk error, the metadata log stays unchanged, and compaction is retried when the log next grows.
        """
        try:
            self._log.compact(self._snapshot())
        except DiskError as error:
            self._engine.log_rate_limited(Level.WARN, f"JetStream metadata cannot be compacted: {error}", "meta")
