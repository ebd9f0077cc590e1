"""Incremental work on a message store: scanning many messages in short steps.

A server handles one event at a time, so a scan of a million messages would block every client. Long scans are split
into steps, and other events run between the steps (docs/decisions/0030). Messages can be added or removed between the
steps of a scan. The message store notifies each scan in progress of every removed message, so that the result of the
scan stays exact (see ``stream.incremental_state``).

- ``count_next_pages`` counts the messages that match a consumer's filters.
- ``MissingSeqs`` lists the deleted sequences for a STREAM.INFO response.
- ``end_seq_for_count`` chooses the range for one step of a large removal.

The progress of a scan is not part of the stream's replicated state, and no JetStream rule depends on it.
``jetstream.streams.incremental`` schedules the steps of a scan on a leader, and ``replica.incremental`` handles the
steps on a follower.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final, final

from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.incremental_state import Removals, Tally
from refjs.core.stream.message_index import ROWS
from refjs.core.stream.store import MessageStore
from refjs.core.types.units import Seq, Subject

_TALLIES_MAX: Final = 8
"""The maximum number of incremental message counts that a store keeps.

The limit is needed because a count that was prepared for a new consumer is never collected if the consumer is not
created.
"""
_COUNTED_PAGES: Final = 8
"""The number of index pages that one step of an incremental message count reads."""
_MISSING_MAX: Final = 1_000_000


def end_seq_for_count(store: MessageStore, start: Seq, count: int) -> Seq:
    """Return an ``end`` such that ``[start, end)`` holds about ``count`` messages, and never more."""
    if store.num_deleted == 0:
        return start + count
    message = store.first_at_or_after(start)
    if message is not None and store.pages is not None and message.seq < store.pages.end:  # Read only one index page.
        return min((message.seq // ROWS + 1) * ROWS, message.seq + count)
    while message is not None and count > 1:
        message = store.first_at_or_after(message.seq + 1)
        count -= 1
    return store.last_seq + 1 if message is None else message.seq + 1


# -- counting ---------------------------------------------------------------------------------------------------


def count_next_pages(store: MessageStore, tally: Tally) -> bool:
    """Count the matching messages in the next few index pages, and return whether more pages remain."""
    first, pages = store.first_at_or_after(tally.next), store.pages
    start = tally.end if first is None else min(first.seq, tally.end)
    end = min((start // ROWS + _COUNTED_PAGES) * ROWS, tally.end)
    if pages is not None and start < pages.end:
        end = min(end, pages.end)
        tally.count += pages.count_subject_msgs_between(start, end, tally.numbers)
    else:
        subjects = [each.subject for each in map(store.cached.get, range(start, end)) if each is not None]
        tally.count += sum(map(tally.subjects.__contains__, subjects))
    tally.next = end
    return end < tally.end


def register_message_count(store: MessageStore, tally: Tally) -> None:
    """Register an incremental message count with the store, so that removed messages are subtracted from it.

    The store keeps the count up to date until ``take_prepared_count`` collects the count.
    """
    store.tallies = [*store.tallies[1 - _TALLIES_MAX :], tally]


def take_prepared_count(store: MessageStore, patterns: list[Subject], seq: Seq) -> Tally | None:
    """Remove and return the prepared count of the messages from ``seq`` that match ``patterns``, or None."""
    for tally in store.tallies:
        if tally.seq == seq and tally.patterns == patterns:
            store.tallies = [other for other in store.tallies if other is not tally]
            return tally
    return None


# -- listing deleted sequences ----------------------------------------------------------------------------------


@final
class MissingSeqs:
    """The sequences of the deleted messages between a stream's first and last message (STR-INF-003).

    The deleted sequences are listed in ascending order, as they were when this object was created. An empty store has
    no deleted sequences. The list of deleted sequences is truncated after about a million entries, because the gaps in
    a mirror can be arbitrarily large.
    """

    def __init__(self, store: MessageStore) -> None:
        removals = Removals(store.first_seq, store.last_seq + 1, self._finish_scan_eagerly)
        store.removals.append(removals)
        self._parts: Iterator[list[Seq]] = _find_missing_seqs(store, removals, store.num_deleted)

    def iter_batches(self) -> Iterator[list[Seq]]:
        """Yield the deleted sequences in lists that each cover about one index page.

        A list is empty if its index page has no deleted sequence. The caller must iterate to the end, so that the scan
        is unregistered from the message store.
        """
        while (part := next(self._parts, None)) is not None:
            yield part

    def _finish_scan_eagerly(self) -> None:
        self._parts = iter(list(self._parts))


def _find_missing_seqs(store: MessageStore, removals: Removals, left: int) -> Iterator[list[Seq]]:
    expected, count = removals.next, 0
    while left and count < _MISSING_MAX:
        missing: list[Seq] = []
        for seq in _advance_scan_by_one_page(store, removals):
            if seq != expected:
                gap = range(expected, min(seq, expected + _MISSING_MAX))
                left -= seq - expected
                count += len(gap)
                while len(gap) > ROWS:
                    yield [*missing, *gap[:ROWS]]
                    missing, gap = [], gap[ROWS:]
                missing += gap
                if count >= _MISSING_MAX:
                    break
            expected = seq + 1
        yield missing
    store.removals = [each for each in store.removals if each is not removals]


def _advance_scan_by_one_page(store: MessageStore, removals: Removals) -> list[Seq]:
    """Return the sequences that the next index page held when the scan for deleted messages began.

    For the last index page, the result also includes the sequence at which the scan ends, so that the caller detects
    deleted messages at the end of the stream.
    """
    number, end = removals.next // ROWS, removals.end
    stored, removed = seqs_in_page(store, number), removals.pages.pop(number, None)
    if removed is not None:
        stored = sorted(stored + removed)
    page_end = (number + 1) * ROWS
    # An empty index page may be the start of a long run of unused sequences, so skip to the next message.
    if not stored and page_end < end:
        try:
            following = store.first_at_or_after(page_end)
            next_seq = end if following is None else following.seq
        except UnreadableMessage as error:  # The page that could not be read is the next one with a message.
            next_seq = error.seq
        page_end = min([*removals.pages, next_seq // ROWS]) * ROWS
    removals.next = min(page_end, end)
    return stored if page_end < end else [*stored[: bisect_left(stored, end)], end]


def seqs_in_page(store: MessageStore, number: int) -> list[Seq]:
    """Return the sequences of the messages in page ``number``, whether they are on disk or cached."""
    start, pages = number * ROWS, store.pages
    found = [] if pages is None else pages.seqs_in_page(number)
    if pages is None or start + ROWS > pages.end:
        found += filter(store.cached.__contains__, range(start, start + ROWS))
    return found
