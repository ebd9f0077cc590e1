"""Work that a replica postpones to later event loop turns, so that it does not delay replies."""

from typing import final

from refjs.core.engine.timers import Timer
from refjs.core.jetstream.streams.stream_pause import PausedStream
from refjs.core.storage.disk import DiskError
from refjs.core.stream import paging
from refjs.core.types.units import Nanos


@final
class BackgroundWork:
    """Moves one replica's older messages out of memory."""

    def __init__(self, host: PausedStream) -> None:
        self._host = host
        self.spilling = Timer(self._spill_to_disk)

    def cancel(self) -> None:
        """Drop the work of a replica that is being removed."""
        self._host.engine.timers.cancel_and_release(self.spilling)

    def _spill_to_disk(self, _now: Nanos) -> None:
        """Move older messages out of memory, after replies have been sent and the fsync of new messages has started."""
        store = self._host.replica.stream.store
        try:
            paging.make_room(store)
            if store.must_spill:
                self._host.engine.timers.set_for_next_turn(self.spilling)
        except DiskError as error:
            self._host.engine.hooks.lose_disk(error)
