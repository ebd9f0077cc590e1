"""``refjs sim``: run a scenario with one seed or many seeds, or check a recorded history.

Exit codes:

- 0: every checked property held.
- 1: ``replay`` or ``diff`` found that two histories differ.
- 2: the input was invalid.
- 3: a safety property was violated.
- 4: only liveness properties were violated.
- 5: the run was stuck: simulated time stopped advancing, or the clients could never start.
- 6: acknowledged messages were lost to faults that no cluster of the simulated size can survive.
- 7: ``explore --start`` found nothing, but examined too little.
- 130: the command was interrupted; the work completed so far is kept.
"""

from __future__ import annotations

import argparse
import json
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias

from rich.table import Table

from refjs.core.types.guarantee import Guarantee
from refjs.support.terminal import escape_control_chars, make_console
from sim.bad_input import BadInputError
from sim.checkers.verdict import Exit
from sim.former_names import current_scenario_name
from sim.limits import INT64_MAX
from sim.scenarios.findings import FINDINGS
from sim.scenarios.registry import SCENARIOS
from sim.world.releases import Release

if TYPE_CHECKING:
    SubParsers: TypeAlias = argparse._SubParsersAction[ArgumentParser]  # noqa: SLF001 - it has no public name

BAD_INPUT: Final = 2
SEEDS_MAX: Final = 10_000_000
JOBS_MAX: Final = 1_024
MINUTES_MAX: Final = 365 * 24 * 60
_WHICH: Final = "a name from `refjs sim list`, or your own scenario as FILE.py:NAME"
_JOBS: Final = f"number of worker processes (default: one per core; at most {JOBS_MAX:,})"
_EXIT_CODES: Final = (
    "exit codes: 0 all checked properties hold, 1 two histories differ, 2 invalid input, 3 safety violation, "
    "4 liveness violation, 5 the run was stuck, 6 a loss that no cluster could prevent, 130 interrupted"
)


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``sim`` command and its subcommands. The caller passes the parsed arguments to ``run``."""
    sim = subparsers.add_parser("sim", help="simulate clusters under faults and check the results", epilog=_EXIT_CODES)
    commands = sim.add_subparsers(dest="sim_command", required=True, metavar="COMMAND")
    there = _add_subcommand(commands, "list", "list the scenarios", "list")
    there.add_argument("--json", action="store_true", help="print one line of JSON per scenario")
    there.set_defaults(sim_run=_list_scenarios)
    one = _add_subcommand(commands, "run", "run a scenario or a plan", "run leader_crash --seed 7 --story")
    one.add_argument("scenario", nargs="?", help=f"{_WHICH} (default: the plan's scenario)")
    one.add_argument("--seed", type=int, help="seed for the plan and all random delays (default: the plan's, or 1)")
    one.add_argument("--plan", type=Path, metavar="FILE", help="run this YAML plan instead of generating one")
    one.add_argument("--trace", type=Path, metavar="FILE", help="play this JSON trace, such as one that a hunt saved")
    size = "with --trace: the number of servers and of each stream's replicas (default: 1, a standalone server)"
    one.add_argument("--servers", type=_make_bounded_int_parser(5), metavar="N", help=size)
    _add_profile_option(one)
    one.add_argument("--save-plan", type=Path, metavar="FILE", help="save the plan as YAML, to edit or replay it")
    _add_output_options(one)
    _add_real_server_options(one)
    one.set_defaults(sim_run=_make_lazy_command("run_command", "run_one"))
    _add_app_command(commands)
    _add_whatif_command(commands)
    _add_plan_commands(commands)
    again = _add_subcommand(commands, "check", "check a saved history", "check run.jsonl --json", "judge")
    again.add_argument("history_file", type=Path, metavar="FILE", help="a history, as JSON lines")
    again.add_argument("--scenario", default="", help="check this scenario's properties, for example mine.py:NAME")
    again.add_argument("--partial", action="store_true", help="accept a history that has no `ended` record")
    _add_output_options(again)
    again.set_defaults(sim_run=_make_lazy_command("run_command", "check_file"))
    does = "reproduce published bugs of nats-server releases"
    found = _add_subcommand(commands, "gallery", does, "gallery power_failure")
    names = ", ".join(finding.name for finding in FINDINGS)
    found.add_argument("finding", nargs="*", metavar="FINDING", help=f"the findings to run (default: all): {names}")
    found.add_argument("--json", action="store_true", help="print one line of JSON per finding")
    found.add_argument("--plans", action="store_true", help="print the plan of each finding as YAML")
    found.set_defaults(sim_run=_make_lazy_command("gallery_command", "show_gallery"))
    _add_campaign_command(commands)
    _add_explore_command(commands)


def _make_lazy_command(module: str, name: str) -> Command:
    """Return a command that imports its module only when it runs, so that ``list`` and ``--help`` start quickly."""

    def carry_out(args: Namespace) -> int:
        command: Command = vars(import_module(f"sim.commands.{module}"))[name]
        return command(args)

    return carry_out


def _add_subcommand(commands: SubParsers, name: str, does: str, example: str, *aliases: str) -> ArgumentParser:
    """Add a subcommand whose help text ends with an example."""
    about = does[0].upper() + does[1:]
    return commands.add_parser(
        name, aliases=aliases, help=does, description=about, epilog=f"example: refjs sim {example}"
    )


def _add_app_command(commands: SubParsers) -> None:
    app = _add_subcommand(commands, "app", "run your own application under faults", "app shop.py:main --seeds 200")
    which = "a Python script, or its async function, which takes the server URLs or reads NATS_URL"
    app.add_argument("application", nargs="?", metavar="FILE.py:FUNCTION", help=which)
    app.add_argument(
        "--seeds",
        type=_make_bounded_int_parser(SEEDS_MAX),
        default=100,
        metavar="N",
        help="number of seeds (default: 100)",
    )
    app.add_argument("--first", type=int, default=0, metavar="SEED", help="the first seed (default: 0)")
    _add_profile_option(app)
    which = f"switch off a guarantee that only refjs gives; can be repeated: {', '.join(Guarantee)}"
    app.add_argument("--without", action="append", default=[], metavar="GUARANTEE", help=which)
    seconds = _make_bounded_int_parser(86_400)
    how = "end a Python service that never returns after this simulated time"
    app.add_argument("--stop-after", type=seconds, metavar="SECONDS", help=how)
    app.add_argument("--args", metavar="WORDS", help="the Python program's own arguments, as in --args='-n 5 orders'")
    how = "in Python, search on if a fault makes main raise an exception other than an assertion"
    app.add_argument("--only-assertions", action="store_true", help=how)
    app.add_argument("--out", type=Path, metavar="FILE", help="save the shrunk plan of a failure")
    app.add_argument("--json", action="store_true", help="print the result as one JSON object")
    app.add_argument("-v", "--verbose", action="store_true", help="print every event of the failing run")
    real = app.add_argument_group(
        "any language", "run a command in real time, against a new test cluster for each seed"
    )
    real.add_argument("--exec", metavar="COMMAND", help="a shell command that connects to NATS_URL and exits with 0")
    real.add_argument("--kill", action="store_true", help="allow faults that kill the command and start it again")
    real.add_argument("--jobs", type=_make_bounded_int_parser(64), metavar="N", help="runs at a time (default: 1)")
    how = "when a run counts as stalled (default: 90 s plus three times the run without faults)"
    real.add_argument("--timeout", type=seconds, metavar="SECONDS", help=how)
    real.add_argument("--plan", type=Path, metavar="FILE", help="repeat a saved plan instead of searching")
    app.set_defaults(sim_run=_make_lazy_command("app_command", "run_app"))


def _add_whatif_command(commands: SubParsers) -> None:
    does = "predict the losses, stalls and duplicates that failures cause with your configuration"
    ask = _add_subcommand(commands, "whatif", does, "whatif nats.conf stream.json consumer.json")
    files = "nats.conf files, and the output of `nats stream info --json` and `nats consumer info --json`"
    ask.add_argument("files", nargs="*", type=Path, metavar="FILE", help=files)
    which = "simulate only this failure, such as kill or power_all; can be repeated"
    ask.add_argument("--failure", action="append", metavar="NAME", help=which)
    ask.add_argument(
        "--seeds", type=_make_bounded_int_parser(1_000), default=8, metavar="N", help="runs per figure (default: 8)"
    )
    ask.add_argument(
        "--servers",
        type=_make_bounded_int_parser(9),
        metavar="N",
        help="cluster size (default: inferred from the files)",
    )
    ask.add_argument(
        "--rate", type=_make_bounded_int_parser(100), metavar="N", help="messages per second (default: 3; at most 100)"
    )
    ask.add_argument(
        "--work-ms",
        type=_make_bounded_int_parser(60_000),
        metavar="MS",
        help="time to process a message (default: 200)",
    )
    ask.add_argument(
        "--batch", type=_make_bounded_int_parser(1_000), metavar="N", help="messages per pull request (default: 10)"
    )
    ask.add_argument(
        "--down", type=_make_bounded_int_parser(600), metavar="SECONDS", help="length of an outage (default: 20)"
    )
    release = "the nats-server release to model (default: nats-2.15)"
    ask.add_argument("--profile", type=_parse_release, metavar="RELEASE", help=release)
    ask.add_argument("--plans", type=Path, metavar="FOLDER", help="save the plan of each failure's worst run")
    ask.add_argument("--jobs", type=_make_bounded_int_parser(JOBS_MAX), metavar="N", help=_JOBS)
    ask.add_argument("--json", action="store_true", help="print the report as one JSON object")
    ask.set_defaults(sim_run=_make_lazy_command("whatif_command", "run_whatif"))


def _add_plan_commands(commands: SubParsers) -> None:
    again = _add_subcommand(
        commands, "replay", "rerun a saved plan or history and check that the result is identical", "replay plan.yaml"
    )
    again.add_argument("file", type=Path, metavar="FILE", help="a plan or a history")
    again.add_argument("--json", action="store_true", help="print the verdicts as one JSON object")
    _add_verbose_option(again)
    again.set_defaults(sim_run=_make_lazy_command("plan_commands", "replay"))
    less = _add_subcommand(commands, "shrink", "reduce a failing plan to a minimal one", "shrink failing.yaml")
    which = "a plan, a history, or a scenario (a name or FILE.py:NAME) to run with --seed"
    less.add_argument("what", metavar="FILE|SCENARIO", help=which)
    less.add_argument("--seed", type=int, default=1, help="seed for the scenario (default: 1)")
    _add_profile_option(less)
    less.add_argument("--out", type=Path, metavar="FILE", help="save the minimal plan instead of printing it")
    less.add_argument("--json", action="store_true", help="print the verdicts and the plan as one JSON object")
    less.set_defaults(sim_run=_make_lazy_command("plan_commands", "shrink_plan"))
    two = _add_subcommand(commands, "diff", "show the first difference between two runs", "diff one.jsonl other.yaml")
    two.add_argument("one", type=Path, metavar="A", help="a history, or a plan to run")
    two.add_argument("other", type=Path, metavar="B", help="the history or plan to compare it with")
    two.add_argument("--json", action="store_true", help="print the differences as one JSON object")
    two.set_defaults(sim_run=_make_lazy_command("plan_commands", "diff"))


def _add_campaign_command(commands: SubParsers) -> None:
    example = "campaign chaos --seeds 10000 --out chaos.parquet"
    many = _add_subcommand(
        commands, "campaign", "run a scenario with many seeds, on all cores or on a Dask cluster", example
    )
    many.add_argument("scenario", nargs="?", help=f"{_WHICH} (default: the plan's scenario)")
    many.add_argument("--plan", type=Path, metavar="FILE", help="run this YAML plan with every seed")
    how_many = f"number of seeds (default: 100, or unlimited with --until-failure; at most {SEEDS_MAX:,})"
    many.add_argument("--seeds", type=_make_bounded_int_parser(SEEDS_MAX), metavar="N", help=how_many)
    many.add_argument("--until-failure", action="store_true", help="stop at the first run that fails")
    many.add_argument("--first", type=int, default=0, metavar="SEED", help="the first seed (default: 0)")
    _add_profile_option(many)
    many.add_argument(
        "--out", type=Path, metavar="FILE", help="save results to this .jsonl or .parquet file, or resume from it"
    )
    many.add_argument("--jobs", type=_make_bounded_int_parser(JOBS_MAX), metavar="N", help=_JOBS)
    many.add_argument(
        "--scheduler", default="", metavar="ADDRESS", help="address of a Dask scheduler, such as tcp://host:8786"
    )
    many.add_argument("--json", action="store_true", help="print one line of JSON per run, in seed order")
    many.set_defaults(sim_run=_make_lazy_command("campaign_command", "run_campaign"))


def _add_explore_command(commands: SubParsers) -> None:
    does = "search for bugs by mutating the plans that cover new code"
    new = _add_subcommand(commands, "explore", does, "explore --minutes 10")
    new.add_argument(
        "--minutes",
        type=_make_bounded_int_parser(MINUTES_MAX),
        metavar="N",
        help="time limit (default: run until interrupted)",
    )
    new.add_argument("--runs", type=_make_bounded_int_parser(INT64_MAX), metavar="N", help="maximum number of runs")
    where = "save plans in this folder, and resume from the plans in it (default: exploration)"
    new.add_argument("--out", type=Path, default=Path("exploration"), metavar="FOLDER", help=where)
    jobs = f"{_JOBS}; with --start, the most clusters at once (default: 12 per core, up to 48)"
    new.add_argument("--jobs", type=_make_bounded_int_parser(JOBS_MAX), metavar="N", help=jobs)
    which = "explore only this scenario; can be repeated (default: all fully randomised scenarios)"
    new.add_argument("--scenario", action="append", type=current_scenario_name, metavar="NAME", help=which)
    new.add_argument("--seed", type=int, help="seed for generating plans (default: the current time)")
    new.add_argument("--json", action="store_true", help="print one line of JSON per violation")
    _add_real_server_options(new, is_search=True)
    new.set_defaults(sim_run=_make_lazy_command("explore_command", "run_exploration"))


def run(args: Namespace) -> int:
    """Run the parsed subcommand. On invalid input, print one sentence to standard error and return exit code 2."""
    command: Command = args.sim_run
    try:
        return command(args)
    except BadInputError as error:
        print(f"refjs sim: {escape_control_chars(str(error))}", file=sys.stderr)
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        print(escape_control_chars(f"refjs sim: {where}{error.strerror or error}"), file=sys.stderr)
    return BAD_INPUT


def _add_output_options(parser: ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print the verdicts as one JSON object")
    parser.add_argument("--history", type=Path, metavar="FILE", help="save the history as JSON lines")
    parser.add_argument("--picture", type=Path, metavar="FILE", help="save a timeline of the run (.png, .svg or .pdf)")
    parser.add_argument("--report", type=Path, metavar="FILE", help="save an interactive report (.html)")
    parser.add_argument("--story", action="store_true", help="also print a timeline of the faults and their effects")
    _add_verbose_option(parser)


def _add_real_server_options(parser: ArgumentParser, *, is_search: bool = False) -> None:
    real = parser.add_argument_group("real servers", "play in real time against processes on this machine")
    real.add_argument("--start", metavar="COMMAND", help="how to start one server, such as 'nats-server -c {config}'")
    real.add_argument("--upgrade-to", metavar="COMMAND", help="how to start a server after an `upgrade` fault")
    real.add_argument("--config", type=Path, metavar="FILE", help="give the servers the tuning settings of this file")
    where = "keep the plan, history, logs and stores in this new folder (default: a temporary one, kept on failure)"
    if is_search:
        how = "how to start a server to compare with; only the failures that it does not share count"
        real.add_argument("--control", metavar="COMMAND", help=how)
    else:
        real.add_argument("--keep", type=Path, metavar="FOLDER", help=where)


def _add_verbose_option(parser: ArgumentParser) -> None:
    parser.add_argument("-v", "--verbose", action="store_true", help="also print the verdict on every property")


def _add_profile_option(parser: ArgumentParser) -> None:
    does = f"make the servers imitate a release: {', '.join(Release)}"
    parser.add_argument("--profile", type=_parse_release, metavar="RELEASE", help=does)


def _parse_release(text: str) -> Release:
    try:
        return Release(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"unknown release {text!r}; choose from {', '.join(Release)}") from None


def _make_bounded_int_parser(most: int) -> Callable[[str], int]:
    """Return an argument type that accepts the whole numbers from 1 to ``most``."""

    def count(text: str) -> int:
        with suppress(ValueError):
            if 1 <= int(text) <= most:
                return int(text)
        raise argparse.ArgumentTypeError(f"expected a whole number from 1 to {most:,}, not {text!r}")

    return count


def _list_scenarios(args: Namespace) -> int:
    if args.json:
        for scenario in SCENARIOS.values():
            servers = scenario.setup.servers
            print(json.dumps({"scenario": scenario.name, "servers": servers, "question": scenario.question}))
        return Exit.OK
    table = Table(box=None, pad_edge=False)
    for title in ("scenario", "servers", "question"):
        table.add_column(title)
    for scenario in SCENARIOS.values():
        table.add_row(scenario.name, str(scenario.setup.servers), scenario.question)
    make_console().print(table)
    return Exit.OK


Command: TypeAlias = Callable[[Namespace], int]
