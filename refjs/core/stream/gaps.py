"""Long runs of unused sequences in a stream, recorded so that a scan can skip them.

A mirror keeps the sequence numbers of its origin stream, so the gap between two consecutive messages can be arbitrarily
large.
"""

from bisect import bisect_right
from typing import final

from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.units import Seq


@final
class SequenceGaps:
    """The sequence ranges of a stream that hold no message. Ranges must be added in ascending order."""

    def __init__(self, sizes: Sizes) -> None:
        self.long_gap = sizes.page_rows
        """The number of consecutive unused sequences above which a gap is worth recording."""
        self._from: list[Seq] = []
        self._to: list[Seq] = []
        self._prune_at = self._prune_min = max(sizes.page_rows // 16, 2)

    def __len__(self) -> int:
        return len(self._from)

    def add(self, start: Seq, end: Seq, first_stored: Seq) -> None:
        """Record that the sequences in ``[start, end)`` hold no message.

        Gaps that lie before the stream's first message (``first_stored``) are discarded periodically.
        """
        if len(self._from) >= self._prune_at:
            gone = bisect_right(self._to, first_stored)
            self._from, self._to = self._from[gone:], self._to[gone:]
            self._prune_at = max(self._prune_min, 2 * len(self._from))
        self._from.append(start)
        self._to.append(end)

    def land(self, seq: Seq) -> Seq:
        """Return the end of the gap that contains ``seq``, or ``seq`` itself if it is in no gap."""
        if not self._from:
            return seq
        at = bisect_right(self._from, seq) - 1
        return self._to[at] if at >= 0 and seq < self._to[at] else seq
