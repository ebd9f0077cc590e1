"""Prints a what-if report for people."""

from __future__ import annotations

from collections.abc import Iterator
from textwrap import wrap
from typing import Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

from refjs.terminal import escape_control_chars
from sim.whatif.report import COMPARED_RELEASE, COMPARED_VERSION, Answer, Report
from sim.whatif.settings import Load
from sim.whatif.trials import Prediction, Spread
from sim.wording import format_count, join_with_and
from sim.world.releases import Release

_WIDTH_MIN: Final = 40
_WIDTH_MAX: Final = 120
_CLIENTS: Final = (
    "Publishers retry with a message ID, and move to another server after 2 s without a response. "
    "A client that waits for its ping timeout instead stalls for much longer."
)


def describe_model(release: Release) -> str:
    """Return the statement of what the figures are, and of where they were checked."""
    checked = (
        f"For the failures marked *, the model was compared with real runs of nats-server {COMPARED_VERSION} on a few "
        "typical configurations; docs/study-failures/your-own-cluster.md lists the differences. The other failures "
        "were not compared."
        if release is COMPARED_RELEASE
        else f"Only the profile {COMPARED_RELEASE} was compared with a real server; this one was not."
    )
    return (
        "These figures come from a model, not from nats-server. The simulator runs refjs with the known differences of "
        f"{release} switched on. {checked}"
    )


def print_introduction(console: Console, release: Release, load: Load, seeds: int) -> None:
    """Print what is true of every report: the model and the workload."""
    workload = (
        f"Workload: {format_count(load.rate, 'message')} per second, {load.work_ms} ms of work on each, "
        "fetched in batches "
        f"of {load.batch}. An outage lasts {load.down_ms / 1000:g} s. {_CLIENTS} Each figure is the median / the worst "
        f"of {format_count(seeds, 'seed')}; more seeds can find a worse case."
    )
    _print_paragraph(console, describe_model(release), 0)
    console.print()
    _print_paragraph(console, workload, 0)


def print_report(console: Console, report: Report) -> None:
    """Print the figures of one stream, the settings that would change them, and the settings that were read."""
    _print_heading(console, f"Stream {report.stream}")
    console.print(_build_table(report))
    if report.not_applicable:
        skipped = f"Not possible with so few servers or replicas: {join_with_and(report.not_applicable)}."
        _print_paragraph(
            console, f"{skipped} If your cluster is larger, pass `--servers` or the stream's configuration."
        )
    for warning in report.warnings:
        _print_paragraph(console, f"Warning: {warning}", style="yellow")
    _print_heading(console, "Failures, and what would change their impact")
    rules = list(dict.fromkeys(rule for answer in report.failures for rule in answer.rules))
    for answer in report.failures:
        numbers = [str(number) for number, rule in enumerate(rules, 1) if rule in answer.rules]
        see = f" (rule{'s' * (len(numbers) > 1)} {join_with_and(numbers)})" if numbers else ""
        _print_paragraph(console, f"{answer.failure}: {answer.description}{see}")
        for line in _describe_details(answer, report.average_rate):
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


def _build_table(report: Report) -> Table:
    table = Table(box=None, pad_edge=False)
    table.add_column("failure")
    table.add_column("rules of")
    for title in ("lost", "stall [s]", "duplicates"):
        table.add_column(title, justify="right")
    for answer in report.failures:
        name = answer.failure + " *" * answer.compared
        for first, rules, prediction in ((name, "nats-server", answer.nats_server), ("", "refjs", answer.refjs)):
            lost, stall, duplicates = cells(prediction)
            table.add_row(
                first, rules, Text(lost, style="" if prediction.lost.worst == 0 else "red"), stall, duplicates
            )
    return table


def cells(prediction: Prediction) -> tuple[str, str, str]:
    """Return the lost messages, the stall and the duplicates, each as ``median / worst``."""
    return (
        _format_median_and_worst(prediction.lost, ",", "all"),
        _format_median_and_worst(prediction.stall_seconds, ".1f", "endless"),
        _format_median_and_worst(prediction.duplicates, ",", ""),
    )


def _format_median_and_worst(spread: Spread[int] | Spread[float], form: str, unbounded: str) -> str:
    return " / ".join(unbounded if value is None else format(value, form) for value in (spread.median, spread.worst))


def _describe_details(answer: Answer, average_rate: float | None) -> Iterator[str]:
    seconds = answer.nats_server.lost_seconds.worst
    if answer.nats_server.lost.worst and seconds:
        scaled = (
            f", or about {seconds * average_rate:,.0f} messages at this stream's average rate" if average_rate else ""
        )
        yield f"The worst loss is {seconds:.0f} s of publishing{scaled}."
    if twice := answer.nats_server.stored_twice.worst:
        yield f"Retries store up to {format_count(twice, 'message')} twice."
    for change in answer.changes:
        lost, stall, duplicates = cells(change.nats_server)
        yield f"Simulated with `{change.change}`: lost {lost}, stall {stall}, duplicates {duplicates}"
