"""The ``refjs models`` command: run the model checker, and print the results as a table or as JSON.

The large Raft searches save a checkpoint after each layer, so an interrupted run resumes from its last
checkpoint. The exit code is 0 if the correct code violates no property and every injected bug is detected, and 1
otherwise.
"""

import argparse
import json
import re
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from functools import partial
from importlib.util import find_spec
from itertools import groupby
from multiprocessing import active_children
from pathlib import Path
from typing import Final, final

from refjs.models import workers
from refjs.models.all_scopes import (
    LARGE_SCOPES,
    MUTANTS,
    PROPERTIES,
    SCOPES,
    EveryScope,
    changes_code,
    qualified_scope_name,
    run_exploration,
)
from refjs.models.explorer import Exploration, Progress, Violation, explore
from refjs.models.proofs import scopes as proof_scopes
from refjs.models.raft_scopes import counterexample_to_yaml_plan
from refjs.models.raft_small import RaftModel, Scope
from refjs.models.saved_layers import SavedLayers
from refjs.models.specification import spin_report
from refjs.support import vocabulary
from refjs.support.cache_folder import find_cache_folder
from refjs.support.exit_codes import Exit
from refjs.support.help_text import SubParsers, add_command
from refjs.support.internal_error import InternalError
from refjs.support.lazy_names import missing_extra_message

STATES_MAX: Final = 20_000_000
"""The default limit on the number of states in one search. Storing that many states takes about 2 GB."""
_MESSAGES_MAX: Final = 6
_EXIT_CODES: Final = {
    Exit.PASSED: "the correct code violates no property, and every injected bug was detected",
    Exit.FAILED: "a property was violated, or an injected bug was missed",
    Exit.INTERNAL_ERROR: "refjs had an internal error",
    Exit.INCONCLUSIVE: "inconclusive: nothing failed, but a search reached its limit of states",
    Exit.INVALID: "the command line is invalid, or the command cannot run here",
    Exit.INTERRUPTED: "interrupted",
}


@final
@dataclass(frozen=True, slots=True)
class Row:
    """The result of one exploration."""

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
    """One model-checking job, with its scope, its checkpoint file and any property that is expected to fail."""

    scope: EveryScope
    expected: str = ""
    kept: Path | None = None


@final
class ScopeProgress:
    """Reports the progress of one long exploration on stderr."""

    def __init__(self, scope: str) -> None:
        self._scope = scope
        self._reported_at = time.monotonic()
        self._states = 0

    def __call__(self, progress: Progress) -> None:
        now = time.monotonic()
        if now >= self._reported_at + workers.PROGRESS_SECONDS:
            rate = int((progress.states - self._states) / (now - self._reported_at)) if self._states else 0
            pace = f" ({rate:,} per second)" if rate else ""
            self._reported_at, self._states = now, progress.states
            self.log(f"{progress.states:,} states found{pace}, {progress.waiting:,} queued, depth {progress.depth}")

    def log(self, text: str) -> None:
        """Print a progress line that starts with the name of the scope."""
        print(f"{self._scope}: {text}", file=sys.stderr, flush=True)


def explore_scope(scope: EveryScope, expected: str, states_max: int = STATES_MAX, kept: Path | None = None) -> Row:
    """Run the model checker on ``scope``, and return the result as a table row.

    ``expected`` is the ID of the property that should fail, or an empty string if all properties should hold. ``kept``
    is the path of the checkpoint file.
    """
    begin = time.perf_counter_ns()
    progress = ScopeProgress(qualified_scope_name(scope))
    if kept is not None and isinstance(scope, Scope):
        seen = _explore_with_checkpoints(scope, states_max, kept, progress)
    else:
        seen = run_exploration(scope, states_max=states_max, on_progress=progress)
    milliseconds = (time.perf_counter_ns() - begin) // 1_000_000
    found = seen.violation.property_id if seen.violation else ""
    right = found == expected and (bool(expected) or seen.complete)
    return Row(
        qualified_scope_name(scope),
        seen.states,
        seen.transitions,
        seen.depth,
        seen.complete,
        milliseconds,
        seen.violation,
        right,
    )


def _explore_with_checkpoints(scope: Scope, states_max: int, kept: Path, progress: ScopeProgress) -> Exploration:
    """Explore a Raft scope, resuming from the checkpoint file ``kept``."""
    model = RaftModel(scope)
    try:
        keeper = SavedLayers(kept, model, progress.log)
    except OSError as error:
        progress.log(f"cannot use {kept} ({error.strerror}), so this exploration will not be resumable")
        return explore(model, states_max=states_max, on_progress=progress)
    seen = explore(model, states_max=states_max, on_progress=progress, store=keeper)
    keeper.close_and_delete_if_done(done=seen.complete or seen.violation is not None)
    return seen


