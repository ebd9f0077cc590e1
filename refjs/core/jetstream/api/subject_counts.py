"""The per-subject message counts of a stream, captured at one instant and sorted incrementally (STR-INF-004)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final, final

from refjs.core.stream.store import MessageStore
from refjs.core.types.units import Subject

_RUN: Final = 2048
"""The number of subjects to sort in one step."""
_SAMPLED: Final = 64
"""The distance between the subjects that are sampled from each sorted sublist.

The sampled subjects are used as boundaries, so that the sublists can be merged in steps of similar size.
"""


@final
class SubjectCounts:
    """The subjects that matched a pattern when this object was created, with the message count of each subject.

    ``ordered`` and ``counts`` are empty until ``sort_incrementally`` fills them.
    """

    def __init__(self, store: MessageStore, pattern: Subject) -> None:
        chains = store.subjects.values
        if store.subjects.all_subjects_match(pattern):
            self._subjects = list(chains)
            self._numbers = [chain.count for chain in chains.values()]
        else:
            self._subjects = list(store.subjects.subjects_matching(pattern))
            self._numbers = [chains[subject].count for subject in self._subjects]
        self.ordered: list[Subject] = []
        self.counts: dict[Subject, int] = {}

    def __len__(self) -> int:
        return len(self._subjects)

    def sort_incrementally(self, wanted: int) -> Iterator[int]:
        """Sort at least the first ``wanted`` subjects, yielding the number of subjects processed in each step."""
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
