"""Runs ``refjs conform client``. Its flags are defined with those of the other ``conform`` commands."""

from __future__ import annotations

import argparse
import shlex
import shutil
import signal
from pathlib import Path
from typing import Final

from rich.console import Console

from refjs.conform import command as conform
from refjs.conform.clients.reports import ClientReport
from refjs.conform.clients.scenarios import SuiteError, random_multi_fault_scenarios, select_scenarios
from refjs.conform.clients.suite import Suite
from refjs.conform.flags import write_markdown_and_badge
from refjs.conform.reports import baseline
from refjs.conform.run import Verdict
from refjs.server.machine.descriptors import raise_open_file_limit
from refjs.support.terminal import Progress

add_parser = conform.add_parser
_JOBS_MAX: Final = 200
_RANDOM_MAX: Final = 10_000


def run(args: argparse.Namespace) -> int:
    """Run the parsed command, and return the exit code."""
    return conform.run(args, {"client": _run_client_suite})


def _run_client_suite(args: argparse.Namespace, console: Console) -> int:
    if not 1 <= args.jobs <= _JOBS_MAX or not 0 <= args.random <= _RANDOM_MAX:
        raise SuiteError(f"--jobs must be from 1 to {_JOBS_MAX}, and --random from 0 to {_RANDOM_MAX:,}.")
    scenarios, excused = select_scenarios(args.scenario), baseline.read(args.baseline)
    if args.random:
        scenarios = list(
            random_multi_fault_scenarios(
                [each for each in scenarios if each.name not in excused], args.seed, args.random
            )
        )
    if args.list:
        for each in scenarios:
            console.print(f"{each.name:40} {each.title}", soft_wrap=True)
        return conform.MET
    suite = Suite(
        _split_driver_command(args.driver), args.jobs, args.nats_server and _find_nats_server_binary(args.nats_server)
    )
    raise_open_file_limit()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with Progress("Playing scenarios", len(scenarios), unit="scenarios") as progress:
        suite.on_outcome = progress.advance
        outcomes = suite.run_scenarios(scenarios, shrinks=bool(args.random))
    server = ["--nats-server", args.nats_server] if args.nats_server else []
    again = ["refjs", "conform", "client", "--driver", args.driver, *server, "--verbose", "--scenario"]
    report = ClientReport(suite.client, outcomes, excused, again)
    report.print_findings(console, verbose=args.verbose)
    write_markdown_and_badge(args, report.card)
    formats = report.format_json, report.format_junit, report.format_html, report.format_baseline
    for path, format_text in zip((args.json, args.junit, args.html, args.write_baseline), formats, strict=True):
        if path is not None:
            path.write_text(format_text(), encoding="utf-8")
    if all(each.verdict is Verdict.SKIPPED for each in outcomes):
        raise SuiteError("Every scenario was skipped, so nothing was tested; --verbose gives the reasons.")
    return conform.NOT_MET if report.failed else conform.MET


def _split_driver_command(driver: str) -> list[str]:
    try:
        words = shlex.split(driver)
    except ValueError:
        raise SuiteError("--driver has an unclosed quotation mark.") from None
    if not words:
        raise SuiteError("Pass --driver with the command that starts your driver, or --list.")
    return words


def _find_nats_server_binary(name: str) -> Path:
    if (found := shutil.which(name)) is None:
        raise SuiteError(f"--nats-server must name a program, but {name} was not found.")
    return Path(found).resolve()
