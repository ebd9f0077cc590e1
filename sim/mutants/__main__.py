"""``python -m sim.mutants``: hunt the seeded faults, and write docs/sensitivity.md; or count what reaches them.

Results are kept as they come, in a file of JSON lines; what stands there is not hunted again.
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from itertools import product
from pathlib import Path
from typing import Final

import msgspec

from refjs.types.rng import Rng
from sim.bad_input import BadInputError
from sim.mutants import reach
from sim.mutants.catalogue import MUTANTS
from sim.mutants.search import SEEDS, Hunt, hunt
from sim.mutants.seeding import CompiledCoreError
from sim.mutants.table import table
from sim.plans.tour import tour
from sim.rounds import the_round
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import draw_plan

_RESULTS: Final = Path("build/sensitivity.jsonl")
_PAGE: Final = Path("docs/sensitivity.md")
_REACH: Final = Path("build/reach.jsonl")
_REACH_SEEDS: Final = 100
_TRIES: Final = 20


def main() -> int:
    """Hunt what has no result yet; return 0 where every fault was found, else 1."""
    parser = ArgumentParser(prog="python -m sim.mutants", description="Hunt the seeded faults of the core.")
    parser.add_argument("--only", default="", metavar="TEXT", help="hunt only faults whose name holds this")
    runs = f"how many runs each fault gets (default {SEEDS}, with --reach {_REACH_SEEDS} of each scenario)"
    parser.add_argument("--seeds", type=int, help=runs)
    parser.add_argument("--results", type=Path, metavar="FILE", help=f"default {_RESULTS}, with --reach {_REACH}")
    counting = parser.add_argument_group("with --reach")
    counting.add_argument(
        "--reach", action="store_true", help="count how often scenarios come by each fault, and why not"
    )
    counting.add_argument("--scenario", action="append", help=f"default {', '.join(reach.SCENARIOS)}")
    counting.add_argument(
        "--rules", type=int, default=100, metavar="N", help="how many faults rules make (default 100)"
    )
    counting.add_argument("--sample", type=int, default=1, metavar="N", help="which of them are drawn (default 1)")
    counting.add_argument(
        "--tries", type=int, default=_TRIES, metavar="N", help=f"runs for a fault written by hand (default {_TRIES})"
    )
    counting.add_argument("--any", action="store_true", help="try no more scenarios once a judge objects to a fault")
    counting.add_argument("--module", action="append", help="of which modules (default: of the whole core)")
    args = parser.parse_args()
    args.results = args.results or (_REACH if args.reach else _RESULTS)
    args.seeds = args.seeds or (_REACH_SEEDS if args.reach else SEEDS)
    args.results.parent.mkdir(parents=True, exist_ok=True)
    return _count(args) if args.reach else _hunt(args)


def _hunt(args: Namespace) -> int:
    hunts = _known(args.results)
    try:
        for mutant in MUTANTS:
            if mutant.name not in hunts and args.only in mutant.name:
                found = hunts[mutant.name] = hunt(mutant, seeds=args.seeds)
                with args.results.open("ab") as file:
                    file.write(msgspec.json.encode(found) + b"\n")
                print(f"{found.name}: {', '.join(found.found_by) or 'not found'} after {found.runs} runs")
    except CompiledCoreError as error:
        print(f"sim.mutants: {error}")
        return 2
    _PAGE.write_text(table(MUTANTS, hunts))
    return int(any(not found.found_by for found in hunts.values()))


def _count(args: Namespace) -> int:
    """Print how many runs of each scenario reach each fault, and to how many of those a judge objects."""
    by_rule = reach.sampled(args.module or reach.core_modules(), args.rules, args.sample)
    everything: list[reach.Fault] = [*MUTANTS, *by_rule]
    faults = [fault for fault in everything if args.only in fault.name]
    scenarios = args.scenario or reach.SCENARIOS
    names = {fault.name for fault in faults}
    known = [row for row in reach.known(args.results) if row.name in names and row.scenario in scenarios]
    counted = {row.name for row in known}
    survey = reach.Survey([fault for fault in faults if fault.name not in counted], tries=args.tries, anywhere=args.any)
    try:
        for plan in tour() if reach.TOUR in scenarios else ():
            survey.add(plan, reach.TOUR)
        for plan in the_round(Rng(1)) if reach.ROUND in scenarios else ():
            survey.add(plan, reach.ROUND)
        for seed, name in product(range(args.seeds), scenarios):
            if name not in (reach.TOUR, reach.ROUND):
                survey.add(draw_plan(scenario_named(name), seed))
    except (CompiledCoreError, BadInputError) as error:
        print(f"sim.mutants: {error}")
        return 2
    except KeyboardInterrupt:
        print("interrupted: what follows is what was counted so far")
    with args.results.open("ab") as file:
        file.writelines(msgspec.json.encode(row) + b"\n" for row in survey.rows)
    for line in reach.table([*known, *survey.rows]):
        print(line)
    return 0


def _known(path: Path) -> dict[str, Hunt]:
    """Return the results that are there, by the fault's name; the last one counts."""
    lines = path.read_bytes().splitlines() if path.exists() else []
    hunts = [msgspec.json.decode(line, type=Hunt) for line in lines]
    return {found.name: found for found in hunts}


if __name__ == "__main__":
    raise SystemExit(main())
