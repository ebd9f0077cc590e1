"""Writes the results of ``refjs conform run`` and ``hunt`` to the terminal and to the requested report files."""

import argparse
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from rich.console import Console

from refjs.conform.connections.redaction import Secrets, redacted_target_name
from refjs.conform.deviation import Deviation
from refjs.conform.flags import START_HELP
from refjs.conform.language.matching import Json
from refjs.conform.reports import baseline, report
from refjs.conform.reports.as_json import finding_json
from refjs.conform.reports.harm import describe_harm
from refjs.conform.reports.judgement import Confirm, Judgement, evaluate_results, unique_internal_errors_json
from refjs.conform.reports.junit import Case, render_junit
from refjs.conform.reports.markdown import render_markdown_report
from refjs.conform.reports.page import render_html_report
from refjs.conform.reports.results import Results
from refjs.conform.reports.scripts import Scripts, write_scripts
from refjs.conform.reports.summary import describe_failure
from refjs.conform.reports.terminal import list_details, print_findings
from refjs.conform.running.run import Outcome, Verdict
from refjs.conform.scorecard import escape_markdown
from refjs.core.types.units import SECOND
from refjs.support.internal_error import catch_and_record_errors
from refjs.support.terminal import Progress, escape_control_chars
from refjs.support.vocabulary import Options, add_json_or_file_option, add_start_option, write_json

_CONTROL_HELP: Final = (
    "start a server that is known to be good with COMMAND, in the form of --start, and report only the differences from"
    " that server"
)
_STRICT_HELP: Final = "also fail for differences that no official client acts on, such as the wording of an error"

_UNMATCHED_SHOWN: Final = 5


def add_start_and_control_flags(options: Options) -> None:
    """Add the commands that start the server and its control."""
    text = (
        f"start the server with COMMAND, so that tests can restart, kill and reconfigure it. {START_HELP}. No URL is"
        " needed if COMMAND has {port} or {config}"
    )
    add_start_option(options, text)
    options.add_argument("--control", metavar="COMMAND", help=_CONTROL_HELP)


