"""Tracking of a consumer's idle time, which decides when ``inactive_threshold`` deletes it (CON-INA-001).

A pull consumer is not idle while it waits for acks. When a message is queued for redelivery, the consumer counts as
active for another ``ack_wait`` period, so that a client can still request the message.
"""

from typing import final

from refjs.core.consumer.config import INACTIVE_THRESHOLD_DEFAULT_NS
from refjs.core.consumer.consumer import SHORTEST_WAIT_NS, Consumer
from refjs.core.types.units import Nanos


@final
class Inactivity:
    """The idle timer of one consumer. Each client activity resets ``since`` to the current time."""

    def __init__(self, consumer: Consumer, now: Nanos) -> None:
        self.since = now
        self._consumer = consumer
        self._heard = False
        self._requeued: Nanos | None = None
        """The last time at which a message was queued for redelivery."""

    def note_interest(self, now: Nanos, *, heard: bool) -> None:
        """Record whether the deliver subject has a subscriber.

        A push consumer becomes idle when the last subscriber of its deliver subject unsubscribes.
        """
        if heard or self._heard:
            self.since = now
        self._heard = heard

    def note_redelivery_due(self, now: Nanos) -> None:
        """Record that a message was queued for redelivery."""
        self._requeued = now

    def _effective_threshold(self) -> Nanos:
        """Return the threshold in effect. A negative one comes from the stream's limits, and counts as unset."""
        config = self._consumer.config
        if config.inactive_threshold >= 0:
            return config.inactive_threshold
        return 0 if config.durable_name else INACTIVE_THRESHOLD_DEFAULT_NS

    def is_over(self, now: Nanos) -> bool:
        """Return whether the consumer has been idle for its ``inactive_threshold``."""
        threshold = self._effective_threshold()
        if not threshold or now - self.since < threshold:
            return False
        if not self._consumer.config.deliver_subject:
            # A pull consumer is idle only after its last ack deadline has passed.
            self.since = max(self.since, self._latest_ack_deadline())
        return now - self.since >= threshold

    def _latest_ack_deadline(self) -> Nanos:
        """Return the latest ack deadline of the consumer's messages, or 0 if no message is unacknowledged."""
        pending = self._consumer.pending
        if self._requeued is None or not pending.redelivery_queue_length():
            return pending.latest_ack_deadline()
        return max(self._requeued + self._consumer.ack_wait(1), pending.latest_ack_deadline())

    def deadline(self) -> Nanos | None:
        """Return the time of the next inactivity check, or None if the consumer has no ``inactive_threshold``."""
        threshold = self._effective_threshold()
        return self.since + max(threshold, SHORTEST_WAIT_NS) if threshold else None
