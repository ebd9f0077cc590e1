"""Writes the results of ``refjs conform run`` and ``hunt`` to the terminal and to the requested report files."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

import msgspec
from rich.console import Console
from rich.text import Text

from refjs.conform import report
from refjs.conform.deviation import Deviation
from refjs.conform.flags import write_scorecard
from refjs.conform.matching import Json
from refjs.conform.redaction import Secrets
from refjs.conform.report import counted
from refjs.conform.reports import baseline, rules
from refjs.conform.reports.as_json import deviation_json
from refjs.conform.reports.contrast import ENDINGS
from refjs.conform.reports.page import as_page
from refjs.conform.reports.scripts import scripts_of
from refjs.conform.reports.severity import by_urgency
from refjs.conform.reports.summary import identity, plain, sentence, title_of
from refjs.conform.run import Report, Verdict
from refjs.conform.scorecard import Scorecard, scorecard_of
from refjs.terminal import Progress, printable

MET: Final = 0
NOT_MET: Final = 1
_LONGEST: Final = 300
_WITH_SCRIPTS: Final = 100
"""The maximum number of deviations that get reproduction scripts, which keeps the HTML report small."""
_IN_FULL: Final = 12
"""The maximum number of deviations that are printed in full. Any additional deviation is summarised in one sentence."""


def add_report_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that ``write_reports`` reads."""
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the full results as JSON")
    parser.add_argument("--junit", type=Path, metavar="FILE", help="write the verdicts as JUnit XML")
    parser.add_argument("--html", type=Path, metavar="FILE", help="write a self-contained HTML report")
    parser.add_argument("--baseline", type=Path, metavar="FILE", help=baseline.HELP)
    parser.add_argument("--write-baseline", type=Path, metavar="FILE", help="write the deviations found as a baseline")
    parser.add_argument("--verbose", action="store_true", help="list each skipped or excused vector with the reason")


def print_deviation(console: Console, deviation: Deviation) -> None:
    """Print a deviation with its summary, its rule, its location, and the expected and actual values."""
    console.print(Text.assemble(("DEVIATION ", "red"), printable(identity(deviation))), style="bold", soft_wrap=True)
    console.print(printable(sentence(deviation)), style="bold", soft_wrap=True)
    console.print("\n".join(map(printable, _details(deviation))), soft_wrap=True)


def redacted(deviation: Deviation, secrets: Secrets) -> Deviation:
    """Return ``deviation`` without any secrets that the server echoed in its responses."""
    # The text comes from refjs, not from the server, and redacting it would change the deviation's ID.
    if deviation.came in ENDINGS:
        return deviation
    answer = [secrets.redact_json(each) for each in deviation.answer]
    return msgspec.structs.replace(deviation, came=secrets.redact_json(deviation.came), answer=answer)


def _details(deviation: Deviation) -> Iterator[str]:
    for rule in deviation.rules[:1]:
        yield f"  rule      {rule}: {report.shorten(rules.text_of(rule))}"
    if deviation.vector:
        yield f"  vector    {deviation.vector} {title_of(deviation)}"
    if not deviation.missing:
        yield f"  at        {deviation.lane} {deviation.place}".rstrip()
        yield f"  expected  {_shown(deviation.expected)}"
        yield f"  got       {_shown(deviation.came)}"
    if deviation.also:
        yield f"  also      {report.shorten(', '.join(deviation.also))}"
    if deviation.explains > 1:
        yield f"  explains  {deviation.explains:,} failures"


def _shown(value: Json) -> str:
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return plain(text if len(text) <= _LONGEST else f"{text[:_LONGEST]}...")


