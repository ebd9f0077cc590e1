"""Incremental work on a follower: computing a consumer's ``num_pending`` in short steps.

Creating or resetting a filtered consumer can require a count of a million messages, which would block the server
(docs/decisions/0030).  A follower does not need the result immediately, because no log entry depends on
``num_pending`` and only the leader reports it.  The follower therefore applies the entry first and counts afterwards.

Until a count is finished, ``Consumer.num_pending`` holds only the changes since the count began, and it can be
negative.  ``LateCounts.num_pending`` returns the true value at any time, and snapshots use it.  A follower finishes
all counts before it becomes the leader.
"""

from __future__ import annotations

from typing import final

from refjs.consumer.consumer import Consumer
from refjs.stream.incremental import count_step
from refjs.stream.incremental_state import Tally
from refjs.stream.search import count_from, new_tally
from refjs.stream.store import MessageStore
from refjs.types.message import StoredMessage


@final
class LateCounts:
    """The unfinished ``num_pending`` counts. Each count covers the messages that the stream held when it began."""

    def __init__(self) -> None:
        self.are_allowed = False
        """Whether counts may be deferred. The host sets this flag while it is a follower that schedules ``step``."""
        self.tallies: dict[Consumer, Tally] = {}

    def begin(self, store: MessageStore, consumer: Consumer) -> None:
        """Start counting the messages that match the filters of ``consumer``, from its next sequence onwards."""
        self.tallies[consumer] = new_tally(store, consumer.filters, consumer.next_seq)

    def forget(self, consumer: Consumer) -> None:
        """Cancel the count of a consumer that was deleted, or whose ``num_pending`` is being replaced."""
        self.tallies.pop(consumer, None)

    def removed(self, message: StoredMessage) -> None:
        """Count a message that was removed before the scan reached it, because the consumer subtracts that message."""
        for tally in self.tallies.values():
            if tally.next <= message.seq < tally.end and message.subject in tally.subjects:
                tally.count += 1

    def step(self, store: MessageStore) -> None:
        """Advance the oldest count by one step. At least one count must be in progress."""
        consumer = next(iter(self.tallies))
        if not count_step(store, self.tallies[consumer]):
            consumer.num_pending += self.tallies.pop(consumer).count

    def num_pending(self, store: MessageStore, consumer: Consumer) -> int:
        """Return the consumer's true ``num_pending``, without advancing its count."""
        tally = self.tallies.get(consumer)
        return consumer.num_pending + (0 if tally is None else _total(store, tally, use_tally=False))

    def finish(self, store: MessageStore) -> None:
        """Finish all deferred ``num_pending`` counts immediately."""
        for consumer, tally in list(self.tallies.items()):
            consumer.num_pending += _total(store, tally, use_tally=True)
            del self.tallies[consumer]


def _total(store: MessageStore, tally: Tally, *, use_tally: bool) -> int:
    """Return the final count that ``tally`` will reach. ``use_tally`` is passed on to ``count_from``."""
    from_next = count_from(store, tally.patterns, tally.next, use_tally=use_tally)
    return tally.count + from_next - count_from(store, tally.patterns, tally.end, use_tally=use_tally)
