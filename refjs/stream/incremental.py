"""Incremental work on a message store: scanning many messages in short steps.

A server handles one event at a time, so a scan of a million messages would block every client. Long scans are split
into steps, and other events run between the steps (docs/decisions/0030). The store can therefore change during a scan.
The store reports each removal to the objects in ``stream.incremental_state``, so that the results stay exact.

- ``count_step`` counts the messages that match a consumer's filters.
- ``MissingSeqs`` lists the deleted sequences for a STREAM.INFO response.
- ``end_of_step`` chooses the range for one step of a large removal.

Incremental work is not part of the stream's state, and no rule of JetStream depends on it. The steps are scheduled by
``jetstream.streams.incremental`` on a leader and through ``replica.incremental`` on a follower.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final, final

from refjs.stream.incremental_state import Removals, Tally
from refjs.stream.message_index import ROWS
from refjs.stream.store import MessageStore
from refjs.types.units import Seq, Subject

_TALLIES_MAX: Final = 8
"""The maximum number of tallies that a store keeps. A tally is never used if its consumer is never created."""
_COUNTED_PAGES: Final = 8
"""The number of index pages that one step of a tally covers."""
_MISSING_MAX: Final = 1_000_000


def end_of_step(store: MessageStore, start: Seq, count: int) -> Seq:
    """Return an ``end`` such that ``[start, end)`` holds about ``count`` messages, and never more."""
    if store.num_deleted == 0:
        return start + count
    message = store.next_from(start)
    if message is not None and store.pages is not None and message.seq < store.pages.end:  # Read only one index page.
        return min((message.seq // ROWS + 1) * ROWS, message.seq + count)
    while message is not None and count > 1:
        message = store.next_from(message.seq + 1)
        count -= 1
    return store.last_seq + 1 if message is None else message.seq + 1


# -- counting ---------------------------------------------------------------------------------------------------


def count_step(store: MessageStore, tally: Tally) -> bool:
    """Advance ``tally`` by a few index pages, and return whether more pages remain."""
    first, pages = store.next_from(tally.next), store.pages
    start = tally.end if first is None else min(first.seq, tally.end)
    end = min((start // ROWS + _COUNTED_PAGES) * ROWS, tally.end)
    if pages is not None and start < pages.end:
        end = min(end, pages.end)
        tally.count += pages.count_between(start, end, tally.numbers)
    else:
        subjects = [each.subject for each in map(store.cached.get, range(start, end)) if each is not None]
        tally.count += sum(map(tally.subjects.__contains__, subjects))
    tally.next = end
    return end < tally.end


def keep_tally(store: MessageStore, tally: Tally) -> None:
    """Register ``tally`` with the store, which reports removals to it until ``take_tally`` returns the tally."""
    store.tallies = [*store.tallies[1 - _TALLIES_MAX :], tally]


def take_tally(store: MessageStore, patterns: list[Subject], seq: Seq) -> Tally | None:
    """Remove and return the store's tally for ``patterns`` that starts at ``seq``, or None if there is none."""
    for tally in store.tallies:
        if tally.seq == seq and tally.patterns == patterns:
            store.tallies = [other for other in store.tallies if other is not tally]
            return tally
    return None


# -- listing deleted sequences ----------------------------------------------------------------------------------


@final
class MissingSeqs:
    """The interior sequences that held no message when this object was created, in ascending order (STR-INF-003).

    An empty store has no missing sequences. The list is truncated after about a million sequences, because the gaps in
    a mirror can be arbitrarily large.
    """

    def __init__(self, store: MessageStore) -> None:
        removals = Removals(store.first_seq, store.last_seq + 1, self._find_rest)
        store.removals.append(removals)
        self._parts: Iterator[list[Seq]] = _find(store, removals, store.num_deleted)

    def parts(self) -> Iterator[list[Seq]]:
        """Yield the missing sequences in lists that each cover about one index page.

        A list may be empty. The caller must exhaust the iterator.
        """
        while (part := next(self._parts, None)) is not None:
            yield part

    def _find_rest(self) -> None:
        self._parts = iter(list(self._parts))


def _find(store: MessageStore, removals: Removals, left: int) -> Iterator[list[Seq]]:
    expected, count = removals.next, 0
    while left and count < _MISSING_MAX:
        missing: list[Seq] = []
        for seq in _next_stored(store, removals):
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


def _next_stored(store: MessageStore, removals: Removals) -> list[Seq]:
    """Return the sequences that the next index page held when the scan began.

    The result for the last page also includes the end sequence of the scan.
    """
    number, end = removals.next // ROWS, removals.end
    stored, removed = stored_in(store, number), removals.pages.pop(number, None)
    if removed is not None:
        stored = sorted(stored + removed)
    page_end = (number + 1) * ROWS
    if not stored and page_end < end:  # An empty page may be the start of a long gap.
        following = store.next_from(page_end)
        page_end = min([*removals.pages, (end if following is None else following.seq) // ROWS]) * ROWS
    removals.next = min(page_end, end)
    return stored if page_end < end else [*stored[: bisect_left(stored, end)], end]


def stored_in(store: MessageStore, number: int) -> list[Seq]:
    """Return the sequences of the messages in page ``number``, whether they are on disk or cached."""
    start, pages = number * ROWS, store.pages
    found = [] if pages is None else pages.stored_in(number)
    if pages is None or start + ROWS > pages.end:
        found += filter(store.cached.__contains__, range(start, start + ROWS))
    return found
