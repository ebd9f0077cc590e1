"""``python -m tools.mutants --against reach``: count how often each scenario triggers and kills each mutant.

Simulation runs are deterministic, so a mutant had no effect on a run if the history is the same with and without the
mutant. A mutant can affect a run only if the run executes the mutated code. Each run is therefore repeated only with
the mutants whose code the run executes (``tools.mutants.probes``).
"""

from argparse import ArgumentParser, Namespace
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from time import process_time
from typing import Final, NamedTuple, final

import msgspec

from refjs.core.types.rng import Rng
from refjs.support.terminal import Progress
from sim.conformance_pass import conformance_plans
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.plans.plan import Plan
from sim.plans.seed_corpus import read_seed_corpus
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Scenario, collect_garbage, generate_plan, run
from tools.mutants.campaign import raft_rules_with_bug
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import Mutant, TimeLimitError, apply_mutants, cpu_time_limit, module_path
from tools.mutants.probes import Probes
from tools.mutants.runner import TIMEOUT, Result, Target, append_results, read_results

PACKAGES: Final = ("stream", "consumer", "raft", "storage", "replica", "jetstream", "cluster")
"""The packages whose modules are mutated."""
_NOT_SIMULATED: Final = frozenset({"cluster.routes.bootstrap", "cluster.routes.frames", "cluster.routes.hello"})
"""The modules that the simulator does not run.

Simulated connections between servers have no framing or handshake, and a simulated cluster starts with a fixed set of
members.
"""
SEED_CORPUS: Final = "tour"
"""The value of ``--scenario`` that selects the plans of the seed corpus."""
ALL_TRACES: Final = "round"
"""The value of ``--scenario`` that selects the plans of ``sim.conformance_pass``."""
SCENARIOS: Final = (
    SEED_CORPUS,
    ALL_TRACES,
    "fuzz",
    "configurations",
    "outages",
    "raft_fuzz",
    "concurrent_admin",
    "corruption",
)
_MODEL_ONLY: Final = frozenset({"fork", "fingerprint"})
_SOLO_RUNS: Final = 1
"""The number of runs in which a generated mutant is tested alone.

Most mutants are killed by the first run that executes the mutated code.
"""
_SLOWDOWN_MAX: Final = 10
_GRACE_SECONDS: Final = 5.0
"""The CPU time that a mutated run may use in addition to ``_SLOWDOWN_MAX`` times the time of the unmutated run."""


@final
class Counts(msgspec.Struct, frozen=True):
    """The results of running one scenario against one mutant. Testing of a mutant stops at the first violation."""

    name: str
    scenario: str
    runs: int
    differ: int
    """The number of runs in which the mutant, applied alone, changed the history compared with the unmutated build."""
    killed: int = msgspec.field(name="objected")
    by: tuple[str, ...] = ()
    """The properties that the mutant violates and the unmutated build does not."""


class _Run(NamedTuple):
    fingerprint: str
    violated: frozenset[str]
    seconds: float


class _Trial(NamedTuple):
    plan: Plan
    column: str
    """The table column in which the run is counted: the scenario name, ``SEED_CORPUS`` or ``ALL_TRACES``."""
    unmutated: _Run


@final
class Coverage(Target):
    """Count how often each scenario triggers and kills the mutants from patch files and the generated mutants."""

    def add_cli_options(self, parser: ArgumentParser) -> None:
        add = partial(parser.add_argument, metavar="N")
        add("--scenario", action="append", metavar="NAME", help=f"default: {', '.join(SCENARIOS)}")
        add("--seeds", type=int, default=100, help="runs of each scenario (default 100)")
        add("--rules", type=int, default=100, help="how many mutants to generate (default 100)")
        add("--sample", type=int, default=1, help="the seed that chooses the generated mutants (default 1)")
        add("--module", action="append", metavar="MODULE", help="a module to mutate (default: the whole core)")
        add("--tries", type=int, default=20, help="runs for each mutant from a patch file (default 20)")
        add("--results", type=Path, default="build/reach.jsonl", metavar="FILE", help="default: %(default)s")
        parser.add_argument("--any", action="store_true", help="skip the other scenarios after a mutant is killed")

    def select(self, args: Namespace) -> list[Mutant]:
        generated = [] if args.sources else sample_mutants(args.module or core_modules(), args.rules, args.sample)
        return [*super().select(args), *generated]

    def run(self, mutants: Sequence[Mutant], args: Namespace) -> Iterable[Result]:
        """Print a table with a column for each scenario, instead of returning one result for each mutant."""
        scenarios, names = args.scenario or SCENARIOS, {mutant.name for mutant in mutants}
        known = [row for row in read_results(args.results, Counts) if row.name in names and row.scenario in scenarios]
        names -= {row.name for row in known}
        survey = Survey([mutant for mutant in mutants if mutant.name in names], tries=args.tries, anywhere=args.any)
        plans = list(_generate_plans(scenarios, args.seeds))
        try:
            with Progress("measuring coverage", len(plans), unit="plans") as progress:
                for plan, column in plans:
                    survey.run_and_count_plan(plan, column)
                    progress.advance()
        except KeyboardInterrupt:
            print("interrupted: the table shows the runs that were completed")
        append_results(args.results, survey.mutant_counts)
        print(*format_coverage_table([*known, *survey.mutant_counts]), sep="\n")
        return ()


