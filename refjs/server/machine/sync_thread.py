"""The thread that waits for the disk, so that the event loop need not.

It does nothing else: asyncio looks up names in its own threads, and an unknown one takes seconds.  No future stands
between the two, for each publish to a replicated stream waits until two servers have gone this way.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread
from typing import TYPE_CHECKING, TypeAlias, final

if TYPE_CHECKING:
    from refjs.server.machine.syncs import PendingSync

OnSynced: TypeAlias = Callable[[Exception | None], None]
"""Is called in the event loop when a sync is over, with what went wrong."""


@final
class SyncThread:
    """Finishes one sync after the other; it begins with the first one."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiting: SimpleQueue[tuple[PendingSync, OnSynced] | None] = SimpleQueue()
        self._thread: Thread | None = None

    def finish(self, pending: PendingSync, on_synced: OnSynced) -> None:
        """Finish ``pending`` in the thread, and then call ``on_synced`` here."""
        if self._thread is None:
            self._thread = Thread(target=self._work, name="syncs", daemon=True)
            self._thread.start()
        self._waiting.put((pending, on_synced))

    def close(self) -> None:
        """Let the thread end when it has finished what it was given."""
        self._waiting.put(None)

    def _work(self) -> None:
        while (given := self._waiting.get()) is not None:
            pending, on_synced = given
            failure: Exception | None = None
            try:
                pending.finish()
            except Exception as error:  # noqa: BLE001 - the event loop decides what it means
                failure = error
            with suppress(RuntimeError):  # the loop is closed: nothing waits for it any more
                self._loop.call_soon_threadsafe(on_synced, failure)
