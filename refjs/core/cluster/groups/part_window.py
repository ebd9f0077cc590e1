"""Flow control for the parts of a snapshot that the leader sends to one follower (docs/decisions/0035).

A follower asks for the next part that it needs, and discards all others. A request therefore acknowledges the earlier
parts, and a repeated request reports a loss. The leader sends ahead of the requests.

The window grows while the acknowledgements arrive about as quickly as the quickest one. Parts that wait in a queue add
no throughput, but they use memory and delay the heartbeats of every group on the same route.
"""

from typing import Final, final

from refjs.core.replica.snapshot_parts import Position
from refjs.core.types.units import MILLISECOND, Nanos

PARTS_MAX: Final = 64
"""The maximum number of snapshot parts in flight. With the default part size, they hold 16 MiB."""
_PARTS_NEARBY: Final = 3
_ROUND_TRIP_PER_PART: Final[Nanos] = 2 * MILLISECOND
"""A short round trip needs few parts. Each further part needs this much of it, which allows about 130 MB/s."""
_QUEUED_MIN: Final[Nanos] = 20 * MILLISECOND
"""The queueing delay that is always tolerated, so that both servers can work at the same time on a fast link."""
_FAST_GROWTH: Final = 3
"""The number of parts by which each acknowledgement widens the window, which then quadruples in each round trip."""
_FAST_SHARE: Final = 8
"""The window grows fast only while this multiple of the delay is still allowed, because fast growth can overshoot."""


@final
class PartWindow:
    """The parts of the snapshot at ``index`` that are in flight. A delay of ``delay_max`` or more shrinks it."""

    def __init__(self, term: int, index: int, delay_max: Nanos) -> None:
        self.term = term
        self.index = index
        self.size = 1
        self.next: Position | None = None
        """The next part to send, or None if only the follower knows it."""
        self._in_flight: list[tuple[Position, Nanos]] = []
        self._size_max = PARTS_MAX
        self._delay_max = delay_max
        self._quickest = delay_max

    def record_request(self, position: Position, now: Nanos) -> None:
        """Record that the follower has all parts before ``position``."""
        positions = [each for each, _ in self._in_flight]
        if position in positions[1:] or position == self.next:
            count = positions.index(position) if position in positions else len(positions)
            for _, sent_at in self._in_flight[:count]:
                self._adapt_to_delay(now - sent_at)
            del self._in_flight[:count]
            return
        if position in positions:  # A link that keeps losing parts ends up with one at a time.
            self._size_max = max(min(self.size, self._size_max) // 2, 1)
        self._in_flight, self.next, self.size = [], position, 1

    def _adapt_to_delay(self, delay: Nanos) -> None:
        self._quickest = min(self._quickest, delay)
        tolerated = min(self._quickest + max(self._quickest // 2, _QUEUED_MIN), self._delay_max)
        useful = min(_PARTS_NEARBY + self._quickest // _ROUND_TRIP_PER_PART, self._size_max)
        growth = _FAST_GROWTH if delay * _FAST_SHARE <= self._delay_max else 1
        self.size = min(self.size + growth, useful) if delay < tolerated else max(self.size - 1, 1)

    def find_part_to_send(self) -> Position | None:
        """Return the next part, or None if the window is full or the next part is unknown."""
        return self.next if len(self._in_flight) < self.size else None

    def record_sent(self, position: Position, following: Position | None, now: Nanos) -> None:
        """Record that the part at ``position`` was sent, and which part follows it."""
        self._in_flight.append((position, now))
        self.next = following
