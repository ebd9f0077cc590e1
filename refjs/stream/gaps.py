"""Long runs of unused sequences in a stream, recorded so that a scan can skip them.

A mirror keeps the sequences of its origin, so two neighbouring messages can be any distance apart.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final, final

from refjs.types.units import Seq

LONG_GAP: Final = 1024
"""Only gaps of more than this many sequences are recorded."""
_PRUNE_MIN: Final = 64


@final
class SequenceGaps:
    """Ranges ``[start, end)`` that hold no message, added in ascending order."""

    def __init__(self) -> None:
        self._from: list[Seq] = []
        self._to: list[Seq] = []
        self._prune_at = _PRUNE_MIN

    def __len__(self) -> int:
        return len(self._from)

    def add(self, start: Seq, end: Seq, first_stored: Seq) -> None:
        """Record the gap ``[start, end)``. Gaps before ``first_stored`` are pruned periodically."""
        if len(self._from) >= self._prune_at:
            gone = bisect_right(self._to, first_stored)
            self._from, self._to = self._from[gone:], self._to[gone:]
            self._prune_at = max(_PRUNE_MIN, 2 * len(self._from))
        self._from.append(start)
        self._to.append(end)

    def land(self, seq: Seq) -> Seq:
        """Return the end of the gap that contains ``seq``, or ``seq`` itself if it is in no gap."""
        if not self._from:
            return seq
        at = bisect_right(self._from, seq) - 1
        return self._to[at] if at >= 0 and seq < self._to[at] else seq
