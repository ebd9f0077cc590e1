"""Stores the plans that added coverage in a folder, so that a fuzzing session can resume later.

``plans.jsonl`` has one line for each plan, with the coverage features that the plan added. Failing plans are saved as
YAML files next to ``plans.jsonl``.
"""

from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Final, final

import msgspec

from refjs.core.types.rng import Rng
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import RECORDS_MAX, read_input_file
from sim.plans.plan import Plan, with_current_scenario_name
from sim.world.choices import pick_one

FILE: Final = "plans.jsonl"
_CANDIDATES: Final = 4


class BadCorpusError(BadInputError):
    """A folder cannot be used as a corpus. The error message is one sentence."""


@final
class Entry(msgspec.Struct, frozen=True):
    """A plan, the coverage that it added, and the CPU time of its run."""

    plan: Plan
    new: tuple[str, ...]
    cpu_seconds: float = 0.0


@final
class Corpus:
    """The plans and the coverage of a fuzzing session. If no folder is given, the corpus is kept only in memory."""

    def __init__(self, folder: Path | None = None, *, enough: int = 1) -> None:
        """Load the corpus, or raise ``BadCorpusError`` if the folder holds other data or is locked.

        A coverage feature counts as new until ``enough`` runs have covered it.
        """
        self._enough = enough
        self.scenarios: dict[str, list[Entry]] = {}
        """The corpus entries, grouped by scenario name."""
        self.entries: list[Entry] = []
        self.hits: Counter[str] = Counter()
        """The number of runs that have covered each feature."""
        self._file = None
        if folder is None:
            return
        folder.mkdir(parents=True, exist_ok=True)
        path = folder / FILE
        self._file = path.open("ab")
        from fcntl import LOCK_EX, LOCK_NB, flock  # noqa: PLC0415 - fcntl is not available on Windows

        try:
            flock(self._file, LOCK_EX | LOCK_NB)
        except BlockingIOError:
            self.close()
            raise BadCorpusError(f"another exploration is writing to {folder}") from None
        data = read_input_file(path, RECORDS_MAX)
        whole = data[: data.rfind(b"\n") + 1]
        try:
            for line in whole.splitlines():
                entry = msgspec.json.decode(line, type=Entry)
                self._add_entry(msgspec.structs.replace(entry, plan=with_current_scenario_name(entry.plan)))
                self.hits.update(self.entries[-1].new)
        except msgspec.MsgspecError as error:
            self.close()
            raise BadCorpusError(f"{path} is not a corpus: {error}") from error
        self._file.truncate(len(whole))  # Drop an incomplete last line left by a crash.

    def add_plan_if_new_coverage(self, plan: Plan, coverage: Iterable[str], cpu_seconds: float) -> int:
        """Count a run's coverage, and save its plan if any feature is new.  Return the number of new features."""
        coverage = list(coverage)
        new = tuple(sorted(feature for feature in coverage if self.hits[feature] < self._enough))
        self.hits.update(coverage)
        if new:
            entry = Entry(plan, new, round(cpu_seconds, 3))
            self._add_entry(entry)
            if self._file is not None:
                self._file.write(msgspec.json.encode(entry) + b"\n")
                self._file.flush()
        return len(new)

    def close(self) -> None:
        """Release the lock on the folder."""
        if self._file is not None:
            self._file.close()

    def choose_plan_by_rarity(self, rng: Rng, scenario: str) -> Plan:
        """Return a random plan of a scenario, preferring plans that cover rare features."""
        candidates = [pick_one(rng, self.scenarios[scenario]) for _ in range(_CANDIDATES)]
        return min(candidates, key=lambda entry: min((self.hits[feature] for feature in entry.new), default=0)).plan

    def _add_entry(self, entry: Entry) -> None:
        self.entries.append(entry)
        self.scenarios.setdefault(entry.plan.scenario, []).append(entry)
