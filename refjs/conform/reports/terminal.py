"""Prints findings in the terminal."""

import json
from collections.abc import Iterator, Sequence
from typing import Final

from rich.console import Console
from rich.text import Text

from refjs.conform.deviation import Deviation
from refjs.conform.language.matching import Json
from refjs.conform.levels import level_of_deviation
from refjs.conform.reports import rules
from refjs.conform.reports.contrast import Kind, classify_deviation
from refjs.conform.reports.grouping import PROBABLE
from refjs.conform.reports.harm import describe_finding, describe_harm
from refjs.conform.reports.judgement import Judgement
from refjs.conform.reports.report import truncate_rule_text
from refjs.conform.reports.severity import MEANINGS
from refjs.conform.reports.steps import describe_shared_settings, describe_steps_to_failure, plain
from refjs.conform.reports.summary import describe_failure, failed_test_title
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import format_count

_LINES_IN_FULL: Final = 36
"""Without ``--verbose``, findings are printed in full until they have taken this many lines."""
_IN_BRIEF: Final = 15
"""Without ``--verbose``, at most this many further findings are printed in one line each."""
_STEPS: Final = 8
_LOG_LINES: Final = 12
_LONGEST: Final = 300


def print_finding_line(console: Console, finding: Deviation) -> None:
    """Print a finding in one line."""
    console.print(
        Text.assemble(escape_control_chars(describe_finding(finding)), " ", (escape_control_chars(finding.id), "dim")),
        soft_wrap=True,
    )


