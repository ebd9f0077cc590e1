"""Adds a server's timer slack to the reference's stream, which removes each message exactly when it expires."""

from __future__ import annotations

from typing import Final

from refjs.reference import MILLISECOND, ApiError, PubAck, Stream, StreamConfig
from refjs.reference.message import Message

_INTERVAL: Final = 250 * MILLISECOND


class PacedStream(Stream):
    """A stream that leaves at least 250 ms between two checks for expired messages (STR-LIM-010).

    Without the slack, the comparison would have to stop whenever two messages expire in quick succession.
    """

    def __init__(self, config: StreamConfig) -> None:
        super().__init__(config)
        self._last_check = 0
        self._next_check: int | None = None

    def next_deadline(self) -> int | None:
        """Schedule the next check and return its time. Removing a message does not postpone a scheduled check."""
        if (expiry := super().next_deadline()) is not None:
            earliest = max(expiry, self._last_check + _INTERVAL)
            self._next_check = min(self._next_check or earliest, earliest)
        elif self._next_check is None:
            self._last_check = 0
        return self._next_check

    def publish(self, message: Message, *, has_interest: bool = True) -> PubAck | ApiError:
        outcome = super().publish(message, has_interest=has_interest)
        self.next_deadline()  # A consumer may remove the message within this step, and the check stays scheduled.
        return outcome

    def expire(self, now: int) -> int:
        if self._next_check is None or now < self._next_check:
            return 0
        self._last_check, self._next_check = now, None
        return super().expire(now)

    def update(self, config: StreamConfig, now: int) -> int:
        self._next_check = now  # Every update also checks for expired messages.
        return super().update(config, now)
