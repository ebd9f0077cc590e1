"""``python -m sim.mutants --reach``: how often scenarios come by a fault, and how often a judge then objects.

Runs are deterministic: where a faulty core has the sound core's history, byte for byte, nothing has reached the fault.
So a run in which the sound core never comes by the place of a fault need not be repeated (``sim.mutants.probes``).
Faults are those written by hand, and all that rules make of the code (``sim.mutants.rules``).
"""

from __future__ import annotations

import signal
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from time import process_time
from types import CodeType
from typing import Final, NamedTuple, TypeAlias, final

import msgspec

from refjs.types.rng import Rng
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.mutants.probes import Probes
from sim.mutants.rules import RuleMutant, mutants_of, path_of
from sim.mutants.seeding import Mutant, code_of, planted, running
from sim.plans.plan import Plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Scenario, clear_away, run

Fault: TypeAlias = Mutant | RuleMutant

PACKAGES: Final = ("stream", "consumer", "raft", "storage", "replica", "jetstream", "cluster")
"""The packages whose modules rules make faults of."""
ELSEWHERE: Final = frozenset(
    {
        "cluster.founding",
        "cluster.frames",
        "cluster.hello",
    }
)
"""Those of their modules that no simulated server runs.

Routes have neither frames nor greetings, and which servers found a cluster is given.
"""
TOUR: Final = "tour"
"""Stands for the plans of ``sim.plans.tour`` where a scenario is named."""
ROUND: Final = "round"
"""And this for those of ``sim.rounds``."""
SCENARIOS: Final = (TOUR, ROUND, "anything", "anything_small", "raft_anything", "meddling", "damage_small")
"""What is the same each time, and the scenarios that draw what befalls servers."""
_OF_MODELS: Final = frozenset({"fork", "fingerprint"})
_ALONE: Final = 1
"""In so many runs a fault by rule is tried alone: most are found in the first one that comes by."""
_ENDLESS: Final = "never ends"
_PATIENCE: Final = 10
"""So many times as long as with the sound core may a run take: some faults never end."""
_SHORTEST: Final = 5.0
"""Nor is a run given up before it has taken so many seconds of a processor."""


@final
class Reached(msgspec.Struct, frozen=True):
    """Of so many runs of a scenario with a fault, how many went otherwise, and to how many of those a judge objects.

    Only runs with this fault alone count as going otherwise, and the first objection is the last run.
    """

    name: str
    scenario: str
    runs: int
    differ: int
    objected: int
    by: tuple[str, ...] = ()
    """What those judges look for, and the sound core had held to."""


@final
class _Run(msgspec.Struct, frozen=True):
    fingerprint: str
    violated: frozenset[str]
    seconds: float


class _Trial(NamedTuple):
    """A run, and how it goes with the sound core."""

    plan: Plan
    column: str
    """Under which name it is counted: that of its scenario, ``TOUR`` or ``ROUND``."""
    sound: _Run


def faults_of(modules: Sequence[str]) -> list[RuleMutant]:
    """Return all faults that rules make of the modules, but for those in what only the explorer of the models calls."""
    everything = (mutant for module in modules for mutant in mutants_of(module))
    return [mutant for mutant in everything if mutant.function.rpartition(".")[2] not in _OF_MODELS]


def sampled(modules: Sequence[str], most: int, seed: int = 1) -> list[RuleMutant]:
    """Draw at most so many faults of the modules; the same, as long as the code stays the same."""
    everything = faults_of(modules)
    rng = Rng(seed)
    while len(everything) > most:
        everything[rng.below(len(everything))] = everything[-1]
        everything.pop()
    return sorted(everything, key=lambda mutant: (mutant.module, mutant.line))


def core_modules() -> list[str]:
    """Return the modules of ``PACKAGES`` but for those ``ELSEWHERE``."""
    root = path_of("refjs.core_build").parent
    files = [file for package in PACKAGES for file in sorted((root / package).rglob("*.py")) if file.stem[0] != "_"]
    names = [".".join(file.relative_to(root).with_suffix("").parts) for file in files]
    return [f"refjs.{name}" for name in names if name not in ELSEWHERE]


