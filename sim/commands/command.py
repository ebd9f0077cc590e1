"""``refjs sim``: run a scenario, run many, judge a recorded history.

Exit codes:

- 0: every checked property held.
- 1: ``replay`` or ``diff`` found that two histories differ.
- 2: the input was invalid.
- 3: a safety property was violated.
- 4: only liveness properties were violated.
- 5: the run was stuck: simulated time stopped advancing, or the clients could never start.
- 6: acknowledged messages were lost to faults that no cluster of that size can survive.
- 130: the command was interrupted; the work completed so far is kept.
"""

from __future__ import annotations

import argparse
import json
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias

from rich.console import Console
from rich.table import Table

from sim.bad_input import BadInputError
from sim.checkers.verdict import Exit
from sim.scenarios.findings import FINDINGS
from sim.scenarios.registry import SCENARIOS
from sim.world.releases import Release

if TYPE_CHECKING:
    SubParsers: TypeAlias = argparse._SubParsersAction[ArgumentParser]  # noqa: SLF001 - it has no public name

BAD_INPUT: Final = 2
INTERRUPTED: Final = 130
_WHICH: Final = "one of the list, or your own as FILE.py:NAME"


def add_parser(subparsers: SubParsers) -> None:
    """Add ``sim`` with its commands; what is parsed is for ``run``."""
    sim = subparsers.add_parser("sim", help="simulate clusters under faults and judge what happened")
    commands = sim.add_subparsers(dest="sim_command", required=True, metavar="COMMAND")
    there = _command(commands, "list", "list the scenarios", "list")
    there.add_argument("--json", action="store_true", help="print a line of JSON for each scenario")
    there.set_defaults(sim_run=_list)
    one = _command(commands, "run", "run a scenario, or a plan", "run leader_crash --seed 7 --story")
    one.add_argument("scenario", nargs="?", help=f"{_WHICH} (default: the plan's)")
    one.add_argument("--seed", type=int, help="draws the plan and every delay (default: the plan's, or 1)")
    one.add_argument("--plan", type=Path, metavar="FILE", help="follow this plan (YAML) instead of one that is drawn")
    _profile(one)
    one.add_argument("--save-plan", type=Path, metavar="FILE", help="write the plan, to be read, edited and run again")
    _output(one)
    one.set_defaults(sim_run=_later("run_command", "run_one"))
    _add_plan_commands(commands)
    again = _command(commands, "judge", "judge a history that was saved", "judge run.jsonl --json")
    again.add_argument("history_file", type=Path, metavar="FILE")
    again.add_argument("--scenario", default="", help="judge by this one's properties, such as mine.py:NAME")
    _output(again)
    again.set_defaults(sim_run=_later("run_command", "judge_file"))
    found = _command(commands, "gallery", "show what others found in released servers", "gallery power_failure")
    names = ", ".join(finding.name for finding in FINDINGS)
    found.add_argument("finding", nargs="*", metavar="FINDING", help=f"only these of {names}")
    found.add_argument("--json", action="store_true", help="print a line of JSON for each finding")
    found.add_argument("--plans", action="store_true", help="print the plan of each finding as YAML")
    found.set_defaults(sim_run=_later("gallery_command", "show_gallery"))
    _add_campaign(commands)
    _add_exploration(commands)


def _later(module: str, name: str) -> Command:
    """Return a command whose module is loaded when it is carried out: a list or a help text does not wait for it."""

    def carry_out(args: Namespace) -> int:
        command: Command = vars(import_module(f"sim.commands.{module}"))[name]
        return command(args)

    return carry_out


def _command(commands: SubParsers, name: str, does: str, example: str) -> ArgumentParser:
    """Add a command with its help, which ends in an example."""
    about = does[0].upper() + does[1:]
    return commands.add_parser(name, help=does, description=about, epilog=f"example: refjs sim {example}")


