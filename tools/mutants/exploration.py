"""``python -m tools.mutants --against explore FILE``: measure which mutants the fuzzer kills within a time budget.

All mutants that have not been killed yet are applied at the same time. If a run fails, the set of mutants is bisected
to find the mutant that caused the failure. A mutant is killed if a plan fails with that mutant alone and passes on the
unmutated build.
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from functools import partial
from os import cpu_count
from pathlib import Path
from tempfile import TemporaryDirectory
from time import process_time
from typing import Final, final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from refjs.support.bad_input import BadInputError
from sim.checkers.verdict import Kind
from sim.plans.plan import Plan, in_words
from sim.plans.seed_corpus import read_seed_corpus
from sim.search.exploration.corpus import Corpus
from sim.search.exploration.mutators import SHARES
from sim.search.exploration.search import (
    Execution,
    explore,
    generate_plans,
    run_plan_with_coverage,
    shrink_plan,
)
from sim.search.shrinking import NothingToShrinkError
from tools.mutants.patch import Mutant, TimeLimitError, apply_mutants, cpu_time_limit
from tools.mutants.runner import TIMEOUT, Result, Target, append_results, read_results

_RUN_SECONDS_MAX: Final = 60.0


@final
class Exploration(Target):
    """Apply all mutants at once and fuzz the result, as `refjs sim explore` does."""

    sources: Sequence[str] = ()

    def add_cli_options(self, parser: ArgumentParser) -> None:
        parser.add_argument("--minutes", type=float, default=10, metavar="N", help="time per core (default 10)")
        parser.add_argument("--shrink", action="store_true", help="print a shrunk plan for each killed mutant")

    def run(self, mutants: Sequence[Mutant], args: Namespace) -> Iterator[Result]:
        """Fuzz until the time budget is used up.

        Time spent bisecting the mutants does not count towards the budget, because finding a single real bug would need
        no bisection.
        """
        if any(mutant.edit is None for mutant in mutants):
            raise BadInputError("a patch with `switch` cannot be explored: use --against sim")
        with apply_mutants(*mutants):  # Reject overlapping patches and a compiled core before any worker starts.
            alive = {mutant.name: mutant for mutant in mutants}
        corpus, cores, spent = Corpus(), cpu_count() or 1, 0.0
        generated = generate_plans(Rng(args.seed), corpus, list(SHARES), read_seed_corpus(), is_new=True)
        with TemporaryDirectory() as folder:
            # The worker processes share their results through the file ``kills.jsonl``.
            kills = Path(folder, "kills.jsonl")
            with closing(
                explore(corpus, generated, playing=partial(_try_plan_on_live_mutants, mutants, kills), shrinks=False)
            ) as runs:
                for run in runs:
                    spent += run.cpu_seconds / cores
                    for kill in read_results(kills, Result) if run.has_unexcused_violation else ():
                        if mutant := alive.pop(kill.name, None):
                            steps = in_words(_shrink_killing_plan(mutant, kill)) if args.shrink else ()
                            yield replace(kill, finding="\n  ".join([f"after {spent:.0f} s in {kill.finding}", *steps]))
                    if spent >= args.minutes * 60 or not alive:
                        break
        yield from map(Result, alive)


def _shrink_killing_plan(mutant: Mutant, kill: Result) -> Plan:
    assert kill.smallest is not None
    with suppress(TimeLimitError, NothingToShrinkError), apply_mutants(mutant), cpu_time_limit(10 * _RUN_SECONDS_MAX):
        return shrink_plan(kill.smallest).plan
    return kill.smallest


def _try_plan_on_live_mutants(mutants: Sequence[Mutant], kills: Path, plan: Plan) -> Execution:
    killed = {kill.name for kill in read_results(kills, Result)}
    alive = [mutant for mutant in mutants if mutant.name not in killed]
    began = process_time()
    run = _run_with_mutants(alive, plan)
    spent = process_time() - began
    if run.has_unexcused_violation and not run_plan_with_coverage(plan).has_unexcused_violation:
        for kill in _bisect_mutants(alive, run):
            append_results(kills, [kill])
    return replace(run, cpu_seconds=spent)


def _bisect_mutants(mutants: Sequence[Mutant], run: Execution) -> Iterator[Result]:
    """Bisect a set of mutants that makes a run fail, and yield a result for each mutant that causes a failure alone."""
    if len(mutants) == 1:
        finding = f"{run.plan.scenario}: {run.finding}"
        yield Result(mutants[0].name, run.violated_properties or (str(run.kind),), finding, smallest=run.plan)
    for half in (mutants[: len(mutants) // 2], mutants[len(mutants) // 2 :]) if len(mutants) > 1 else ():
        if (again := _run_with_mutants(half, run.plan)).has_unexcused_violation:
            yield from _bisect_mutants(half, again)


def _run_with_mutants(mutants: Sequence[Mutant], plan: Plan) -> Execution:
    with suppress(TimeLimitError), apply_mutants(*mutants), cpu_time_limit(_RUN_SECONDS_MAX):
        return run_plan_with_coverage(plan)
    return Execution(plan, Kind.STUCK, finding=f"the run {TIMEOUT}")
