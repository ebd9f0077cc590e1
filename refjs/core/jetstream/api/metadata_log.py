"""The interface that API handlers use to access the metadata log, and log compaction on a standalone server."""

from collections import deque
from collections.abc import Callable
from typing import Final, Protocol, final

from refjs.core.engine.engine import Engine, Worker
from refjs.core.engine.timers import Timer
from refjs.core.errors.table import ApiError
from refjs.core.replica.metadata_entries import MetaEntry
from refjs.core.storage.disk import DiskError
from refjs.core.storage.log import Log
from refjs.core.types.log_line import Level
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

_FORGET_AFTER: Final = 10 * SECOND
_FORGET_AFTER_PER_STREAM: Final = 10 * MILLISECOND
"""The time until a deleted stream leaves the log. It grows with the snapshot, which keeps many deletions cheap."""

Done = Callable[[ApiError | None], None]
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
    """Replaces the metadata log with a snapshot when the log grows too long, or names a deleted stream.

    Compaction runs at the end of an event loop turn, after all proposed entries have been applied.
    """

    def __init__(self, engine: Engine, log: Log[MetaEntry], snapshot: Callable[[], bytes]) -> None:
        self._engine = engine
        self._log = log
        self._snapshot = snapshot
        self._logs = engine.logs
        self._forgetting = Timer(self._forget_deleted_streams)

    def note_stream_deleted(self, remaining: int) -> None:
        """Plan to remove a deleted stream's configuration from the disk. ``remaining`` is the number of streams."""
        engine = self._engine
        if self._forgetting.deadline is None and engine.options.timed_checkpoints:
            engine.timers.set(self._forgetting, engine.now + _FORGET_AFTER + remaining * _FORGET_AFTER_PER_STREAM)

    def _forget_deleted_streams(self, _now: Nanos) -> None:
        if self._logs is self._engine.logs and not self._engine.is_jetstream_ended:  # A reload can close the store.
            self._log.request_compaction()
            self.schedule_if_needed()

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
