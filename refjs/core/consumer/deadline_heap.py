"""A heap of ack deadlines from which any message can be removed in logarithmic time.

``heapq`` can remove only its first item. Outdated deadlines would collect behind a running one, and the turn that ends
the running one would have to discard them all.
"""

from typing import final

from refjs.core.types.units import Nanos, Seq


@final
class DeadlineHeap:
    """At most one deadline for each message. ``deadlines`` is a binary heap, whose first item is the earliest."""

    def __init__(self) -> None:
        self.deadlines: list[Nanos] = []
        self._seqs: list[Seq] = []
        """The message of each item in ``deadlines``."""
        self._positions: dict[Seq, int] = {}

    def __len__(self) -> int:
        return len(self._seqs)

    def set_deadline(self, seq: Seq, deadline: Nanos) -> None:
        """Add the deadline of the message at ``seq``, or replace it."""
        at = self._positions.get(seq, len(self._seqs))
        if at == len(self._seqs):
            self._seqs.append(seq)
            self.deadlines.append(deadline)
        self._sift(at, seq, deadline)

    def discard(self, seq: Seq) -> None:
        """Remove the deadline of the message at ``seq``, if it has one."""
        if seq in self._positions:
            at, last, deadline = self._positions.pop(seq), self._seqs.pop(), self.deadlines.pop()
            if last != seq:
                self._sift(at, last, deadline)

    def pop_earliest(self) -> Seq:
        """Remove the earliest deadline, and return its message."""
        seq = self._seqs[0]
        self.discard(seq)
        return seq

    def _sift(self, at: int, seq: Seq, deadline: Nanos) -> None:
        """Fill the position ``at``, after moving it up or down to where ``deadline`` belongs."""
        deadlines = self.deadlines
        while at and deadlines[parent := (at - 1) // 2] > deadline:
            self._place(at, self._seqs[parent], deadlines[parent])
            at = parent
        while (child := 2 * at + 1) < len(deadlines):
            if child + 1 < len(deadlines) and deadlines[child + 1] < deadlines[child]:
                child += 1
            if deadlines[child] >= deadline:
                break
            self._place(at, self._seqs[child], deadlines[child])
            at = child
        self._place(at, seq, deadline)

    def _place(self, at: int, seq: Seq, deadline: Nanos) -> None:
        self._seqs[at], self.deadlines[at], self._positions[seq] = seq, deadline, at

    def check_invariants(self, expected: dict[Seq, Nanos]) -> None:
        """Assert that the heap is in order and holds exactly the ``expected`` deadlines."""
        assert dict(zip(self._seqs, self.deadlines, strict=True)) == expected
        assert self._positions == {seq: at for at, seq in enumerate(self._seqs)}
        assert all(self.deadlines[(at - 1) // 2] <= self.deadlines[at] for at in range(1, len(self)))
