"""A consumer's unacknowledged messages, with their ack deadlines and the redelivery queue.

Adding, acknowledging or expiring a message takes at most logarithmic time in the number of unacknowledged messages, and
leaves no work for a later call. The cost does not depend on the size of the stream.
"""

from collections import OrderedDict
from collections.abc import Collection, Iterable, Iterator
from typing import Final, final

from refjs.core.consumer.deadline_heap import DeadlineHeap
from refjs.core.types.units import Nanos, Seq

_NEVER: Final[Nanos] = (1 << 63) - 1
"""The latest ack deadline that can be encoded, about three centuries after 1970.

Any later ack deadline is clamped to this maximum.
"""

_SOON: Final[Nanos] = 1 << 61


@final
class Pending:
    """One unacknowledged message, with the consumer sequence of its first delivery and its ack deadline."""

    __slots__ = ("consumer_seq", "deadline", "earlier", "higher", "is_in_line", "later", "lower", "seq")

    def __init__(self, seq: Seq, consumer_seq: Seq, deadline: Nanos, lower: Seq) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.deadline = deadline
        self.lower = lower
        self.higher: Seq = 0
        """The neighbours among all unacknowledged messages, or 0. References instead of sequences would form cycles."""
        self.is_in_line = False
        self.earlier: Seq = 0
        self.later: Seq = 0
        """The neighbours in the line of ack deadlines, or 0."""


