"""Says how much a run has examined, and decides whether that is enough for it to pass."""

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from refjs.conform.language.matching import Json
from refjs.conform.running.run import INTERRUPTED, LOST, NO_TIME, NOT_ON_CONTROL, Report, Verdict
from refjs.conform.scorecard import Row
from refjs.support.wording import format_count

_DROPPED_MAX: Final = 0.1
"""The share of one kind of vector that may stay without a verdict in a run that passes."""
_MISSED: Final = (NO_TIME, LOST, INTERRUPTED)


class Searched(NamedTuple):
    """What one search has examined. ``kind`` follows the word "traces", and ``needed`` is the minimum for a pass."""

    kind: str
    needed: int
    examined: int = 0
    """The number of different traces whose replies were compared."""
    random: int = 0
    plays: int = 0
    """The number of plays on the server, including those that confirm and shrink a difference."""
    undecided: int = 0
    """The number of traces with a difference that was neither confirmed nor refuted, or whose play was cut short."""


class Coverage(NamedTuple):
    """The searches and vectors of a run. ``doubts`` has a sentence for each reason why the run cannot pass."""

    searches: Sequence[Searched]
    vectors: int
    vectors_not_run: int
    doubts: Sequence[str]

    def describe(self) -> str:
        """Return a sentence that says how much was examined."""
        parts = [f"{self.vectors:,} of {format_count(self.vectors + self.vectors_not_run, 'vector')}"]
        parts += [f"{format_count(each.examined, 'trace')} {each.kind}" for each in self.searches]
        random = f" {sum(each.random for each in self.searches):,} of the traces were random." if self.searches else ""
        return f"Examined {', '.join(parts)}.{random}"

    def as_json(self) -> dict[str, Json]:
        """Return the coverage as a JSON object."""
        searches: list[Json] = [each._asdict() for each in self.searches]
        return {**self._asdict(), "searches": searches, "doubts": list(self.doubts)}


def measure_coverage(
    verdicts: Report | None, searches: Sequence[Searched], doubts: Sequence[str], rows: Sequence[Row] = ()
) -> Coverage:
    """Return what a run has examined. ``doubts`` are the reasons against a pass that the caller already knows.

    The numbers of vectors come from the scorecard's ``rows``, so that a report has only one total.
    """
    outcomes = [] if verdicts is None else verdicts.outcomes
    ran = Counter(each.entry.vector.required_server_control for each in outcomes if each.verdict is not Verdict.SKIPPED)
    missed = Counter(each.entry.vector.required_server_control for each in outcomes if each.reason in _MISSED)
    found = list(doubts)
    for need, count in missed.items():
        if count > _DROPPED_MAX * (count + ran[need]):
            kind = "" if need is None else f" that {'needs' if count == 1 else 'need'} {need}"
            found.append(f"{format_count(count, 'vector')}{kind} did not run.")
    if unmatched := sum(each.reason == NOT_ON_CONTROL for each in outcomes):
        found.append(f"The control could not run {format_count(unmatched, 'vector')} that failed.")
    merged = _merge_searches(searches)
    for search in merged:
        if search.examined < search.needed:
            found.append(f"Only {search.examined:,} traces {search.kind} were examined. A pass needs {search.needed}.")
        elif search.undecided:
            found.append(f"{search.undecided:,} of {search.examined:,} traces {search.kind} stayed undecided.")
    if not merged and not ran:
        found.append("No test ran.")
    return Coverage(merged, sum(row.passed + row.failed for row in rows), sum(row.blocked for row in rows), found)


def _merge_searches(searches: Sequence[Searched]) -> list[Searched]:
    merged: dict[str, Searched] = {}
    for search in searches:
        known = merged.get(search.kind, Searched(search.kind, search.needed))
        merged[search.kind] = Searched(*search[:2], *map(sum, zip(known[2:], search[2:], strict=True)))
    return list(merged.values())
