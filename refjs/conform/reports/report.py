"""Formats the verdicts of a conformance run as terminal tables and JSON."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

from refjs.conform.connections.link import NOT_CHECKED
from refjs.conform.corpus import NO_FEATURE, OTHER_RELEASE, STANDALONE
from refjs.conform.language.vector import Need
from refjs.conform.levels import level_of_vector
from refjs.conform.owned.server_pool import NO_SETTING
from refjs.conform.running.run import (
    BLOCKED,
    BROKEN,
    IMITATION,
    INTERRUPTED,
    LOST,
    NEEDS_LOGIN,
    NO_LEVEL,
    NO_LOGIN,
    NO_TIME,
    Outcome,
    Report,
    Verdict,
)
from refjs.conform.scorecard import Scorecard
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import format_count, truncate_for_quote

_RULE_SHOWN: Final = 240
_LEFTOVERS_SHOWN: Final = 5
_STYLES: Final = {
    Verdict.PASSED: "green",
    Verdict.FAILED: "bold red",
    Verdict.DEVIATES: "yellow",
    Verdict.EXPECTED: "yellow",
    Verdict.SKIPPED: "dim",
}
_SKIP_LABELS: Final = {
    f"{NOT_CHECKED}{Need.RESTART}": "needing --start",
    NOT_CHECKED: "needing --start with {config}",
    OTHER_RELEASE: "for other releases",
    NO_FEATURE: "needing a feature that the server lacks",
    NO_LEVEL: "needing a level that the server lacks",
    BLOCKED: "relying on a failed vector",
    STANDALONE: "for a standalone server",
    NO_SETTING: "declined by the adapter",
    NO_LOGIN: "incompatible with the login",
    NEEDS_LOGIN: "needing a login",
    NO_TIME: "beyond the --budget",
    INTERRUPTED: "after the interruption",
    BROKEN: "after an internal error",
    LOST: "after the server became unreachable",
}
"""Maps the prefix of each skip reason to its label in the summary of skipped vectors."""


def list_test_areas(report: Report) -> list[str]:
    """Return the test areas, such as ``streams``, of the vectors in a report, in order of first appearance."""
    return list(dict.fromkeys(outcome.entry.area for outcome in report.outcomes))


def print_scorecard_and_skips(console: Console, report: Report, card: Scorecard, *, verbose: bool = False) -> None:
    """Print the scorecard and a summary of the skipped vectors.

    With ``verbose``, also print the verdicts by area, and the reason for each skipped or excused vector.
    """
    console.print(escape_control_chars(card.server), style="bold", soft_wrap=True)
    console.print(card.as_table())
    console.print(card.score_sentence, style="bold", soft_wrap=True)
    if card.missing_levels:
        advice = "If that is intended, pass --level with only the levels that it has."
        console.print(f"The server lacks {', '.join(card.missing_levels)}. {advice}", soft_wrap=True)
    for note in card.notes:
        console.print(escape_control_chars(note), soft_wrap=True)
    if report.profile.clustered and "jetstream" in report.profile.features:
        console.print("Generated cases and random traces need a standalone server, so none ran.", soft_wrap=True)
    if report.leftovers:
        names = ", ".join(report.leftovers[:_LEFTOVERS_SHOWN])
        if len(report.leftovers) > _LEFTOVERS_SHOWN:
            names += ", ..."
        left = f"The server did not delete {format_count(len(report.leftovers), 'stream')} of this run: {names}."
        console.print(
            escape_control_chars(f"{left} Reset the server before the next run."), style="yellow", soft_wrap=True
        )
    if verbose:
        console.print(verdict_table_by_area(report))
        for each in report.outcomes:
            if each.reason and each.reason != IMITATION:
                line = f"{each.verdict.value:9} {each.entry.vector.id:18} {each.entry.path}: {each.reason}"
                console.print(escape_control_chars(line), style="dim", soft_wrap=True)
    for sentence in describe_skipped_vectors(report):
        console.print(f"{sentence}{'' if verbose else ' (--verbose lists them)'}.", style="dim", soft_wrap=True)


def describe_skipped_vectors(report: Report) -> Iterator[str]:
    """Yield a clause for the skipped vectors that count towards the total, and one for those that do not apply."""
    for is_applicable, text in ((True, "Did not run {}: {}"), (False, "Skipped {} that did not apply: {}")):
        skipped = count_skipped_by_reason(each for each in report.outcomes if each.is_applicable is is_applicable)
        if skipped:
            reasons = ", ".join(f"{count:,} {label}" for label, count in skipped.most_common())
            yield text.format(format_count(skipped.total(), "vector"), reasons)


def count_skipped_by_reason(outcomes: Iterable[Outcome]) -> Counter[str]:
    """Count the skipped vectors under labels such as ``needing --start``."""
    return Counter(_label_for_skip_reason(each.reason) for each in outcomes if each.verdict is Verdict.SKIPPED)


def _label_for_skip_reason(reason: str) -> str:
    return next((label for start, label in _SKIP_LABELS.items() if reason.startswith(start)), "for other reasons")


def verdict_table_by_area(report: Report) -> Table:
    """Return a table that shows how many vectors passed, failed or were skipped in each test area."""
    table = Table()
    table.add_column("area")
    for verdict in Verdict:
        table.add_column(verdict.value, justify="right", style=_STYLES[verdict])
    rows = {area: [each for each in report.outcomes if each.entry.area == area] for area in list_test_areas(report)}
    for area, outcomes in rows.items():
        table.add_row(escape_control_chars(area), *_format_verdict_counts(outcomes))
    table.add_section()
    table.add_row("all", *_format_verdict_counts(report.outcomes))
    return table


def _format_verdict_counts(outcomes: list[Outcome]) -> list[str]:
    numbers = [sum(each.verdict is verdict for each in outcomes) for verdict in Verdict]
    return [str(number) if number else "." for number in numbers]


def truncate_rule_text(text: str) -> str:
    """Truncate a rule's text for display in a terminal."""
    return truncate_for_quote(text, _RULE_SHOWN)


