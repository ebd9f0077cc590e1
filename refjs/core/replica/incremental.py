"""Computing a consumer's ``num_pending`` on a follower in short steps.

Creating or resetting a filtered consumer can require counting a million messages, which would block the server
(docs/decisions/0030). A follower does not need ``num_pending`` immediately, because no log entry depends on the value
and only the leader reports it. A follower therefore creates or resets the consumer first and counts the pending
messages in the background.

While the background count is running, ``Consumer.num_pending`` holds only the change since the count began, which can
be negative. ``LateCounts.num_pending`` returns a consumer's true number of pending messages at any time, and snapshots
store that number. A follower finishes counting the pending messages of all consumers before it becomes the leader.
"""

from __future__ import annotations

from typing import final

from refjs.core.consumer.consumer import Consumer
from refjs.core.stream.incremental import count_next_pages
from refjs.core.stream.incremental_state import Tally
from refjs.core.stream.search import count_matching_from, start_incremental_count
from refjs.core.stream.store import MessageStore
from refjs.core.types.message import StoredMessage


@final
class LateCounts:
    """The background counts of ``num_pending`` that are still in progress.

    Each background count covers the messages that the stream held when the count began.
    """

    def __init__(self) -> None:
        self.are_allowed = False
        """Whether ``num_pending`` may be counted in the background, which is allowed only on a follower.

        The stream's host sets this flag only while it calls ``advance_oldest_count`` regularly to advance the counts.
        """
        self.tallies: dict[Consumer, Tally] = {}

    def start_pending_count(self, store: MessageStore, consumer: Consumer) -> None:
        """Start counting the messages that match the filters of ``consumer``, from its next sequence onwards."""
        self.tallies[consumer] = start_incremental_count(store, consumer.filters, consumer.next_seq)

    def cancel_count(self, consumer: Consumer) -> None:
        """Stop counting a consumer's pending messages, because it was deleted or ``num_pending`` is being reset."""
        self.tallies.pop(consumer, None)

    def adjust_for_removal(self, message: StoredMessage) -> None:
        """Adjust the background counts of ``num_pending`` for a message that was removed from the stream.

        A consumer always subtracts a removed message from ``num_pending``. If the background count has not reached the
        removed message yet, the count must add 1 to compensate.
        """
        for tally in self.tallies.values():
            if tally.next <= message.seq < tally.end and message.subject in tally.subjects:
                tally.count += 1

    def advance_oldest_count(self, store: MessageStore) -> None:
        """Advance the oldest background count of ``num_pending`` by one step. At least one must be in progress."""
        consumer = next(iter(self.tallies))
        if not count_next_pages(store, self.tallies[consumer]):
            consumer.num_pending += self.tallies.pop(consumer).count

    def num_pending(self, store: MessageStore, consumer: Consumer) -> int:
        """Return the consumer's true ``num_pending``, without advancing the background count."""
        tally = self.tallies.get(consumer)
        return consumer.num_pending + (
            0 if tally is None else _compute_final_pending_count(store, tally, use_tally=False)
        )

    def finish_all_counts(self, store: MessageStore) -> None:
        """Finish all deferred ``num_pending`` counts immediately."""
        for consumer, tally in list(self.tallies.items()):
            consumer.num_pending += _compute_final_pending_count(store, tally, use_tally=True)
            del self.tallies[consumer]


def _compute_final_pending_count(store: MessageStore, tally: Tally, *, use_tally: bool) -> int:
    """Return the number of matching messages that the background count ``tally`` will have found when it ends."""
    from_next = count_matching_from(store, tally.patterns, tally.next, use_tally=use_tally)
    return tally.count + from_next - count_matching_from(store, tally.patterns, tally.end, use_tally=use_tally)
