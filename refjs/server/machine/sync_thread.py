"""The thread that runs fsyncs, so that the event loop never blocks on the disk.

Fsyncs have their own thread, because DNS lookups can occupy asyncio's shared thread pool for seconds. The result of an
fsync is delivered by a callback, which has lower latency than an asyncio future. Fsync latency matters because every
publish to a replicated stream waits for fsyncs on two servers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread
from typing import TYPE_CHECKING, final

if TYPE_CHECKING:
    from refjs.server.machine.syncs import PendingSync

type OnSynced = Callable[[Exception | None], None]
"""A callback that runs on the event loop after an fsync, and receives the error or None."""


@final
class SyncThread:
    """Runs fsyncs one at a time in a background thread, which starts when the first fsync is requested."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiting: SimpleQueue[tuple[PendingSync, OnSynced] | None] = SimpleQueue()
        self._thread: Thread | None = None

    def finish(self, pending: PendingSync, on_synced: OnSynced) -> None:
        """Run ``pending`` in the fsync thread, then call ``on_synced`` on the event loop."""
        if self._thread is None:
            self._thread = Thread(target=self._run_syncs, name="syncs", daemon=True)
            self._thread.start()
        self._waiting.put((pending, on_synced))

    def close(self) -> None:
        """Stop the thread after it has finished the queued fsyncs."""
        self._waiting.put(None)

    def _run_syncs(self) -> None:
        while (given := self._waiting.get()) is not None:
            pending, on_synced = given
            failure: Exception | None = None
            try:
                pending.finish()
            except Exception as error:  # noqa: BLE001 - the event loop handles the error
                failure = error
            with suppress(RuntimeError):  # The event loop has already been closed.
                self._loop.call_soon_threadsafe(on_synced, failure)
