"""``python -m sim.exploration.planted FILE``: which faults of another author an exploration finds in its time.

The faults share their runs: all that are not found yet are in the core at once.  Where a judge objects, halves of them
are tried, and a fault counts as found where the same plan fails with it alone, and not with the sound core.
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import cache, partial
from os import cpu_count
from pathlib import Path
from tempfile import TemporaryDirectory
from time import process_time
from typing import Final, final

import msgspec
from msgspec.structs import replace

from refjs.types.rng import Rng
from sim.bad_input import BadInputError
from sim.checkers.verdict import Kind
from sim.exploration.corpus import Corpus
from sim.exploration.search import Found, explore, plans, play, runnable, smallest
from sim.mutants.reach import EndlessError, swapped, timer
from sim.mutants.rules import RuleMutant, replacing
from sim.mutants.seeding import CompiledCoreError
from sim.plans.plan import Plan, in_words
from sim.plans.tour import tour
from sim.scenarios.shrink import NothingToShrinkError

_ENDLESS_SECONDS: Final = 60.0
_MINUTE: Final = 60


@final
class Described(msgspec.Struct, frozen=True):
    """A fault as its author writes it down: a piece of a function's text, and what stands there instead."""

    module: str
    sound: str
    faulty: str
    story: str = ""


@final
class Caught(msgspec.Struct, frozen=True):
    """A fault, by its number in the file, and a run that fails with it alone."""

    number: int
    found: Found


def main() -> int:
    """Explore; return 0 where every fault was found, else 1."""
    parser = ArgumentParser(prog="python -m sim.exploration.planted", description="Explore a core that has faults.")
    parser.add_argument("faults", type=Path, metavar="FILE", help="a JSON list of `module`, `sound` and `faulty` text")
    parser.add_argument("--minutes", type=float, default=10, metavar="N", help="of each core (default 10)")
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="of the exploration (default 1)")
    parser.add_argument("--shrink", action="store_true", help="tell each fault that was found as a small plan")
    args = parser.parse_args()
    try:
        with TemporaryDirectory() as folder:
            return _report(args, Path(folder, "caught.jsonl"))
    except (BadInputError, CompiledCoreError) as error:
        print(f"sim.exploration.planted: {error}")
        return 2


def _report(args: Namespace, results: Path) -> int:
    """Print each fault as it is found, then their stories, and last which were missed."""
    faults, cores = faults_in(args.faults), cpu_count() or 1
    caught: dict[int, Found] = {}
    for spent, number, found in hunt(args.faults, results, args.minutes * _MINUTE * cores, args.seed):
        caught[number] = found
        by = f"{found.plan.scenario}, {', '.join(found.violated) or found.kind}"
        print(f"after {spent / cores:.0f} s, fault {number}: {by}: {found.finding}", flush=True)
    for number in sorted(caught) if args.shrink else ():
        lines = in_words(made_small(faults[number], caught[number]).plan)
        print(f"fault {number}, {faults[number].name}:", *lines, sep="\n  ", flush=True)
    missed = [str(number) for number in faults if number not in caught]
    print(f"{len(caught)} of {len(faults)} faults were found" + (f"; not {', '.join(missed)}" if missed else ""))
    return int(bool(missed))


@cache
def faults_in(path: Path) -> dict[int, RuleMutant]:
    """Return the faults of a file by their numbers, from 1 on; raise ``BadInputError`` where it has none."""
    try:
        described = msgspec.json.decode(path.read_bytes(), type=list[Described])
        faults = {number: replacing(each.module, each.sound, each.faulty) for number, each in enumerate(described, 1)}
    except (OSError, ValueError, ImportError, SyntaxError, msgspec.MsgspecError) as error:
        raise BadInputError(f"{path} is no list of faults with `module`, `sound` and `faulty`: {error}") from error
    if len({(fault.module, fault.function) for fault in faults.values()}) < len(faults):
        raise BadInputError(f"two faults of {path} are in one function: put one of them into another file")
    return faults


def caught_in(results: Path) -> dict[int, Found]:
    """Return the first run that each fault was found by."""
    data = results.read_bytes() if results.exists() else b""
    caught = msgspec.json.Decoder(Caught).decode_lines(data[: data.rfind(b"\n") + 1])
    return {each.number: each.found for each in reversed(caught)}


def hunt(path: Path, results: Path, seconds: float, seed: int) -> Iterator[tuple[float, int, Found]]:
    """Explore for so many ``seconds`` of processors, and yield each fault that is found, with those spent by then.

    The time in which it is made out which fault it was does not count: with a single one there would be no need.
    The processes tell one another what they have found in the file ``results``.
    """
    faults, corpus, spent = faults_in(path), Corpus(), 0.0
    told: set[int] = set()
    drawn = plans(Rng(seed), corpus, runnable(), tour(), is_new=True)
    with closing(explore(corpus, drawn, playing=partial(_play, path, results), shrinks=False)) as runs:
        for run in runs:
            spent += run.cpu_seconds
            for number, found in caught_in(results).items() if run.failed else ():
                if number not in told:
                    told.add(number)
                    yield spent, number, found
            if spent >= seconds or told >= faults.keys():
                return


def made_small(fault: RuleMutant, found: Found) -> Found:
    """Return the smallest plan that fails with a fault as ``found`` does; one that never ends stays as it is."""
    with suppress(EndlessError, NothingToShrinkError), _planted([fault], 10 * _ENDLESS_SECONDS):
        return smallest(found.plan)
    return found


def _play(path: Path, results: Path, plan: Plan) -> Found:
    faults, caught = faults_in(path), caught_in(results)
    left = [number for number in faults if number not in caught]
    began = process_time()
    found = _tried([faults[number] for number in left], plan)
    spent = process_time() - began
    if found.failed and not play(plan).failed:
        for each in _culprits(faults, left, found):
            with results.open("ab") as file:
                file.write(msgspec.json.encode(each) + b"\n")
    return replace(found, cpu_seconds=spent)


def _culprits(faults: dict[int, RuleMutant], numbers: list[int], found: Found) -> Iterator[Caught]:
    """Yield those of ``numbers``, which fail together, that also fail alone."""
    if len(numbers) == 1:
        yield Caught(numbers[0], replace(found, reached=frozenset()))
        return
    for half in (numbers[: len(numbers) // 2], numbers[len(numbers) // 2 :]):
        again = _tried([faults[number] for number in half], found.plan)
        if again.failed:
            yield from _culprits(faults, half, again)


def _tried(faults: Sequence[RuleMutant], plan: Plan) -> Found:
    with suppress(EndlessError), _planted(faults, _ENDLESS_SECONDS):
        return play(plan)
    return Found(plan, Kind.STUCK, finding="the run never ends")


@contextmanager
def _planted(faults: Sequence[RuleMutant], seconds: float) -> Iterator[None]:
    with ExitStack() as stack:
        for fault in faults:
            stack.enter_context(swapped(fault))
        with timer(seconds):
            yield


if __name__ == "__main__":
    try:
        raise SystemExit(main())
    except KeyboardInterrupt:
        raise SystemExit("sim.exploration.planted: interrupted") from None
