"""``make search``: give new random traces to the judges of refjs, and save the traces that fail.

The judges reference, simulator, storage, replay and flips are deterministic, and run by default. The judges oracle,
accounts, routes and reference-on-nats-server run only with --judge, because they also report the bugs and races of
nats-server.

exit codes:
  0    every selected judge examined traces, and no trace failed
  1    a trace failed
  2    the arguments are invalid
  5    the search itself had an error
  6    no trace failed, but a judge could not run or judged no trace
  130  the search was interrupted, and has printed what it had found
"""

import argparse
import secrets
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from importlib import import_module
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final

from refjs.conform.traces import trace
from refjs.search.processes import Exited, Processes
from refjs.search.run import SearchRun
from refjs.search.verdict import Verdict
from refjs.support.exit_codes import Exit
from refjs.testing.peer import RealServer, built_nats_server
from tests.released_server import build_nats_server
from tests.search import in_process
from tests.search.errors import describe_error
from tests.search.in_process import Outcome
from tests.search.judge import Judge
from tests.search.pairs import Pairs

_DEFAULT: Final = ("reference", "simulator", "storage", "replay", "flips")
_ON_SERVER: Final = "reference-on-nats-server"
_IN_PROCESS: Final = (*_DEFAULT, _ON_SERVER, "routes")
_IN_REAL_TIME: Final = ("oracle", "accounts")
_WITH_SERVER: Final = (*_IN_REAL_TIME, _ON_SERVER, "routes")
_CAVEAT: Final = "This judge uses nats-server, so a difference may be a bug or a race in nats-server."