@final
class Survey:
    """Counts, a run at a time, what differs with each of some faults and what judges object to.

    A fault is tried alone in the first runs that come by it.  Faults by rule that nothing has objected to by then share
    their runs, and only where something is new is each half tried, down to the one that it comes of.  Those written
    by hand stay alone, for so many ``tries``.  With ``anywhere`` an objection in one scenario is enough for a fault.
    """

    def __init__(self, faults: Sequence[Fault], *, tries: int, anywhere: bool = False) -> None:
        self._faults = faults
        self._tries = tries
        self._anywhere = anywhere
        self._probes = Probes([fault for fault in faults if isinstance(fault, RuleMutant)])
        self._runs = 0
        self._tried = Counter[tuple[str, str]]()
        self._rows: dict[tuple[str, str], Reached] = {}
        self._reached: set[tuple[str, str]] = set()
        self._objected: set[tuple[str, str]] = set()

    @property
    def rows(self) -> list[Reached]:
        """What has been counted so far."""
        return list(self._rows.values())

    def add(self, plan: Plan, scenario: str = "") -> None:
        """Count one more run, for the plan's own ``scenario`` or under another name."""
        scenario = scenario or plan.scenario
        self._runs += 1
        left = [fault for fault in self._faults if self._key(fault, scenario) not in self._objected]
        if not left:
            return
        with self._probes.watching() as passed:
            sound = _played(scenario_named(plan.scenario), plan)
        trial = _Trial(plan, scenario, sound)
        shared: dict[bool, dict[tuple[str, str], RuleMutant]] = {False: {}, True: {}}
        for fault in left:
            self._count(fault, scenario, runs=1)
            key = self._key(fault, scenario)
            if isinstance(fault, RuleMutant) and fault.name not in passed:
                continue
            if self._tried[key] < (_ALONE if isinstance(fault, RuleMutant) else self._tries):
                self._tried[key] += 1
                self._try([fault], trial)
            elif isinstance(fault, RuleMutant):
                pool, place = shared[key in self._reached], (fault.module, fault.function)
                if place not in pool or self._runs % 2:  # a function has one fault at a time
                    pool[place] = fault
        for pool in shared.values():
            self._try(list(pool.values()), trial)

    def _try(self, faults: Sequence[Fault], trial: _Trial) -> None:
        if not faults:
            return
        faulty = _faulty(faults, trial)
        differs, new = faulty.fingerprint != trial.sound.fingerprint, faulty.violated - trial.sound.violated
        key = self._key(faults[0], trial.column)
        if len(faults) == 1:
            self._count(faults[0], trial.column, differ=differs, by=tuple(sorted(new)))
            self._reached.update([key] if differs else [])
            self._objected.update([key] if new else [])
        elif new or (differs and key not in self._reached):
            self._try(faults[: len(faults) // 2], trial)
            self._try(faults[len(faults) // 2 :], trial)

    def _key(self, fault: Fault, scenario: str) -> tuple[str, str]:
        return fault.name, "" if self._anywhere else scenario

    def _count(self, fault: Fault, scenario: str, *, runs: int = 0, differ: int = 0, by: tuple[str, ...] = ()) -> None:
        row = self._rows.get((fault.name, scenario), Reached(fault.name, scenario, 0, 0, 0))
        self._rows[fault.name, scenario] = Reached(
            fault.name, scenario, row.runs + runs, row.differ + differ, int(bool(by)), by
        )


def table(rows: Sequence[Reached]) -> Iterator[str]:
    """Yield a line for each fault, with two figures for each scenario, and last what they come to."""
    by_fault: dict[str, dict[str, Reached]] = {}
    for row in rows:
        by_fault.setdefault(row.name, {})[row.scenario] = row
    scenarios = tuple(dict.fromkeys(row.scenario for row in rows))
    yield "  ".join([*(f"{scenario:>20}" for scenario in scenarios), "fault"])
    yield "  ".join([*(f"{'differ, objected':>20}" for _ in scenarios), ""])
    for name, found in by_fault.items():
        cells = [_cell(found.get(scenario)) for scenario in scenarios]
        yield "  ".join([*cells, name])
    yield from (_summary(scenario, [row for row in rows if row.scenario == scenario]) for scenario in scenarios)
    if len(scenarios) > 1:
        yield _summary("together", rows)


def _cell(row: Reached | None) -> str:
    return f"{'-':>20}" if row is None else f"{f'{row.differ}, {row.objected} of {row.runs}':>20}"


def _summary(scenario: str, rows: Sequence[Reached]) -> str:
    faults = len({row.name for row in rows})
    reached, objected = len({row.name for row in rows if row.differ}), len({row.name for row in rows if row.objected})
    share = f"{100 * reached // faults} % are reached, and to {100 * objected // faults} % a judge objects"
    return f"{scenario}: of {faults} faults {share}"


def _faulty(faults: Sequence[Fault], trial: _Trial) -> _Run:
    scenario, patience = scenario_named(trial.plan.scenario), _SHORTEST + _PATIENCE * trial.sound.seconds
    with ExitStack() as stack:
        for fault in faults:
            stack.enter_context(planted(fault) if isinstance(fault, Mutant) else swapped(fault))
            if isinstance(fault, Mutant) and fault.rules is not None:
                scenario = replace(scenario, deploy=partial(JetStreamCluster, rules=fault.rules))
        with suppress(EndlessError), timer(patience):
            return _played(scenario, trial.plan)
    return _Run("", frozenset({_ENDLESS}), patience)


def _played(scenario: Scenario, plan: Plan) -> _Run:
    clear_away()
    began = process_time()
    outcome = run(scenario, plan.seed or 0, plan)
    violated = frozenset(verdict.property_id for verdict in outcome.judgement.verdicts if not verdict.ok)
    return _Run(outcome.history.fingerprint(), violated, process_time() - began)


class EndlessError(BaseException):
    """A run takes much too long; nothing that catches exceptions of the core catches it."""


@contextmanager
def timer(seconds: float) -> Iterator[None]:
    """Raise ``EndlessError`` in this thread after so many seconds of a processor, however busy the machine is."""

    def end(*_signal: object) -> None:
        raise EndlessError

    before = signal.signal(signal.SIGPROF, end)
    signal.setitimer(signal.ITIMER_PROF, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, before)


def swapped(mutant: RuleMutant) -> AbstractContextManager[None]:
    """Let a function that others may have imported have the fault; raise ``CompiledCoreError`` if it cannot."""
    return running(mutant.module, mutant.function, _faulty_code(mutant))


@cache
def _faulty_code(mutant: RuleMutant) -> CodeType:
    return code_of(compile(mutant.source, path_of(mutant.module), "exec", dont_inherit=True), mutant.function)


def known(path: Path) -> list[Reached]:
    """Return what was measured before."""
    lines = path.read_bytes().splitlines() if path.exists() else []
    return [msgspec.json.decode(line, type=Reached) for line in lines]
