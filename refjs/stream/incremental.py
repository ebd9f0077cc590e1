"""Incremental work on a message store: scanning or freeing many messages in short steps.

A server handles one event at a time, so a scan of a million messages would block every client.  Such work is split
into steps, and other events run between the steps (docs/decisions/0030).  The store can therefore change during the
work.  It reports each removal to the objects below, so that their results stay exact.

- ``Tally`` counts the messages that match a consumer's filters.
- ``MissingSeqs`` lists the deleted sequences for a stream info.
- ``Discarded`` frees the memory of purged messages.
- ``end_of_step`` chooses the range for one step of a large removal.

Nothing here is part of the stream's state, and no rule of JetStream depends on it.  The steps are scheduled by
``jetstream.streams.incremental`` on a leader and through ``replica.incremental`` on a follower.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, final

from refjs.stream.message_index import ROWS
from refjs.subject.index import SubjectTree
from refjs.types.message import StoredMessage
from refjs.types.units import Seq, Subject

if TYPE_CHECKING:
    from refjs.stream.store import MessageStore, SubjectChain

_TALLIES_MAX: Final = 8
"""A store keeps at most this many tallies.  A tally is left over if its consumer is never created."""
_COUNTED_PAGES: Final = 8
"""The number of index pages that one step of a tally covers."""
_MISSING_MAX: Final = 1_000_000
_FREED_AT_ONCE: Final = 4096
_SUBJECT_COST: Final = 4
"""Freeing one subject costs about as much as freeing this many messages."""


def end_of_step(store: MessageStore, start: Seq, count: int) -> Seq:
    """Return an ``end`` such that ``[start, end)`` holds about ``count`` messages, and never more."""
    if store.num_deleted == 0:
        return start + count
    message = store.next_from(start)
    if message is not None and store.pages is not None and message.seq < store.pages.end:  # Read only one page.
        return min((message.seq // ROWS + 1) * ROWS, message.seq + count)
    while message is not None and count > 1:
        message = store.next_from(message.seq + 1)
        count -= 1
    return store.last_seq + 1 if message is None else message.seq + 1


# -- counting ---------------------------------------------------------------------------------------------------


@final
class Tally:
    """A count of the messages in ``[seq, end)`` that match ``patterns``.  So far, ``count`` covers ``[seq, next)``."""

    __slots__ = ("count", "end", "next", "numbers", "patterns", "seq", "subjects")

    def __init__(self, patterns: list[Subject], seq: Seq, end: Seq, subjects: dict[Subject, int]) -> None:
        """Start at zero.  ``subjects`` maps each stored subject that matches to the number of its chain."""
        self.patterns = patterns
        self.seq = seq
        self.next = seq
        self.end = end
        self.count = 0
        self.subjects = subjects
        self.numbers = set(subjects.values())

    def step(self, store: MessageStore) -> bool:
        """Count the next few pages, and return whether more remain."""
        first, pages = store.next_from(self.next), store.pages
        start = self.end if first is None else min(first.seq, self.end)
        end = min((start // ROWS + _COUNTED_PAGES) * ROWS, self.end)
        if pages is not None and start < pages.end:
            end = min(end, pages.end)
            self.count += pages.count_between(start, end, self.numbers)
        else:
            subjects = [each.subject for each in map(store.cached.get, range(start, end)) if each is not None]
            self.count += sum(map(self.subjects.__contains__, subjects))
        self.next = end
        return end < self.end

    def removed(self, seq: Seq, subject: Subject) -> None:
        """Subtract a removed message if it was already counted."""
        if self.seq <= seq < self.next and subject in self.subjects:
            self.count -= 1


def keep_tally(store: MessageStore, tally: Tally) -> None:
    """Make the store report removals to ``tally`` until ``take_tally`` returns it."""
    store.tallies = [*store.tallies[1 - _TALLIES_MAX :], tally]


def take_tally(store: MessageStore, patterns: list[Subject], seq: Seq) -> Tally | None:
    """Remove and return the store's tally for ``patterns`` from ``seq`` on, if it has one."""
    for tally in store.tallies:
        if tally.seq == seq and tally.patterns == patterns:
            store.tallies = [other for other in store.tallies if other is not tally]
            return tally
    return None


# -- listing deleted sequences ----------------------------------------------------------------------------------


@final
class Removals:
    """The messages in ``[next, end)`` that were removed after a ``MissingSeqs`` scan began, by page number.

    The scan has already passed everything before ``next``.  The store calls ``finish`` before it drops all messages.
    """

    __slots__ = ("end", "finish", "next", "pages")

    def __init__(self, start: Seq, end: Seq, finish: Callable[[], None]) -> None:
        self.next = start
        self.end = end
        self.finish = finish
        self.pages: dict[int, list[Seq]] = {}

    def add(self, seq: Seq) -> None:
        """Record that the message at ``seq`` was removed."""
        if self.next <= seq < self.end:
            self.pages.setdefault(seq // ROWS, []).append(seq)


@final
class MissingSeqs:
    """The interior sequences that held no message when this object was created, in ascending order (STR-INF-003).

    An empty store has none.  The list is cut off after about a million, because a mirror can lack any number.
    """

    def __init__(self, store: MessageStore) -> None:
        removals = Removals(store.first_seq, store.last_seq + 1, self._find_rest)
        store.removals.append(removals)
        self._parts: Iterator[list[Seq]] = _find(store, removals, store.num_deleted)

    def parts(self) -> Iterator[list[Seq]]:
        """Yield the sequences of about one page at a time.  A part may be empty.  The caller must take every part."""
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
    """Return the sequences that the next page held when the scan began.  The last page also yields the scan's end."""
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


# -- freeing memory ---------------------------------------------------------------------------------------------


@final
class Discarded:
    """Purged messages that still occupy memory.  Freeing a million of them at once would take a tenth of a second."""

    def __init__(self) -> None:
        self._messages: list[dict[Seq, StoredMessage]] = []
        self._subjects: list[SubjectTree[SubjectChain]] = []

    def clear(self) -> None:
        """Free everything at once."""
        self._messages, self._subjects = [], []

    def is_empty(self) -> bool:
        """Return whether nothing is left to free."""
        return not self._messages and not self._subjects

    def add(self, messages: dict[Seq, StoredMessage], subjects: SubjectTree[SubjectChain]) -> None:
        """Take the last reference to each collection.  A small collection is freed immediately."""
        if len(messages) > _FREED_AT_ONCE:
            self._messages.append(messages)
        if len(subjects) * _SUBJECT_COST > _FREED_AT_ONCE:
            self._subjects.append(subjects)

    def free(self, count: int) -> None:
        """Free about ``count`` messages, or subjects of the same cost.  An emptied dict takes a step of its own."""
        if self._messages and self._messages[-1]:
            messages = self._messages[-1]
            for _ in range(min(count, len(messages))):
                messages.popitem()
        elif self._messages:
            self._messages.pop()
        elif self._subjects:
            self._subjects[-1].take_apart(max(count // _SUBJECT_COST, 1))
            if not self._subjects[-1]:
                self._subjects.pop()