def _generate_plans(scenarios: Sequence[str], seeds: int) -> Iterator[tuple[Plan, str]]:
    if SEED_CORPUS in scenarios:
        yield from ((plan, SEED_CORPUS) for plan in read_seed_corpus())
    if ALL_TRACES in scenarios:
        yield from ((plan, ALL_TRACES) for plan in conformance_plans(Rng(1)))
    for seed, name in product(range(seeds), scenarios):
        if name not in (SEED_CORPUS, ALL_TRACES):
            yield generate_plan(scenario_named(name), seed), name


def mutants_in_simulated_code(modules: Sequence[str]) -> list[Mutant]:
    """Return the generated mutants of the modules, skipping functions that only the model checker calls."""
    everything = (mutant for module in modules for mutant in generate_module_mutants(module))
    return [mutant for mutant in everything if mutant.function.rpartition(".")[2] not in _MODEL_ONLY]


def sample_mutants(modules: Sequence[str], most: int, seed: int = 1) -> list[Mutant]:
    """Return at most ``most`` generated mutants. The same mutants are chosen until the modules' source changes."""
    everything = mutants_in_simulated_code(modules)
    rng = Rng(seed)
    while len(everything) > max(most, 0):
        everything[rng.below(len(everything))] = everything[-1]
        everything.pop()
    return sorted(everything, key=lambda mutant: (mutant.module, mutant.line))


def core_modules() -> list[str]:
    """Return the modules of ``PACKAGES`` that simulated servers run."""
    root = module_path("refjs.core.__init__").parent
    files = [file for package in PACKAGES for file in sorted((root / package).rglob("*.py")) if file.stem[0] != "_"]
    names = [".".join(file.relative_to(root).with_suffix("").parts) for file in files]
    return [f"refjs.core.{name}" for name in names if name not in _NOT_SIMULATED]


