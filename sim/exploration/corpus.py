"""The plans that reached something new, in a folder that an exploration goes on with.

``plans.jsonl`` has a line for each, with what it was the first to reach; plans that fail stand beside it as YAML.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from fcntl import LOCK_EX, LOCK_NB, flock
from pathlib import Path
from typing import Final, final

import msgspec

from refjs.types.rng import Rng
from sim.bad_input import BadInputError
from sim.plans.plan import Plan
from sim.scenarios.drawn_fields import one

FILE: Final = "plans.jsonl"
_CANDIDATES: Final = 4


class BadCorpusError(BadInputError):
    """A folder cannot hold an exploration; ``str(error)`` is one sentence."""


@final
class Kept(msgspec.Struct, frozen=True):
    """A plan, what no plan before it had reached, and how long its run took."""

    plan: Plan
    new: tuple[str, ...]
    cpu_seconds: float = 0.0


@final
class Corpus:
    """What is known of an exploration; without a folder it is forgotten."""

    def __init__(self, folder: Path | None = None, *, enough: int = 1) -> None:
        """Read what is there; raise ``BadCorpusError`` where it is something else, or another process writes there.

        What fewer than ``enough`` runs have reached counts as new.
        """
        self._enough = enough
        self.scenarios: dict[str, list[Kept]] = {}
        """What is kept, by its scenario."""
        self.kept: list[Kept] = []
        self.times: Counter[str] = Counter()
        """How many runs reached what."""
        self._file = None
        if folder is None:
            return
        folder.mkdir(parents=True, exist_ok=True)
        path = folder / FILE
        self._file = path.open("ab")
        try:
            flock(self._file, LOCK_EX | LOCK_NB)
        except BlockingIOError:
            self.close()
            raise BadCorpusError(f"another exploration is writing to {folder}") from None
        data = path.read_bytes()
        whole = data[: data.rfind(b"\n") + 1]
        try:
            for line in whole.splitlines():
                self._take(msgspec.json.decode(line, type=Kept))
                self.times.update(self.kept[-1].new)
        except msgspec.MsgspecError as error:
            self.close()
            raise BadCorpusError(f"{path} does not hold an exploration: {error}") from error
        self._file.truncate(len(whole))  # a line that was being written when the power failed

    def add(self, plan: Plan, reached: Iterable[str], cpu_seconds: float) -> int:
        """Count what a run has reached, and keep its plan where some of it is new; return how much is."""
        reached = list(reached)
        new = tuple(sorted(what for what in reached if self.times[what] < self._enough))
        self.times.update(reached)
        if new:
            kept = Kept(plan, new, round(cpu_seconds, 3))
            self._take(kept)
            if self._file is not None:
                self._file.write(msgspec.json.encode(kept) + b"\n")
                self._file.flush()
        return len(new)

    def close(self) -> None:
        """Let others write to the folder."""
        if self._file is not None:
            self._file.close()

    def choose(self, rng: Rng, scenario: str) -> Plan:
        """Return one of the plans of a scenario, rather one that reached what few others did."""
        candidates = [one(rng, self.scenarios[scenario]) for _ in range(_CANDIDATES)]
        return min(candidates, key=lambda kept: min((self.times[what] for what in kept.new), default=0)).plan

    def _take(self, kept: Kept) -> None:
        self.kept.append(kept)
        self.scenarios.setdefault(kept.plan.scenario, []).append(kept)
