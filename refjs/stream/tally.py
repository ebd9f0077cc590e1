"""How many messages wait for a consumer that is new, or about to be made: counted in parts, while others are served."""

from __future__ import annotations

from typing import Final, final

from refjs.types.units import Seq, Subject

TALLIES_MAX: Final = 8
"""So many are kept at most: a consumer that is never made leaves one behind."""


@final
class Tally:
    """Counts messages on ``subjects`` from ``seq`` up to ``end``; so far there are ``count`` of them before ``next``.

    A message that was counted and is removed is taken off again; what comes behind ``end`` is not in it.
    """

    __slots__ = ("count", "end", "next", "numbers", "patterns", "seq", "subjects")

    def __init__(self, patterns: list[Subject], seq: Seq, end: Seq, subjects: dict[Subject, int]) -> None:
        """Count nothing yet; ``subjects`` have the numbers of their chains."""
        self.patterns = patterns
        self.seq = seq
        self.next = seq
        self.end = end
        self.count = 0
        self.subjects = subjects
        self.numbers = set(subjects.values())

    def removed(self, seq: Seq, subject: Subject) -> None:
        """Note that a message is gone."""
        if self.seq <= seq < self.next and subject in self.subjects:
            self.count -= 1
