"""The advisories and the timer for paused consumers, which deliver no messages until the pause ends (CON-PAU)."""

from typing import final

from refjs.core.consumer.consumer import Consumer
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.types.records import NEVER
from refjs.core.types.units import Nanos


@final
class ConsumerPause:
    """The pause state of one consumer, as last published in a pause advisory."""

    def __init__(self, consumer: Consumer, advisories: Advisories) -> None:
        self._consumer = consumer
        self._advisories = advisories
        self._until = self._pause_until()
        """The value of ``pause_until`` when the configuration was last read."""
        self._is_on = False

    def apply_config_update(self, now: Nanos, *, is_announced: bool) -> bool:
        """Publish a pause advisory after a configuration update, and return whether ``pause_until`` has changed.

        A pause advisory is published if the consumer is paused, if the consumer was paused before the update, or if
        ``pause_until`` has changed. ``is_announced`` means that an earlier leader has published the advisory.
        """
        changed = self._pause_until() != self._until
        self._until = self._pause_until()
        was_on, self._is_on = self._is_on, self._consumer.is_paused(now)
        if (self._is_on or was_on or changed) and not is_announced:
            self._advisories.publish_pause_state(self._consumer.name, self._until, paused=self._is_on)
        return changed

    def end_if_expired(self, now: Nanos) -> bool:
        """Return whether the consumer's pause has just expired, and if so publish a pause advisory (CON-PAU-003)."""
        if not self._is_on or self._consumer.is_paused(now):
            return False
        self._is_on = False
        self._advisories.publish_pause_state(self._consumer.name, self._until, paused=False)
        return True

    def deadline(self) -> Nanos | None:
        """Return the time at which the pause ends, or None if the consumer is not paused."""
        return self._until if self._is_on else None

    def _pause_until(self) -> Nanos | None:
        """Return the configured ``pause_until``, or None if it is unset or is Go's zero time."""
        until = self._consumer.config.pause_until
        return None if until == NEVER else until
