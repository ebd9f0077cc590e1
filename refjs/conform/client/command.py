"""Runs ``refjs conform client``. Its flags are defined with those of the other ``conform`` commands."""

import argparse
import re
import shlex
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from rich.console import Console

from refjs.conform import command as conform
from refjs.conform.client.reports import ClientReport
from refjs.conform.client.scenarios import SuiteError, random_multi_fault_scenarios, select_scenarios
from refjs.conform.client.session import Limits
from refjs.conform.client.suite import Suite
from refjs.conform.connections.redaction import redact_command
from refjs.conform.flags import write_markdown_and_badge
from refjs.conform.reports import baseline
from refjs.conform.running.run import Verdict
from refjs.search.run import SearchRun
from refjs.support.exit_codes import Exit
from refjs.support.vocabulary import STANDARD_OUTPUT, write_json

add_parser = conform.add_parser
_JOBS_MAX: Final = 200
_RANDOM_MAX: Final = 10_000


def run(args: argparse.Namespace) -> int:
    """Run the parsed command, and return the exit code."""
    return conform.run(args, {"client": _run_client_suite})


def _run_client_suite(args: argparse.Namespace, console: Console) -> int:
    if not 1 <= args.jobs <= _JOBS_MAX or not 0 <= args.random <= _RANDOM_MAX:
        raise SuiteError(f"--jobs must be from 1 to {_JOBS_MAX}, and --random from 0 to {_RANDOM_MAX:,}.")
    scenarios, excused = select_scenarios(args.scenario), _rename_former_faults(baseline.read(args.baseline))
    is_random = bool(args.random) or args.budget is not None
    if is_random:
        usable = [each for each in scenarios if each.name not in excused]
        scenarios = list(random_multi_fault_scenarios(usable, args.seed, args.random or _RANDOM_MAX))
    if args.list:
        if args.json is not None:
            conform.print_json([{"id": each.name, "title": each.title} for each in scenarios], args.json)
        for each in scenarios if args.json != STANDARD_OUTPUT else ():
            console.print(f"{each.name:40} {each.title}", soft_wrap=True)
        return Exit.PASSED
    limits = Limits(recovery=args.stall_after, margin=args.slow_after)
    suite = Suite(_split_driver_command(args.driver), args.jobs, args.start, limits)
    with SearchRun(args.budget) as search:
        with search.playing(
            "Playing scenarios", len(scenarios) if args.budget is None else None, unit="scenarios"
        ) as progress:
            suite.on_outcome = progress.advance
            suite.run_scenarios(scenarios, shrinks=is_random, budget=search.budget)
        return _report_outcomes(args, console, suite, excused, is_interrupted=search.is_interrupted)


def _rename_former_faults(reasons: Mapping[str, str]) -> dict[str, str]:
    """Return the reasons by scenario. A baseline of 0.4.0 or 0.5.0 has other names for three faults."""
    former = {"lost-reply": "lose_reply", "lame-duck": "lame_duck", "recreate-lost-reply": "recreate-unconfirmed"}
    return {
        re.sub(r"[^/+]+", lambda name: former.get(name[0], name[0]), scenario): reason
        for scenario, reason in reasons.items()
    }


def _report_outcomes(
    args: argparse.Namespace, console: Console, suite: Suite, excused: Mapping[str, str], *, is_interrupted: bool
) -> Exit:
    outcomes, limits = suite.list_outcomes(), suite.limits
    server = ["--start", redact_command(args.start)] if args.start else []
    options = ["--strict"] if args.strict else []
    for flag, name in (("--stall-after", "recovery"), ("--slow-after", "margin")):
        if getattr(limits, name) != getattr(Limits(), name):
            options += [flag, f"{getattr(limits, name):g}s"]
    again = ["refjs", "conform", "client", "--driver", args.driver, *server, *options, "--verbose", "--scenario"]
    report = ClientReport(
        suite.client,
        outcomes,
        excused,
        again,
        reported=suite.reported,
        is_strict=args.strict,
        is_interrupted=is_interrupted,
    )
    report.print_findings(console, verbose=args.verbose)
    write_markdown_and_badge(args, report.card)
    earlier = _rename_former_faults(baseline.read_earlier_reasons(args.write_baseline))
    formats: list[Callable[[], str]] = [
        report.format_junit,
        report.format_html,
        partial(report.format_baseline, earlier),
    ]
    # The baseline of an interrupted run would lack the failures that it has not reached.
    paths = args.junit, args.html, None if is_interrupted else args.write_baseline
    for path, format_text in zip(paths, formats, strict=True):
        if path is not None:
            path.write_text(format_text(), encoding="utf-8")
    if args.json is not None:
        write_json(args.json, report.format_json())
    if is_interrupted:
        return Exit.INTERRUPTED
    if all(each.verdict is Verdict.SKIPPED for each in outcomes):
        raise SuiteError("Every scenario was skipped, so nothing was tested; --verbose gives the reasons.")
    return Exit.FAILED if report.failed else Exit.PASSED


def _split_driver_command(driver: str) -> list[str]:
    try:
        words = shlex.split(driver)
    except ValueError:
        raise SuiteError("--driver has an unclosed quotation mark.") from None
    if not words:
        raise SuiteError("Pass --driver with the command that starts your driver, or --list.")
    return words
