"""The ``refjs conform hunt`` command, which searches a server for bugs until a time budget runs out."""

import argparse
import os
import shutil
from pathlib import Path
from typing import Final

from rich.console import Console

from refjs.conform.connections.link import TargetError
from refjs.conform.deviation import Deviation
from refjs.conform.flags import (
    RELEASE_HELP,
    SERVER_EXIT_CODES,
    URL_HELP,
    add_target_and_scorecard_flags,
    target_url_from_args,
)
from refjs.conform.hunting.confirmation import examine_control, reproduce_findings
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.language.limits import MAX_HOURS, MAX_SEED
from refjs.conform.language.vector import VectorError
from refjs.conform.reports import baseline
from refjs.conform.reports.changed_lines import CoverageError, measure_change, read_profile
from refjs.conform.reports.diffs import ChangedLines, read_changed_lines
from refjs.conform.reports.judgement import redact_failure
from refjs.conform.reports.output import (
    add_report_flags,
    add_start_and_control_flags,
    print_summary_and_write_files,
    write_junit_for_unreachable_server,
)
from refjs.conform.reports.results import Results
from refjs.conform.reports.terminal import print_finding_line
from refjs.search.run import SearchRun
from refjs.support import vocabulary
from refjs.support.exit_codes import Exit
from refjs.support.help_text import SubParsers, add_command
from refjs.support.internal_error import InternalError
from refjs.support.vocabulary import make_count_parser
from refjs.support.wording import format_count

_ABOUT: Final = (
    "A hunt detects the server's levels, and then plays random traces, generated cases and vectors. It reports each"
    " distinct bug once, with a minimal reproduction. It uses only uniquely named streams, and deletes them afterwards."
    " With {config} in the start command, it also operates clusters.\n"
    "With --control, a finding is a difference from the control. Without it, a finding is a difference from refjs, and"
    " most servers have some. After Ctrl-C, the hunt reports the results so far."
)
_EXAMPLES: Final = (
    "conform hunt --start './new-server -c {config}' --control './old-server -c {config}'",
    "conform hunt -s nats://127.0.0.1:4222 --budget 10m",
    "conform hunt --start 'nats-server -js -a 127.0.0.1 -p {port} -sd {store}' --html found.html",
    "conform hunt -s nats://127.0.0.1:4222 --release 2.12 --baseline excused.json",
    "conform hunt --start 'nats-server -c {config}' --level clustering",
)
_EXIT_CODES: Final = SERVER_EXIT_CODES | {
    Exit.PASSED: "passed: there is no finding, apart from those that the baseline excuses",
    Exit.FAILED: "failed: the server deviates, or lacks a level that --level names",
    Exit.INTERNAL_ERROR: "refjs had an internal error; the reports hold the results so far",
    Exit.INCONCLUSIVE: (
        "inconclusive: there is no finding, but too little was examined; raise --budget, or use a less busy machine"
    ),
}


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``hunt`` subcommand to the argument parser."""
    does = "search for bugs in a server for a given time"
    parser = add_command(subparsers, "hunt", does, about=_ABOUT, examples=_EXAMPLES, exit_codes=_EXIT_CODES)
    server = parser.add_argument_group("the server")
    vocabulary.add_server_option_and_argument(server, URL_HELP)
    add_start_and_control_flags(server)
    vocabulary.add_release_option(server, RELEASE_HELP)
    search = parser.add_argument_group("the search")
    budget = (
        f"at most {MAX_HOURS}h (default: 10m); with --control, deciding the last differences can take as long again"
    )
    vocabulary.add_budget_option(search, budget, default=600.0, most_hours=MAX_HOURS)
    seed = make_count_parser(MAX_SEED, least=-MAX_SEED)
    vocabulary.add_seed_option(search, "the seed for random traces", default=1, parse=seed)
    search.add_argument("--random-only", action="store_true", help="play only traces, and no vectors")
    add = parser.add_argument_group("the change, for a candidate that is built with go build -cover").add_argument
    diff = "the output of git diff; list its lines that never ran, and be inconclusive if most did not"
    add("--diff", type=Path, metavar="FILE", help=diff)
    coverage = "the folder that becomes the servers' GOCOVERDIR, or an existing text profile"
    add("--coverage", type=Path, metavar="PATH", help=coverage)
    add_report_flags(parser)
    add_target_and_scorecard_flags(parser)


def run(args: argparse.Namespace, console: Console) -> int:
    """Run a parsed ``refjs conform hunt`` command and return the exit code.

    Raises ``TargetError`` if the server is unreachable, or if neither a URL nor a start command was given.
    """
    args.url = target_url_from_args(args)
    if args.url is None and args.start is None:
        raise TargetError("Pass the server's URL, such as nats://127.0.0.1:4222, or a command with --start.")
    baseline.read(args.baseline)  # Reject an invalid baseline file before the search starts.
    changed = _prepare_coverage(args)
    minutes, seconds = divmod(int(args.budget), 60)
    activity = f"Hunting with a budget of {minutes}:{seconds:02}"

    def report(finding: Deviation) -> None:
        with progress.paused():
            print_finding_line(console, redact_failure(finding, hunt.results.secrets))
        progress.update(description=f"{activity}, {format_count(len(hunt.deviations), 'finding')} so far")

    hunt = Hunt(
        url=args.url or "",
        command=args.start or "",
        control=args.control or "",
        release=args.release or "",
        seed=args.seed,
        report=report,
    )
    hunt.levels, hunt.strict, hunt.random_only = args.level, args.strict, args.random_only
    hunt.results.is_random_only = args.random_only
    with SearchRun() as search:
        try:
            with search.playing(activity) as progress:
                if args.control:
                    examine_control(hunt.results, args.control)
                hunt.run(args.budget)
        except (TargetError, VectorError, OSError) as error:
            if not hunt.results.failures:
                write_junit_for_unreachable_server(args, error)
                raise
            hunt.results.doubts.append("The hunt ended early.")
            print_summary_and_write_files(args, hunt.results, console, reproduce_findings)
            raise
        except Exception as error:  # noqa: BLE001 (the results so far must survive any bug)
            hunt.results.errors.append(InternalError.of("hunting", error))
        if search.is_interrupted:
            hunt.results.interrupted = True
            console.print("Interrupted. These are the results so far.")
        if changed is not None:
            _measure_change(hunt.results, changed, args.coverage)
        return print_summary_and_write_files(args, hunt.results, console, reproduce_findings)


def _prepare_coverage(args: argparse.Namespace) -> ChangedLines | None:
    """Check ``--diff`` and ``--coverage``, and make the servers write their coverage. Return the changed lines."""
    if (args.diff is None) != (args.coverage is None):
        raise CoverageError("Pass both --diff and --coverage.")
    if args.diff is None:
        return None
    changed = read_changed_lines(args.diff)
    if args.coverage.exists() and not args.coverage.is_dir():
        read_profile(args.coverage)
    elif args.start is None:
        raise CoverageError("A server writes its coverage when it exits, so --coverage needs --start.")
    elif shutil.which("go") is None:
        raise CoverageError("Reading a coverage folder needs the go command on PATH.")
    else:
        args.coverage.mkdir(parents=True, exist_ok=True)
        os.environ["GOCOVERDIR"] = str(args.coverage.resolve())
    return changed


def _measure_change(results: Results, changed: ChangedLines, coverage: Path) -> None:
    try:
        results.change = measure_change(changed, read_profile(coverage))
    except CoverageError as error:  # The findings must survive.
        results.doubts.append(str(error))
