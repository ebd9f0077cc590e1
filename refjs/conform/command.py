"""The ``refjs conform`` command, which tests a server, validates vector files and compares several servers.

The exit code is 0 if every test vector passed or is listed in the baseline of accepted failures, and 1 if any other
vector failed. The exit code is 2 for a usage error or an invalid vector file, 3 if the server is unreachable,
and 5 after an internal error.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeAlias

from rich.console import Console

from refjs.conform import corpus, report
from refjs.conform.check_server import IN_PROCESS, check_server, detect_server_levels, open_target_server
from refjs.conform.flags import URL_HELP, add_target_and_scorecard_flags, target_url_from_args
from refjs.conform.hunting import command as hunting_command
from refjs.conform.hunting import trace_command
from refjs.conform.hunting.confirmation import reproduce_findings
from refjs.conform.hunting.vector_control import VectorControl
from refjs.conform.hunting.verdicts import run_vectors_for_verdicts
from refjs.conform.internal_error import INTERNAL_ERROR, InternalError, catch_and_record_errors
from refjs.conform.levels import Level, level_of_vector
from refjs.conform.limits import MAX_JOBS, bounded_int_parser
from refjs.conform.link import TargetError
from refjs.conform.redaction import Secrets, redact_arguments, redact_url
from refjs.conform.releases import resolve_to_patch_release
from refjs.conform.report import format_count_with_noun
from refjs.conform.reports import baseline, failures, generated
from refjs.conform.reports.as_vector import stable_vector_id
from refjs.conform.reports.baseline import BaselineError
from refjs.conform.reports.output import (
    add_report_flags,
    print_summary_and_write_files,
    write_junit_for_unreachable_server,
)
from refjs.conform.reports.results import Results
from refjs.conform.run import LOST, Report, Verdict, probe_version_and_features
from refjs.conform.selection import Selection
from refjs.conform.survey import Survey
from refjs.conform.traces.builder import Case
from refjs.conform.traces.trace import TraceError
from refjs.conform.vector import VectorError
from refjs.core.types.profile import DEFAULT, Profile
from refjs.core.types.profile import profile as profile_of_release
from refjs.support.terminal import Progress, escape_control_chars, make_console

if TYPE_CHECKING:
    SubParsers: TypeAlias = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 (no public name)

MET: Final = 0
NOT_MET: Final = 1
WRONG_USAGE: Final = 2
UNREACHABLE: Final = 3
_JOBS: Final = 24

_EXIT_CODES: Final = """
exit codes:
  0  every vector passed, was skipped or is excused by the baseline
  1  a vector failed, or the server lacks a level
  2  usage error, or an invalid vector file
  3  the target is unreachable or is not a NATS server
  5  refjs had an internal error; the reports hold the results so far
  6  inconclusive: no vector failed, but too few could run
"""
_RUN_EXAMPLES: Final = """
examples:
  refjs conform run nats://127.0.0.1:4222
  refjs conform run nats://127.0.0.1:4222 --vector 'consumers/*' --requirement CON-ACK-005
  refjs conform run nats://127.0.0.1:4222 --json verdicts.json --junit verdicts.xml
  refjs conform run nats://127.0.0.1:4222 --level core,headers --markdown score.md --badge score.svg
  refjs conform run tls://localhost:4222 --tlsca ca.pem --creds user.creds
  refjs conform run nats://127.0.0.1:4222,nats://127.0.0.1:4223,nats://127.0.0.1:4224
  refjs conform run --start 'nats-server -c {config}'
  refjs conform run --start './new-server -c {config}' --control './old-server -c {config}'
  refjs conform run --start 'my-server --config {config.toml:./adapter.py}'
  refjs conform run --start 'nats-server -js -a 127.0.0.1 -p {port} -sd {store}'
  refjs conform run in-process
  refjs conform run in-process:2.12.0
  refjs conform run nats://127.0.0.1:4222 --as 2.12
  refjs conform run nats://127.0.0.1:4222 --file my/vector.json
  refjs conform run --list --vector 'STR-DUP-*'
"""
_EXPORT_EXAMPLES: Final = """
examples:
  refjs conform export vectors
  refjs conform export vectors --as 2.12.0
"""
_COMPARE_EXAMPLES: Final = """
examples:
  refjs conform compare refjs=in-process nats-server=nats://127.0.0.1:4222
