"""Decides when a stream's leader proposes the removal of expired messages (STR-LIM-010)."""

from typing import Final, final

from refjs.core.engine.timers import Timer
from refjs.core.jetstream.streams.expiring_entries import make_expire_entry
from refjs.core.jetstream.streams.stream_pause import PausedStream
from refjs.core.types.units import MILLISECOND, Nanos

_PACE: Final = 250 * MILLISECOND
"""The minimum interval between checks for expired messages."""


@final
class ExpiryTimer:
    """The timer for one stream's next ``Expire`` entry. It runs only while the stream's leader serves clients."""

    def __init__(self, host: PausedStream) -> None:
        self._host = host
        self._is_running = False
        self._checked_at: Nanos = 0
        self.is_proposed = False
        """Whether an ``Expire`` entry has been proposed but not yet committed."""
        self.timer = Timer(self._check_expiry)

    def start(self) -> None:
        """Start to expire messages. Readers wait until those that expired without a leader have been removed."""
        self._is_running = True
        host, now = self._host, self._host.engine.now
        if host.pause.defers:  # The entry that is being applied may change the deadline.
            host.pause.defer(self.start)
        elif (
            deadline := host.replica.stream.next_deadline()
        ) is not None and deadline <= now + host.engine.message_clock.lead:
            self._propose_expiry(now, pauses=True)
        else:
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
                deadline = max(deadline - self._host.engine.message_clock.lead, self._checked_at + _PACE)
            elif pending is None:
                self._checked_at = 0  # No expiry is pending, so the minimum interval does not delay the next expiry.
            if pending is not None and (deadline is None or pending < deadline):
                return
        self._host.engine.timers.set(self.timer, deadline)

    def on_expiry_applied(self) -> None:
        """Record that an ``Expire`` entry was applied."""
        self.is_proposed = False
        # The requests that have waited get this turn, even if the entry took longer than the interval between checks.
        self._checked_at = max(self._checked_at, self._host.engine.now + 1 - _PACE)

    def _check_expiry(self, now: Nanos) -> None:
        if self._host.pause.defers:
            self._host.pause.defer(self.schedule_next_expiry)
        else:
            self._propose_expiry(now, pauses=False)

    def _propose_expiry(self, now: Nanos, *, pauses: bool) -> None:
        host, config = self._host, self._host.replica.stream.config
        self.is_proposed, self._checked_at = True, now
        # The timer may be early by the clock's lead, and the last message of the same turn late by as much.
        entry = make_expire_entry(config, now + 2 * host.engine.message_clock.lead)
        if pauses:
            host.propose_and_pause(entry)
        else:
            host.propose(entry)
        self.schedule_next_expiry()