def server_comparison_table(reports: list[Report]) -> Table:
    """Return a table that shows, for each server and area, how many of the applicable vectors passed."""
    table = Table(title="Vectors passed", title_justify="left")
    table.add_column("area")
    for report in reports:
        table.add_column(
            f"{escape_control_chars(report.target)}\nversion {escape_control_chars(report.profile.version)}",
            justify="right",
            overflow="fold",
        )
    areas = dict.fromkeys(area for report in reports for area in list_test_areas(report))
    for area in areas:
        table.add_row(escape_control_chars(area), *(_format_pass_count(report, area) for report in reports))
    table.add_section()
    table.add_row("all", *(_format_pass_count(report, None) for report in reports))
    return table


def _format_pass_count(report: Report, area: str | None) -> Text:
    outcomes = [each for each in report.outcomes if area in (None, each.entry.area)]
    applicable = sum(each.verdict is not Verdict.SKIPPED for each in outcomes)
    passed = sum(each.verdict is Verdict.PASSED for each in outcomes)
    colour = "green" if passed == applicable else "bold red"
    return Text.assemble((str(passed), colour), f" of {applicable}")


def differing_verdicts(reports: list[Report]) -> list[tuple[Outcome, list[Verdict]]]:
    """Return the vectors whose verdict differs between servers, together with each server's verdict."""
    rows = zip(*(report.outcomes for report in reports), strict=True)
    return [(row[0], [each.verdict for each in row]) for row in rows if len({each.verdict for each in row}) > 1]


def report_to_json(report: Report) -> dict[str, object]:
    """Return the report as JSON. Each failed vector includes its protocol transcript."""
    return {
        "target": report.target,
        "version": report.profile.version,
        "judged_as": report.profile.checked_as,
        "counts": {verdict.value: report.count(verdict) for verdict in Verdict},
        "leftovers": report.leftovers,
        "vectors": [_outcome_json(outcome) for outcome in report.outcomes],
    }


def _outcome_json(outcome: Outcome) -> dict[str, object]:
    vector, failure = outcome.entry.vector, outcome.failure
    described: dict[str, object] = {
        "id": vector.id,
        "path": outcome.entry.path,
        "title": vector.title,
        "requirements": vector.requirements,
        "level": level_of_vector(vector).value,
        "verdict": outcome.verdict.value,
        "elapsed_ns": outcome.elapsed,
    }
    if outcome.reason:
        described["reason"] = outcome.reason
    if failure is not None:
        described["failure"] = {
            "place": failure.location,
            "step": failure.step,
            "expected": failure.expected,
            "actual": failure.actual,
        }
        described["transcript"] = outcome.transcript
    return described