def _add_plan_commands(commands: SubParsers) -> None:
    again = _command(commands, "replay", "run what was kept again: does it come to the same?", "replay plan.yaml")
    again.add_argument("file", type=Path, metavar="FILE", help="a plan or a history")
    again.add_argument("--json", action="store_true", help="print the verdicts as one JSON object")
    _verbose(again)
    again.set_defaults(sim_run=_later("plan_commands", "replay"))
    less = _command(commands, "shrink", "make a failing plan as small as it goes", "shrink failing.yaml")
    which = "a plan, a history, or with --seed a scenario, your own as FILE.py:NAME"
    less.add_argument("what", metavar="FILE|SCENARIO", help=which)
    less.add_argument("--seed", type=int, default=1, help="of the scenario (default 1)")
    _profile(less)
    less.add_argument("--out", type=Path, metavar="FILE", help="write the small plan there instead of printing it")
    less.add_argument("--json", action="store_true", help="print verdicts and plan as one JSON object")
    less.set_defaults(sim_run=_later("plan_commands", "shrink_plan"))
    two = _command(commands, "diff", "show where two runs part for the first time", "diff one.jsonl other.yaml")
    two.add_argument("one", type=Path, metavar="A", help="a history, or a plan, which is run")
    two.add_argument("other", type=Path, metavar="B")
    two.add_argument("--json", action="store_true", help="print what differs as one JSON object")
    two.set_defaults(sim_run=_later("plan_commands", "diff"))


def _add_campaign(commands: SubParsers) -> None:
    example = "campaign chaos --seeds 10000 --out chaos.parquet"
    many = _command(commands, "campaign", "run many seeds of a scenario, on all cores or a cluster", example)
    many.add_argument("scenario", help=_WHICH)
    how_many = "how many (default 100, and with --until-failure no end)"
    many.add_argument("--seeds", type=_positive, metavar="N", help=how_many)
    many.add_argument("--until-failure", action="store_true", help="stop at the first run that fails")
    many.add_argument("--first", type=int, default=0, metavar="SEED", help="the first seed (default 0)")
    _profile(many)
    many.add_argument("--out", type=Path, metavar="FILE", help="keep results (.jsonl or .parquet), or go on with them")
    many.add_argument("--jobs", type=_positive, metavar="N", help="how many processes (default: one for each core)")
    many.add_argument("--scheduler", default="", metavar="ADDRESS", help="a Dask cluster's, such as tcp://host:8786")
    many.add_argument("--json", action="store_true", help="print a line of JSON for each run, as they end")
    many.set_defaults(sim_run=_later("campaign_command", "run_campaign"))


def _add_exploration(commands: SubParsers) -> None:
    does = "draw and change whole runs, and go on with those that reached something new"
    new = _command(commands, "explore", does, "explore --minutes 10")
    new.add_argument("--minutes", type=_positive, metavar="N", help="for how long (default: until it is interrupted)")
    new.add_argument("--runs", type=_positive, metavar="N", help="how many runs at most")
    where = "keep plans there, and go on with those that are there (default: exploration)"
    new.add_argument("--out", type=Path, default=Path("exploration"), metavar="FOLDER", help=where)
    new.add_argument("--jobs", type=_positive, metavar="N", help="how many processes (default: one for each core)")
    which = "only plans of this scenario; again for more (default: all in which everything is drawn)"
    new.add_argument("--scenario", action="append", metavar="NAME", help=which)
    new.add_argument("--seed", type=int, help="what the plans are drawn from (default: the time)")
    new.add_argument("--json", action="store_true", help="print a line of JSON for each objection")
    new.set_defaults(sim_run=_later("explore_command", "run_exploration"))


def run(args: Namespace) -> int:
    """Carry out what was parsed; bad input is one sentence on standard error and exit code 2."""
    command: Command = args.sim_run
    try:
        return command(args)
    except BadInputError as error:
        print(f"refjs sim: {error}", file=sys.stderr)
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        print(f"refjs sim: {where}{error.strerror or error}", file=sys.stderr)
    return BAD_INPUT


def _output(parser: ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print the verdicts as one JSON object")
    parser.add_argument("--history", type=Path, metavar="FILE", help="write the history as JSON lines")
    parser.add_argument("--picture", type=Path, metavar="FILE", help="draw the run (.png, .svg or .pdf)")
    parser.add_argument("--report", type=Path, metavar="FILE", help="write a page that shows everything (.html)")
    parser.add_argument("--story", action="store_true", help="tell what happened in a few sentences")
    _verbose(parser)


def _verbose(parser: ArgumentParser) -> None:
    parser.add_argument("-v", "--verbose", action="store_true", help="also print the verdict on every property")


def _profile(parser: ArgumentParser) -> None:
    does = f"let the servers follow the rules of a release: {', '.join(Release)}"
    parser.add_argument("--profile", type=_release, metavar="RELEASE", help=does)


def _release(text: str) -> Release:
    try:
        return Release(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is none of {', '.join(Release)}") from None


def _positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError(f"{number} is not positive")
    return number


def _list(args: Namespace) -> int:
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
    Console().print(table)
    return Exit.OK


Command: TypeAlias = Callable[[Namespace], int]
