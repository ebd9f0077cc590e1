"""Bounds the routed messages that a peer has not read yet (STR-PUB-010).

The size of the write buffer is no such bound, because the kernels can hold tens of megabytes more. A stream's leader
would have to accept them all after it has reported a full backlog. A peer answers each PING when it reads it, so the
PONG confirms everything before that PING.
"""

from __future__ import annotations

from collections import deque
from typing import Final, final

from refjs.core.types.units import Nanos

_WINDOW: Final = 4 << 20
"""The unread bytes above which the publishers of routed messages are paused. They continue at half of it."""
_BYTES_PER_PING: Final = _WINDOW // 4


@final
class Ping:
    """A PING that was sent after ``position`` bytes of messages."""

    def __init__(self, sent_at: Nanos, position: int) -> None:
        self.sent_at = sent_at
        self.position = position
        self.is_settled = False

    def is_awaited(self) -> bool:
        """Return whether the PONG is outstanding on an open route."""
        return not self.is_settled


@final
class RouteWindow:
    """The messages and the PINGs that one peer has yet to confirm."""

    def __init__(self) -> None:
        self._pings: deque[Ping] = deque()
        self._sent = self._pinged = self._read = 0

    def add_bytes(self, size: int) -> bool:
        """Count messages that were sent, and return whether a PING must follow them."""
        self._sent += size
        return self._sent - self._pinged >= _BYTES_PER_PING

    def add_ping(self, now: Nanos) -> None:
        """Record that a PING was sent."""
        self._pinged = self._sent
        self._pings.append(Ping(now, self._sent))

    def confirm_ping(self) -> Ping | None:
        """Record a PONG, and return the PING that it answers, if there is one."""
        if not self._pings:
            return None
        ping = self._pings.popleft()
        ping.is_settled, self._read = True, ping.position
        return ping

    def count_unread_bytes(self) -> int:
        """Return the size of the messages that the peer has not confirmed."""
        return self._sent - self._read

    def is_full(self) -> bool:
        """Return whether publishers must be paused."""
        return self.count_unread_bytes() > _WINDOW

    def find_awaited_ping(self) -> Ping:
        """Return the PING whose answer leaves at most half a window unread. Call this only if the window is full.

        Later messages do not prolong a wait for this PING, so a busy route starves no publisher.
        """
        return next(ping for ping in self._pings if 2 * (self._sent - ping.position) <= _WINDOW)

    def release_publishers(self) -> None:
        """Stop waiting for any PONG, because the route has closed."""
        while self._pings:
            self._pings.pop().is_settled = True
