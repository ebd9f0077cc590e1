"""What waits for consumers of a replica that does not lead: counted in parts, behind the entry that asks for it.

Until its count is done, the ``num_pending`` of a consumer holds only what has changed since, and may be below zero.  No
entry depends on it, and only a leader tells it; so who writes the state, or begins to lead, has all counted first.
"""

from __future__ import annotations

from typing import final

from refjs.consumer.consumer import Consumer
from refjs.stream.search import count_from, new_tally
from refjs.stream.store import MessageStore
from refjs.stream.tally import Tally
from refjs.types.message import StoredMessage


@final
class LateCounts:
    """Counts of what was in the stream for each consumer when its count began, whatever has gone since."""

    def __init__(self) -> None:
        self.are_allowed = False
        """Whether there is one to ``go_on``, and none who reads the figures meanwhile."""
        self.tallies: dict[Consumer, Tally] = {}

    def begin(self, store: MessageStore, consumer: Consumer) -> None:
        """Add to the ``num_pending`` of ``consumer``, some time, what it wants from its next sequence on."""
        self.tallies[consumer] = new_tally(store, consumer.filters, consumer.next_seq)

    def forget(self, consumer: Consumer) -> None:
        """Count no more for ``consumer``: it is gone, or its figure is set anew."""
        self.tallies.pop(consumer, None)

    def removed(self, message: StoredMessage) -> None:
        """Count a message that went before its turn had come: its consumer has taken it off."""
        for tally in self.tallies.values():
            if tally.next <= message.seq < tally.end and message.subject in tally.subjects:
                tally.count += 1

    def go_on(self, store: MessageStore) -> None:
        """Count a part for one consumer; there must be one."""
        consumer = next(iter(self.tallies))
        if not store.count_on(self.tallies[consumer]):
            consumer.num_pending += self.tallies.pop(consumer).count

    def finish(self, store: MessageStore) -> None:
        """Count all that is left, in the way that costs least at once."""
        for consumer, tally in list(self.tallies.items()):
            left = count_from(store, tally.patterns, tally.next) - count_from(store, tally.patterns, tally.end)
            consumer.num_pending += tally.count + left
            del self.tallies[consumer]
