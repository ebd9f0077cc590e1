"""Formats the outcome of ``refjs sim run --start`` for the terminal and as JSON."""

from dataclasses import asdict, replace

from rich.text import Text

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.support.terminal import escape_control_chars, make_console
from refjs.support.wording import format_count
from sim.checkers.verdict import CheckResult
from sim.commands.bug_report import REPORT, find_known_failure
from sim.commands.verdict_table import print_figures, print_verdict
from sim.faults import describe
from sim.histories.records import Invoked
from sim.real.runner import RealRun
from sim.scenarios.harms import find_harms


def real_run_as_dict(real: RealRun) -> dict[str, object]:
    """Return the JSON field ``real``."""
    return {
        "versions": real.versions,
        "not_played": [asdict(each) for each in real.not_played],
        "notes": real.notes,
        "lag_ms": real.lag_ns // MILLISECOND,
        "folder": None if real.folder is None else str(real.folder),
    }


def print_run_result(real: RealRun, *, verbose: bool) -> None:
    """Print the verdict, the size of the worst harm, the steps that were not played, and where the files were kept."""
    console, run = make_console(soft_wrap=True), real.run
    brief = CheckResult(tuple(replace(each, findings=each.findings[:1]) for each in run.result.verdicts))
    print_verdict(console, run.result if verbose else brief, verbose=verbose)
    if harms := find_harms(run.history, run.result):
        console.print(Text(harms[0].sentence, "bold"))
    print_figures(console, run.scenario, run.history)
    faults = [fault for fault in run.plan.faults if fault.at_ms < run.plan.heal_ms]
    sizes = [
        f"{format_count(len(real.versions), 'real server')} ({run.server.removesuffix(', in real time')})",
        format_count(len(faults), "fault"),
        format_count(sum(1 for _ in run.history.of(Invoked)), "publish"),
    ]
    lines = [f"{run.scenario}, seed {run.seed}: {', '.join(sizes)} in {run.simulated_ns / SECOND:,.0f} s"]
    lines += [f"  {describe(fault)}" for fault in faults if verbose]
    lines += ["Not played as written:"] if real.not_played else []
    lines += [f"  {each}" for each in real.not_played]
    lines += [f"Note: {note}" for note in real.notes]
    if real.is_nats_server and (known := find_known_failure(run, harms)):
        lines.append(f"Known failure of nats-server ({known.id}): {known.title}")
    lines += [f"The report is {real.folder / REPORT}"] if harms and real.folder else []
    lines += [f"The plan, history, logs and stores are in {real.folder}"] if real.folder else []
    for line in lines:
        console.print(Text(escape_control_chars(line)))
