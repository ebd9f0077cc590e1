"""The ``refjs conform`` command, which tests a server, validates vector files and compares several servers.

The help of each subcommand lists its exit codes.
"""

import argparse
import json
import signal
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final, NoReturn

from rich.console import Console

from refjs.conform import corpus
from refjs.conform.check_server import (
    IN_PROCESS,
    check_server,
    detect_server_levels,
    list_shared_servers,
    open_target_server,
)
from refjs.conform.connections.link import TargetError
from refjs.conform.connections.redaction import Secrets, redact_arguments, redact_url
from refjs.conform.flags import (
    BADGE_HELP,
    EXIT_CODES,
    RELEASE_HELP,
    SERVER_EXIT_CODES,
    START_HELP,
    URL_HELP,
    add_target_and_scorecard_flags,
    target_url_from_args,
)
from refjs.conform.hunting import command as hunting_command
from refjs.conform.hunting import trace_command
from refjs.conform.hunting.confirmation import examine_control, reproduce_findings
from refjs.conform.hunting.vector_control import VectorControl, skip_uncompared_failures
from refjs.conform.hunting.verdicts import run_vectors_for_verdicts
from refjs.conform.language.limits import MAX_JOBS
from refjs.conform.language.vector import VectorError
from refjs.conform.levels import Level, level_of_vector
from refjs.conform.reports import baseline, failures, generated, report
from refjs.conform.reports.as_vector import stable_vector_id
from refjs.conform.reports.baseline import BaselineError
from refjs.conform.reports.changed_lines import CoverageError
from refjs.conform.reports.diffs import DiffError
from refjs.conform.reports.output import (
    add_report_flags,
    add_start_and_control_flags,
    print_summary_and_write_files,
    write_junit_for_unreachable_server,
)
from refjs.conform.reports.results import Results
from refjs.conform.running.concurrency import map_groups_concurrently
from refjs.conform.running.run import LOST, Outcome, Report, RunInterrupt, Verdict, probe_version_and_features
from refjs.conform.running.selection import Selection
from refjs.conform.running.shared_server import delete_own_streams, refuse_capturing_streams
from refjs.conform.running.survey import Survey
from refjs.conform.traces.builder import Case
from refjs.conform.traces.trace import TraceError
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.release_behaviour import profile as profile_of_release
from refjs.core.types.units import HOUR, SECOND
from refjs.support import vocabulary
from refjs.support.durations import parse_duration_with_days
from refjs.support.exit_codes import Exit
from refjs.support.help_text import SubParsers, add_command, group_commands
from refjs.support.internal_error import InternalError, catch_and_record_errors
from refjs.support.release_names import find_measured_release
from refjs.support.terminal import Progress, escape_control_chars, make_console
from refjs.support.vocabulary import STANDARD_OUTPUT, Options, make_count_parser, write_json
from refjs.support.wording import format_count

_JOBS: Final = 24

