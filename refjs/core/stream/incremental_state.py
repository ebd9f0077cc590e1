"""The state of a message store's work that goes on while the store changes: listing deletions and freeing memory."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.subject.index import SubjectTree
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Seq

_SUBJECT_COST: Final = 4
"""The cost of freeing the memory of one subject, expressed as a number of freed messages."""


@final
class Removals:
    """The messages that were removed while a scan for deleted sequences (``MissingSeqs``) was in progress.

    Only removals in the sequence range ``[next, end)``, which the scan has not reached yet, are recorded. The removed
    sequences are grouped by index page. Before the message store drops all of its messages, the store calls ``finish``
    to complete the scan.
    """

    __slots__ = ("_page_rows", "end", "finish", "next", "pages")

    def __init__(self, start: Seq, end: Seq, page_rows: int, finish: Callable[[], None]) -> None:
        self.next = start
        self.end = end
        self._page_rows = page_rows
        self.finish = finish
        self.pages: dict[int, list[Seq]] = {}

    def add(self, seq: Seq) -> None:
        """Record that the message at ``seq`` was removed."""
        if self.next <= seq < self.end:
            self.pages.setdefault(seq // self._page_rows, []).append(seq)


@final
class Discarded[T]:
    """Purged messages whose memory has not been freed yet.

    The memory of purged messages is freed in steps, because freeing a million messages at once would block the server
    for a tenth of a second.
    """

    def __init__(self, freed_at_once: int) -> None:
        self._freed_at_once = freed_at_once
        self._messages: list[dict[Seq, StoredMessage]] = []
        self._subjects: list[SubjectTree[T]] = []

    def free_all(self) -> None:
        """Free all discarded messages and subjects at once."""
        self._messages, self._subjects = [], []

    def is_empty(self) -> bool:
        """Return whether all discarded messages and subjects have been freed."""
        return not self._messages and not self._subjects

    def add(self, messages: dict[Seq, StoredMessage], subjects: SubjectTree[T]) -> None:
        """Queue purged messages and subjects to be freed in steps. A small purge is freed immediately."""
        if len(messages) > self._freed_at_once:
            self._messages.append(messages)
        if len(subjects) * _SUBJECT_COST > self._freed_at_once:
            self._subjects.append(subjects)

    def free_batch(self, count: int) -> None:
        """Free about ``count`` messages, or an equivalent number of subjects.

        After all messages in a dict have been freed, the next call frees the empty dict itself.
        """
        if self._messages and self._messages[-1]:
            messages = self._messages[-1]
            for _ in range(min(count, len(messages))):
                messages.popitem()
        elif self._messages:
            self._messages.pop()
        elif self._subjects:
            self._subjects[-1].free_subject_batch(max(count // _SUBJECT_COST, 1))
            if not self._subjects[-1]:
                self._subjects.pop()
