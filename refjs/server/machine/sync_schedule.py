"""Decides when the fsyncs that the core requests begin (docs/decisions/0031).

None of these choices affects durability: the core learns of an fsync only after all its earlier writes are on disk.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, final

from refjs.core.storage.disk import DiskError
lazy from refjs.server.machine.sync_thread import SyncThread

if TYPE_CHECKING:
    from refjs.server.machine.files import FileDisk

_POSTPONED_SECONDS: Final = 0.005
"""How long an fsync can be postponed if no message waits for it, such as one for unconfirmed acks."""


@final
class SyncSchedule:
    """The fsyncs of one server. One runs at a time, and serves all tickets that were requested before it began."""

    def __init__(self, disk: FileDisk | None, on_done: Callable[[list[int], Exception | None], None]) -> None:
        self.is_awaited: Callable[[], bool] = lambda: True
        """Returns whether the core needs the next fsync at once."""
        self.postponed: asyncio.TimerHandle | None = None
        """The timer of a postponed fsync. While it is set, the caller must call ``advance`` after each turn."""
        self._on_done = on_done
        self._loop = asyncio.get_running_loop()
        self._thread: SyncThread | None = None
        self._tickets: list[int] = []
        self._is_busy = False
        self.switch_disk(disk)

    def request(self, ticket: int) -> None:
        """Request an fsync of all written data."""
        self._tickets.append(ticket)
        self.advance()

    def advance(self) -> None:
        """Schedule the next fsync, if one is requested and none is under way."""
        if self._is_busy or not self._tickets:
            return
        if self.is_awaited():
            self._is_busy = True
            self._loop.call_soon(self._begin)  # The other sockets that are ready are read first, and share this fsync.
        elif self.postponed is None:
            self.postponed = self._loop.call_later(_POSTPONED_SECONDS, self._begin_if_idle)

    def switch_disk(self, disk: FileDisk | None) -> None:
        """Drop the requests for the previous store, which the caller closes and fsyncs."""
        self._disk, self._tickets = disk, []
        if disk is not None and self._thread is None:
            self._thread = SyncThread()

    def close(self) -> None:
        """Begin no more fsyncs."""
        self.switch_disk(None)
        if self._thread is not None:
            self._thread.close()

    def _begin_if_idle(self) -> None:
        self.postponed = None
        if not self._is_busy:
            self._begin()

    def _begin(self) -> None:
        if self.postponed is not None:
            self.postponed.cancel()
            self.postponed = None
        tickets, self._tickets, self._is_busy = self._tickets, [], bool(self._tickets)
        if not tickets:
            return
        assert self._disk is not None, "a broker without a disk must not request an fsync"
        assert self._thread is not None
        try:
            self._thread.finish(self._disk.begin_sync(), partial(self._report_and_continue, tickets))
        except DiskError as error:
            self._report_and_continue(tickets, error)

    def _report_and_continue(self, tickets: list[int], error: Exception | None) -> None:
        if error is not None:  # A second fsync can succeed even though the kernel has discarded the unwritten data.
            self._tickets = []
        self._on_done(tickets, error)
        # The core requests its next ticket only now, although this fsync may have covered that ticket's writes.
        if error is None and self._tickets and self._disk is not None and self._disk.is_synced:
            tickets, self._tickets = self._tickets, []
            self._on_done(tickets, None)
        self._is_busy = False
        self.advance()