_TASKS: Final = {
    "test a server": ("run", "compare"),
    "search a server for bugs": ("hunt", "trace"),
    "test a client library": ("client",),
    "work with vector files": ("export", "validate"),
}
_INTERRUPTED: Final = {Exit.INTERRUPTED: "interrupted; no report is written"}
_RUN_EXIT_CODES: Final = {
    Exit.PASSED: "passed: every vector passed, was skipped or is excused by the baseline",
    Exit.FAILED: "failed: a vector failed, or the server lacks a level that --level names",
    **SERVER_EXIT_CODES,
    Exit.INTERNAL_ERROR: "refjs had an internal error; the reports hold the results so far",
    Exit.INCONCLUSIVE: "inconclusive: no vector failed, but too few could run",
    Exit.INTERRUPTED: "interrupted by Ctrl-C or SIGTERM; the reports hold the results so far",
}
_RUN_EXAMPLES: Final = (
    "conform run -s nats://127.0.0.1:4222",
    "conform run -s nats://127.0.0.1:4222 --vector 'consumers/*' --release 2.12",
    "conform run -s nats://127.0.0.1:4222 --json verdicts.json --junit verdicts.xml",
    "conform run -s nats://127.0.0.1:4222 --level core,headers --markdown score.md --badge score.svg",
    "conform run -s tls://localhost:4222 --tlsca ca.pem --creds user.creds",
    "conform run -s nats://127.0.0.1:4222,nats://127.0.0.1:4223,nats://127.0.0.1:4224",
    "conform run --start 'nats-server -c {config}'",
    "conform run --start './new-server -c {config}' --control './old-server -c {config}'",
    "conform run --start 'my-server --config {config.toml:./adapter.py}'",
    "conform run --start 'nats-server -js -a 127.0.0.1 -p {port} -sd {store}'",
    "conform run -s in-process:2.12.0 --file my/vector.json",
    "conform run --list --vector 'STR-DUP-*'",
)
_URL_HELP: Final = f"{URL_HELP}; or in-process to test refjs itself"


class UsageError(Exception):
    """The command line is invalid. The exception message is one sentence."""


