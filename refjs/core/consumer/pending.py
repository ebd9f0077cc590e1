"""A consumer's unacknowledged messages, with their ack deadlines and the redelivery queue.

Adding, acknowledging or expiring a message takes logarithmic time in the number of unacknowledged messages. The cost of
tracking unacknowledged messages does not depend on the size of the stream.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from heapq import heappop, heappush
from itertools import islice
from typing import Final, final

from refjs.core.types.units import Nanos, Seq

_NEVER: Final[Nanos] = (1 << 63) - 1
"""The latest ack deadline that can be encoded, about three centuries after 1970.

Any later ack deadline is clamped to this maximum.
"""

_SOON: Final[Nanos] = 1 << 61
_DROPPED_PER_REMOVAL: Final = 3
_CHECKED_EVERY: Final = 256
"""The number of deliveries after which the consumer checks whether to free the records of acknowledged messages."""


@final
class Pending:
    """One unacknowledged message, with the consumer sequence of its first delivery and its ack deadline."""

    __slots__ = ("consumer_seq", "deadline", "is_removed", "is_timed", "seq")

    def __init__(self, seq: Seq, consumer_seq: Seq, deadline: Nanos) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.deadline = deadline
        self.is_timed = False
        """Whether the message's ack deadline is kept in the heap ``_timers``.

        The heap holds only ack deadlines that were changed or that do not follow the order of delivery.
        """
        self.is_removed = False


@final
class PendingSet:
    """The unacknowledged messages by stream sequence, and the queue of messages that are due for redelivery."""

    def __init__(self) -> None:
        self._pending: dict[Seq, Pending] = {}
        self._row: list[Pending] = []
        """The unacknowledged messages in the order of their first delivery.

        The list is sorted by stream sequence, and also by ack deadline except for the deadlines kept in the heap
        ``_timers``. An acknowledged message is only marked as removed, and stays in the list until
        ``_compact_records_and_timers`` runs.
        """
        self._lowest_at = 0
        """The index in ``_row`` at which the search for the lowest unacknowledged message starts."""
        self._next_at = 0
        """The index in ``_row`` at which the search for the next ack deadline starts."""
        self._timers: list[tuple[Nanos, Seq]] = []
        """A heap of the ack deadlines that do not follow the order in which the messages were delivered.

        Outdated ack deadlines are removed from the heap lazily.
        """
        self._last_wait: Nanos = 0
        self._unchecked = 0
        # An ``OrderedDict`` is used because removing the first key of a plain dict is slow.
        self._due: OrderedDict[Seq, None] = OrderedDict()

    def __len__(self) -> int:
        return len(self._pending)

    def __contains__(self, seq: Seq) -> bool:
        return seq in self._pending

    def get(self, seq: Seq) -> Pending | None:
        """Return the record of the unacknowledged message at ``seq``, or None."""
        return self._pending.get(seq)

    def items(self) -> Iterable[tuple[Seq, Pending]]:
        """Return a view of the unacknowledged messages, in the order of their stream sequences."""
        return self._pending.items()

    def seqs(self) -> Iterable[Seq]:
        """Return a view of the unacknowledged sequences, in ascending order."""
        return self._pending.keys()

    def add(self, seq: Seq, consumer_seq: Seq, deadline: Nanos) -> None:
        """Record the first delivery of the message at ``seq``. Sequences must be added in ascending order."""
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
                self._compact_records_and_timers()

    def restart(self, seq: Seq, deadline: Nanos) -> None:
        """Set a new ack deadline for the message at ``seq``, and remove the message from the redelivery queue."""
        self._due.pop(seq, None)
        self.extend(seq, deadline)

    def extend(self, seq: Seq, deadline: Nanos) -> None:
        """Set a new ack deadline for the message at ``seq``."""
        pending = self._pending[seq]
        pending.deadline = _writable(deadline)
        self._time(pending)
        if len(self._timers) > 2 * len(self._pending) + _CHECKED_EVERY:
            self._compact_records_and_timers()

    def _time(self, pending: Pending) -> None:
        pending.is_timed = True
        heappush(self._timers, (pending.deadline, pending.seq))

    def _compact_records_and_timers(self) -> None:
        """Free the records of removed messages and of stale deadlines."""
        self._row = [pending for pending in self._row if not pending.is_removed]
        self._lowest_at = self._next_at = 0
        self._timers = sorted({timer: None for timer in self._timers if self._is_timer_current(timer)})

    def queue(self, seq: Seq) -> None:
        """Append the message at ``seq`` to the redelivery queue, unless it is already queued."""
        assert seq in self._pending
        self._due.setdefault(seq)

    def requeue_at_back(self, seq: Seq) -> None:
        """Move the message at ``seq`` to the back of the redelivery queue, if it is queued."""
        if seq in self._due:
            self._due.move_to_end(seq)

    def remove(self, seq: Seq) -> Pending | None:
        """Remove the message at ``seq`` and return its record, or None if the message was not pending."""
        pending = self._pending.get(seq)
        if pending is not None:
            del self._pending[seq]
            pending.is_removed = True
            if self._due:
                self._due.pop(seq, None)
            if pending.is_timed:  # Otherwise, one call of ``next_deadline`` would pay for a great many acks.
                self._drop_outdated_timers(_DROPPED_PER_REMOVAL)
        return pending

    def _drop_outdated_timers(self, most: int) -> None:
        while most and self._timers and not self._is_timer_current(self._timers[0]):
            heappop(self._timers)
            most -= 1

    def redelivery_queue_length(self) -> int:
        """Return the length of the redelivery queue."""
        return len(self._due)

    def iter_redelivery_queue(self) -> Iterator[Seq]:
        """Iterate over the redelivery queue. The queue must not change during the iteration."""
        return iter(self._due)

    def expired(self, now: Nanos) -> list[Seq]:
        """Return the sorted sequences whose ack deadline has passed and that are not queued for redelivery yet."""
        found: dict[Seq, None] = {}
        waiting = self._find_first_on_original_timer()
        while waiting is not None and waiting.deadline <= now:
            found[waiting.seq] = None
            self._next_at += 1
            waiting = self._find_first_on_original_timer()
        while self._timers and self._timers[0][0] <= now:
            timer = heappop(self._timers)
            if self._is_timer_current(timer):
                found[timer[1]] = None
        return sorted(found)

    def next_deadline(self) -> Nanos | None:
        """Return the earliest ack deadline among the messages that are not queued for redelivery."""
        waiting = self._find_first_on_original_timer()
        self._drop_outdated_timers(len(self._timers))
        if not self._timers:
            return None if waiting is None else waiting.deadline
        return self._timers[0][0] if waiting is None else min(waiting.deadline, self._timers[0][0])

    def limit_expiry(self, now: Nanos, most: int) -> Nanos:
        """Return the latest time up to ``now`` at which about ``most`` deadlines have passed, at the most.

        Deliveries with the same deadline cannot be separated.
        """
        if len(self._pending) <= most:
            return now
        self._find_first_on_original_timer()
        # Every deadline that follows the first ``most`` ones in the heap is at or below one of the next ``most + 1``.
        deadlines = [deadline for deadline, _ in self._timers[most : 2 * most + 1]]
        deadlines += [each.deadline for each in self._row[self._next_at + most : self._next_at + most + 1]]
        return max(min([now, *deadlines]), min(self.next_deadline() or now, now))

    def _find_first_on_original_timer(self) -> Pending | None:
        """Return the first message in delivery order whose original ack timer is still running."""
        row, at = self._row, max(self._next_at, self._lowest_at)
        while at < len(row):
            pending = row[at]
            if not pending.is_removed and not pending.is_timed and not (self._due and pending.seq in self._due):
                self._next_at = at
                return pending
            at += 1
        self._next_at = at
        return None

    def latest_ack_deadline(self) -> Nanos:
        """Return the latest ack deadline among the messages that are not queued for redelivery, or 0.

        This method scans all unacknowledged messages.
        """
        return max((pending.deadline for seq, pending in self._pending.items() if seq not in self._due), default=0)

    def _is_timer_current(self, timer: tuple[Nanos, Seq]) -> bool:
        deadline, seq = timer
        pending = self._pending.get(seq)
        return pending is not None and seq not in self._due and pending.deadline == deadline

    def lowest_stream_seq(self) -> Seq:
        """Return the lowest unacknowledged stream sequence, or 0."""
        lowest = self.first()
        return 0 if lowest is None else lowest.seq

    def first(self) -> Pending | None:
        """Return the record of the unacknowledged message with the lowest sequence, or None."""
        row, at = self._row, self._lowest_at
        while at < len(row):
            pending = row[at]
            if not pending.is_removed:
                self._lowest_at = at
                return pending
            at += 1
        self._lowest_at = at
        return None

    def seqs_up_to(self, seq: Seq) -> list[Seq]:
        """Return the unacknowledged sequences up to and including ``seq``, in ascending order."""
        found: list[Seq] = []
        for pending in islice(self._row, self._lowest_at, None):
            if pending.seq > seq:
                break
            if not pending.is_removed:
                found.append(pending.seq)
        return found

    def check_invariants(self) -> None:
        """Assert that all data structures that track the unacknowledged messages agree with each other."""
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
    return deadline if deadline < _SOON else min(deadline, _NEVER)  # mypyc compares small integers faster.
