"""The timestamps of stored messages, which differ even if the messages arrive in one turn (STR-SEQ-005)."""

from __future__ import annotations

from typing import final

from refjs.core.types.units import Nanos


@final
class MessageClock:
    """Gives each message of a server the time of its turn, or one nanosecond more than the previous message."""

    __slots__ = ("_latest", "lead")

    def __init__(self) -> None:
        self._latest: Nanos = 0
        self.lead: Nanos = 0
        """The most by which a timestamp has exceeded the time of its turn, which is a nanosecond per message.

        A check for expired messages allows for it, so that a stopped clock that is advanced by ``max_age`` expires all.
        """

    def take_timestamps(self, now: Nanos, count: int) -> Nanos:
        """Return the first of ``count`` consecutive timestamps."""
        first = now if now > self._latest else self._latest + 1
        self._latest = first + count - 1
        if self._latest - now > self.lead:  # noqa: PLR1730 - ``max`` would cost a call per message
            self.lead = self._latest - now
        return first
