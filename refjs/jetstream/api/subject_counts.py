"""The subjects of a stream with their numbers of messages: noted at one moment, and sorted in parts (STR-INF-004)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final, final

from refjs.stream.store import MessageStore
from refjs.types.units import Subject

_RUN: Final = 2048
"""How many subjects are sorted at once."""
_SAMPLED: Final = 64
"""One in so many subjects of each run helps to tell where the parts of the whole order end."""


@final
class SubjectCounts:
    """The subjects that match a pattern when this is made; ``ordered`` and ``counts`` are filled by ``sort``."""

    def __init__(self, store: MessageStore, pattern: Subject) -> None:
        chains = store.subjects.values
        if store.subjects.is_covered_by(pattern):
            self._subjects = list(chains)
            self._numbers = [chain.count for chain in chains.values()]
        else:
            self._subjects = list(store.subjects.subjects_matching(pattern))
            self._numbers = [chains[subject].count for subject in self._subjects]
        self.ordered: list[Subject] = []
        self.counts: dict[Subject, int] = {}

    def __len__(self) -> int:
        return len(self._subjects)

    def sort(self, wanted: int) -> Iterator[int]:
        """Order the first ``wanted`` subjects at least; yield after each part how many it has dealt with."""
        runs: list[list[Subject]] = []
        for start in range(0, len(self._subjects), _RUN):
            run = self._subjects[start : start + _RUN]
            self.counts.update(zip(run, self._numbers[start : start + _RUN], strict=True))
            runs.append(sorted(run))
            yield len(run)
        step = _RUN // _SAMPLED
        bounds = sorted([subject for run in runs for subject in run[::_SAMPLED]])[step::step]
        taken = [0] * len(runs)
        for number in range(len(bounds) + 1):
            if len(self.ordered) >= wanted:
                return
            part: list[Subject] = []
            for at, run in enumerate(runs):
                end = bisect_left(run, bounds[number], taken[at]) if number < len(bounds) else len(run)
                part += run[taken[at] : end]
                taken[at] = end
            self.ordered += sorted(part)
            yield len(part)
