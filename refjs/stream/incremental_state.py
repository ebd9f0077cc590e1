"""The records that a message store keeps for incremental work in progress.

The store updates these records when it removes messages. ``stream.incremental`` explains the design and performs the
scans.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Generic, TypeVar, final

from refjs.stream.message_index import ROWS
from refjs.subject.index import SubjectTree
from refjs.types.message import StoredMessage
from refjs.types.units import Seq, Subject

T = TypeVar("T")

_FREED_AT_ONCE: Final = 4096
_SUBJECT_COST: Final = 4
"""Freeing one subject costs about as much as freeing this many messages."""


@final
class Tally:
    """A count of the messages in ``[seq, end)`` that match ``patterns``.  So far, ``count`` covers ``[seq, next)``."""

    __slots__ = ("count", "end", "next", "numbers", "patterns", "seq", "subjects")

    def __init__(self, patterns: list[Subject], seq: Seq, end: Seq, subjects: dict[Subject, int]) -> None:
        """Start the count at zero. ``subjects`` maps each matching stored subject to the number of its chain."""
        self.patterns = patterns
        self.seq = seq
        self.next = seq
        self.end = end
        self.count = 0
        self.subjects = subjects
        self.numbers = set(subjects.values())

    def removed(self, seq: Seq, subject: Subject) -> None:
        """Subtract a removed message if it was already counted."""
        if self.seq <= seq < self.next and subject in self.subjects:
            self.count -= 1


@final
class Removals:
    """The messages in ``[next, end)`` that were removed after a ``MissingSeqs`` scan began, by page number.

    The scan has already covered the sequences below ``next``. The store calls ``finish`` before it drops all messages.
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
class Discarded(Generic[T]):
    """Purged messages that still occupy memory. Freeing a million messages at once would take a tenth of a second."""

    def __init__(self) -> None:
        self._messages: list[dict[Seq, StoredMessage]] = []
        self._subjects: list[SubjectTree[T]] = []

    def clear(self) -> None:
        """Free all discarded messages and subjects at once."""
        self._messages, self._subjects = [], []

    def is_empty(self) -> bool:
        """Return whether all discarded messages and subjects have been freed."""
        return not self._messages and not self._subjects

    def add(self, messages: dict[Seq, StoredMessage], subjects: SubjectTree[T]) -> None:
        """Take ownership of both collections, to free them incrementally. A small collection is freed immediately."""
        if len(messages) > _FREED_AT_ONCE:
            self._messages.append(messages)
        if len(subjects) * _SUBJECT_COST > _FREED_AT_ONCE:
            self._subjects.append(subjects)

    def free(self, count: int) -> None:
        """Free about ``count`` messages, or an equivalent number of subjects.

        Freeing an emptied dict is a separate step.
        """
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
