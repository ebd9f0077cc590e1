"""Checks the random traces that one seed generates, and saves progress in a JSON file so that a run can resume."""

import time
from collections.abc import Callable
from itertools import chain, islice, repeat
from pathlib import Path
from typing import Annotated, Final, final

import msgspec

from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace, TraceError
from refjs.search.budget import Budget
from refjs.support.input_files import read_input_file
from refjs.support.terminal import Progress

Source = Callable[[int], Trace]
"""A function that returns the trace with a given number."""

_BATCH: Final = 2000
_BUDGETED_BATCHES: Final = (10, 20, 50, 100, 200)
"""The sizes of the batches under a budget, of which the last one repeats.

A batch plays one kind of trace after another, so a large batch could spend the whole budget on its first kind.
"""
_SAVE_SECONDS: Final = 2.0


class CampaignState(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """The progress of a run of random traces.

    Each trace with a number below ``played`` is counted in exactly one of ``same``, ``untold``, ``known``,
    ``different`` and ``doubtful``.
    """

    seed: int
    played: Annotated[int, msgspec.Meta(ge=0)] = 0
    same: int = 0
    untold: int = 0
    """The number of traces for which the comparison with refjs was inconclusive."""
    known: int = 0
    """The number of traces that release 0.4 has excused. Only a resumed run has any."""
    different: list[int] = []
    doubtful: list[int] = []
    """The numbers of the traces that have no verdict yet. A resumed run plays the traces without a verdict first."""

    def __str__(self) -> str:
        known = f", {self.known:,} excused by an earlier run" if self.known else ""
        return f"{self.same:,} same, {len(self.different):,} different, {self.untold:,} inconclusive{known}"

    def record_trace_result(self, number: int, deviation: TraceDeviation | None) -> None:
        """Record whether the server matched refjs on the trace with the given number."""
        self.doubtful += range(self.played, number + 1)
        self.played = max(self.played, number + 1)
        self.doubtful.remove(number)
        if deviation is None:
            self.same += 1
        elif deviation.inconclusive:
            self.untold += 1
        else:
            self.different.append(number)


def load_state(path: Path, seed: int) -> CampaignState:
    """Load the state in ``path``, or return a new state if the file does not exist.

    Raises ``TraceError`` if the file is invalid or belongs to a different seed.
    """
    try:
        state = msgspec.json.decode(read_input_file(path), type=CampaignState)
    except FileNotFoundError:
        return CampaignState(seed=seed)
    except (OSError, msgspec.DecodeError) as error:
        raise TraceError(f"{path} is not a state file of 'refjs conform trace': {error}.") from error
    if state.seed != seed:
        raise TraceError(f"{path} belongs to seed {state.seed}, not {seed}: use --seed {state.seed} or another file.")
    return state


def save_state(path: Path, state: CampaignState) -> None:
    """Write the state to ``path`` atomically. Raise ``TraceError`` if the file cannot be written."""
    fresh = path.with_name(f"{path.name}.new")
    try:
        fresh.write_bytes(msgspec.json.encode(state) + b"\n")
        fresh.replace(path)
    except OSError as error:
        raise TraceError(f"{path} cannot be written: {error.strerror}.") from error


@final
class Campaign:
    """Compares a server with refjs on the traces that ``source`` generates.

    If ``path`` is given, the progress of the run is saved in that file.
    """

    def __init__(self, source: Source, seed: int, path: Path | None = None) -> None:
        self.state = state = CampaignState(seed=seed) if path is None else load_state(path, seed)
        # The state file does not hold the details of differences, so the traces that differed earlier are played again.
        state.doubtful, state.different = sorted({*state.different, *state.doubtful}), []
        self.deviations: list[TraceDeviation] = []
        self._source = source
        self._path = path
        self._save_progress()

    def run(self, target: Target, count: int, progress: Progress, budget: Budget | None = None) -> None:
        """Check the first ``count`` traces until ``budget`` is spent, and skip traces that already have a verdict."""
        state = self.state

        def report(number: int, deviation: TraceDeviation | None) -> None:
            state.record_trace_result(number, deviation)
            if deviation is not None and not deviation.inconclusive:
                self.deviations.append(deviation)
            progress.update(description=f"Playing traces ({state})", completed=state.played - len(state.doubtful))
            if time.monotonic() > self._saved + _SAVE_SECONDS:
                self._save_progress()

        numbers = chain(list(state.doubtful), range(state.played, count))
        budget = budget or Budget()
        sizes = chain(_BUDGETED_BATCHES, repeat(_BUDGETED_BATCHES[-1])) if budget.is_limited else repeat(_BATCH)
        try:
            while traces := {number: self._source(number) for number in islice(numbers, next(sizes))}:
                check(target, traces, report, budget)
                if budget.is_spent():
                    break
        finally:
            self._save_progress()

    def _save_progress(self) -> None:
        self._saved = time.monotonic()
        if self._path is not None:
            save_state(self._path, self.state)