class _Parser(argparse.ArgumentParser):
    """An argument parser that removes secrets and control characters from its error messages."""

    def error(self, message: str) -> NoReturn:
        super().error(escape_control_chars(" ".join(redact_arguments(message.split(" ")))))

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:  # noqa: ANN401 (overloaded)
        parsed, unknown = super().parse_known_args(args, namespace)
        return parsed, [escape_control_chars(word) for word in redact_arguments(unknown)]


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``conform`` command and its subcommands to the argument parser."""
    about = "Run refjs conform COMMAND --help for the options and exit codes of a command."
    conform = add_command(subparsers, "conform", "test a NATS server or client library for conformance", about=about)
    # ``add_parser`` has no option for the parser class, so the class is replaced here. The subcommand parsers inherit
    # the new class.
    conform.__class__ = _Parser
    commands = conform.add_subparsers(dest="conform_command", required=True, metavar="COMMAND")
    _add_run_command(commands)
    _add_compare_command(commands)
    _add_file_commands(commands)
    trace_command.add_parser(commands)
    hunting_command.add_parser(commands)
    _add_client_command(commands)
    group_commands(conform, commands, _TASKS)


def _add_run_command(commands: SubParsers) -> None:
    does = "run the test vectors against a server"
    parser = add_command(commands, "run", does, examples=_RUN_EXAMPLES, exit_codes=_RUN_EXIT_CODES)
    server = parser.add_argument_group("the server")
    vocabulary.add_server_option_and_argument(server, _URL_HELP)
    add_start_and_control_flags(server)
    vectors = _add_selection_options(parser)
    vectors.add_argument("--list", action="store_true", help="list the selected vectors without running them")
    add_report_flags(parser)
    add_target_and_scorecard_flags(parser)


def _add_compare_command(commands: SubParsers) -> None:
    codes = (
        {Exit.PASSED: "no vector failed on any server", Exit.FAILED: "a vector failed"}
        | SERVER_EXIT_CODES
        | _INTERRUPTED
    )
    examples = ["conform compare -s refjs=in-process -s nats-server=nats://127.0.0.1:4222"]
    does = "run the vectors against several servers and compare"
    parser = add_command(commands, "compare", does, examples=examples, exit_codes=codes)
    which = "a server, with an optional name for its column (repeatable)"
    vocabulary.add_server_option(parser, which, dest="servers", action="append", default=[], metavar="[NAME=]URL")
    parser.add_argument("urls", nargs="*", metavar="[NAME=]URL", help="the same as --server")
    vocabulary.add_json_option(parser, "print a JSON array with the results of each server")
    _add_selection_options(parser)


def _add_file_commands(commands: SubParsers) -> None:
    does, codes = (
        "write all vectors to files, including the generated ones",
        EXIT_CODES | {Exit.INTERRUPTED: "interrupted"},
    )
    examples, written = ["conform export vectors --release 2.12.0"], codes | {Exit.PASSED: "the files were written"}
    export = add_command(commands, "export", does, examples=examples, exit_codes=written)
    export.add_argument("folder", type=Path, metavar="DIR", help="the output directory; each area gets a subdirectory")
    which = "expect the responses of this release (default: the newest)"
    vocabulary.add_release_option(export, which)
    vocabulary.add_json_option(export, "print the folder and the number of vectors as JSON")
    does = "check vector files against the schema and the size limits"
    validate = add_command(commands, "validate", does, exit_codes=codes | {Exit.PASSED: "every file is valid"})
    validate.add_argument("files", nargs="+", type=Path, metavar="FILE", help="a vector file")
    vocabulary.add_json_option(validate, "print the number of valid files and the errors as JSON")


def _add_client_command(commands: SubParsers) -> None:
    codes = {
        Exit.PASSED: "passed: no scenario failed, apart from those that the baseline excuses",
        Exit.FAILED: "failed: a scenario failed or was slow, or the library gave up under --strict",
        Exit.INVALID: "the input is invalid, the driver or a server did not start, or every scenario was skipped",
        Exit.INTERRUPTED: "interrupted; the reports hold the results so far, and no baseline is written",
    }
    examples = ["conform client --driver 'python driver.py'", "conform client --driver 'node driver.mjs' --budget 10m"]
    does = "test a client library under faults"
    parser = add_command(commands, "client", does, examples=examples, exit_codes=EXIT_CODES | codes)
    setup = parser.add_argument_group("the library and the servers")
    setup.add_argument("--driver", default="", metavar="COMMAND", help="starts the small program around the library")
    how = f"play against servers that COMMAND starts, instead of test servers. {START_HELP}. Clusters need {{config}}"
    vocabulary.add_start_option(setup, how)
    how = "scenarios at a time (default: 64; at most 200); lower it if that many drivers do not fit in memory"
    setup.add_argument("--jobs", type=int, default=64, metavar="N", help=how)
    which = parser.add_argument_group("the scenarios")
    how = (
        "select from every workload with every fault, as in '*', '*/none' or consume; consume/restart+lost-pull"
        " combines faults (repeatable; default: the usual faults of each workload)"
    )
    which.add_argument("--scenario", action="append", default=[], metavar="GLOB", help=how)
    which.add_argument("--list", action="store_true", help="list the selected scenarios without running them")
    how = (
        "play N scenarios (at most 10,000) with two or three random faults that the baseline does not list, and reduce"
        " each failure to the faults that it needs"
    )
    which.add_argument("--random", type=int, default=0, metavar="N", help=how)
    vocabulary.add_budget_option(which, "play scenarios as --random does; those that have begun finish")
    vocabulary.add_seed_option(which, "the seed for random scenarios", default=1)
    verdicts = parser.add_argument_group("the verdicts")
    how = "a recovery is slow if it takes this much longer than the healthy run and the fault explain (default: 15s)"
    verdicts.add_argument("--slow-after", type=_parse_limit, default=15, metavar="DURATION", help=how)
    how = "report a stall or a hang if the library has not recovered after this time (default: 120s)"
    verdicts.add_argument("--stall-after", type=_parse_limit, default=120, metavar="DURATION", help=how)
    how = "fail also if the library reports an error and gives up after a temporary fault"
    verdicts.add_argument("--strict", action="store_true", help=how)
    reports = parser.add_argument_group("reports")
    how = "print the whole transcript of each finding, each time to recover, and the reason for each skip"
    reports.add_argument("--verbose", action="store_true", help=how)
    vocabulary.add_json_or_file_option(reports, "the results (each of the scenarios has id, verdict, harm and reason)")
    files = {
        "junit": "write the verdicts as JUnit XML",
        "html": "write a self-contained HTML report",
        "markdown": "write the scorecard as Markdown",
        "badge": BADGE_HELP,
        "baseline": 'excuse the scenarios in FILE, a JSON object such as {"consume/restart": "the reason"}',
        "write-baseline": "write the failed scenarios as a baseline",
    }
    for name, text in files.items():
        reports.add_argument(f"--{name}", type=Path, metavar="FILE", help=text)


def _parse_limit(word: str) -> float:
    duration = parse_duration_with_days(word)
    if duration is None or not SECOND <= duration <= HOUR:
        raise argparse.ArgumentTypeError("must be a duration from 1s to 1h, such as 90s")
    return duration / SECOND


def _add_selection_options(parser: argparse.ArgumentParser) -> Options:
    vectors = parser.add_argument_group("the vectors")
    vocabulary.add_release_option(vectors, RELEASE_HELP)
    add = vectors.add_argument
    add("--vector", action="append", default=[], metavar="GLOB", help="select vectors by ID or path (repeatable)")
    add("--requirement", action="append", default=[], metavar="ID", help="select vectors by rule (repeatable)")
    add("--file", action="append", type=Path, help="run this vector file instead of the built-in ones (repeatable)")
    jobs = f"run N vectors at a time (default: %(default)s, at most {MAX_JOBS:,})"
    add("--jobs", type=make_count_parser(MAX_JOBS), default=_JOBS, metavar="N", help=jobs)
    return vectors


def run(
    args: argparse.Namespace, more: Mapping[str, Callable[[argparse.Namespace, Console], int]] | None = None
) -> int:
    """Run a parsed ``refjs conform`` command and return the exit code. ``more`` has the commands of higher layers."""
    commands: Mapping[str, Callable[[argparse.Namespace, Console], int]] = {
        "run": _run_vectors,
        "compare": _compare_servers,
        "export": _export_vectors,
        "validate": _validate_vector_files,
        "trace": trace_command.run,
        "hunt": hunting_command.run,
        **(more or {}),
    }
    if threading.current_thread() is threading.main_thread():
        # Treat SIGTERM like Ctrl-C, so that this command stops its servers and deletes its streams.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        prints_json = args.json in (True, STANDARD_OUTPUT)
        for wanted in ("junit", "html", "write_baseline", "markdown", "badge"):
            _check_output_writable(getattr(args, wanted, None))
        baseline.read_earlier_reasons(getattr(args, "write_baseline", None))  # An invalid file must not be replaced.
        _check_output_writable(None if prints_json else args.json or None)
        with _protecting_shared_servers(args):
            return commands[args.conform_command](args, make_console(stderr=prints_json))
    except (VectorError, UsageError, TraceError, BaselineError, DiffError, CoverageError) as error:
        return _print_error_and_return_exit_code(str(error), Exit.INVALID)
    except TargetError as error:
        return _print_error_and_return_exit_code(str(error), Exit.UNREACHABLE)
    except BrokenPipeError:
        raise
    except OSError as error:  # An OSError can occur if, for example, the disk is full or too many files are open.
        return _print_error_and_return_exit_code(
            f"{error.filename or 'System error'}: {error.strerror or error}.", Exit.INVALID
        )
    except Exception as error:  # noqa: BLE001 (exit code 1 would look like a failed vector)
        failed = InternalError.of(f"running {args.conform_command}", error)
        commands_given = " ".join(getattr(args, name, None) or "" for name in ("start", "control"))
        secrets = Secrets.from_target(getattr(args, "url", None), commands_given)
        return _print_error_and_return_exit_code(secrets.redact(failed.describe_with_place()), Exit.INTERNAL_ERROR)


@contextmanager
def _protecting_shared_servers(args: argparse.Namespace) -> Iterator[None]:
    """Check that the tests cannot touch the streams of the user's servers, and delete their own streams afterwards."""
    urls = [args.url] if args.conform_command in ("run", "trace", "hunt") and not getattr(args, "list", False) else []
    if args.conform_command in ("run", "hunt") and any(urls):
        urls = [target_url_from_args(args)]
    elif args.conform_command == "compare":
        urls = [_split_name_and_url(argument)[1] for argument in (*args.servers, *args.urls)]
    shared = list_shared_servers(urls, getattr(args, "start", None))
    for url in shared:
        refuse_capturing_streams(url)
    try:
        yield
    finally:
        delete_own_streams(shared)