@final
class Survey:
    """Counts, one plan at a time, which mutants change the history and which mutants are killed.

    A mutant is tested alone in the first runs that execute the mutated code. Generated mutants that survive being
    tested alone are then applied together. If a run with several mutants shows a new difference or violation, the
    mutants are bisected to find the cause. Mutants from patch files are always tested alone, at most ``tries`` times.
    If ``anywhere`` is true, a mutant that one scenario has killed is not tested in other scenarios.
    """

    def __init__(self, mutants: Sequence[Mutant], *, tries: int, anywhere: bool = False) -> None:
        self._mutants = mutants
        self._tries = tries
        self._anywhere = anywhere
        self._probes = Probes([mutant for mutant in mutants if mutant.operator])
        self._runs = 0
        self._tried = Counter[tuple[str, str]]()
        self._rows: dict[tuple[str, str], Counts] = {}
        self._triggered: set[tuple[str, str]] = set()
        self._killed: set[tuple[str, str]] = set()

    @property
    def mutant_counts(self) -> list[Counts]:
        """The counts collected so far."""
        return list(self._rows.values())

    def run_and_count_plan(self, plan: Plan, scenario: str = "") -> None:
        """Run a plan and count the results under ``scenario``, which defaults to the plan's own scenario."""
        scenario = scenario or plan.scenario
        self._runs += 1
        left = [mutant for mutant in self._mutants if self._mutant_scenario_key(mutant, scenario) not in self._killed]
        if not left:
            return
        with self._probes.install_temporarily() as covered:
            unmutated = _run_plan(scenario_named(plan.scenario), plan)
        trial = _Trial(plan, scenario, unmutated)
        shared: dict[bool, dict[tuple[str, str], Mutant]] = {False: {}, True: {}}
        for mutant in left:
            self._add_counts(mutant, scenario, runs=1)
            key = self._mutant_scenario_key(mutant, scenario)
            if mutant.operator and mutant.name not in covered:
                continue
            if self._tried[key] < (_SOLO_RUNS if mutant.operator else self._tries):
                self._tried[key] += 1
                self._run_and_bisect_mutants([mutant], trial)
            elif mutant.operator:
                pool, function = shared[key in self._triggered], (mutant.module, mutant.function)
                # Apply at most one mutant per function, because two edits to the same function could overlap.
                if function not in pool or self._runs % 2:
                    pool[function] = mutant
        for pool in shared.values():
            self._run_and_bisect_mutants(list(pool.values()), trial)

    def _run_and_bisect_mutants(self, mutants: Sequence[Mutant], trial: _Trial) -> None:
        if not mutants:
            return
        mutated = _run_with_mutants(mutants, trial)
        differs, new = mutated.fingerprint != trial.unmutated.fingerprint, mutated.violated - trial.unmutated.violated
        key = self._mutant_scenario_key(mutants[0], trial.column)
        if len(mutants) == 1:
            self._add_counts(mutants[0], trial.column, differ=differs, by=tuple(sorted(new)))
            self._triggered.update([key] if differs else [])
            self._killed.update([key] if new else [])
        elif new or (differs and key not in self._triggered):
            self._run_and_bisect_mutants(mutants[: len(mutants) // 2], trial)
            self._run_and_bisect_mutants(mutants[len(mutants) // 2 :], trial)

    def _mutant_scenario_key(self, mutant: Mutant, scenario: str) -> tuple[str, str]:
        return mutant.name, "" if self._anywhere else scenario

    def _add_counts(
        self, mutant: Mutant, scenario: str, *, runs: int = 0, differ: int = 0, by: tuple[str, ...] = ()
    ) -> None:
        row = self._rows.get((mutant.name, scenario), Counts(mutant.name, scenario, 0, 0, 0))
        self._rows[mutant.name, scenario] = Counts(
            mutant.name, scenario, row.runs + runs, row.differ + differ, int(bool(by)), by
        )


def format_coverage_table(rows: Sequence[Counts]) -> Iterator[str]:
    """Yield a row for each mutant that shows how often each scenario triggered and killed it, and then the totals."""
    by_mutant: dict[str, dict[str, Counts]] = {}
    for row in rows:
        by_mutant.setdefault(row.name, {})[row.scenario] = row
    scenarios = tuple(dict.fromkeys(row.scenario for row in rows))
    yield "  ".join([*(f"{scenario:>20}" for scenario in scenarios), "mutant"])
    yield "  ".join([*(f"{'differ, killed':>20}" for _ in scenarios), ""])
    for name, found in by_mutant.items():
        cells = [_format_cell(found.get(scenario)) for scenario in scenarios]
        yield "  ".join([*cells, name])
    yield from (_format_summary(scenario, [row for row in rows if row.scenario == scenario]) for scenario in scenarios)
    if len(scenarios) > 1:
        yield _format_summary("together", rows)


def _format_cell(row: Counts | None) -> str:
    return f"{'-':>20}" if row is None else f"{f'{row.differ}, {row.killed} of {row.runs}':>20}"


def _format_summary(scenario: str, rows: Sequence[Counts]) -> str:
    mutants = len({row.name for row in rows})
    triggered, killed = len({row.name for row in rows if row.differ}), len({row.name for row in rows if row.killed})
    share = f"{100 * triggered // mutants} % are triggered and {100 * killed // mutants} % are killed"
    return f"{scenario}: of {mutants} mutants, {share}"


def _run_with_mutants(mutants: Sequence[Mutant], trial: _Trial) -> _Run:
    scenario, limit = scenario_named(trial.plan.scenario), _GRACE_SECONDS + _SLOWDOWN_MAX * trial.unmutated.seconds
    if mutants[0].patch.switch:
        scenario = replace(scenario, deploy=partial(JetStreamCluster, rules=raft_rules_with_bug(mutants[0].patch)))
    with suppress(TimeLimitError), apply_mutants(*mutants), cpu_time_limit(limit):
        return _run_plan(scenario, trial.plan)
    return _Run("", frozenset({TIMEOUT}), limit)


def _run_plan(scenario: Scenario, plan: Plan) -> _Run:
    collect_garbage()
    began = process_time()
    outcome = run(scenario, plan.seed or 0, plan)
    violated = frozenset(verdict.property_id for verdict in outcome.result.verdicts if not verdict.ok)
    return _Run(outcome.history.fingerprint(), violated, process_time() - began)
