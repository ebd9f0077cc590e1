"""Walks through a message store, in pieces of a bounded size. The store may change between the pieces."""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import Final, final

from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.incremental_state import Removals
from refjs.core.stream.store import MessageStore
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Seq, Subject

_MISSING_MAX: Final = 1_000_000


def end_seq_for_count(store: MessageStore, start: Seq, count: int) -> Seq:
    """Return an ``end`` such that ``[start, end)`` holds about ``count`` messages, and never more."""
    if store.num_deleted == 0:
        return start + count
    message = store.first_at_or_after(start)
    if message is not None and store.pages is not None and message.seq < store.pages.end:  # Read only one index page.
        rows = store.pages.page_rows
        return min((message.seq // rows + 1) * rows, message.seq + count)
    while message is not None and count > 1:
        message = store.first_at_or_after(message.seq + 1)
        count -= 1
    return store.last_seq + 1 if message is None else message.seq + 1


def walk_messages(
    store: MessageStore, start: Seq = 0, end: Seq = 0, is_wanted: Callable[[Subject], bool] = lambda _subject: True
) -> Iterator[list[StoredMessage]]:
    """Yield the wanted ones of each chunk of messages in ``[start, end)``. An ``end`` of 0 includes the last one."""
    end = end or store.last_seq + 1
    while (first := store.first_at_or_after(start)) is not None and first.seq < end:
        start = min(end_seq_for_count(store, first.seq, store.sizes.chunk), end)
        yield store.messages_between(first.seq, start, is_wanted)


# -- listing deleted sequences ----------------------------------------------------------------------------------


@final
class MissingSeqs:
    """The sequences of the deleted messages between a stream's first and last message (STR-INF-003).

    The deleted sequences are listed in ascending order, as they were when this object was created. An empty store has
    no deleted sequences. The list of deleted sequences is truncated after about a million entries, because the gaps in
    a mirror can be arbitrarily large.
    """

    def __init__(self, store: MessageStore) -> None:
        removals = Removals(store.first_seq, store.last_seq + 1, store.sizes.page_rows, self._finish_scan_eagerly)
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
    expected, count, rows = removals.next, 0, store.sizes.page_rows
    while left and count < _MISSING_MAX:
        missing: list[Seq] = []
        for seq in _advance_scan_by_one_page(store, removals):
            if seq != expected:
                gap = range(expected, min(seq, expected + _MISSING_MAX))
                left -= seq - expected
                count += len(gap)
                while len(gap) > rows:
                    yield [*missing, *gap[:rows]]
                    missing, gap = [], gap[rows:]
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
    rows = store.sizes.page_rows
    number, end = removals.next // rows, removals.end
    stored, removed = seqs_in_page(store, number), removals.pages.pop(number, None)
    if removed is not None:
        stored = sorted(stored + removed)
    page_end = (number + 1) * rows
    # An empty index page may be the start of a long run of unused sequences, so skip to the next message.
    if not stored and page_end < end:
        try:
            following = store.first_at_or_after(page_end)
            next_seq = end if following is None else following.seq
        except UnreadableMessage as error:  # The page that could not be read is the next one with a message.
            next_seq = error.seq
        page_end = min([*removals.pages, next_seq // rows]) * rows
    removals.next = min(page_end, end)
    return stored if page_end < end else [*stored[: bisect_left(stored, end)], end]


def seqs_in_page(store: MessageStore, number: int) -> list[Seq]:
    """Return the sequences of the messages in page ``number``, whether they are on disk or cached."""
    rows = store.sizes.page_rows
    start, pages = number * rows, store.pages
    found = [] if pages is None else pages.seqs_in_page(number)
    if pages is None or start + rows > pages.end:
        found += filter(store.cached.__contains__, range(start, start + rows))
    return found
