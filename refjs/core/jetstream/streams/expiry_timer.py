"""Decides when a stream's leader proposes the removal of expired messages (STR-LIM-010)."""

from __future__ import annotations

from typing import Final, final

from refjs.core.engine.timers import Timer
from refjs.core.jetstream.streams.expiring_entries import make_expire_entry
from refjs.core.jetstream.streams.incremental import SweptStream, next_expire_timestamp
from refjs.core.types.units import MILLISECOND, Nanos

_PACE: Final = 250 * MILLISECOND
"""The minimum interval between checks for expired messages."""


@final
class ExpiryTimer:
    """The timer for one stream's next ``Expire`` entry. It runs only while the stream's leader serves clients."""

    def __init__(self, host: SweptStream) -> None:
        self._host = host
        self._is_running = False
        self._checked_at: Nanos = 0
        self.is_proposed = False
        """Whether an ``Expire`` entry has been proposed but not yet committed."""
        self.timer = Timer(self._propose_expiry)

    def start(self) -> None:
        """Start to expire messages."""
        self._is_running = True
        self.schedule_next_expiry()

    def stop(self) -> None:
        """Stop expiring messages, and stop waiting for an entry that may never be committed."""
        self._is_running = False
        self.is_proposed = False
        self._host.engine.timers.set(self.timer, None)

    def note_expiry_check(self) -> None:
        """Count a configuration update as a check for expired messages."""
        self._host.engine.timers.set(self.timer, None)
        self._checked_at = self._host.engine.now

    def schedule_next_expiry(self) -> None:
        """Set the timer for the next message expiry.

        The timer is never postponed, even if the message that was due to expire first has been removed.
        """
        deadline = None
        if self._is_running and not self.is_proposed:
            deadline, pending = self._host.replica.stream.next_deadline(), self.timer.deadline
            if deadline is not None:
                deadline = max(deadline, self._checked_at + _PACE)
            elif pending is None:
                self._checked_at = 0  # No expiry is pending, so the minimum interval does not delay the next expiry.
            if pending is not None and (deadline is None or pending < deadline):
                return
        self._host.engine.timers.set(self.timer, deadline)

    def _propose_expiry(self, now: Nanos) -> None:
        host = self._host
        self.is_proposed = True
        until = next_expire_timestamp(host, now)
        # If expired messages remain, remove them in the next event loop turn.
        self._checked_at = now if until == now else now + 1 - _PACE
        # Delete markers get the timestamp of the ``Expire`` entry.
        config = host.replica.stream.config
        timestamp = host.timestamp() if config.subject_delete_marker_ttl > 0 else until
        host.propose(make_expire_entry(host.engine, config, timestamp))
        self.schedule_next_expiry()
