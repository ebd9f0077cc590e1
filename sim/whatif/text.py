"""Prints a what-if report for people."""

from collections.abc import Iterator
from textwrap import wrap
from typing import Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

from refjs.support.terminal import escape_control_chars
from refjs.support.wording import format_count, join_with_and
from sim.whatif.inputs import NO_STREAM_INFO
from sim.whatif.report import Answer, Report
from sim.whatif.settings import Load, Server
from sim.whatif.summary import LABELS, format_metric_value, summarise_report
from sim.whatif.trials import Figure, Prediction

_WIDTH_MIN: Final = 40
_WIDTH_MAX: Final = 120
_COLUMNS: Final[dict[Figure, str]] = {
    "lost": "lost",
    "stall_seconds": "publisher\nstall [s]",
    "consumer_stall_seconds": "consumer\nstall [s]",
    "duplicates": "duplicates",
}
_CLIENTS: Final = (
    "Publishers retry with a message ID, and move to another server after 2 s without a response. "
    "A client that waits for its ping timeout instead stalls for much longer."
)


def print_summary(console: Console, report: Report, server: Server, load: Load) -> None:
    """Print the answer for one stream, with the assumptions and warnings that limit it."""
    workload = f"{format_count(load.rate, 'message')}/s, outages of {load.down_ms / 1000:g} s"
    _print_paragraph(console, f"Stream {report.stream} on {server} ({workload})", 0, "bold")
    if any(used.origin == NO_STREAM_INFO for used in report.used):
        _print_paragraph(console, "No stream info was given, so the stream's settings are assumed.", style="yellow")
    for line in summarise_report(report):
        _print_paragraph(console, line)
    for warning in report.warnings:
        _print_paragraph(console, f"Warning: {warning}", style="yellow")


def print_method(console: Console, server: Server, load: Load, seeds: int) -> None:
    """Print what is true of every report: the server and the workload."""
    workload = (
        f"Workload: {format_count(load.rate, 'message')} per second, {load.work_ms} ms of work on each, "
        "fetched in batches "
        f"of {load.batch}. An outage lasts {load.down_ms / 1000:g} s. {_CLIENTS} Each figure is the median / the worst "
        f"of {format_count(seeds, 'seed')}; more seeds can find a worse case."
    )
    _print_heading(console, "Method")
    _print_paragraph(
        console,
        f"These figures come from {server}, which ran in simulated time on a simulated network and simulated disks.",
    )
    _print_paragraph(console, workload)
    _print_paragraph(console, "`--json` adds the figures for refjs, and the changes that did not help.")


def print_report(console: Console, report: Report) -> None:
    """Print the figures of one stream, the settings that would change them, and the settings that were read."""
    _print_heading(console, f"Figures for {report.stream} (median / worst)")
    console.print(_build_impact_table(report))
    if report.not_applicable:
        skipped = f"Not possible with so few servers or replicas: {join_with_and(report.not_applicable)}."
        if all(used.origin != "--servers" for used in report.used):
            skipped += " If your cluster is larger, pass `--servers` or the stream's configuration."
        _print_paragraph(console, skipped)
    _print_heading(console, "Failures, and the changes that help")
    rules = list(dict.fromkeys(rule for answer in report.failures for rule in answer.rules))
    for answer in report.failures:
        numbers = [str(number) for number, rule in enumerate(rules, 1) if rule in answer.rules]
        noun = "rules" if len(numbers) > 1 else "rule"
        see = f" ({noun} {join_with_and(numbers)})" if numbers else ""
        _print_paragraph(console, f"{answer.failure}: {answer.description}{see}")
        for line in _describe_impact_details(answer, report.average_rate):
            _print_paragraph(console, line, 6)
    for number, rule in enumerate(rules, 1):
        _print_paragraph(console, f"Rule {number}. {rule}")
    _print_heading(console, "Settings used")
    for origin in dict.fromkeys(used.origin for used in report.used):
        values = ", ".join(f"{used.name} {used.value}" for used in report.used if used.origin == origin)
        _print_paragraph(console, f"{values} ({origin})")
    if report.ignored:
        _print_heading(console, "Settings ignored")
    for path, names in report.ignored.items():
        _print_paragraph(console, f"{path}: {', '.join(names)}")


def _print_heading(console: Console, text: str) -> None:
    console.print()
    console.print(Text(escape_control_chars(text), style="bold"))


def _print_paragraph(console: Console, text: str, indent: int = 2, style: str = "") -> None:
    """Print wrapped text. Continuation lines of an indented paragraph are indented further."""
    first, rest = " " * indent, " " * (indent and indent + 2)
    width = max(_WIDTH_MIN, min(console.width, _WIDTH_MAX))
    lines = wrap(
        escape_control_chars(text),
        width,
        initial_indent=first,
        subsequent_indent=rest,
        break_long_words=False,
        break_on_hyphens=False,
    )
    console.print(Text("\n".join(lines), style=style), soft_wrap=True)


def _build_impact_table(report: Report) -> Table:
    table = Table(box=None, pad_edge=False)
    table.add_column("failure", no_wrap=True)
    for title in _COLUMNS.values():
        table.add_column(title, justify="right")
    for answer in report.failures:
        lost, *others = (format_median_and_worst(answer.nats_server, figure) for figure in _COLUMNS)
        style = "" if answer.nats_server.lost.worst == 0 else "red"
        table.add_row(answer.failure, Text(lost, style=style), *others)
    return table


def format_median_and_worst(prediction: Prediction, figure: Figure, unit: str = "") -> str:
    """Return a predicted figure as ``median / worst``."""
    spread = prediction.get_median_and_worst(figure)
    return f"{format_metric_value(figure, spread.median, '')} / {format_metric_value(figure, spread.worst, unit)}"


def _describe_impact_details(answer: Answer, average_rate: float | None) -> Iterator[str]:
    seconds = answer.nats_server.lost_seconds.worst
    if answer.nats_server.lost.worst and seconds:
        scaled = (
            f", or about {seconds * average_rate:,.0f} messages at this stream's average rate" if average_rate else ""
        )
        yield f"The worst loss is {seconds:.0f} s of publishing{scaled}."
    if twice := answer.nats_server.stored_twice.worst:
        yield f"Retries store up to {format_count(twice, 'message')} twice."
    for change in answer.changes:
        gains, costs = (
            ", ".join(
                f"{LABELS[figure]} {format_median_and_worst(change.nats_server, figure, ' s')}" for figure in figures
            )
            for figures in (change.improves, change.worsens)
        )
        yield f"With `{change.change}`: {gains}{', but ' if costs else ''}{costs}"