def print_findings(console: Console, judged: Judgement, *, verbose: bool) -> None:
    """Print the findings that fail the run, and summarise the others."""
    wrong = [each for each in judged.new if not each.missing or each is judged.new[0]]
    left = _LINES_IN_FULL
    while wrong and (verbose or left > 0):
        left -= _print_finding_details(console, wrong.pop(0), verbose=verbose)
    _print_finding_list(console, wrong, _IN_BRIEF)
    if 0 < len(wrong) <= _IN_BRIEF:
        _print_line(console, "Add --verbose to see the vector and the rule of every finding.", "dim")
    if missing := [each.title for each in judged.new if each.missing]:
        _print_line(console, f"The server does not support: {', '.join(missing)}.")
    if judged.unconfirmed:
        _print_line(console, "These differences did not appear again when their tests ran alone:")
        _print_finding_list(console, judged.unconfirmed, len(judged.unconfirmed) if verbose else _IN_BRIEF // 3)
    if judged.tolerated:
        ways = format_count(len(judged.tolerated), "way")
        hint = ":" if verbose else " (--verbose lists them, --strict makes them fail)."
        _print_line(console, f"The server differs from nats-server in {ways} that no official client acts on{hint}")
        for finding in judged.tolerated if verbose else ():
            print_finding_line(console, finding)
    if judged.fixes:
        _print_fixes(console, judged.fixes, verbose=verbose)
    if judged.known:
        hint = ":" if verbose else " (--verbose lists them)."
        _print_line(
            console,
            f"The traces showed {format_count(len(judged.known), 'known difference')} from refjs{hint}",
        )
        for finding in judged.known if verbose else ():
            _print_line(console, finding.known)
    if judged.new or judged.excused:
        excused = f", and {len(judged.excused):,} excused by the baseline" if judged.excused else ""
        first = f" Fix this one first: {describe_harm(judged.new[0])}" if len(judged.new) > 1 else ""
        _print_line(console, f"{format_count(len(judged.new), 'finding')}{excused}.{first}")
    _print_gaps(console, judged)


def _print_gaps(console: Console, judged: Judgement) -> None:
    if judged.lines_not_run:
        _print_line(console, "These changed lines never ran:")
    for text in judged.lines_not_run:
        _print_line(console, f"  {text}")
    for text in judged.untried:
        _print_line(console, text, "dim")


def _print_fixes(console: Console, fixes: Sequence[Deviation], *, verbose: bool) -> None:
    count = "1 probable fix" if len(fixes) == 1 else f"{len(fixes):,} probable fixes"
    _print_line(console, f"{count}, in which refjs agrees with the candidate against the control:")
    for finding in fixes if verbose else ():
        _print_finding_details(console, finding, verbose=True)
    _print_finding_list(console, [] if verbose else fixes, _IN_BRIEF)


def _print_line(console: Console, text: str, style: str = "") -> None:
    console.print(escape_control_chars(text), style=style, soft_wrap=True)


def _print_finding_list(console: Console, findings: Sequence[Deviation], most: int) -> None:
    for finding in findings[:most]:
        print_finding_line(console, finding)
    if len(findings) > most:
        _print_line(
            console, f"... and {len(findings) - most:,} more (--verbose, --html and --json list them all).", "dim"
        )


def _print_finding_details(console: Console, finding: Deviation, *, verbose: bool) -> int:
    """Print a finding with its details, and return the number of lines."""
    labels = f" ({level_of_deviation(finding).value}; {MEANINGS[finding.severity]})"
    tag = ("PROBABLE FIX ", "bold green") if finding.is_fix else ("DEVIATION ", "bold red")
    heading = Text.assemble(tag, (escape_control_chars(finding.id), "bold"), labels)
    console.print(heading, soft_wrap=True)
    for text, style in zip(
        dict.fromkeys((describe_harm(finding), describe_failure(finding))), ("bold", ""), strict=False
    ):
        _print_line(console, text, style)
    lines = [
        f"  {'' if number else label:9} {line}"
        for label, values in list_details(finding, verbose=verbose)
        for number, line in enumerate(values)
    ]
    console.print("\n".join(map(escape_control_chars, lines)), soft_wrap=True)
    return len(lines) + 3


def list_details(finding: Deviation, *, verbose: bool) -> Iterator[tuple[str, Sequence[str]]]:
    """Yield the label and the lines of each detail of a finding. Only ``verbose`` shows long values in full."""
    yield "known", [finding.known] if finding.known else []
    yield "baseline", [] if finding.excused is None else [finding.excused]
    for rule in finding.rules[:1]:
        text = rules.rule_text(rule)
        yield "rule", [f"{rule}: {text if verbose else truncate_rule_text(text)}"]
    if finding.vector or finding.title:
        title = "" if finding.missing else failed_test_title(finding)
        yield "vector" if finding.vector else "case", [f"{finding.vector} {title}".strip()]
    steps = [f"{number}. {step}" for number, step in enumerate(describe_steps_to_failure(finding), 1)]
    yield "steps", steps if verbose or len(steps) <= _STEPS else [*steps[:2], "...", *steps[3 - _STEPS :]]
    if finding.trace is not None and finding.test is None and not finding.minimal:
        yield "note", ["The hunt had no time to shrink this trace, so most of its steps may not matter."]
    if settings := describe_shared_settings(finding):
        yield "settings", [settings if verbose else truncate_rule_text(settings)]
    if finding.fatal:
        yield "log", finding.log.expandtabs(4).splitlines()[: None if verbose else _LOG_LINES] or [str(finding.came)]
    elif not finding.missing:
        yield "at", [f"{finding.lane} {finding.place}".rstrip()] if finding.vector else []
        right, wrong = ("control", "candidate") if finding.expects_control else ("expected", "got")
        right, wrong = ("candidate", "control") if finding.is_fix else (right, wrong)
        yield right, [_describe_absence(finding, is_expected=True) or _format_value(finding.expected, verbose=verbose)]
        yield wrong, [_describe_absence(finding, is_expected=False) or _format_value(finding.came, verbose=verbose)]
    if finding.counts is not None:
        yield "plays", [finding.describe_plays()]
    if finding.other_differing_paths:
        yield "also", [truncate_rule_text(", ".join(finding.other_differing_paths))]
    if finding.explains > 1:
        known = len({each.vector for each in finding.failures if each.excused is not None})
        excused = f", of which the baseline excuses {known:,}" if known else ""
        yield "explains", [f"{finding.explains:,} failed tests{excused}"]
    if verbose:
        yield (
            "maybe too",
            list(dict.fromkeys(describe_harm(each) for each in finding.failures[1:] if each.evidence == PROBABLE)),
        )


def _describe_absence(finding: Deviation, *, is_expected: bool) -> str:
    """Describe the expected or the actual value if it is the lack of an error, a field or a message."""
    kind, fields, *_ = classify_deviation(finding)
    value = finding.expected if is_expected else finding.came
    if kind is (Kind.REFUSED if is_expected else Kind.ACCEPTED) and value in ({}, None, "a message"):
        return "a response without an error"
    if kind is (Kind.FURTHER if is_expected else Kind.MISSING):
        return f"no {', '.join(fields)}"
    words = {"[]": "an empty list" if fields else "no message", "{}": "an object", "None": "nothing", "''": "no text"}
    return words.get(repr(value), "")


def _format_value(value: Json, *, verbose: bool) -> str:
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return plain(text if verbose or len(text) <= _LONGEST else f"{text[:_LONGEST]}...")
