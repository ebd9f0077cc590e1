"""Formats verdicts as a terminal table or as a JSON object."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import fields

import msgspec
from rich.console import Console
from rich.table import Table
from rich.text import Text

from refjs.search.verdict import Verdict as SearchVerdict
from refjs.support.headline import COLORS, print_headline
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import format_count
from sim.analysis.figures import measure
from sim.analysis.flows import Flows
from sim.analysis.outcomes import classify_publishes, describe_total_loss
from sim.checkers.evidence import collect
from sim.checkers.headline import choose_exit_code, describe_failure, describe_result
from sim.checkers.scope import summarise_checks, unchecked_properties, unchecked_reason, was_property_checked
from sim.checkers.verdict import SEVERITY, CheckResult, Kind, Verdict
from sim.histories.history import History
from sim.histories.unknown import UNKNOWN
from sim.plans.server_choice import describe_server


def judge_failure(kind: Kind, violated: Iterable[str]) -> SearchVerdict:
    """Return the verdict of a search whose worst run had this kind of verdict, and violated these properties."""
    names = list(violated)
    return SearchVerdict(choose_exit_code(kind, names), kind, describe_failure(kind, names))


def judge_runs(runs: Counter[tuple[Kind, tuple[str, ...]]]) -> SearchVerdict:
    """Return the worst harm of a search and its frequency. Runs are counted by verdict and violated properties."""
    kind, total = min((kind for kind, _ in runs), key=SEVERITY.index, default=None), format_count(runs.total(), "run")
    if kind is None:
        return SearchVerdict.inconclusive("no run finished")
    if kind is Kind.OK:
        return SearchVerdict.passed(f"every checked property held in {total}")
    worst = judge_failure(kind, (name for each, violated in runs if each is kind for name in violated))
    alike = sum(times for run, times in runs.items() if run[0] is kind and describe_failure(*run) == worst.headline)
    return worst._replace(headline=f"{worst.headline} ({alike:,} of {total})")


def print_verdict(console: Console, result: CheckResult, *, verbose: bool = False) -> None:
    """Print the verdict and the violations; ``verbose`` adds the property table and its counts."""
    print_headline(console, result.kind, describe_result(result))
    for verdict in result.verdicts:
        for finding in verdict.findings:
            console.print(
                Text.assemble((f"{verdict.property_id}: ", COLORS[verdict.kind]), escape_control_chars(finding)),
                soft_wrap=True,
            )
    for note in dict.fromkeys(v.note for v in result.verdicts if v.kind is Kind.ALLOWED_LOSS and v.note):
        console.print(Text(f"No cluster could prevent this loss: {escape_control_chars(note)}."), soft_wrap=True)
    if verbose:
        console.print(_build_property_table(result))
        counts = summarise_checks(result)
        console.print(Text(f"{counts[0].upper()}{counts[1:]}."), soft_wrap=True)


def print_total_loss(console: Console, history: History, result: CheckResult) -> None:
    """Print how many messages a failed run has lost. Its violations count them only by client and by server."""
    if result.kind is not Kind.OK and (total := describe_total_loss(classify_publishes(Flows(collect(history))))):
        console.print(Text(total, "bold"), soft_wrap=True)


def print_figures(console: Console, scenario: str, history: History) -> None:
    """Print the figures of an experiment's plan. Its only property says nothing about stalls."""
    if scenario == "whatif":
        measured = measure(history)
        values = ((each.name, getattr(measured, each.name)) for each in fields(measured))
        figures = (f"{name} {value}" for name, value in values if value is not UNKNOWN)
        console.print(Text(f"Figures: {', '.join(figures)}"), soft_wrap=True)


def print_server(console: Console, history: History) -> None:
    """Print which server made a history, if the history says so."""
    if server := describe_server(history):
        console.print(Text(f"The servers ran {escape_control_chars(server)}."), soft_wrap=True)


def _build_property_table(result: CheckResult) -> Table:
    """Return a row for every property, including those that the run did not check."""
    table = Table(box=None, pad_edge=False)
    for title in ("property", "verdict", "examined", "what must hold"):
        table.add_column(title, justify="right" if title == "examined" else "left")
    for verdict in result.verdicts:
        table.add_row(
            Text(verdict.property_id),
            _format_status(verdict),
            f"{verdict.examined:,}",
            escape_control_chars(_format_title(verdict)),
        )
    present = {verdict.property_id for verdict in result.verdicts}
    for name, reason in unchecked_properties(result).items():
        if name not in present:
            table.add_row(name, Text("not checked", style="dim"), "0", f"({reason})")
    return table


def _format_status(verdict: Verdict) -> Text:
    return Text(verdict.label, style=COLORS[verdict.kind] if verdict.examined or not verdict.ok else "dim")


def _format_title(verdict: Verdict) -> str:
    note = unchecked_reason(verdict) or verdict.note
    return f"{verdict.title} ({note})" if note else verdict.title


def format_result_json(result: CheckResult, history: History, **more: object) -> str:
    """Return a check result as one line of JSON that starts with the extra fields in ``more``."""
    is_judged = result.kind is not Kind.OK or any(map(was_property_checked, result.verdicts))
    record = {
        **more,
        "server": describe_server(history) or None,
        "verdict": result.kind if is_judged else "inconclusive",
        "properties": [
            {"id": v.property_id, "verdict": v.kind, "examined": v.examined, "findings": v.findings, "note": v.note}
            | {"judged": was_property_checked(v)}
            for v in result.verdicts
        ],
        "judged": sum(map(was_property_checked, result.verdicts)),
        "not_judged": unchecked_properties(result),
        "history": history.fingerprint(),
    }
    return msgspec.json.encode(record).decode()
