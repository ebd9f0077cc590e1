"""What finds a broken rule, without sockets or waiting: ``python -m tests.hunting.in_process 5 8 --case 'publish/*'``.

A sound refjs writes down what it does in the cases of the families and in random traces, in virtual time; each broken
build then does the same until something differs.  That tells which scripts can find a rule, for a few seconds of a
processor.  How soon a hunt over sockets comes by them is another question (``python -m tests.hunting``).
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from itertools import chain, islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import msgspec

from refjs.conform.hunting.scripts import Need, at_random, generated, need_of
from refjs.conform.judge import IN_PROCESS, run_vectors
from refjs.conform.matching import Json
from refjs.conform.run import Verdict
from refjs.conform.traces.compare import ANY_TIME, compare
from refjs.conform.traces.rounds import said
from refjs.conform.traces.run import TOLERANCE, try_here
from refjs.conform.traces.trace import Trace
from refjs.types.profile import DEFAULT
from tests.hunting.broken_rules import BROKEN

_SEED: Final = 1
_LONGEST: Final = 240
_BROKEN: Final = (sys.executable, "-m", "tests.hunting.broken_server")


class Played(msgspec.Struct, frozen=True, array_like=True):
    """A script of a hunt, and what a sound refjs does in it."""

    name: str
    trace: Trace
    answers: dict[str, list[Json]]


def _scripts(globs: Sequence[str], count: int) -> Iterator[tuple[str, Trace]]:
    """Yield the cases whose names match, with their places in a hunt, and ``count`` random traces of each kind."""
    for need in Need:
        for place, script in enumerate(generated(need, DEFAULT, _SEED), 1):
            if any(fnmatchcase(script.name, glob) for glob in globs):
                yield f"{script.name} ({need.name.lower()} {place})", script.trace
    for need in Need:
        for number, script in enumerate(islice(at_random(need, _SEED), count)):
            yield f"random {need.name.lower()} {number}", script.trace


def _play(trace: Trace) -> dict[str, list[Json]]:
    return dict(said(try_here(trace), restarts=need_of(trace) is Need.RESTARTS))


def try_builds(
    numbers: Sequence[int], scripts: Iterable[tuple[str, Trace]], *flags: str, patience: float | None = None
) -> None:
    """Play the scripts with this refjs, then with each build in a process of its own, which prints what finds it."""
    with TemporaryDirectory() as folder:
        file = Path(folder, "played.jsonl")
        with file.open("wb") as out:
            for name, trace in scripts:
                out.write(msgspec.json.encode(Played(name, trace, _play(trace))) + b"\n")
        for number in map(str, numbers):
            command = [*_BROKEN, number, "-m", "tests.hunting.in_process", number, "--played", str(file), *flags]
            try:
                subprocess.run(command, check=True, timeout=patience)
            except subprocess.TimeoutExpired:
                print(f"{number:>3} never ends", flush=True)


def _differing(file: Path) -> Iterator[str]:
    """Yield the scripts in which this refjs does something else than what ``file`` says, and what."""
    decoder = msgspec.json.Decoder(Played)
    with file.open("rb") as lines:
        for line in lines:
            known = decoder.decode(line)
            tolerance = ANY_TIME if need_of(known.trace) is Need.NOTHING else TOLERANCE
            mismatch = compare(known.answers, _play(known.trace), tolerance)
            if mismatch is not None:
                yield f"{known.name}: {mismatch.place} {mismatch.theirs} instead of {mismatch.ours}"


def _failing() -> Iterator[str]:
    """Yield the hand-written vectors that this refjs does not meet, and what it does."""
    for outcome in run_vectors(IN_PROCESS, jobs=1).outcomes:
        if outcome.verdict is Verdict.FAILED and outcome.failure is not None:
            yield f"vector {outcome.entry.path}: {outcome.failure.actual} instead of {outcome.failure.expected}"


def _look(number: int, file: Path, *, vectors: bool, most: int) -> None:
    """Print what finds first that a rule is broken here, and in which time of a processor."""
    began = time.process_time()
    found = list(islice(chain(_failing() if vectors else (), _differing(file)), most))
    told = [each[:_LONGEST] for each in found] or [f"NOT FOUND: {BROKEN[number].sound}"]
    print(f"{number:3} {time.process_time() - began:6.1f} s  " + "\n              ".join(told), flush=True)


def main() -> int:
    """Play everything that was chosen with a sound refjs, then with each build in a process of its own."""
    parser = argparse.ArgumentParser(description="Tell which scripts find a broken rule, without sockets.")
    parser.add_argument("numbers", nargs="*", type=int, metavar="N", help="which builds (default: all)")
    parser.add_argument("--case", action="append", metavar="GLOB", help="cases by name (default: all); may be repeated")
    parser.add_argument("--random", type=int, default=0, metavar="N", help="so many random traces of each kind, too")
    parser.add_argument("--vectors", action="store_true", help="run the hand-written vectors first")
    parser.add_argument("--most", type=int, default=1, metavar="N", help="tell up to so many scripts that find a rule")
    parser.add_argument("--played", type=Path, metavar="FILE", help=argparse.SUPPRESS)  # for the broken builds
    args = parser.parse_args()
    if args.played is not None:
        _look(args.numbers[0], args.played, vectors=args.vectors, most=args.most)
        return 0
    flags = ["--most", str(args.most), *(["--vectors"] if args.vectors else [])]
    try_builds(args.numbers or range(len(BROKEN)), _scripts(args.case or ["*"], args.random), *flags)
    return 0


if __name__ == "__main__":
    sys.exit(main())