def _check_output_writable(path: Path | None) -> None:
    """Raise ``UsageError`` if an output file is not writable. The check is made before any test runs."""
    if path is None:
        return
    try:
        existed = path.is_symlink() or path.exists()
        path.open("ab").close()
        if not existed:  # An interrupted run would leave an empty file, which is not a valid report.
            path.unlink()
    except OSError as error:
        raise UsageError(f"{path}: cannot be written: {error.strerror}.") from error


def print_json(value: object, path: Path = STANDARD_OUTPUT) -> None:
    """Write a value as JSON to standard output, or to the file of ``--json``."""
    write_json(path, json.dumps(value, indent=2) + "\n")


def _print_error_and_return_exit_code(text: str, code: int) -> int:
    sys.stderr.write(f"refjs conform: {escape_control_chars(text)}\n")
    return code


def _run_vectors(args: argparse.Namespace, console: Console) -> int:
    if args.list:
        return _list_vectors(args, console)
    written = corpus.choose(corpus.load_vectors(args.file), args.vector, args.requirement)
    args.url = target_url_from_args(args)
    if args.url is None and args.start is None:
        raise UsageError("Pass the server's URL, such as nats://127.0.0.1:4222, or a command with --start.")
    try:
        results = _collect_results(args, written, baseline.read(args.baseline))
    except TargetError as error:
        write_junit_for_unreachable_server(args, error)
        raise
    code, verdicts = print_summary_and_write_files(args, results, console, reproduce_findings), results.verdicts
    if verdicts is not None and verdicts.lost:
        missed = format_count(sum(each.reason == LOST for each in verdicts.outcomes), "vector")
        return _print_error_and_return_exit_code(
            f"The server became unreachable, so {missed} did not run. {verdicts.lost}", Exit.UNREACHABLE
        )
    return Exit.INTERRUPTED if results.interrupted else code


