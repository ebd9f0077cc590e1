"""Measures which mutation sites each run covers, and minimizes the fuzzing corpus.

A mutation site is a piece of code that an operator in ``tools.mutants.operators`` changes. A mutation site can be a
statement, part of a condition, or a comparison. A comparison such as ``<=`` counts as covered for boundary mutations
only if it runs with equal operands. Coverage is measured by injecting probes into the server code, which works only if
the code is not compiled with mypyc.
"""

from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from heapq import heapify, heappop, heappush
from multiprocessing import get_context
from os import cpu_count
from typing import Final, final

from msgspec.structs import replace

from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.trace import Trace
from refjs.core.types.rng import Rng
from sim.conformance_pass import plans_for_vectors
from sim.plans.plan import Plan, with_small_sizes
from sim.scenarios.fuzz import plan_with_traces
from sim.search.exploration.corpus import Entry
from sim.search.exploration.mutators import generate_random_plan
from sim.search.exploration.search import Execution, run_plan_with_coverage
from sim.traces.adaptation import list_recorded_traces
from sim.world.setup import ALL_SIZES
from tools.mutants.coverage import core_modules, mutants_in_simulated_code
from tools.mutants.patch import Mutant
from tools.mutants.probes import Probes

CANDIDATES: Final = 6
"""The number of runs that are saved for each mutation site as candidates for the minimized corpus."""
REDUNDANCY: Final = 2
"""The number of plans in the seed corpus that should cover each mutation site.

One plan is not enough, because a plan can execute mutated code without the bug having a visible effect.
"""
_FIRST_RENEWAL: Final = 32
_LEAST_SECONDS: Final = 0.05


@cache
def one_mutant_per_site() -> Sequence[Mutant]:
    """Return one mutant for each mutation site.

    Mutants that change the same code share a mutation site. A boundary mutant, such as ``<`` in place of ``<=``, gets
    its own site.
    """
    mutants = mutants_in_simulated_code(core_modules())
    return list({(each.module, each.line, each.before, each.operator == "boundary"): each for each in mutants}.values())


@final
class _Instrumentation:
    """Manages the coverage probes of one process.

    Coverage probes slow down the simulation, so probes that enough runs have already hit are periodically removed.
    """

    def __init__(self, enough: int) -> None:
        self._enough = enough
        self._hits = Counter[str]()
        self._runs = 0
        self._stack = ExitStack()
        self._probes = self._install_probes()

    def run_plan_with_coverage(self, plan: Plan) -> Execution:
        self._count_run_and_renew_probes()
        run = run_plan_with_coverage(plan)
        return replace(run, coverage=frozenset() if run.has_unexcused_violation else self._collect_rare_sites())

    def covers_rare_site(self, trace: Trace) -> bool:
        """Return whether a conformance trace executes a mutation site that few runs have covered.

        The trace runs on an in-memory server, which is five times as fast as a full simulation.
        """
        self._count_run_and_renew_probes()
        refjs_replies_or_error(trace)
        return bool(self._collect_rare_sites())

    def _collect_rare_sites(self) -> frozenset[str]:
        covered = frozenset(name for name in self._probes.pop_covered_mutants() if self._hits[name] < self._enough)
        self._hits.update(covered)
        return covered

    def _count_run_and_renew_probes(self) -> None:
        self._runs += 1
        if self._runs >= _FIRST_RENEWAL and self._runs.bit_count() == 1:
            self._stack.close()
            self._probes = self._install_probes()
        self._probes.pop_covered_mutants()

    def _install_probes(self) -> Probes:
        probes = Probes([site for site in one_mutant_per_site() if self._hits[site.name] < self._enough])
        self._stack.enter_context(probes.install_temporarily())
        return probes


@cache
def _get_instrumentation() -> _Instrumentation:
    return _Instrumentation(CANDIDATES)


def run_with_rare_site_coverage(plan: Plan) -> Execution:
    """Run a plan, and report only the covered mutation sites that few earlier runs in this process reached."""
    return _get_instrumentation().run_plan_with_coverage(plan)


def conformance_trace_plans(rng: Rng) -> list[Plan]:
    """Return plans for all conformance vectors, and for each recorded trace that executes rarely covered code."""
    parts = cpu_count() or 1
    with ProcessPoolExecutor(parts, mp_context=get_context("spawn")) as pool:
        names = [name for part in pool.map(partial(_find_rare_site_traces, parts), range(parts)) for name in part]
    return [
        *plans_for_vectors(),
        *(
            with_small_sizes(plan_with_traces(generate_random_plan(rng, ["traces"]), (name,)), small)
            for name in names
            for small in ((), ALL_SIZES)
        ),
    ]


def _find_rare_site_traces(parts: int, part: int) -> list[str]:
    probes = _Instrumentation(1)
    return [named.name for named in list_recorded_traces()[part::parts] if probes.covers_rare_site(named.trace)]


def minimize_corpus(entries: Sequence[Entry]) -> list[Plan]:
    """Greedily choose plans that cover each mutation site ``REDUNDANCY`` times.

    Plans are chosen in order of the new coverage that they add per CPU second.
    """
    hits = Counter[str]()

    def worth(run: Entry) -> float:
        return sum(max(REDUNDANCY - hits[site], 0) ** 2 for site in run.new) / (_LEAST_SECONDS + run.cpu_seconds)

    heap = [(-worth(run), number) for number, run in enumerate(entries)]
    heapify(heap)
    chosen: list[Plan] = []
    while heap:
        was, number = heappop(heap)
        now = worth(entries[number])
        # The plan's score has dropped, because plans chosen since it was scored cover some of the same sites.
        if now and now < -was:
            heappush(heap, (-now, number))
        elif now:
            hits.update(entries[number].new)
            chosen.append(replace(entries[number].plan, came_to=None))
    return chosen