"""
_START_HELP: Final = (
    "start the server with COMMAND, so that vectors can restart, kill and reconfigure it. In COMMAND, {port}, {store}"
    " and {config} are replaced with a port, a storage directory and a nats-server configuration file. URL is optional"
    " if COMMAND has {port} or {config}. With {config:ADAPTER}, the command ADAPTER converts the settings from JSON to"
    " the server's own format"
)
_AS_HELP: Final = (
    "check against the intended behaviour of this nats-server release or release line, such as 2.12 (default: the"
    " release that the server reports, or the newest one if it reports an unknown version)"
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
    conform = _add_subparser(subparsers, "conform", "test a NATS server for conformance", "")
    # ``add_parser`` has no option for the parser class, so the class is replaced here. The subcommand parsers inherit
    # the new class.
    conform.__class__ = _Parser
    commands = conform.add_subparsers(dest="conform_command", required=True, metavar="COMMAND")
    running = _add_subparser(commands, "run", "run the test vectors against a server", _RUN_EXAMPLES)
    running.add_argument("url", nargs="?", metavar="URL", help=_URL_HELP)
    _add_selection_options(running)
    running.add_argument("--start", metavar="COMMAND", help=_START_HELP)
    add_report_flags(running)
    add_target_and_scorecard_flags(running)
    running.add_argument("--list", action="store_true", help="list the selected vectors without running them")
    compare = _add_subparser(
        commands, "compare", "run the vectors against several servers and compare", _COMPARE_EXAMPLES
    )
    compare.add_argument("urls", nargs="+", metavar="[NAME=]URL", help="a server, with an optional name for its column")
    _add_selection_options(compare)
    export = _add_subparser(
        commands, "export", "write all vectors to files, including the generated ones", _EXPORT_EXAMPLES
    )
    export.add_argument("folder", type=Path, metavar="DIR", help="the output directory; each area gets a subdirectory")
    export.add_argument("--as", dest="release", metavar="RELEASE", help="expect the responses of this release")
    validate = _add_subparser(commands, "validate", "check vector files against the schema and the size limits", "")
    validate.add_argument("files", nargs="+", type=Path, metavar="FILE", help="a vector file")
    trace_command.add_parser(commands)
    hunting_command.add_parser(commands)
    _add_client_suite_options(_add_subparser(commands, "client", "test a client library under faults", ""))


def _add_client_suite_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--driver", default="", metavar="COMMAND", help="starts the small program around the library")
    add("--scenario", action="append", default=[], metavar="GLOB", help="select scenarios by name; can be repeated")
    add("--list", action="store_true", help="list the selected scenarios without running them")
    add("--random", type=int, default=0, metavar="N", help="play N random combinations of faults, and shrink failures")
    add("--seed", type=int, default=1, help="the seed of --random (default: 1)")
    add("--jobs", type=int, default=64, metavar="N", help="scenarios at a time (default: 64)")
    add("--nats-server", metavar="PROGRAM", help="play against this nats-server instead of test servers")
    files = {
        "json": "write the full results as JSON",
        "junit": "write the verdicts as JUnit XML",
        "html": "write a self-contained HTML report",
        "markdown": "write the scorecard as Markdown",
        "badge": "write the score as an SVG badge",
        "baseline": 'excuse the scenarios in FILE, a JSON object such as {"consume/restart": "the reason"}',
        "write-baseline": "write the failed scenarios as a baseline",
    }
    for name, text in files.items():
        add(f"--{name}", type=Path, metavar="FILE", help=text)
    add("--verbose", action="store_true", help="print every finding in full, and the reason for each skip")


def _add_subparser(subparsers: SubParsers, name: str, text: str, examples: str) -> argparse.ArgumentParser:
    return subparsers.add_parser(
        name,
        help=text,
        description=f"{text[0].upper()}{text[1:]}.",
        epilog=examples + _EXIT_CODES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )


def _add_selection_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--as", dest="release", metavar="RELEASE", help=_AS_HELP)
    add("--vector", action="append", default=[], metavar="GLOB", help="select vectors by ID or path (repeatable)")
    add("--requirement", action="append", default=[], metavar="ID", help="select vectors by rule (repeatable)")
    add("--file", action="append", type=Path, help="run this vector file instead of the built-in ones (repeatable)")
    jobs = f"run N vectors at a time (default: %(default)s, at most {MAX_JOBS:,})"
    add("--jobs", type=bounded_int_parser(1, MAX_JOBS), default=_JOBS, metavar="N", help=jobs)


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
    if any(getattr(args, name, None) for name in ("start", "control", "restarts")):
        # Treat SIGTERM like Ctrl-C, so that any server that this command started is stopped.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        for wanted in ("json", "junit", "html", "write_baseline", "markdown", "badge"):
            _check_output_writable(getattr(args, wanted, None))
        return commands[args.conform_command](args, make_console())
    except (VectorError, UsageError, TraceError, BaselineError) as error:
        return _print_error_and_return_exit_code(str(error), WRONG_USAGE)
    except TargetError as error:
        return _print_error_and_return_exit_code(str(error), UNREACHABLE)
    except BrokenPipeError:
        raise
    except OSError as error:  # An OSError can occur if, for example, the disk is full or too many files are open.
        return _print_error_and_return_exit_code(
            f"{error.filename or 'System error'}: {error.strerror or error}.", WRONG_USAGE
        )
    except Exception as error:  # noqa: BLE001 (exit code 1 would look like a failed vector)
        failed = InternalError.of(f"running {args.conform_command}", error)
        commands_given = " ".join(getattr(args, name, None) or "" for name in ("start", "control", "restarts"))
        secrets = Secrets.from_target(getattr(args, "url", None) or getattr(args, "against", None), commands_given)
        return _print_error_and_return_exit_code(
            secrets.redact(f"{failed} It occurred in {failed.stack.rpartition(' > ')[2]}."), INTERNAL_ERROR
        )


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
        missed = format_count_with_noun(sum(each.reason == LOST for each in verdicts.outcomes), "vector")
        return _print_error_and_return_exit_code(
            f"The server became unreachable, so {missed} did not run. {verdicts.lost}", UNREACHABLE
        )
    return code


def _collect_results(args: argparse.Namespace, written: list[corpus.Entry], excused: Mapping[str, str]) -> Results:
    with Progress("Examining the server") as progress:
        survey = _detect_release_and_levels(args, excused)
        profile = profile_of_release(survey.profile.checked_as)
        written, decided = survey.split_pending_and_decided(written)
        cases = _select_generated_cases(args, profile, survey.tests_worth_running)
        qualifier = " that applies to this server" if survey.tests_worth_running.is_empty else ""
        _require_nonempty_selection(args, [*decided, *written, *cases], qualifier)
        progress.update(description="Running vectors", total=len(written) + len(cases))
        with generated.convert_cases_in_background(cases, profile) as (entries, by_id):
            verdicts = check_server(
                args.url,
                written,
                jobs=args.jobs,
                baseline=excused,
                start=args.start,
                release=profile.release,
                more=survey.runnable_vectors(entries),
                on_done=progress.advance,
            )
        verdicts = survey.merge_outcomes(verdicts, decided)
        progress.update(description="Grouping failures")
        results = Results(url=args.url, start=args.start, jobs=args.jobs, verdicts=verdicts)
        if args.control is not None:
            progress.update(description="Running vectors on the control")
            _compare_with_control(args, results, by_id)
        else:
            with catch_and_record_errors(results.errors, "reading the failures"):
                results.failures += failures.of_vectors(verdicts, by_id)
    return results


def _compare_with_control(args: argparse.Namespace, results: Results, cases: Mapping[str, Case]) -> None:
    """Run the same vectors on the control, and record the differences between the two servers."""
    verdicts, results.control = results.verdicts, args.control
    assert verdicts is not None, "the vectors must have run on the candidate"
    run_on = partial(run_vectors_for_verdicts, release=verdicts.profile.checked_as, jobs=args.jobs)
    control = VectorControl(partial(run_on, args.url, args.start), partial(run_on, None, args.control), results.fixes)
    verdicts.outcomes = control.judge_outcomes(verdicts.outcomes, finds_fixes=True)
    results.failures += control.list_regressions(verdicts, cases)


def _list_vectors(args: argparse.Namespace, console: Console) -> int:
    with Progress("Listing vectors"):
        written = corpus.choose(corpus.load_vectors(args.file), args.vector, args.requirement)
        written = [each for each in written if not args.level or level_of_vector(each.vector) in args.level]
        profile = DEFAULT if args.release is None else _parse_release(args.release)
        cases = _select_generated_cases(args, profile, Selection(wanted=frozenset(args.level)))
        lines = [f"{each.vector.id:18} {each.path:40} {each.vector.title}" for each in written]
        lines += [f"{stable_vector_id(case):18} {case.name:40} {case.title}" for case in cases]
    _require_nonempty_selection(args, lines)
    console.print("\n".join(map(escape_control_chars, lines)), soft_wrap=True)
    return MET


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


def _parse_release(text: str) -> Profile:
    try:
        return profile_of_release(resolve_to_patch_release(text))
    except ValueError as error:
        raise UsageError(f"{error}.") from error


def _select_generated_cases(args: argparse.Namespace, profile: Profile, selection: Selection) -> list[Case]:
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
    console.print(
        escape_control_chars(f"Wrote {format_count_with_noun(count, 'vector')} to {args.folder}."), soft_wrap=True
    )
    return MET


def _compare_servers(args: argparse.Namespace, console: Console) -> int:
    entries = _select_vectors(args)
    targets = [_split_name_and_url(argument) for argument in args.urls]

    def run_on(target: tuple[str, str]) -> Report:
        name, url = target
        return check_server(url, entries, jobs=args.jobs, name=name, release=args.release, on_done=progress.advance)

    with Progress("Running vectors", len(entries) * len(targets)) as progress, ThreadPoolExecutor(len(targets)) as pool:
        # Test all servers in parallel threads, because vectors spend most of their time waiting.
        reports = list(pool.map(run_on, targets))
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
        _print_error_and_return_exit_code(text, WRONG_USAGE)
    console.print(f"Valid vector files: {len(args.files) - len(errors):,} of {len(args.files):,}.")
    return WRONG_USAGE if errors else MET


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
    return NOT_MET if any(each.count(Verdict.FAILED) for each in reports) else MET