def _collect_results(args: argparse.Namespace, written: list[corpus.Entry], excused: Mapping[str, str]) -> Results:
    with Progress("Examining the server") as progress:
        survey = _detect_release_and_levels(args, excused)
        profile = profile_of_release(survey.profile.checked_as)
        written, decided = survey.split_pending_and_decided(written)
        cases = _select_generated_cases(args, profile, survey.tests_worth_running)
        qualifier = " that applies to this server" if survey.tests_worth_running.is_empty else ""
        _require_nonempty_selection(args, [*decided, *written, *cases], qualifier)
        progress.update(description="Running vectors", total=len(written) + len(cases))
        results = Results(url=args.url, start=args.start, jobs=args.jobs)
        by_id: Mapping[str, Case] = {}
        try:
            with generated.convert_cases_in_background(cases, profile) as (entries, by_id):
                verdicts = check_server(
                    args.url,
                    written,
                    jobs=args.jobs,
                    baseline=excused,
                    start=args.start,
                    release=profile.release,
                    more=survey.runnable_vectors(entries),
                    on_done=partial(_show_score, progress, Counter()),
                )
        except RunInterrupt as interrupt:
            verdicts, results.interrupted = interrupt.report, True
            if left := len(written) + len(cases) - len(verdicts.outcomes):
                results.doubts.append(f"The run did not reach {format_count(left, 'further generated case')}.")
        results.verdicts = verdicts = survey.merge_outcomes(verdicts, decided)
        progress.update(description="Grouping failures")
        if args.control is not None:
            progress.update(description="Running vectors on the control")
            _compare_with_control(args, results, by_id)
        else:
            with catch_and_record_errors(results.errors, "reading the failures"):
                results.failures += failures.of_vectors(verdicts, by_id)
    return results


