"""Adds a server's timer slack to the reference's stream, which removes each message exactly when it expires."""

from typing import Final

from refjs.reference import MILLISECOND, ApiError, JetStream, PubAck, Server, Stream, StreamConfig
from refjs.reference.message import Message

CHECK_INTERVAL: Final = 250 * MILLISECOND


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
            earliest = max(expiry, self._last_check + CHECK_INTERVAL)
            self._next_check = min(self._next_check or earliest, earliest)
        elif self._next_check is None:
            self._last_check = 0
        return self._next_check

    def store(self, message: Message, *, has_interest: bool = True) -> PubAck:
        outcome = super().store(message, has_interest=has_interest)
        self.next_deadline()  # A consumer may remove the message within this step, and the check stays scheduled.
        return outcome

    def expire(self, now: int) -> int:
        if self._next_check is None or now < self._next_check:
            return 0
        self._last_check, self._next_check = now, None
        return super().expire(now)

    def recover(self) -> None:
        """Keep the IDs of removed messages too, as the core does and nats-server does not (STR-SEQ-004)."""
        self._last_check, self._next_check = 0, None
        self.next_deadline()

    def update(self, config: StreamConfig, now: int) -> int:
        self._next_check = now  # Every update also checks for expired messages.
        return super().update(config, now)


class PacedServer(Server):
    """A server whose streams are ``PacedStream`` objects."""

    def add_stream(self, config: StreamConfig) -> JetStream | ApiError:
        self._is_copying_deferred = True  # A mirror must not copy anything before its stream is replaced.
        js = super().add_stream(config)
        self._is_copying_deferred = False
        if isinstance(js, JetStream) and not isinstance(js.stream, PacedStream):
            js.stream = PacedStream(js.stream.config)
            js.on_change()
        return js
