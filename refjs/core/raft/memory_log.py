"""The in-memory part of the Raft log, which holds the entries after the last compacted entry (the base)."""

from typing import Final, final

from refjs.core.raft.messages import Entry

UNKNOWN: Final = -1
"""The placeholder term for a log index that was compacted or that lies beyond the end of the log."""


@final
class MemoryLog:
    """The consecutive log entries from ``base_index + 1`` to ``last_index``, with non-decreasing terms."""

    __slots__ = ("_entries", "base_index", "base_term")

    def __init__(self, base_index: int, base_term: int, entries: list[Entry]) -> None:
        self.base_index = base_index
        self.base_term = base_term
        self._entries = entries

    @property
    def last_index(self) -> int:
        """The index of the last entry, or 0 if the log has never had an entry."""
        return self.base_index + len(self._entries)

    @property
    def last_term(self) -> int:
        """The term of the last entry, or 0 if the log has never had an entry."""
        return self._entries[-1].term if self._entries else self.base_term

    @property
    def end(self) -> tuple[int, int]:
        """The term and index of the last entry, as a pair that orders logs by how up to date they are."""
        return self.last_term, self.last_index

    def term_at(self, index: int) -> int:
        """Return the term of the entry at ``index``: 0 for index 0, or ``UNKNOWN`` if the entry is not in memory."""
        at = index - self.base_index
        if 0 < at <= len(self._entries):
            return self._entries[at - 1].term
        if at == 0:
            return self.base_term
        return 0 if index == 0 else UNKNOWN

    def entry(self, index: int) -> Entry:
        """Return the entry at ``index``, which must be in memory."""
        assert self.base_index < index
        return self._entries[index - self.base_index - 1]

    def append(self, entry: Entry) -> None:
        """Append ``entry``, whose index must directly follow the last index."""
        assert entry.index == self.last_index + 1
        assert entry.term >= self.last_term, "terms in a log must not decrease"
        self._entries.append(entry)

    def truncate_from(self, index: int) -> None:
        """Delete the entry at ``index`` and all later entries."""
        assert index > self.base_index, "compacted entries are committed and must not be truncated"
        del self._entries[index - self.base_index - 1 :]

    def free_memory(self) -> None:
        """Release all entries from memory. The log must not be used afterwards."""
        self._entries = []

    def slice(self, first: int, last: int) -> list[Entry]:
        """Return the entries from ``first`` to ``last`` inclusive, which must all be in memory."""
        assert self.base_index < first
        assert last <= self.last_index
        return self._entries[first - self.base_index - 1 : last - self.base_index]

    def batch(self, first: int, entries_max: int, bytes_max: int) -> list[Entry]:
        """Return a batch of entries that starts at index ``first`` and respects the count and size limits.

        The first entry is included even if it exceeds the size limit.
        """
        begin = first - self.base_index - 1
        chosen = self._entries[begin : begin + entries_max]
        size = 0
        for count, entry in enumerate(chosen):
            size += len(entry.data)
            if size > bytes_max and count:
                return chosen[:count]
        return chosen

    def agree_at(self, index: int, term: int) -> int:
        """Return the highest index up to ``index`` whose term is at most ``term``, stopping at the base index.

        After a log mismatch, leaders and followers call this method to skip many conflicting entries at once (see
        ``AppendRejected.hint_index``).
        """
        at = min(index, self.last_index)
        while at > self.base_index and self.term_at(at) > term:
            at -= 1
        return at

    def compact(self, index: int) -> None:
        """Discard all entries up to and including ``index``, which must not be beyond the end of the log."""
        if index <= self.base_index:
            return
        term = self.term_at(index)
        assert term != UNKNOWN
        del self._entries[: index - self.base_index]
        self.base_index, self.base_term = index, term

    def restore(self, index: int, term: int) -> None:
        """Discard all entries, so that the log continues after a snapshot at ``index``."""
        self._entries = []
        self.base_index, self.base_term = index, term

    def fork(self) -> MemoryLog:
        """Return an independent copy of the log that shares the immutable entries."""
        return MemoryLog(self.base_index, self.base_term, self._entries.copy())

    def fingerprint(self) -> tuple[object, ...]:
        """Return a hashable value that identifies the contents of the log."""
        return (self.base_index, self.base_term, *((entry.term, entry.kind, entry.data) for entry in self._entries))

    def check(self) -> None:
        """Assert that indexes are consecutive and that terms never decrease."""
        term = self.base_term
        for at, entry in enumerate(self._entries, self.base_index + 1):
            assert entry.index == at, "log indexes must be consecutive"
            assert entry.term >= term, "terms in a log must not decrease"
            term = entry.term