def _show_score(progress: Progress, counts: Counter[bool], outcome: Outcome) -> None:
    """Count a finished vector, and show the score so far. A vector that fails by chance still gets a second run."""
    progress.advance()
    if outcome.verdict is not Verdict.SKIPPED:
        counts[outcome.verdict in (Verdict.PASSED, Verdict.DEVIATES)] += 1
        progress.update(description=f"Running vectors, {100 * counts[True] // counts.total()} % passed so far")


def _compare_with_control(args: argparse.Namespace, results: Results, cases: Mapping[str, Case]) -> None:
    """Run the same vectors on the control, and record the differences between the two servers."""
    verdicts, results.control = results.verdicts, args.control
    assert verdicts is not None, "the vectors must have run on the candidate"
    run_on = partial(run_vectors_for_verdicts, release=verdicts.profile.checked_as, jobs=args.jobs)
    control = VectorControl(partial(run_on, args.url, args.start), partial(run_on, None, args.control), results.fixes)
    try:
        examine_control(results, args.control)
        verdicts.outcomes = control.judge_outcomes(verdicts.outcomes, finds_fixes=not results.interrupted)
    except KeyboardInterrupt:
        results.interrupted, verdicts.outcomes = True, skip_uncompared_failures(verdicts.outcomes)
    results.failures += control.list_regressions(verdicts, cases)


def _list_vectors(args: argparse.Namespace, console: Console) -> int:
    with Progress("Listing vectors"):
        written = corpus.choose(corpus.load_vectors(args.file), args.vector, args.requirement)
        written = [each for each in written if not args.level or level_of_vector(each.vector) in args.level]
        profile = DEFAULT if args.release is None else _parse_release(args.release)
        cases = _select_generated_cases(args, profile, Selection(wanted=frozenset(args.level)))
        rows = [(each.vector.id, each.path, each.vector.title) for each in written]
        rows += [(stable_vector_id(case), case.name, case.title) for case in cases]
    _require_nonempty_selection(args, rows)
    if args.json is not None:
        print_json([{"id": name, "path": path, "title": title} for name, path, title in rows], args.json)
    if args.json != STANDARD_OUTPUT:
        lines = (escape_control_chars(f"{name:18} {path:40} {title}") for name, path, title in rows)
        console.print("\n".join(lines), soft_wrap=True)
    return Exit.PASSED


def _detect_release_and_levels(args: argparse.Namespace, excused: Mapping[str, str]) -> Survey:
    """Detect the server's release and levels. Vectors that the user has selected run regardless of the levels."""
    release = None if args.release is None else _parse_release(args.release).release
    if not (args.file or args.vector or args.requirement):
        return detect_server_levels(args.url, args.start, release, args.level, excused)
    if release is not None and not args.level:
        return Survey(corpus.Profile("", release, frozenset({"jetstream"})), frozenset())
    with open_target_server(args.url, args.start) as (connect, _):
        survey = Survey(probe_version_and_features(connect, release), frozenset(args.level))
    if args.level and "jetstream" not in survey.profile.features:
        survey.absent.add(Level.STREAMS)  # Its vectors are skipped, so no failure would show that a level is missing.
    return survey


def _parse_release(text: str) -> ReleaseBehaviour:
    try:
        return profile_of_release(find_measured_release(text))
    except ValueError as error:
        raise UsageError(f"{error}.") from error


