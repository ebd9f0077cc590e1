"""``refjs models``: explore, and print what was seen; ``--full`` adds the large scopes, ``--json`` is for machines.

How far the large scopes are is kept on the disk, level by level: after an interrupt the same command goes on there.
The exit code is 0 where every scope holds and every mutant is found, else 1.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import signal
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, dataclass
from multiprocessing import active_children, get_context
from pathlib import Path
from typing import Final, TypeAlias, final

from refjs.models.every_scope import LARGE_SCOPES, MUTANTS, PROPERTIES, SCOPES, EveryScope, explored, title
from refjs.models.explorer import Exploration, Progress, Violation, explore
from refjs.models.kept_levels import KeptLevels
from refjs.models.raft_scopes import plan_of
from refjs.models.raft_small import RaftModel, Scope
from refjs.models.specification import spin_report

SubParsers: TypeAlias = "argparse._SubParsersAction[argparse.ArgumentParser]"  # noqa: SLF001 (it has no public name)

STATES_MAX: Final = 20_000_000
"""So many states of a scope take 2 GB."""
TELL_EVERY_SECONDS: Final = 10
_INTERRUPTED: Final = 130
_WRONG_USAGE: Final = 2


@final
@dataclass(frozen=True, slots=True)
class Row:
    """One exploration: its figures, how long it took in ms, and what it found."""

    scope: str
    states: int
    transitions: int
    depth: int
    complete: bool
    milliseconds: int
    violation: Violation | None
    as_expected: bool


@final
@dataclass(frozen=True, slots=True)
class Task:
    """A scope to be explored, the property that must fail there, and the file that knows how far this is."""

    scope: EveryScope
    expected: str = ""
    kept: Path | None = None


@final
class Teller:
    """Says on stderr how far an exploration is, where it takes long."""

    def __init__(self, scope: str) -> None:
        self._scope = scope
        self._told_at = time.monotonic()
        self._states = 0

    def __call__(self, progress: Progress) -> None:
        now = time.monotonic()
        if now >= self._told_at + TELL_EVERY_SECONDS:
            rate = int((progress.states - self._states) / (now - self._told_at)) if self._states else 0
            pace = f" ({rate:,} a second)" if rate else ""
            self._told_at, self._states = now, progress.states
            self.say(
                f"{progress.states:,} states so far{pace}, {progress.waiting:,} of them yet to be expanded,"
                f" {progress.depth} steps deep"
            )

    def say(self, text: str) -> None:
        """Say something about the scope."""
        print(f"{self._scope}: {text}", file=sys.stderr, flush=True)


def explore_scope(scope: EveryScope, expected: str, states_max: int = STATES_MAX, kept: Path | None = None) -> Row:
    """Explore ``scope``, in which the property ``expected`` (or none) must fail; go on where the file ``kept`` ends."""
    begin = time.perf_counter_ns()
    teller = Teller(title(scope))
    if kept is not None and isinstance(scope, Scope):
        seen = _explored_in_parts(scope, states_max, kept, teller)
    else:
        seen = explored(scope, states_max=states_max, tell=teller)
    milliseconds = (time.perf_counter_ns() - begin) // 1_000_000
    found = seen.violation.property_id if seen.violation else ""
    right = found == expected and (bool(expected) or seen.complete)
    return Row(
        title(scope), seen.states, seen.transitions, seen.depth, seen.complete, milliseconds, seen.violation, right
    )


def _explored_in_parts(scope: Scope, states_max: int, kept: Path, teller: Teller) -> Exploration:
    """Explore a scope of Raft from where the file ``kept`` ends."""
    model = RaftModel(scope)
    try:
        keeper = KeptLevels(kept, model, teller.say)
    except OSError as error:
        teller.say(f"nothing is kept of this exploration, since {kept} cannot be used: {error.strerror}")
        return explore(model, states_max=states_max, tell=teller)
    seen = explore(model, states_max=states_max, tell=teller, keeper=keeper)
    keeper.close(done=seen.complete or seen.violation is not None)
    return seen


def text(row: Row) -> str:
    """Return a row of the table."""
    figures = f"{row.states:>10,} {row.transitions:>12,} {row.depth:>5} {row.milliseconds / 1000:>7.1f}"
    rate = row.states * 1000 // max(1, row.milliseconds)
    if not row.violation and not row.complete:
        verdict = "holds so far: --states was reached, and there are more"
    else:
        verdict = f"breaks {row.violation.property_id}" if row.violation else "holds"
        verdict += "" if row.as_expected else "  NOT AS EXPECTED"
    return f"{row.scope:<62} {figures} {rate:>9,}  {verdict}"


def add_parser(subparsers: SubParsers) -> None:
    """Add ``models`` to the command line."""
    parser = subparsers.add_parser(
        "models",
        help="visit every state of a model",
        description="Explore the shipped Raft, streams, consumers and pull requests in small scopes; find the mutants.",
        epilog="example: refjs models --json",
    )
    parser.add_argument("--json", action="store_true", help="print JSON, a list of all rows")
    parser.add_argument(
        "--full", action="store_true", help="add the large scopes (minutes; an interrupted run goes on)"
    )
    parser.add_argument(
        "--keep",
        type=Path,
        metavar="FOLDER",
        help="where to keep how far the large scopes of Raft are (default: refjs/models in the user's cache)",
    )
    parser.add_argument(
        "--plans",
        type=Path,
        metavar="FOLDER",
        help="write each counterexample of Raft there as a plan for the simulator: refjs sim run --plan FILE",
    )
    parser.add_argument(
        "--states",
        type=_positive,
        default=STATES_MAX,
        metavar="N",
        help="visit about N states of a scope at most, 100 bytes each (default: %(default)s)",
    )
    _add_spin(parser.add_subparsers(dest="models_command", metavar="[spin]"))


def _add_spin(subparsers: SubParsers) -> None:
    parser = subparsers.add_parser(
        "spin",
        prog="refjs models spin",
        help="check the independent specification instead, and compare",
        description="Let SPIN explore the specification in small scopes, compare it with the code; find its mutants.",
        epilog="example: refjs models spin --json",
        argument_default=argparse.SUPPRESS,  # what was said before the word "spin" counts, too
    )
    parser.add_argument("--json", action="store_true", help="print JSON, a list of all rows")
    parser.add_argument("--full", action="store_true", help="add the large scope (a minute)")


def _positive(word: str) -> int:
    if not word.isascii() or not word.isdecimal() or int(word) == 0:
        raise argparse.ArgumentTypeError(f"{word!r} is no number of states: 1 or more")
    return int(word)


def run(arguments: argparse.Namespace) -> int:
    """Explore every scope and every mutant; return the exit code."""
    if arguments.models_command == "spin":
        if arguments.keep or arguments.plans or arguments.states != STATES_MAX:
            print("refjs models spin: --keep, --plans and --states are not for SPIN", file=sys.stderr)
            return _WRONG_USAGE
        return spin_report.report(full=arguments.full, as_json=arguments.json)
    if arguments.plans:
        try:
            arguments.plans.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            print(f"refjs models: no plans can be written to {arguments.plans}: {error.strerror}", file=sys.stderr)
            return _WRONG_USAGE
    try:
        return _explore_all(arguments)
    except KeyboardInterrupt:
        for process in active_children():
            process.terminate()
        more = ": the same command goes on with the large scopes from here" if arguments.full else ""
        print(f"interrupted{more}", file=sys.stderr)
        return _INTERRUPTED


def _explore_all(arguments: argparse.Namespace) -> int:
    shown: bool = not arguments.json
    if shown:
        print(f"{'scope':<62} {'states':>10} {'transitions':>12} {'depth':>5} {'seconds':>7} {'states/s':>9}")
    kept = arguments.keep or _cache()
    tasks = [Task(scope) for scope in SCOPES]
    tasks += [Task(scope, kept=kept / f"{_slug(scope)}.levels") for scope in LARGE_SCOPES if arguments.full]
    tasks += [Task(scope, expected) for scope, expected in MUTANTS]
    rows: list[Row] = []
    for task, row in zip(tasks, _explored(tasks, arguments.states), strict=True):
        if shown and task.expected and not any(each.violation for each in rows):
            print("\nwith one rule broken on purpose, the same exploration must find the shortest way to a fault:")
        rows.append(row)
        if shown:
            print(text(row), flush=True)
            if row.violation:
                print("\n".join(f"    {line}" for line in str(row.violation).splitlines()[1:]))
        if row.violation and arguments.plans and isinstance(task.scope, Scope):
            _write_plan(arguments.plans, task.scope, row.violation)
    wrong = [row.scope for row in rows if not row.as_expected]
    if shown:
        print(_legend())
        print(spin_report.verdict_line(len(rows) - len(MUTANTS), len(MUTANTS), wrong))
    else:
        print(json.dumps([asdict(row) for row in rows], indent=2))
    return 1 if wrong else 0


def _legend() -> str:
    """Return what was asked of every state, and where to read on."""
    names = sorted(PROPERTIES, key=lambda name: (name[0], int(name[1:])))
    asked = [f"  {name:<3}  {PROPERTIES[name]}" for name in names]
    return "\n".join(["\nwhat was asked of every state:", *asked, "scopes, limits and assumptions: docs/models.md"])


def _cache() -> Path:
    """Return the folder for what this command keeps unasked."""
    cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")  # noqa: PTH111 (needs no home to be there)
    return Path(cache) / "refjs" / "models"


def _slug(scope: EveryScope) -> str:
    """Return the name of a scope as the name of a file."""
    return re.sub(r"[^a-z0-9]+", "-", title(scope).lower()).strip("-")


def _write_plan(folder: Path, scope: Scope, violation: Violation) -> None:
    plan = plan_of(scope, violation)
    if plan:
        path = folder / f"{_slug(scope)}.yaml"
        path.write_text(plan, encoding="utf-8")
        print(f"{scope.name}: refjs sim run --plan {path}", file=sys.stderr)


def _explored(tasks: list[Task], states_max: int) -> Iterator[Row]:
    """Explore scopes and mutants, one on each processor; yield the rows in their order."""
    with ProcessPoolExecutor(os.cpu_count(), mp_context=get_context("spawn")) as processes:
        before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})  # an interrupt is for this process alone
        try:
            futures = [
                processes.submit(explore_scope, task.scope, task.expected, states_max, task.kept) for task in tasks
            ]
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)
        try:
            for future in futures:
                yield future.result()
        finally:
            processes.shutdown(wait=False, cancel_futures=True)
