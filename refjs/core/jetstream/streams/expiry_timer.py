"""Decides when a stream's leader proposes the removal of expired messages (STR-LIM-010)."""

from __future__ import annotations

from typing import Final, final

from refjs.core.engine.read_gate import EXPIRY
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.streams.expiring_entries import make_expire_entry
from refjs.core.jetstream.streams.incremental import SweptStream, next_expire_timestamp
from refjs.core.stream.search import first_seq_since_time
from refjs.core.types.units import MILLISECOND, Nanos, Seq

_PACE: Final = 250 * MILLISECOND
"""The minimum interval between checks for expired messages."""


@final
class ExpiryTimer:
    """The timer for one stream's next ``Expire`` entry. It runs only while the stream's leader serves clients."""

    def __init__(self, host: SweptStream) -> None:
        self._host = host
        self._is_running = False
        self._checked_at: Nanos = 0
        self._unfinished: Nanos = 0
        """The time of the expiry check for which readers are waiting, or 0 if there is none."""
        self.is_proposed = False
        """Whether an ``Expire`` entry has been proposed but not yet committed."""
        self.timer = Timer(self._propose_expiry)

    def start(self) -> None:
        """Start to expire messages. Readers wait until those that expired without a leader have been removed."""
        self._is_running = True
        engine, stream = self._host.engine, self._host.replica.stream
        deadline = stream.next_deadline()
        if deadline is not None and deadline <= engine.now:
            self._hold_readers(engine.now, stream.store.last_seq + 1)
            engine.timers.set(self.timer, engine.now)
        else:
            self.schedule_next_expiry()

    def stop(self) -> None:
        """Stop expiring messages, and stop waiting for an entry that may never be committed."""
        self._is_running = False
        self.is_proposed = False
        self._unfinished = 0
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
        if self._unfinished and not self.is_proposed:
            self._host.engine.timers.set_for_next_turn(self.timer)
            return
        if self._is_running and not self.is_proposed:
            deadline, pending = self._host.replica.stream.next_deadline(), self.timer.deadline
            if deadline is not None:
                deadline = max(deadline, self._checked_at + _PACE)
            elif pending is None:
                self._checked_at = 0  # No expiry is pending, so the minimum interval does not delay the next expiry.
            if pending is not None and (deadline is None or pending < deadline):
                return
        self._host.engine.timers.set(self.timer, deadline)

    def on_expiry_applied(self, timestamp: Nanos) -> None:
        """Record that an ``Expire`` entry was applied, and let the readers continue if it was the last step."""
        self.is_proposed = False
        if self._unfinished and timestamp >= self._unfinished:
            # The readers get this turn, even if the steps took longer than the interval between two checks.
            self._checked_at = max(self._unfinished, self._host.engine.now + 1 - _PACE)
            self._unfinished = 0
            self._host.gate.open(EXPIRY)

    def _hold_readers(self, now: Nanos, end: Seq) -> None:
        self._unfinished = now
        self._host.gate.close(EXPIRY, end)

    def _propose_expiry(self, now: Nanos) -> None:
        # A check keeps its time during all steps. Otherwise, a fast publisher could keep it from ever finishing.
        host, until = self._host, self._unfinished or now
        if host.pause.is_on:
            host.engine.timers.set_for_next_turn(self.timer)
            return
        if not (self._unfinished and host.gate.is_urgent):
            until = next_expire_timestamp(host, until)
        if not self._unfinished:
            self._checked_at = now
            if until < now:
                store, config = host.replica.stream.store, host.replica.stream.config
                is_anywhere = config.allow_msg_ttl
                end = store.last_seq + 1 if is_anywhere else first_seq_since_time(store, now - config.max_age + 1)
                self._hold_readers(now, end)
        self._propose_expire_entry(until)

    def _propose_expire_entry(self, until: Nanos) -> None:
        host = self._host
        self.is_proposed = True
        # Delete markers get the timestamp of the ``Expire`` entry.
        config = host.replica.stream.config
        timestamp = host.timestamp() if config.subject_delete_marker_ttl > 0 else until
        host.propose(make_expire_entry(config, timestamp))
        self.schedule_next_expiry()