def add_report_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that ``print_summary_and_write_files`` reads."""
    add = parser.add_argument_group("what counts as a failure").add_argument
    add("--baseline", type=Path, metavar="FILE", help=baseline.HELP)
    add("--write-baseline", type=Path, metavar="FILE", help="write the findings as a baseline")
    add("--strict", action="store_true", help=_STRICT_HELP)
    reports = parser.add_argument_group("reports")
    verbose = "print every finding in full, and list each skipped or excused vector with the reason"
    reports.add_argument("--verbose", action="store_true", help=verbose)
    add_json_or_file_option(reports, "the full results")
    junit = (
        "write JUnit XML, with a test case for each vector, missing level and finding that only traces show; an"
        " excused failure is a skipped test, and an inconclusive run or an unreachable server is an error"
    )
    reports.add_argument("--junit", type=Path, metavar="FILE", help=junit)
    html = "write a self-contained HTML report, with a reproduction of each finding and a list of what was not tried"
    reports.add_argument("--html", type=Path, metavar="FILE", help=html)


def print_summary_and_write_files(
    args: argparse.Namespace, results: Results, console: Console, confirm: Confirm
) -> int:
    """Print the summary, write the report files that ``args`` requests, and return the exit code.

    An internal error in one report does not keep the others from being written. Raises ``BaselineError`` if the
    baseline is invalid, and ``OSError`` if a file cannot be written.
    """
    accepted = baseline.read(args.baseline)
    with Progress("Running the reproductions"):
        judged = evaluate_results(results, accepted, args.level, confirm, strict=args.strict)
    with catch_and_record_errors(results.errors, "printing the report"):
        if judged.verdicts is not None and judged.card is not None:
            report.print_scorecard_and_skips(console, judged.verdicts, judged.card, verbose=args.verbose)
        print_findings(console, judged, verbose=args.verbose)
        if not (args.json or args.html or args.markdown) and any(not each.missing for each in judged.new):
            console.print("Add --html FILE or --json FILE to get a script that reproduces each finding.", style="dim")
    with Progress("Writing reports"):
        _write_report_files(args, judged, results)
    if judged.unmatched:
        console.print(_describe_unmatched_entries(judged.unmatched, verbose=args.verbose), markup=False, soft_wrap=True)
    judged = judged.with_errors(unique_internal_errors_json(results))
    for error in judged.errors:
        console.print(
            escape_control_chars(f"{error['sentence']} The results are incomplete."), style="bold red", soft_wrap=True
        )
    *details, verdict = judged.describe_verdict()
    console.print("\n".join(map(escape_control_chars, details)), soft_wrap=True)
    console.print(verdict, style="bold", soft_wrap=True)
    return judged.exit_code


def _describe_unmatched_entries(names: Sequence[str], *, verbose: bool) -> str:
    shown = names if verbose else names[:_UNMATCHED_SHOWN]
    more = f", and {len(names) - len(shown):,} more that --verbose lists" if len(shown) < len(names) else ""
    return escape_control_chars(
        f"These entries of the baseline match no failure of this run: {', '.join(shown)}{more}."
    )


def write_junit_for_unreachable_server(args: argparse.Namespace, error: Exception) -> None:
    """Write the files that CI shows for a run that has no results. CI would otherwise show none, or old ones."""
    reason = Secrets.from_target(args.url, f"{args.start or ''} {args.control or ''}").redact(str(error))
    if args.junit is not None:
        text = render_junit(redacted_target_name(args.url, args.start), [], "inconclusive", ["No test ran.", reason])
        args.junit.write_text(text, encoding="utf-8")
    if args.markdown is not None:
        args.markdown.write_text(f"**Inconclusive.** No test ran. {escape_markdown(reason)}\n", encoding="utf-8")


def _write_report_files(args: argparse.Namespace, judged: Judgement, results: Results) -> None:
    wanted = any(each is not None for each in (args.json, args.html, args.markdown))
    scripts = {each.id: _build_reproduction_scripts(each, results) for each in _all_findings(judged)} if wanted else {}

    def write(path: Path | None, name: str) -> None:
        if path is None:
            return
        text = None
        with catch_and_record_errors(results.errors, f"writing the {name} report"):
            text = _FORMATS[name](judged.with_errors(unique_internal_errors_json(results)), scripts)
        if text is not None:
            if name == "JSON":
                write_json(path, text)
            else:
                path.write_text(text, encoding="utf-8")

    if args.badge is not None and (card := judged.with_errors(unique_internal_errors_json(results)).card) is not None:
        args.badge.write_text(card.as_badge(), encoding="utf-8")
    write(args.markdown, "Markdown")
    write(args.junit, "JUnit")
    write(args.html, "HTML")
    write(args.json, "JSON")  # This report comes last, so that it lists any internal error in the others.
    # The baseline of an unfinished run would lose the failures that it has not reached, and their reasons.
    is_unfinished = results.interrupted or (results.verdicts is not None and bool(results.verdicts.lost))
    if args.write_baseline is not None and not (is_unfinished and baseline.read_earlier_reasons(args.write_baseline)):
        baseline.write(args.write_baseline, [*judged.new, *judged.unconfirmed, *judged.excused])


def _all_findings(judged: Judgement) -> Iterator[Deviation]:
    for findings in (judged.new, judged.unconfirmed, judged.tolerated, judged.excused, judged.known, judged.fixes):
        yield from findings


def _build_reproduction_scripts(finding: Deviation, results: Results) -> Scripts:
    scripts = Scripts()
    with catch_and_record_errors(results.errors, f"writing the reproduction of {finding.id}"):
        scripts = write_scripts(finding, results.release)
    return scripts  # noqa: RET504 (the block may end with an error)


def _as_json(judged: Judgement, scripts: Mapping[str, Scripts]) -> str:
    described: dict[str, Json] = (
        {"target": judged.target} if judged.verdicts is None else report.report_to_json(judged.verdicts)
    )
    if judged.card is not None:
        described["scorecard"] = judged.card.as_json()
    lists = {
        "deviations": [*judged.new, *judged.excused],
        "unconfirmed": judged.unconfirmed,
        "imitation": judged.tolerated,
        "known": judged.known,
        "fixes": judged.fixes,
    }
    described |= {name: [finding_json(each, scripts.get(each.id)) for each in found] for name, found in lists.items()}
    notes = {"random_traces": judged.random_traces, "untried": judged.untried, "internal_errors": judged.errors}
    described |= {"verdict": judged.verdict, "coverage": judged.coverage.as_json(), "control": judged.control or None}
    described |= {"control_version": judged.control_version or None, "unmatched": judged.unmatched}
    described["changed_lines"] = judged.change and judged.change._asdict()
    return json.dumps({**described, **notes}, indent=2) + "\n"


def _render_junit_xml(judged: Judgement, _scripts: Mapping[str, Scripts]) -> str:
    """Return JUnit XML, with an extra suite for missing levels, findings that no vector shows and internal errors."""
    findings = {name: each for each in (*judged.unconfirmed, *judged.new) for name in each.vectors}
    outcomes = [] if judged.verdicts is None else judged.verdicts.outcomes
    cases = [_build_vector_case(each, findings.get(each.entry.vector.id)) for each in outcomes]
    for each in (each for each in judged.new if not each.vectors):
        details = _list_finding_lines(each)
        cases.append(Case("deviations", each.id, "failure", describe_harm(each), details, kind=each.severity))
    missing = [] if judged.card is None else judged.card.missing_levels
    cases += [Case("deviations", f"level {level}", "failure", f"The server lacks {level}.") for level in missing]
    cases += [Case("deviations", each.id, "skipped", str(each.excused)) for each in judged.excused if not each.vectors]
    cases += [Case("deviations/known", each.id, "skipped", each.known) for each in judged.known]
    cases += [
        Case("deviations/fixes", each.id, "skipped", describe_harm(each), _list_finding_lines(each))
        for each in judged.fixes
    ]
    cases += [Case("changed lines", each, "skipped", "These lines never ran.") for each in judged.lines_not_run]
    cases += [Case("deviations", "internal error", "error", each["sentence"]) for each in judged.errors]
    return render_junit(judged.target, cases, judged.verdict, judged.describe_verdict())


def _build_vector_case(outcome: Outcome, finding: Deviation | None) -> Case:
    entry, failure = outcome.entry, outcome.failure
    group = entry.path if entry.path.startswith(f"{entry.area}/") else f"{entry.area}/{Path(entry.path).name}"
    case = Case(group, f"{entry.vector.id} {entry.vector.title}", seconds=outcome.elapsed / SECOND)
    if outcome.verdict is not Verdict.FAILED or failure is None:
        reason = outcome.reason or outcome.verdict.value
        return case if outcome.verdict is Verdict.PASSED else case._replace(result="skipped", message=reason)
    raw = f"{failure.location} ({failure.step}): expected {failure.expected}, got {failure.actual}"
    lines = [raw, *([] if finding is None else _list_finding_lines(finding)), *outcome.transcript]
    return case._replace(result="failure", message=raw if finding is None else describe_harm(finding), details=lines)


def _list_finding_lines(finding: Deviation) -> list[str]:
    details = (f"{label}: {line}" for label, lines in list_details(finding, verbose=True) for line in lines)
    return [f"{finding.id}: {describe_failure(finding)}", *details]


_FORMATS: Final = {
    "JUnit": _render_junit_xml,
    "Markdown": render_markdown_report,
    "HTML": render_html_report,
    "JSON": _as_json,
}
