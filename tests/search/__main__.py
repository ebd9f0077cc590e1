"""``make search``: give new random traces to every judge, and save the traces that fail.

The exit code is 1 if a trace failed. ``--judge NAME --replay FILE --seed N`` judges a saved trace again.
"""

from __future__ import annotations

import argparse
import secrets
import sys
from collections.abc import Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Final

from refjs.conform.traces import trace
from refjs.testing.peer import RealServer, built_nats_server
from tests.released_server import build_nats_server
from tests.search import in_process, oracle
from tests.search.in_process import Outcome
from tests.search.judge import Judge
from tests.search.reference_on_server import NAME as ON_SERVER
from tests.search.reference_on_server import ServerJudge

_IN_PROCESS: Final = ("reference", "simulator", "storage", "replay", ON_SERVER)
_WITH_SERVER: Final = ("oracle", ON_SERVER)


@contextmanager
def _open_judge(name: str) -> Iterator[Judge]:
    if name == ON_SERVER:
        with RealServer(binary=built_nats_server()) as server:
            judge = ServerJudge(server.url)
            yield judge.as_judge()
        if judge.known:
            print(f"{name} excused these known bugs:", ", ".join(f"{k} ({n})" for k, n in judge.known.most_common()))
    else:
        yield import_module(f"tests.search.{name}").JUDGE


def _search(name: str, seed: int, seconds: float, folder: Path) -> Outcome:
    with _open_judge(name) as judge:
        return in_process.search(judge, seed, seconds, folder)


def _search_all(names: list[str], seed: int, seconds: float, folder: Path) -> list[Outcome]:
    """Run the judges. The oracle gets the machine to itself, because it measures real time."""
    outcomes: list[Outcome] = []
    if set(names) & set(_WITH_SERVER) and (obstacle := build_nats_server()):
        outcomes = [Outcome(name, 0, in_process.Pairs(), [obstacle]) for name in names if name in _WITH_SERVER]
        names = [name for name in names if name not in _WITH_SERVER]
    local = [name for name in names if name in _IN_PROCESS]
    share = seconds / (bool(local) + ("oracle" in names) or 1)
    with ProcessPoolExecutor(len(_IN_PROCESS)) as pool:
        running: list[Future[Outcome]] = [pool.submit(_search, name, seed, share, folder) for name in local]
        outcomes += [each.result() for each in running]
    if "oracle" in names:
        outcomes.append(oracle.search(built_nats_server(), seed, share, folder))
    return outcomes


def main() -> int:
    """Run the command, and return its exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.search", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10, help="the time for all judges (default: %(default)s)")
    parser.add_argument("--seed", type=int, help="the seed (default: a new one)")
    parser.add_argument("--judge", action="append", choices=[*_IN_PROCESS, "oracle"], help="run only this judge")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="judge a saved trace with --judge and --seed")
    args = parser.parse_args()
    if args.replay is not None:
        if not args.judge or args.judge[0] not in _IN_PROCESS:
            parser.error(f"--replay needs --judge with one of: {', '.join(_IN_PROCESS)}")
        with _open_judge(args.judge[0]) as judge:
            failure = in_process.decide(judge, trace.read(args.replay), args.seed or 0).failure
        print(failure or "The trace passes.")
        return int(bool(failure))
    seed = secrets.randbits(32) if args.seed is None else args.seed
    folder = Path("build", "search", str(seed))
    folder.mkdir(parents=True, exist_ok=True)
    print(f"Searching with seed {seed} for {args.minutes:g} minutes.", flush=True)
    outcomes = _search_all(args.judge or [*_IN_PROCESS, "oracle"], seed, 60 * args.minutes, folder)
    everything = {feature for each in outcomes for feature in each.pairs.features}
    for name, traces, pairs, failures in outcomes:
        path, seen = folder / f"{name}-pairs.txt", len(pairs.features)
        path.write_text("".join(f"{line}\n" for line in pairs.report(everything)), encoding="utf-8")
        print(f"{name}: {traces:,} traces, {len(failures)} failures, {seen} of {len(everything)} features.")
        print(f"  {len(pairs.unmet()):,} of their {seen * (seen - 1) // 2:,} pairs never met. {path} lists them.")
        print(*(f"  {each}\n" for each in failures), sep="", end="")
    return int(any(each.failures for each in outcomes))


if __name__ == "__main__":
    sys.exit(main())
