"""Chooses and orders the traces of the corpus by the pairs that each adds, and shortens them."""

from array import array
from collections.abc import Iterator, Sequence
from heapq import heapify, heappop, heappush
from math import sqrt
from typing import Final, NamedTuple

from refjs.conform.environments import ending
from refjs.conform.environments.replaying import Replay
from refjs.conform.hunting.symptoms import short_step_name
from refjs.conform.traces.builder import Case
from refjs.conform.traces.trace import REST, Request, Trace
from tools.trace_corpus.reach import Meter, Pairs, make_draft
from tools.trace_corpus.variation import name_trace

_OVERHEAD: Final = 30
"""The cost of playing any trace with its ending, in steps."""
_READS: Final = ("INFO", "GET", "NAMES", "LIST")


class Candidate(NamedTuple):
    """A case with its pairs, in a form that takes little memory."""

    case: Case
    branches: array[int]
    masks: Sequence[int]

    @classmethod
    def of(cls, case: Case, pairs: Pairs) -> Candidate:
        """Return the candidate for a measured case."""
        shared: dict[int, int] = {}
        return cls(case, array("I", pairs), [shared.setdefault(mask, mask) for mask in pairs.values()])

    def list_new_pairs(self, known: Pairs) -> Pairs:
        """Return the pairs that ``known`` lacks."""
        pairs = zip(self.branches, self.masks, strict=True)
        return {branch: new for branch, mask in pairs if (new := mask & ~known.get(branch, 0))}


def add_pairs(known: Pairs, pairs: Pairs) -> list[int]:
    """Add ``pairs`` to ``known``, and return the branches that have gained one."""
    new = {branch: mask | old for branch, mask in pairs.items() if mask & ~(old := known.get(branch, 0))}
    known |= new
    return [*new]


def order_by_gain(candidates: Sequence[Candidate], known: Pairs) -> Iterator[tuple[Case, Pairs]]:
    """Yield the case that adds the most to ``known`` for its length, with its new pairs, until none adds anything.

    Those pairs are added to ``known``. A branch's first features count for more than its later ones.
    """

    def measure_gain(case: Case, pairs: Pairs) -> float:
        counts = ((known.get(branch, 0).bit_count(), mask.bit_count()) for branch, mask in pairs.items())
        return sum(sqrt(old + new) - sqrt(old) for old, new in counts) / (len(case.trace.steps) + _OVERHEAD)

    left = list(candidates)
    queue = [(-float("inf"), number) for number in range(len(left))]
    heapify(queue)
    while queue:  # A gain never grows, so only the head of the queue must be measured again.
        _, number = heappop(queue)
        case, pairs = left[number].case, left[number].list_new_pairs(known)
        gain = measure_gain(case, pairs)
        if pairs and queue and -gain > queue[0][0]:
            left[number] = Candidate.of(case, pairs)
            heappush(queue, (-gain, number))
        elif pairs:
            add_pairs(known, pairs)
            yield case, pairs


def shorten(meter: Meter, case: Case, needed: Pairs) -> Case:
    """Return a case without the final steps and the reads that reach none of the pairs ``needed``.

    The case then ends with requests for the state. A named case stays as it is.
    """
    if case.rules:
        return case
    steps, missing, useful = case.trace.steps, dict(needed), set[int]()
    for index, (branches, mask) in enumerate(meter.measure_steps(case)):
        for branch in branches:
            if missing.get(branch, 0) & mask:
                missing[branch] &= ~mask
                useful.add(index)
    last = max(useful, default=len(steps))
    while last + 1 < len(steps) and getattr(steps[last + 1], "lane", "").startswith(REST):
        last += 1
    text = str([step.json for step in steps if isinstance(step, Request)])
    idle = {
        step.at
        for index, step in enumerate(steps)
        if isinstance(step, Request) and index not in useful and short_step_name(step).endswith(_READS)
        if not step.lane.startswith(REST) and f" {step.lane}}}" not in text
    }
    end = case.trace.end if last + 1 >= len(steps) else steps[last + 1].at
    head, draft = Trace(steps=steps[: last + 1], end=end), make_draft(case)
    ats = iter([step.at for step in head.steps])
    Replay(draft, head, lambda step: [] if next(ats) in idle else [step]).add_steps_before(last + 1)
    ending.read_state(draft)
    return name_trace(draft.trace()) if len(draft.steps) < len(steps) else case