def write_reports(
    args: argparse.Namespace,
    deviations: Sequence[Deviation],
    *,
    target: str,
    console: Console,
    verdicts: Report | None = None,
    secrets: Secrets | None = None,
) -> int:
    """Print the summary, write the report files that ``args`` requests, and return the exit code.

    ``target`` is the server's display name. ``verdicts`` holds the vector results, if any vectors ran. Raises
    ``BaselineError`` if the baseline is invalid.
    """
    found = by_urgency([redacted(each, secrets or Secrets()) for each in deviations])
    excused = baseline.with_current_ids(baseline.read(args.baseline), found)
    new = [each for each in found if identity(each) not in excused]
    if verdicts is not None and not new:
        verdicts = excuse(verdicts)
    card = None if verdicts is None else scorecard_of(verdicts, new, args.level)
    if verdicts is not None and card is not None:
        report.print_report(console, verdicts, card, verbose=args.verbose)
        write_scorecard(args, card)
    _print_summary(console, new, len(found) - len(new))
    with Progress("Writing reports"):
        _write_files(args, found, excused, target, verdicts, card)
    return NOT_MET if new or (card is not None and card.lacks_wanted_level) else MET


def excuse(verdicts: Report) -> Report:
    """Mark every failed vector as an expected failure. Call this function only if the baseline lists all deviations."""
    expected = [
        replace(each, verdict=Verdict.EXPECTED, reason="the baseline lists its deviation")
        if each.verdict is Verdict.FAILED
        else each
        for each in verdicts.outcomes
    ]
    return replace(verdicts, outcomes=expected)


def _write_files(
    args: argparse.Namespace,
    found: Sequence[Deviation],
    excused: Mapping[str, str],
    target: str,
    verdicts: Report | None,
    card: Scorecard | None,
) -> None:
    shown = found[:_WITH_SCRIPTS] if args.json is not None or args.html is not None else []
    scripts = {identity(each): scripts_of(each) for each in shown if not each.missing}
    if args.json is not None:
        described: Mapping[str, Json] = {"target": target} if verdicts is None else report.as_json(verdicts)
        described = described if card is None else {**described, "scorecard": card.as_json()}
        text = json.dumps(
            {**described, "deviations": [deviation_json(each, excused, scripts) for each in found]}, indent=2
        )
        args.json.write_text(text + "\n", encoding="utf-8")
    if args.junit is not None:
        args.junit.write_text(report.as_junit(target, verdicts, _suite(found, excused)), encoding="utf-8")
    if args.html is not None:
        args.html.write_text(as_page(found, excused, scripts, target, verdicts), encoding="utf-8")
    if args.write_baseline is not None:
        baseline.write(args.write_baseline, found, excused)


def _suite(found: Sequence[Deviation], excused: Mapping[str, str]) -> ET.Element:
    """Return a JUnit suite with one test case for each deviation that was found by a trace rather than a vector."""
    found = [each for each in found if not each.vector]
    failures = [each for each in found if identity(each) not in excused]
    counts = {"tests": str(len(found)), "failures": str(len(failures)), "skipped": str(len(found) - len(failures))}
    suite = ET.Element("testsuite", {"name": "deviations", **counts})
    for deviation in found:
        name = identity(deviation)
        case = ET.SubElement(suite, "testcase", {"classname": "deviations", "name": report.xml_text(name)})
        kind, described = ("skipped", excused[name]) if name in excused else ("failure", sentence(deviation))
        ET.SubElement(case, kind, {"message": report.xml_text(described)})
    return suite


def _print_summary(console: Console, new: Sequence[Deviation], excused: int) -> None:
    if not new and not excused:
        return
    missing = [each for each in new if each.missing]
    wrong = [each for each in new if not each.missing]
    for deviation in wrong[:_IN_FULL]:
        print_deviation(console, deviation)
    for deviation in wrong[_IN_FULL:]:
        line = Text.assemble(printable(sentence(deviation)), " ", (printable(identity(deviation)), "dim"))
        console.print(line, soft_wrap=True)
    if missing:
        names = ", ".join(title_of(each) for each in missing)
        console.print(printable(f"The server does not support: {names}."), soft_wrap=True)
    total = counted(len(wrong), "deviation") + (f", and {excused:,} excused by the baseline" if excused else "")
    first = f" Fix this one first: {sentence(wrong[0])}" if len(wrong) > 1 else ""
    console.print(printable(f"{total}.{first}"), soft_wrap=True)