def run_command() -> Exit:
    """Run a search or a replay as the command line says, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.search", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--minutes", type=float, default=10, help="the time for all judges (default: %(default)s)")
    parser.add_argument("--seed", type=int, help="the seed (default: a new one)")
    parser.add_argument("--judge", action="append", choices=[*_IN_PROCESS, *_IN_REAL_TIME], help="run only this judge")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="judge a saved trace with --judge and --seed")
    args = parser.parse_args()
    if args.replay is not None:
        if len(args.judge or ()) != 1 or args.judge[0] not in _IN_PROCESS:
            parser.error(f"--replay needs one --judge, which is one of: {', '.join(_IN_PROCESS)}")
        try:
            saved = trace.read(args.replay)
        except (OSError, trace.TraceError) as error:
            parser.error(str(error))
        return _replay_trace(args.judge[0], saved, args.seed or 0)
    seed = secrets.randbits(32) if args.seed is None else args.seed
    folder = Path("build", "search", str(seed))
    folder.mkdir(parents=True, exist_ok=True)
    print(f"Searching with seed {seed} for {args.minutes:g} minutes.", flush=True)
    names = list(dict.fromkeys(args.judge or _DEFAULT))
    outcomes: list[Outcome] = []
    with SearchRun() as search:
        with search.playing("Judging traces"):
            for outcome in _run_judges(names, seed, 60 * args.minutes, folder, search):
                outcomes.append(outcome)  # noqa: PERF402 (an interrupt must keep the outcomes so far)
        verdict = search.conclude(
            report_outcomes(outcomes, folder), f"{sum(each.traces for each in outcomes):,} traces"
        )
        verdict.print_headline()
    return verdict.code


def _replay_trace(name: str, saved: trace.Trace, seed: int) -> Exit:
    if name in _WITH_SERVER and (obstacle := build_nats_server()):
        print(f"{name} could not run: {obstacle}")
        return Exit.INCONCLUSIVE
    with _open_judge(name) as judge:
        verdict = in_process.decide(judge, saved, seed)
    if verdict.failure and (bug := judge.find_excuse(saved, verdict.failure)):
        print(f"The trace shows the known bug {bug}: {verdict.failure}")
        return Exit.PASSED
    if verdict.failure:
        print(verdict.failure)
        if name in _WITH_SERVER:
            print(_CAVEAT)
        return Exit.FAILED
    if not verdict.judged.steps:
        print(f"{name} judged no step of the trace.")
        return Exit.INCONCLUSIVE
    print("The trace passes.")
    return Exit.PASSED


@contextmanager
def _open_judge(name: str) -> Iterator[Judge]:
    """Import a judge only when it runs, so that a broken judge does not stop the others."""
    if name == _ON_SERVER:
        with RealServer(binary=built_nats_server()) as server:
            yield import_module("tests.search.reference_on_server").ServerJudge(server.url).as_judge()
    else:
        yield import_module(f"tests.search.{name}").JUDGE


def _run_judges(names: list[str], seed: int, seconds: float, folder: Path, search: SearchRun) -> Iterator[Outcome]:
    """Run the judges. A judge that depends on real time gets the machine to itself."""
    if set(names) & set(_WITH_SERVER) and (obstacle := build_nats_server()):
        yield from (Outcome(name, 0, Pairs(), [], obstacle) for name in names if name in _WITH_SERVER)
        names = [name for name in names if name not in _WITH_SERVER]
    local = [name for name in names if name in _IN_PROCESS]
    share = seconds / (bool(local) + sum(name in names for name in _IN_REAL_TIME) or 1)
    yield from _run_in_processes(local, seed, share, folder)
    for name in _IN_REAL_TIME:
        if name in names and not search.is_interrupted:
            yield import_module(f"tests.search.{name}").search(built_nats_server(), seed, share, folder)


def _run_in_processes(names: list[str], seed: int, seconds: float, folder: Path) -> list[Outcome]:
    """Run each judge in its own process. After an interrupt, each one sends what it has found."""
    processes, received = Processes(), dict[Connection, Outcome]()
    judges: dict[Connection, str] = {}

    def record(messages: Iterable[tuple[Connection, Outcome | Exited]]) -> None:
        for sender, message in messages:
            if isinstance(message, Exited):
                ended = f"Its process ended with exit code {message.code}."
                received.setdefault(sender, Outcome(judges[sender], 0, Pairs(), [], ended))
            else:
                received[sender] = message

    with suppress(KeyboardInterrupt):
        for name in names:
            judges[processes.start(partial(_send_outcome, name, seed, seconds, folder))] = name
        record(processes.receive())
    record(processes.stop())
    return [received[each] for each in judges if each in received]


def _send_outcome(name: str, seed: int, seconds: float, folder: Path, sender: Connection) -> None:
    try:
        with _open_judge(name) as judge:
            outcome = in_process.search(judge, seed, seconds, folder)
    except Exception as error:  # noqa: BLE001 (the parent reports it)
        outcome = Outcome(name, 0, Pairs(), [], describe_error(error))
    sender.send(outcome)


def report_outcomes(outcomes: list[Outcome], folder: Path) -> Verdict:
    """Print what each judge did, write its unmet pairs into ``folder``, and return the verdict."""
    everything = {feature for each in outcomes for feature in each.pairs.features}
    for name, traces, pairs, failures, obstacle in outcomes:
        if obstacle:
            print(f"{name} could not {'finish' if traces else 'run'}: {obstacle}")
        elif not traces:
            print(f"{name} judged no trace.")
        if traces:
            path, seen = folder / f"{name}-pairs.txt", len(pairs.features)
            path.write_text("".join(f"{line}\n" for line in pairs.report(everything)), encoding="utf-8")
            print(f"{name}: {traces:,} traces, {len(failures)} failures, {seen} of {len(everything)} features.")
            print(f"  {len(pairs.unmet()):,} of their {seen * (seen - 1) // 2:,} pairs never met. {path} lists them.")
        print(*(f"  {each}\n" for each in failures), sep="", end="")
        if failures and name in _WITH_SERVER:
            print(f"  {_CAVEAT}")
    if failed := [each.name for each in outcomes if each.failures]:
        return Verdict.failed(f"a trace failed with {', '.join(failed)}")
    if unfinished := [each.name for each in outcomes if each.obstacle or not each.traces]:
        return Verdict.inconclusive(f"no trace failed, but {', '.join(unfinished)} did not finish or judged no trace")
    return Verdict.passed("no trace failed")
