"""The deliveries a consumer waits to hear about: which, since when, and which are due again.

Every operation costs the logarithm of how many are pending, whatever the stream holds.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from heapq import heappop, heappush
from itertools import islice
from typing import Final, final

from refjs.types.units import Nanos, Seq

_NEVER: Final[Nanos] = (1 << 63) - 1
"""The last deadline that can be written: what lies behind it, three centuries on, does not come."""

_SOON: Final[Nanos] = 1 << 61
_CHECKED_EVERY: Final = 256
"""After how many messages it is seen whether more is kept of what is settled than of what is not."""


@final
class Pending:
    """One unsettled message: its first delivery's ``consumer_seq`` and when its ack wait is over."""

    __slots__ = ("consumer_seq", "deadline", "is_removed", "is_timed", "seq")

    def __init__(self, seq: Seq, consumer_seq: Seq, deadline: Nanos) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.deadline = deadline
        self.is_timed = False
        """Whether its deadline is out of the order of the others."""
        self.is_removed = False


@final
class PendingSet:
    """Unsettled messages by stream sequence, with the queue of those due again."""

    def __init__(self) -> None:
        self._pending: dict[Seq, Pending] = {}
        self._row: list[Pending] = []
        """All in the order of their first deliveries, in which sequences and deadlines ascend, but for what is timed.
        Those that are settled stay a while."""
        self._lowest_at = 0
        """Where in the row the lowest unsettled message is looked for."""
        self._next_at = 0
        """Where in it the next deadline is looked for."""
        self._timers: list[tuple[Nanos, Seq]] = []
        """All other deadlines, a heap; those that do not hold any more stay a while."""
        self._last_wait: Nanos = 0
        self._unchecked = 0
        self._due: OrderedDict[Seq, None] = OrderedDict()  # no dict: taking from its front grows dear

    def __len__(self) -> int:
        return len(self._pending)

    def __contains__(self, seq: Seq) -> bool:
        return seq in self._pending

    def get(self, seq: Seq) -> Pending | None:
        """Return what is known of the message at ``seq``."""
        return self._pending.get(seq)

    def items(self) -> list[tuple[Seq, Pending]]:
        """Return everything unsettled, by sequence."""
        return sorted(self._pending.items(), key=_by_seq)

    def add(self, seq: Seq, consumer_seq: Seq, deadline: Nanos) -> None:
        """Note the first delivery of the message at ``seq``; sequences arrive in ascending order."""
        row = self._row
        assert not row or row[-1].seq < seq
        pending = Pending(seq, consumer_seq, _writable(deadline))
        self._pending[seq] = pending
        if pending.deadline < self._last_wait and self._next_at < len(row):
            self._time(pending)
        else:
            self._last_wait = pending.deadline
        row.append(pending)
        self._unchecked += 1
        if self._unchecked == _CHECKED_EVERY:
            self._unchecked = 0
            if len(row) > 2 * len(self._pending):
                self._compact()

    def restart(self, seq: Seq, deadline: Nanos) -> None:
        """Give the message at ``seq`` a new deadline and take it out of the queue of those due."""
        self._due.pop(seq, None)
        self.extend(seq, deadline)

    def extend(self, seq: Seq, deadline: Nanos) -> None:
        """Give the message at ``seq`` a new deadline."""
        pending = self._pending[seq]
        pending.deadline = _writable(deadline)
        self._time(pending)
        if len(self._timers) > 2 * len(self._pending) + _CHECKED_EVERY:
            self._compact()

    def _time(self, pending: Pending) -> None:
        pending.is_timed = True
        heappush(self._timers, (pending.deadline, pending.seq))

    def _compact(self) -> None:
        """Give up what is kept of settled messages and of deadlines that do not hold any more."""
        self._row = [pending for pending in self._row if not pending.is_removed]
        self._lowest_at = self._next_at = 0
        self._timers = sorted({timer: None for timer in self._timers if self._armed(timer)})

    def queue(self, seq: Seq) -> None:
        """Make the message at ``seq`` due now, behind those already due."""
        assert seq in self._pending
        self._due.setdefault(seq)

    def put_back(self, seq: Seq) -> None:
        """Let all others that are due go before the message at ``seq``, if it is."""
        if seq in self._due:
            self._due.move_to_end(seq)

    def remove(self, seq: Seq) -> Pending | None:
        """Forget the message at ``seq``; return what was known of it, if it was there."""
        pending = self._pending.get(seq)
        if pending is not None:
            del self._pending[seq]
            pending.is_removed = True
            if self._due:
                self._due.pop(seq, None)
        return pending

    def count_due(self) -> int:
        """Return how many messages are due."""
        return len(self._due)

    def due(self) -> Iterator[Seq]:
        """Yield all that is due, in order of redelivery; nothing may change meanwhile."""
        return iter(self._due)

    def expired(self, now: Nanos) -> list[Seq]:
        """Return, by sequence, the messages whose deadline is reached and that are not due already."""
        found: dict[Seq, None] = {}
        waiting = self._next_waiting()
        while waiting is not None and waiting.deadline <= now:
            found[waiting.seq] = None
            self._next_at += 1
            waiting = self._next_waiting()
        while self._timers and self._timers[0][0] <= now:
            timer = heappop(self._timers)
            if self._armed(timer):
                found[timer[1]] = None
        return sorted(found)

    def next_deadline(self) -> Nanos | None:
        """Return the earliest deadline of a message that is not due already."""
        waiting = self._next_waiting()
        while self._timers and not self._armed(self._timers[0]):
            heappop(self._timers)
        if not self._timers:
            return None if waiting is None else waiting.deadline
        return self._timers[0][0] if waiting is None else min(waiting.deadline, self._timers[0][0])

    def _next_waiting(self) -> Pending | None:
        """Return the first in the row whose deadline holds."""
        row, at = self._row, self._next_at
        while at < len(row):
            pending = row[at]
            if not pending.is_removed and not pending.is_timed and not (self._due and pending.seq in self._due):
                self._next_at = at
                return pending
            at += 1
        self._next_at = at
        return None

    def last_deadline(self) -> Nanos:
        """Return the latest deadline of a message that is not due already, 0 where there is none; looks at each."""
        return max((pending.deadline for seq, pending in self._pending.items() if seq not in self._due), default=0)

    def _armed(self, timer: tuple[Nanos, Seq]) -> bool:
        deadline, seq = timer
        pending = self._pending.get(seq)
        return pending is not None and seq not in self._due and pending.deadline == deadline

    def lowest(self) -> Seq:
        """Return the lowest unsettled sequence, or 0."""
        lowest = self.first()
        return 0 if lowest is None else lowest.seq

    def first(self) -> Pending | None:
        """Return what is known of the lowest unsettled message."""
        row, at = self._row, self._lowest_at
        while at < len(row):
            pending = row[at]
            if not pending.is_removed:
                self._lowest_at = at
                return pending
            at += 1
        self._lowest_at = at
        return None

    def through(self, seq: Seq) -> list[Seq]:
        """Return the unsettled sequences at or below ``seq``, ascending."""
        found: list[Seq] = []
        for pending in islice(self._row, self._lowest_at, None):
            if pending.seq > seq:
                break
            if not pending.is_removed:
                found.append(pending.seq)
        return found

    def check_invariants(self) -> None:
        """Assert every invariant."""
        unsettled = [pending for pending in self._row if not pending.is_removed]
        assert [pending.seq for pending in unsettled] == sorted(self._pending)
        assert all(self._pending[pending.seq] is pending for pending in unsettled)
        waiting = [pending for pending in unsettled if not pending.is_timed and pending.seq not in self._due]
        assert [pending.deadline for pending in waiting] == sorted(pending.deadline for pending in waiting)
        passed = self._row[: self._next_at]
        assert all(pending.is_removed or pending.is_timed or pending.seq in self._due for pending in passed)
        timed = [pending for pending in unsettled if pending.is_timed and pending.seq not in self._due]
        assert all((pending.deadline, pending.seq) in self._timers for pending in timed)
        assert all(seq in self._pending for seq in self._due)


def _writable(deadline: Nanos) -> Nanos:
    return deadline if deadline < _SOON else min(deadline, _NEVER)  # compiled, small numbers are compared faster


def _by_seq(item: tuple[Seq, Pending]) -> Seq:
    return item[0]
