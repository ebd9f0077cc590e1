"""The ``refjs conform hunt`` command, which searches a server for bugs until a time budget runs out."""

from __future__ import annotations

import argparse
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypeAlias

from rich.console import Console

from refjs.conform.deviation import Deviation
from refjs.conform.flags import URL_HELP, add_target_and_scorecard_flags, target_url_from_args
from refjs.conform.hunting.confirmation import reproduce_findings
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.internal_error import InternalError
from refjs.conform.limits import MAX_HOURS, MAX_SEED, bounded_int_parser
from refjs.conform.link import TargetError
from refjs.conform.report import format_count_with_noun
from refjs.conform.reports import baseline
from refjs.conform.reports.judgement import redact_failure
from refjs.conform.reports.output import (
    add_report_flags,
    print_summary_and_write_files,
    write_junit_for_unreachable_server,
)
from refjs.conform.reports.terminal import print_finding_line
from refjs.conform.vector import VectorError
from refjs.core.types.units import HOUR, SECOND
from refjs.support.durations import parse_duration_with_days
from refjs.support.terminal import Progress

if TYPE_CHECKING:
    SubParsers: TypeAlias = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 (no public name)

_EXAMPLES: Final = """
examples:
  refjs conform hunt --start './new-server -c {config}' --control './old-server -c {config}'
  refjs conform hunt nats://127.0.0.1:4222 --budget 10m
  refjs conform hunt --start 'nats-server -js -a 127.0.0.1 -p {port} -sd {store}' --budget 10m --html found.html
  refjs conform hunt nats://127.0.0.1:4222 --as 2.12 --baseline excused.json
  refjs conform hunt --start 'nats-server -c {config}' --level clustering

A hunt detects the server's levels, and then plays random traces, generated
cases and vectors. It uses only uniquely named streams, and deletes them
afterwards. With {config} in the start command, it also operates clusters.

With --control, a finding is a difference from the control. Without it, a
finding is a difference from refjs, and most servers have some.

exit codes:
  0  passed: there is no finding, apart from those that the baseline excuses
  1  failed: the server deviates
  2  usage error
  3  the server is unreachable or is not a NATS server
  5  refjs had an internal error; the reports hold the results so far
  6  inconclusive: there is no finding, but too little was examined
"""


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``hunt`` subcommand to the argument parser."""
    parser = subparsers.add_parser(
        "hunt",
        help="search for bugs in a server for a given time",
        description="Compare a server with refjs and report each distinct bug once, with a minimal reproduction.",
        epilog=_EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("url", nargs="?", metavar="URL", help=URL_HELP)
    parser.add_argument(
        "--start",
        metavar="COMMAND",
        help="start the server with COMMAND, so that restarts are tested too (see refjs conform run --help)",
    )
    budget = f"how long to search, such as 90s, 1h30m or 7d (default: 10m, at most {MAX_HOURS}h)"
    parser.add_argument("--budget", type=_parse_time_budget, default=600.0, metavar="TIME", help=budget)
    parser.add_argument(
        "--as", dest="release", metavar="RELEASE", help="check against this release's intended behaviour"
    )
    seed = "the seed for random traces (default: %(default)s)"
    parser.add_argument("--seed", type=bounded_int_parser(-MAX_SEED, MAX_SEED), default=1, metavar="S", help=seed)
    parser.add_argument("--random-only", action="store_true", help="play no vectors and no generated cases")
    add_report_flags(parser)
    add_target_and_scorecard_flags(parser)


def parse_duration_seconds(text: str) -> float:
    """Convert a duration such as ``90s``, ``1h30m`` or ``7d`` to seconds. Raise ``ValueError`` if it is invalid."""
    duration = parse_duration_with_days(text)
    if duration is None or duration < 0:
        raise ValueError(text)
    return duration / SECOND


def _parse_time_budget(text: str) -> float:
    with suppress(ValueError):
        if (seconds := parse_duration_seconds(text)) <= MAX_HOURS * HOUR / SECOND:
            return seconds
    raise argparse.ArgumentTypeError(f"must be a duration such as 90s, 1h30m or 7d, and at most {MAX_HOURS}h")


def run(args: argparse.Namespace, console: Console) -> int:
    """Run a parsed ``refjs conform hunt`` command and return the exit code.

    Raises ``TargetError`` if the server is unreachable, or if neither a URL nor a start command was given.
    """
    args.url = target_url_from_args(args)
    if args.url is None and args.start is None:
        raise TargetError("Pass the server's URL, such as nats://127.0.0.1:4222, or a command with --start.")
    baseline.read(args.baseline)  # Reject an invalid baseline file before the search starts.
    minutes, seconds = divmod(int(args.budget), 60)
    activity = f"Hunting with a budget of {minutes}:{seconds:02}"
    progress = Progress(activity)

    def report(finding: Deviation) -> None:
        with progress.paused():
            print_finding_line(console, redact_failure(finding, hunt.results.secrets))
        progress.update(description=f"{activity}, {format_count_with_noun(len(hunt.deviations), 'deviation')} so far")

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
    try:
        with progress:
            hunt.run(args.budget)
    except KeyboardInterrupt:
        hunt.results.interrupted = True
        console.print("Interrupted. These are the results so far.")
    except (TargetError, VectorError, OSError) as error:
        if not hunt.results.failures:
            write_junit_for_unreachable_server(args, error)
            raise
        hunt.results.doubts.append("The hunt ended early.")
        print_summary_and_write_files(args, hunt.results, console, reproduce_findings)
        raise
    except Exception as error:  # noqa: BLE001 (the results so far must survive any bug)
        hunt.results.errors.append(InternalError.of("hunting", error))
    return print_summary_and_write_files(args, hunt.results, console, reproduce_findings)
