"""Work that a replica postpones to later event loop turns, so that it does not delay replies."""

from __future__ import annotations

from typing import final

from refjs.core.engine.timers import Timer
from refjs.core.jetstream.streams.incremental import SweptStream
from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.disk import DiskError
from refjs.core.stream import paging
from refjs.core.types.units import Nanos


@final
class BackgroundWork:
    """Moves one replica's older messages out of memory, and counts the pending messages of a follower's consumers."""

    def __init__(self, host: SweptStream) -> None:
        self._host = host
        self.spilling = Timer(self._spill_to_disk)
        self.counting = Timer(self._run_pending_count_step)
        self.is_count_stuck = False
        """Whether the count of ``num_pending`` stopped because the message index was unreadable.

        ``StreamHost.process_log_changes`` finishes the count, because the Raft group can handle disk damage only in
        that method.
        """

    def cancel(self) -> None:
        """Drop the work of a replica that is being removed."""
        self._host.engine.timers.cancel_and_release(self.spilling)
        self._host.engine.timers.cancel_and_release(self.counting)

    def _run_pending_count_step(self, now: Nanos) -> None:
        """Run one step of the count."""
        engine, replica = self._host.engine, self._host.replica
        late = replica.late_counts
        try:
            if late.tallies:
                late.advance_oldest_count(replica.stream.store)
        except LostBodyError:
            self.is_count_stuck = True
            return
        except DiskError as error:
            engine.hooks.lose_disk(error)
            return
        if late.tallies:
            engine.timers.set(self.counting, now + 1)

    def _spill_to_disk(self, _now: Nanos) -> None:
        """Move older messages out of memory, after replies have been sent and the fsync of new messages has started."""
        try:
            paging.make_room(self._host.replica.stream.store)
        except DiskError as error:
            self._host.engine.hooks.lose_disk(error)