def format_result_row(row: Row) -> str:
    """Format one result as a row of the table."""
    figures = f"{row.states:>10,} {row.transitions:>12,} {row.depth:>5} {row.milliseconds / 1000:>7.1f}"
    rate = row.states * 1000 // max(1, row.milliseconds)
    if not row.violation and not row.complete:
        verdict = "incomplete: no violation before the --states limit"
    else:
        verdict = f"breaks {row.violation.property_id}" if row.violation else "holds"
        verdict += "" if row.as_expected else "  NOT AS EXPECTED"
    return f"{row.scope:<66} {figures} {rate:>9,}  {verdict}"


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``models`` subcommand to the command-line parser."""
    about = (
        "It checks every reachable state of refjs's Raft, replication and pull request code in small scopes."
        " Then it injects known bugs (mutants) and confirms that each one is detected. A run takes a few minutes,"
        " and it reports its progress on stderr."
    )
    does, examples = "run the model checker", ["models --json"]
    parser = add_command(subparsers, "models", does, about=about, examples=examples, exit_codes=_EXIT_CODES)
    vocabulary.add_json_option(parser, "print the results as JSON")
    parser.add_argument(
        "--full", action="store_true", help="also check the large scopes (slow; an interrupted run can resume)"
    )
    parser.add_argument(
        "--keep",
        type=Path,
        metavar="FOLDER",
        help="save checkpoints of the large Raft scopes here (default: refjs/models in your cache folder)",
    )
    parser.add_argument(
        "--plans",
        type=Path,
        metavar="FOLDER",
        help="save each Raft counterexample here as a plan for `refjs sim run --plan FILE`",
    )
    parser.add_argument(
        "--states",
        type=_parse_positive_int,
        default=STATES_MAX,
        metavar="N",
        help="stop exploring a scope after about N states; each state needs 100 bytes of memory (default: %(default)s)",
    )
    commands = parser.add_subparsers(dest="models_command", metavar="[prove | spin]")
    _add_prove_parser(commands)
    _add_spin_parser(commands)


def _add_prove_parser(subparsers: SubParsers) -> None:
    about = (
        "It applies each operation to every state that satisfies an invariant, with Z3 integers for all numbers."
        " Then it injects old bugs of nats-server, and each one must break a theorem. A run takes a few minutes."
    )
    codes = _EXIT_CODES | {Exit.INCONCLUSIVE: "inconclusive: nothing failed, but a proof is incomplete or vacuous"}
    does, examples = "prove the theorems about streams and consumers", ["models prove --messages 1"]
    parser = add_command(subparsers, "prove", does, about=about, examples=examples, exit_codes=codes)
    parser.prog = "refjs models prove"
    vocabulary.add_json_option(parser, "print the results as JSON", default=argparse.SUPPRESS)
    parser.add_argument(
        "--messages",
        type=vocabulary.make_count_parser(_MESSAGES_MAX),
        default=3,
        metavar="N",
        help="the highest number of live messages; each one more takes several times as long (default: %(default)s)",
    )
    names = [scope.name for scope in proof_scopes.SCOPES]
    parser.add_argument("--scope", choices=names, metavar="NAME", help=f"check only one scope: {', '.join(names)}")
    parser.add_argument(
        "--vectors",
        type=Path,
        metavar="FOLDER",
        help="save a history for each counterexample and each injected bug here, for `refjs conform run --file FILE`",
    )
    jobs = "the number of worker processes (default: one for each processor)"
    parser.add_argument("--jobs", type=vocabulary.make_count_parser(64), metavar="N", help=jobs)


def _add_spin_parser(subparsers: SubParsers) -> None:
    about = (
        "The scopes are small, and the states are compared with those of refjs. Then known bugs are injected"
        " into the specification, and each one must be detected."
    )
    does, examples = "check the Promela specification with SPIN", ["models spin --json"]
    parser = add_command(subparsers, "spin", does, about=about, examples=examples, exit_codes=_EXIT_CODES)
    parser.prog = "refjs models spin"
    parser.argument_default = argparse.SUPPRESS  # Options given before the ``spin`` subcommand also apply.
    vocabulary.add_json_option(parser, "print the results as JSON")
    parser.add_argument("--full", action="store_true", help="also check the large scope (about a minute)")


def _parse_positive_int(word: str) -> int:
    if not word.isascii() or not word.isdecimal() or int(word) == 0:
        raise argparse.ArgumentTypeError(f"expected a whole number of 1 or more, not {word!r}")
    return int(word)


def run(arguments: argparse.Namespace) -> int:
    """Explore every scope and every mutant, and return the exit code."""
    if arguments.models_command == "spin":
        if arguments.keep or arguments.plans or arguments.states != STATES_MAX:
            print("refjs models spin: --keep, --plans and --states cannot be used with spin", file=sys.stderr)
            return Exit.INVALID
        return spin_report.run_spin_checks(full=arguments.full, as_json=arguments.json)
    proves = arguments.models_command == "prove"
    if proves and (refusal := _find_reason_not_to_prove(arguments)):
        print(refusal, file=sys.stderr)
        return Exit.INVALID
    what, folder = ("vectors", arguments.vectors) if proves else ("plans", arguments.plans)
    if folder:
        try:
            folder.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            print(f"refjs models: cannot write {what} to {folder}: {error.strerror}", file=sys.stderr)
            return Exit.INVALID
    try:
        return _prove(arguments) if proves else _explore_and_report_scopes(arguments)
    except KeyboardInterrupt:
        for process in active_children():
            process.terminate()
        more = ": run the same command again to resume the large Raft scopes" if arguments.full else ""
        print(f"interrupted{more}", file=sys.stderr)
        return Exit.INTERRUPTED
    except BrokenPipeError:
        raise
    except Exception as error:  # noqa: BLE001 - Python's exit code 1 would look like a violation
        print(InternalError.of("exploring the scopes", error).describe_with_place(), file=sys.stderr)
        return Exit.INTERNAL_ERROR


def _find_reason_not_to_prove(arguments: argparse.Namespace) -> str:
    if arguments.full or arguments.keep or arguments.plans or arguments.states != STATES_MAX:
        return "refjs models prove: --full, --keep, --plans and --states cannot be used with prove"
    return "" if find_spec("z3") else missing_extra_message("refjs models prove", "proofs", "z3")


def _prove(arguments: argparse.Namespace) -> int:
    from refjs.models.proofs.report import Request, run_proofs  # noqa: PLC0415 - only this command needs Z3

    return run_proofs(Request(arguments.messages, arguments.scope, arguments.vectors, arguments.jobs, arguments.json))


def _explore_and_report_scopes(arguments: argparse.Namespace) -> int:
    shown: bool = not arguments.json
    if shown:
        print(f"{'scope':<66} {'states':>10} {'transitions':>12} {'depth':>5} {'seconds':>7} {'states/s':>9}")
    kept = arguments.keep or _default_checkpoint_dir()
    tasks = [Task(scope) for scope in SCOPES]
    tasks += [Task(scope, kept=kept / f"{_scope_file_name(scope)}.levels") for scope in LARGE_SCOPES if arguments.full]
    tasks += [Task(scope, expected) for scope, expected in MUTANTS]
    rows: list[Row] = []
    for task, row in zip(tasks, _explore_in_parallel(tasks, arguments.states), strict=True):
        if shown and task.expected and not any(each.violation for each in rows):
            print("\nMutants: each one breaks a rule on purpose, and the shortest counterexample is shown.")
        rows.append(row)
        if shown:
            print(format_result_row(row), flush=True)
            if row.violation:
                print("\n".join(f"    {line}" for line in str(row.violation).splitlines()[1:]))
        if row.violation and arguments.plans and isinstance(task.scope, Scope):
            _write_counterexample_plan(arguments.plans, task.scope, row.violation)
    wrong = [row.scope for row in rows if not row.as_expected]
    has_failed = any(not row.as_expected and (row.complete or row.violation) for row in rows)
    if shown:
        print(_format_property_legend())
        if wrong and not has_failed:
            print(f"inconclusive: {len(wrong)} of {len(rows)} searches did not finish; raise --states")
        else:
            print(spin_report.verdict_line(len(rows) - len(MUTANTS), len(MUTANTS), wrong))
    else:
        print(json.dumps([asdict(row) for row in rows], indent=2))
    return Exit.FAILED if has_failed else Exit.INCONCLUSIVE if wrong else Exit.PASSED


def _format_property_legend() -> str:
    """Return the list of checked properties, and a pointer to the documentation."""
    names = sorted(PROPERTIES, key=lambda name: (name[0], int(name[1:])))
    asked = [f"  {name:<3}  {PROPERTIES[name]}" for name in names]
    return "\n".join(["\nProperties checked:", *asked, spin_report.SEE_DOCS])


def _default_checkpoint_dir() -> Path:
    """Return the default folder for checkpoints."""
    return find_cache_folder() / "models"


def _scope_file_name(scope: EveryScope) -> str:
    """Convert the name of a scope to a file name."""
    return re.sub(r"[^a-z0-9]+", "-", qualified_scope_name(scope).lower()).strip("-")


def _write_counterexample_plan(folder: Path, scope: Scope, violation: Violation) -> None:
    plan = counterexample_to_yaml_plan(scope, violation)
    if plan:
        path = folder / f"{_scope_file_name(scope)}.yaml"
        path.write_text(plan, encoding="utf-8")
        print(f"{scope.name}: refjs sim run --plan {path}", file=sys.stderr)


def _explore_in_parallel(tasks: list[Task], states_max: int) -> Iterator[Row]:
    """Run one exploration per processor at a time, and yield the results in the order of ``tasks``."""
    for interpreted, group in groupby(tasks, lambda task: changes_code(task.scope)):
        calls = [partial(explore_scope, task.scope, task.expected, states_max, task.kept) for task in group]
        yield from workers.run_in_workers(calls, "explorations", interpreted=interpreted)