@final
class PendingSet:
    """The unacknowledged messages by stream sequence, and the queue of messages that are due for redelivery.

    Most ack deadlines follow the order of delivery. Their messages form the *line*, which is a linked list. A deadline
    that was changed, or that is out of order, is kept in a heap instead. A queued message has no running deadline.
    """

    def __init__(self) -> None:
        self._pending: dict[Seq, Pending] = {}
        self._lowest: Seq = 0
        self._highest: Seq = 0
        """The ends of the list of all messages. A dict is slow to find its first key after many removals."""
        self._earliest: Seq = 0
        self._latest: Seq = 0
        """The ends of the line."""
        self._heap = DeadlineHeap()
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

    def seqs(self) -> Collection[Seq]:
        """Return a view of the unacknowledged sequences, in ascending order."""
        return self._pending.keys()

    def add(self, seq: Seq, consumer_seq: Seq, deadline: Nanos) -> None:
        """Record the first delivery of the message at ``seq``. Sequences must be added in ascending order."""
        assert self._highest < seq
        pending = self._pending[seq] = Pending(seq, consumer_seq, _writable(deadline), self._highest)
        if self._highest:
            self._pending[self._highest].higher = seq
        else:
            self._lowest = seq
        self._highest = seq
        if not self._latest:
            self._earliest = seq
        elif (latest := self._pending[self._latest]).deadline <= pending.deadline:
            latest.later = seq
        else:
            self._heap.set_deadline(seq, pending.deadline)
            return
        pending.is_in_line, pending.earlier, self._latest = True, self._latest, seq

    def restart(self, seq: Seq, deadline: Nanos) -> None:
        """Set a new ack deadline for the message at ``seq``, and remove the message from the redelivery queue."""
        self._due.pop(seq, None)
        self.extend(seq, deadline)

    def extend(self, seq: Seq, deadline: Nanos) -> None:
        """Set a new ack deadline for the message at ``seq``."""
        pending = self._pending[seq]
        pending.deadline = _writable(deadline)
        if pending.is_in_line:
            self._stop_deadline(pending)
        if seq not in self._due:
            self._heap.set_deadline(seq, pending.deadline)

    def _stop_deadline(self, pending: Pending) -> None:
        """Take a message out of the line or the heap."""
        if not pending.is_in_line:
            self._heap.discard(pending.seq)
            return
        pending.is_in_line = False
        if pending.earlier:
            self._pending[pending.earlier].later = pending.later
        else:
            self._earliest = pending.later
        if pending.later:
            self._pending[pending.later].earlier = pending.earlier
        else:
            self._latest = pending.earlier

    def queue(self, seq: Seq) -> None:
        """Append the message at ``seq`` to the redelivery queue, unless it is already queued."""
        self._stop_deadline(self._pending[seq])
        self._due.setdefault(seq)

    def requeue_at_back(self, seq: Seq) -> None:
        """Move the message at ``seq`` to the back of the redelivery queue, if it is queued."""
        if seq in self._due:
            self._due.move_to_end(seq)

    def remove(self, seq: Seq) -> Pending | None:
        """Remove the message at ``seq`` and return its record, or None if the message was not pending."""
        pending = self._pending.get(seq)
        if pending is None:
            return None
        del self._pending[seq]
        self._stop_deadline(pending)
        if self._due:
            self._due.pop(seq, None)
        if pending.lower:
            self._pending[pending.lower].higher = pending.higher
        else:
            self._lowest = pending.higher
        if pending.higher:
            self._pending[pending.higher].lower = pending.lower
        else:
            self._highest = pending.lower
        return pending

    def redelivery_queue_length(self) -> int:
        """Return the length of the redelivery queue."""
        return len(self._due)

    def iter_redelivery_queue(self) -> Iterator[Seq]:
        """Iterate over the redelivery queue. The queue must not change during the iteration."""
        return iter(self._due)

    def expired(self, now: Nanos) -> list[Seq]:
        """Stop the ack deadlines that have passed. Return their sorted sequences, which must be queued or removed."""
        found: list[Seq] = []
        while self._earliest and (pending := self._pending[self._earliest]).deadline <= now:
            self._stop_deadline(pending)
            found.append(pending.seq)
        while self._heap.deadlines and self._heap.deadlines[0] <= now:
            found.append(self._heap.pop_earliest())
        return sorted(found)

    def next_deadline(self) -> Nanos | None:
        """Return the earliest ack deadline among the messages that are not queued for redelivery."""
        in_heap = self._heap.deadlines
        if not self._earliest:
            return in_heap[0] if in_heap else None
        in_line = self._pending[self._earliest].deadline
        return min(in_line, in_heap[0]) if in_heap else in_line

    def limit_expiry(self, now: Nanos, most: int) -> Nanos:
        """Return the latest time up to ``now`` at which about ``most`` deadlines have passed, at the most.

        Deliveries with the same deadline cannot be separated.
        """
        # Every deadline that follows the first ``most`` ones in the heap is at or below one of the next ``most + 1``.
        limit, seq = min([now, *self._heap.deadlines[most : 2 * most + 1]]), self._earliest
        while seq and (pending := self._pending[seq]).deadline < limit:
            if not most:
                return pending.deadline
            seq, most = pending.later, most - 1
        return limit

    def latest_ack_deadline(self) -> Nanos:
        """Return the latest ack deadline among the messages that are not queued for redelivery, or 0."""
        return max(max(self._heap.deadlines, default=0), self._pending[self._latest].deadline if self._latest else 0)

    def lowest_stream_seq(self) -> Seq:
        """Return the lowest unacknowledged stream sequence, or 0."""
        return self._lowest

    def first(self) -> Pending | None:
        """Return the record of the unacknowledged message with the lowest sequence, or None."""
        return self._pending.get(self._lowest)

    def check_invariants(self) -> None:
        """Assert that all data structures that track the unacknowledged messages agree with each other."""
        records, seqs = list(self._pending.values()), sorted(self._pending)
        assert [self._lowest, *[each.higher for each in records]] == [*seqs, 0]
        assert [*[each.lower for each in records], self._highest] == [0, *seqs]
        line = [each for each in records if each.is_in_line]
        assert [self._earliest, *[each.later for each in line]] == [*[each.seq for each in line], 0]
        assert [*[each.earlier for each in line], self._latest] == [0, *[each.seq for each in line]]
        assert [each.deadline for each in line] == sorted(each.deadline for each in line)
        self._heap.check_invariants(
            {each.seq: each.deadline for each in records if not each.is_in_line and each.seq not in self._due}
        )
        assert all(seq in self._pending and not self._pending[seq].is_in_line for seq in self._due)


def _writable(deadline: Nanos) -> Nanos:
    return deadline if deadline < _SOON else min(deadline, _NEVER)  # mypyc compares small integers faster.