def _select_generated_cases(args: argparse.Namespace, profile: ReleaseBehaviour, selection: Selection) -> list[Case]:
    """Return the generated test cases that the command-line options select.

    The expected results of generated cases come from refjs, so running them against the in-process refjs broker proves
    little. For the in-process target, generated cases therefore run only if ``--vector`` selects them.
    """
    if args.file or selection.is_empty or (str(args.url).startswith(IN_PROCESS) and not args.vector):
        return []
    return [
        case
        for case in generated.choose(args.vector, args.requirement, profile)
        if selection.includes_trace(case.trace)
    ]


def _require_nonempty_selection(args: argparse.Namespace, chosen: Sequence[object], which: str = "") -> None:
    if not chosen:
        raise UsageError(
            f"No vector{which} matches {' '.join([*args.vector, *args.requirement, *getattr(args, 'level', ())])}."
        )


def _export_vectors(args: argparse.Namespace, console: Console) -> int:
    release = DEFAULT if args.release is None else _parse_release(args.release)
    try:
        with Progress("Writing vectors") as progress:
            count = generated.export_vectors(args.folder, release, progress)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise UsageError(f"{args.folder}: cannot be written: {reason}.") from error
    if args.json:
        print_json({"folder": str(args.folder), "vectors": count})
    console.print(escape_control_chars(f"Wrote {format_count(count, 'vector')} to {args.folder}."), soft_wrap=True)
    return Exit.PASSED


def _compare_servers(args: argparse.Namespace, console: Console) -> int:
    entries = _select_vectors(args)
    targets = [_split_name_and_url(argument) for argument in (*args.servers, *args.urls)]
    if not targets:
        raise UsageError("Pass the URL of each server, such as -s nats://127.0.0.1:4222.")

    def run_on(target: tuple[str, str]) -> Report:
        name, url = target
        return check_server(
            url, entries, jobs=args.jobs, name=name, release=args.release, on_done=lambda _: progress.advance()
        )

    with Progress("Running vectors", len(entries) * len(targets)) as progress:
        # Test all servers in parallel threads, because vectors spend most of their time waiting.
        [reports] = map_groups_concurrently(run_on, [(targets, len(targets))])
    if args.json:
        print_json([report.report_to_json(each) for each in reports])
    console.print(report.server_comparison_table(reports))
    for outcome, verdicts in report.differing_verdicts(reports):
        words, vector = ", ".join(verdict.value for verdict in verdicts), outcome.entry.vector
        console.print(escape_control_chars(f"{vector.id:18} {words:24} {vector.title}"), soft_wrap=True)
    return _exit_code_for_reports(reports)


def _validate_vector_files(args: argparse.Namespace, console: Console) -> int:
    errors = []
    with Progress("Validating files", len(args.files)) as progress:
        for path in args.files:
            try:
                corpus.load_vectors([path])
            except VectorError as error:
                errors.append(str(error))
            progress.advance()
    for text in errors:
        _print_error_and_return_exit_code(text, Exit.INVALID)
    if args.json:
        print_json({"valid": len(args.files) - len(errors), "errors": errors})
    console.print(f"Valid vector files: {len(args.files) - len(errors):,} of {len(args.files):,}.")
    return Exit.INVALID if errors else Exit.PASSED


def _select_vectors(args: argparse.Namespace) -> list[corpus.Entry]:
    entries = corpus.choose(corpus.load_vectors(args.file), args.vector, args.requirement)
    _require_nonempty_selection(args, entries)
    return entries


def _split_name_and_url(argument: str) -> tuple[str, str]:
    """Split ``[NAME=]URL`` into the name and the URL. An ``=`` inside a password or token is not a separator."""
    name, equals, url = argument.partition("=")
    in_login = "://" not in url and "@" in url and (":" in name or url.lstrip("=").startswith("@"))
    if not equals or "://" in name or in_login:
        return redact_url(argument), argument
    return name, url


def _exit_code_for_reports(reports: list[Report]) -> int:
    return Exit.FAILED if any(each.count(Verdict.FAILED) for each in reports) else Exit.PASSED
