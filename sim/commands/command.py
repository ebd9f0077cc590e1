"""``refjs sim``: run a scenario with one seed or many seeds, or check a recorded history.

This module defines the options, the help and the exit codes of every subcommand.
"""

import json
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Final

from rich.table import Table

from refjs.core.types.guarantee import Guarantee
from refjs.support import vocabulary
from refjs.support.bad_input import BadInputError
from refjs.support.exit_codes import Exit
from refjs.support.help_text import SubParsers, add_command, group_commands
from refjs.support.internal_error import InternalError
from refjs.support.release_names import NEWEST
from refjs.support.terminal import escape_control_chars, make_console
from refjs.support.vocabulary import Options, make_count_parser
from sim.limits import INT64_MAX
from sim.scenarios.findings import FINDINGS
from sim.scenarios.registry import INTERNAL_SCENARIOS, SCENARIOS

SEEDS_MAX: Final = 10_000_000
JOBS_MAX: Final = 1_024
_WHICH: Final = "a name from `refjs sim list`, or your own scenario as FILE.py:NAME"
_JOBS: Final = f"number of worker processes (default: one per core; at most {JOBS_MAX:,})"
_TASKS: Final = {
    "test an application or a configuration": ("app", "whatif"),
    "watch a failure": ("list", "run", "gallery"),
    "search for failures": ("campaign", "explore"),
    "study a saved run": ("shrink", "replay", "diff", "check"),
}
_INVALID: Final = {Exit.INVALID: "the input is invalid"}
_ALWAYS: Final = _INVALID | {Exit.INTERNAL_ERROR: "refjs had an internal error", 130: "interrupted"}
_FAILURES: Final = {
    Exit.FAILED: "failed: a property was violated, or the run was stuck; the output names the kind of failure",
    Exit.INCONCLUSIVE: (
        "inconclusive: nothing could be checked, or the faults caused a loss that no cluster of this size can avoid"
    ),
}
_VERDICTS: Final = {Exit.PASSED: "passed: every checked property held"} | _FAILURES | _ALWAYS


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``sim`` command and its subcommands. The caller passes the parsed arguments to ``run``."""
    about = "Run refjs sim COMMAND --help for the options and exit codes of a command."
    sim = add_command(subparsers, "sim", "simulate clusters under faults and check the results", about=about)
    commands = sim.add_subparsers(dest="sim_command", required=True, metavar="COMMAND")
    _add_list_command(commands)
    _add_run_command(commands)
    _add_app_command(commands)
    _add_whatif_command(commands)
    _add_replay_command(commands)
    _add_shrink_command(commands)
    _add_diff_command(commands)
    _add_check_command(commands)
    _add_gallery_command(commands)
    _add_campaign_command(commands)
    _add_explore_command(commands)
    group_commands(sim, commands, _TASKS)


def _make_lazy_command(module: str, name: str) -> Command:
    """Return a command that imports its module only when it runs, so that ``list`` and ``--help`` start quickly."""

    def carry_out(args: Namespace) -> int:
        command: Command = vars(import_module(f"sim.commands.{module}"))[name]
        return command(args)

    return carry_out


def _add_list_command(commands: SubParsers) -> None:
    codes = {Exit.PASSED: "the scenarios were listed"} | _INVALID
    parser = add_command(commands, "list", "list the scenarios", examples=["sim list"], exit_codes=codes)
    parser.add_argument("--all", action="store_true", help="also list the scenarios that serve refjs's own tests")
    vocabulary.add_json_option(parser, "print one line of JSON for every scenario")
    parser.set_defaults(sim_run=_list_scenarios)


def _add_run_command(commands: SubParsers) -> None:
    examples = [
        "sim run leader_crash --seed 7 --story",
        "sim run power_failure --release 2.12 --picture run.png",
        "sim run power_failure --real --release 2.12.1",
        "sim run leader_crash --start 'nats-server -c {config}'",
    ]
    parser = add_command(commands, "run", "run a scenario or a plan", examples=examples, exit_codes=_VERDICTS)
    parser.add_argument("scenario", nargs="?", help=f"{_WHICH} (default: the plan's scenario)")
    what = parser.add_argument_group("what to run")
    vocabulary.add_seed_option(what, "the seed for the plan and all random delays (default: the plan's, or 1)")
    _add_server_options(parser)
    what.add_argument("--plan", type=Path, metavar="FILE", help="run this YAML plan instead of generating one")
    what.add_argument("--trace", type=Path, metavar="FILE", help="play this JSON trace, such as one that a hunt saved")
    size = "with --trace: the number of servers and of each stream's replicas (default: 1, standalone; at most 5)"
    what.add_argument("--servers", type=make_count_parser(5), metavar="N", help=size)
    output = _add_output_options(parser)
    output.add_argument("--save-plan", type=Path, metavar="FILE", help="save the plan as YAML, to edit or replay it")
    where = (
        "save the plan, the history and real servers' logs in this new folder; --start also keeps the stores, and"
        " keeps a temporary folder after a failure"
    )
    output.add_argument("--keep", type=Path, metavar="FOLDER", help=where)
    _add_real_time_options(parser)
    parser.set_defaults(sim_run=_make_lazy_command("run_command", "run_one"))


def _add_app_command(commands: SubParsers) -> None:
    codes = {
        Exit.PASSED: "passed: no seed made the application fail",
        Exit.INVALID: "the input is invalid, or the application cannot be tested in this way",
        Exit.FAILED: "failed: an assertion or the command failed, main raised an exception, or a part stalled",
        Exit.INCONCLUSIVE: "inconclusive: most seeds ended early, no fault happened, or a failure did not recur",
        Exit.INTERRUPTED: "interrupted; the output has what was found so far",
    }
    examples = [
        "sim app shop.py:main --seeds 200",
        "sim app shop.py:main --real",
        "sim app --exec 'go test -json -count=1 ./...'",
    ]
    does = "run your own application under faults"
    about = "A Python search stops at the first failure. With --exec, all seeds run. Failures are shrunk."
    parser = add_command(commands, "app", does, about=about, examples=examples, exit_codes=_ALWAYS | codes)
    which = "a Python script, or its async function, which takes the server URLs or reads NATS_URL"
    parser.add_argument("application", nargs="?", metavar="FILE.py:FUNCTION", help=which)
    search = parser.add_argument_group("the search")
    vocabulary.add_budget_option(search, "a run that has begun finishes, and shrinking takes extra time")
    vocabulary.add_seeds_option(
        search, "the number of seeds (default: 100, or unlimited with --budget)", most=SEEDS_MAX
    )
    vocabulary.add_seed_option(search, "the first seed", default=0)
    seconds = make_count_parser(86_400)
    how = "end a service that never returns after this time, which is simulated unless you use --exec"
    search.add_argument("--stop-after", type=seconds, metavar="SECONDS", help=how)
    how = "how long a consumer or a watcher may stay behind after the last fault (default: 60)"
    search.add_argument("--stall-after", type=seconds, metavar="SECONDS", help=how)
    how = "runs at a time (default: 1, because an application may use fixed ports or files; at most 64)"
    search.add_argument("--jobs", type=make_count_parser(64), metavar="N", help=how)
    settings = "a configuration file with accounts, users and limits; it needs --real, --checkout or --exec"
    server = _add_server_options(parser, f"the server to test against (default: {NEWEST})", settings)
    which = f"test against refjs, but without this guarantee; can be repeated: {', '.join(Guarantee)}"
    server.add_argument("--without", action="append", default=[], metavar="GUARANTEE", help=which)
    python = parser.add_argument_group("Python", "run the application in simulated time")
    _add_scheduler_option(python)
    add = python.add_argument
    add("--args", metavar="WORDS", help="the program's own arguments, as in --args='-n 5 orders'")
    how = "search on if a fault makes main raise an exception other than an assertion"
    add("--only-assertions", action="store_true", help=how)
    _add_exec_options(parser)
    output = parser.add_argument_group("output")
    how = "save the shrunk plan of a failure (default with --exec: refjs-plan-N.yaml)"
    output.add_argument("--out", type=Path, metavar="FILE", help=how)
    how = (
        "print the result as one JSON object; a failure has verdict, seed, plan and timeline, and with --exec also"
        " plan_file, replays (the numbers of failures and attempts), and the list of all failures"
    )
    vocabulary.add_json_option(output, how)
    output.add_argument("-v", "--verbose", action="store_true", help="print every event of the failing run")
    parser.set_defaults(sim_run=_make_lazy_command("app_command", "run_app"))


def _add_exec_options(parser: ArgumentParser) -> None:
    how = "run a command in real time, against a new test cluster for each seed"
    add = parser.add_argument_group("any language", how).add_argument
    add("--exec", metavar="COMMAND", help="a shell command that connects to NATS_URL and exits with 0")
    how = (
        "mild: only faults that a client library absorbs, which suits an existing test suite (default);"
        " moderate: faults that need retries and idempotence, but none in set-up or clean-up; severe: API requests too"
    )
    add("--level", choices=("mild", "moderate", "severe"), help=how)
    add("--port", type=make_count_parser(65_535), help="the first server's port, for a command with a fixed address")
    add("--snapshot", type=Path, metavar="FILE", help="start each run with the data that `refjs ctl save` has written")
    add("--fail-fast", action="store_true", help="stop at the first seed that fails")
    add("--kill", action="store_true", help="allow faults that kill the command with SIGKILL and start it again")
    how = (
        "when a command that has not ended fails (default: 90 s plus three times the run without faults, and 600 s for"
        " that run or a saved plan)"
    )
    add("--timeout", type=make_count_parser(86_400), metavar="SECONDS", help=how)
    how = "play a saved plan three times instead of searching; a plan holds no command, so pass --exec too"
    add("--plan", type=Path, metavar="FILE", help=how)


def _add_whatif_command(commands: SubParsers) -> None:
    does = "predict the losses, stalls and duplicates that failures cause with your configuration"
    codes = {Exit.PASSED: "the report was printed, even if it predicts a loss"} | _ALWAYS
    examples = ["sim whatif nats.conf stream.json consumer.json"]
    parser = add_command(commands, "whatif", does, examples=examples, exit_codes=codes)
    files = "nats.conf files, and the output of `nats stream info --json` and `nats consumer info --json`"
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE", help=files)
    cluster = parser.add_argument_group("the cluster and its failures")
    which = "simulate only this failure, such as kill or power_all; can be repeated (default: all)"
    cluster.add_argument("--failure", action="append", metavar="NAME", help=which)
    size = "the cluster size (default: inferred from the files; at most 9)"
    cluster.add_argument("--servers", type=make_count_parser(9), metavar="N", help=size)
    site = "a zone and its number of servers, such as a=2 or eu-west/a=2; can be repeated (default: from server_tags)"
    cluster.add_argument("--site", action="append", metavar="ZONE=N", help=site)
    for kind, default in (("zone", 1), ("region", 35)):
        far = f"the one-way latency between two {kind}s (default: {default}; at most 500)"
        cluster.add_argument(f"--{kind}-latency", type=make_count_parser(500), default=default, metavar="MS", help=far)
    length = "the length of an outage (default: 20; at most 600)"
    cluster.add_argument("--down", type=make_count_parser(600), metavar="SECONDS", help=length)
    which = f"the server to run (default: {NEWEST}); the first run of a release builds it with Go"
    vocabulary.add_release_option(cluster, which)
    cluster.add_argument("--checkout", type=Path, metavar="FOLDER", help="run the nats-server source in this folder")
    add = parser.add_argument_group("the workload").add_argument
    rate = "messages per second (default: 3; at most 100); the running time grows with the rate"
    add("--rate", type=make_count_parser(100), metavar="N", help=rate)
    work = "the time to process a message (default: 200); up to 20 workers per consumer start to keep up with the rate"
    add("--work-ms", type=make_count_parser(60_000), metavar="MS", help=work)
    add("--batch", type=make_count_parser(1_000), metavar="N", help="messages per pull request (default: 10)")
    runs = parser.add_argument_group("runs and output")
    count = "the runs behind each figure (default: 8); more seeds can find a worse case"
    vocabulary.add_seeds_option(runs, count, most=1_000, default=8)
    vocabulary.add_seed_option(runs, "the first seed; seed 0 cuts the power long after an fsync", default=0)
    runs.add_argument("--jobs", type=make_count_parser(JOBS_MAX), metavar="N", help=_JOBS)
    worst = "save the plan of each failure's worst run, which has the largest loss or else the longest stall"
    runs.add_argument("--plans", type=Path, metavar="FOLDER", help=worst)
    whole = "print the report as one JSON object, with the figures for refjs and the changes that did not help"
    vocabulary.add_json_option(runs, whole)
    parser.set_defaults(sim_run=_make_lazy_command("whatif_command", "run_whatif"))


def _add_replay_command(commands: SubParsers) -> None:
    does = "rerun a saved plan or history, and compare the results"
    about = (
        "One version of refjs always repeats a history exactly. If another version wrote the file, the history may"
        " differ, so only the verdicts must agree."
    )
    codes = {
        Exit.PASSED: "the result is the same, even if the run fails again, or the plan has no saved result",
        Exit.FAILED: "the history differs or, if another version wrote the file, the verdict differs",
    }
    examples = ["sim replay plan.yaml"]
    parser = add_command(commands, "replay", does, about=about, examples=examples, exit_codes=codes | _ALWAYS)
    parser.add_argument("file", type=Path, metavar="FILE", help="a plan or a history")
    vocabulary.add_json_option(parser, "print the verdicts as one JSON object")
    _add_verbose_option(parser)
    parser.set_defaults(sim_run=_make_lazy_command("plan_commands", "replay"))


def _add_shrink_command(commands: SubParsers) -> None:
    codes = (
        _FAILURES
        | _ALWAYS
        | {
            Exit.INVALID: "the input is invalid, or the run does not fail",
            Exit.INTERRUPTED: "interrupted; the smallest plan so far is kept",
        }
    )
    examples = ["sim shrink failing.yaml", "sim shrink power_failure --release 2.12 --out small.yaml"]
    parser = add_command(
        commands, "shrink", "reduce a failing plan to a minimal one", examples=examples, exit_codes=codes
    )
    which = "a plan, a history, or a scenario (a name or FILE.py:NAME) to run with --seed"
    parser.add_argument("what", metavar="FILE|SCENARIO", help=which)
    vocabulary.add_seed_option(parser, "the seed for the scenario", default=1)
    _add_server_options(parser)
    parser.add_argument("--out", type=Path, metavar="FILE", help="save the minimal plan instead of printing it")
    vocabulary.add_json_option(parser, "print the verdicts and the plan as one JSON object")
    parser.set_defaults(sim_run=_make_lazy_command("plan_commands", "shrink_plan"))


def _add_diff_command(commands: SubParsers) -> None:
    codes = {Exit.PASSED: "the histories are identical", 1: "the histories differ"} | _ALWAYS
    does, examples = "show the first difference between two runs", ["sim diff one.jsonl other.yaml"]
    parser = add_command(commands, "diff", does, examples=examples, exit_codes=codes)
    parser.add_argument("one", type=Path, metavar="A", help="a history, or a plan to run")
    parser.add_argument("other", type=Path, metavar="B", help="the history or plan to compare it with")
    vocabulary.add_json_option(parser, "print the differences as one JSON object")
    parser.set_defaults(sim_run=_make_lazy_command("plan_commands", "diff"))


def _add_check_command(commands: SubParsers) -> None:
    examples = ["sim check run.jsonl --json"]
    parser = add_command(commands, "check", "check a saved history", examples=examples, exit_codes=_VERDICTS)
    parser.add_argument("history_file", type=Path, metavar="FILE", help="a history, as JSON lines")
    parser.add_argument("--scenario", default="", help="check this scenario's properties, for example mine.py:NAME")
    parser.add_argument("--partial", action="store_true", help="accept a history that has no `ended` record")
    _add_output_options(parser)
    parser.set_defaults(sim_run=_make_lazy_command("run_command", "check_file"))


def _add_gallery_command(commands: SubParsers) -> None:
    codes = {
        Exit.PASSED: "passed: each bug was reproduced, and refjs does not have it",
        Exit.FAILED: "failed: a bug was not reproduced as expected, or refjs has it",
    }
    does, examples = "reproduce published bugs of nats-server releases", ["sim gallery power_failure"]
    parser = add_command(commands, "gallery", does, examples=examples, exit_codes=codes | _ALWAYS)
    names = ", ".join(finding.name for finding in FINDINGS)
    parser.add_argument("finding", nargs="*", metavar="FINDING", help=f"the findings to run (default: all): {names}")
    vocabulary.add_json_option(parser, "print one line of JSON per finding")
    parser.add_argument("--plans", action="store_true", help="print the plan of each finding as YAML")
    real = "show the bugs on nats-server itself, where a plan exists; the first run builds it with Go"
    parser.add_argument("--real", action="store_true", help=real)
    parser.set_defaults(sim_run=_make_lazy_command("gallery_command", "show_gallery"))


def _add_campaign_command(commands: SubParsers) -> None:
    does = "run a scenario with many seeds, on all cores or on a Dask cluster"
    examples = [
        "sim campaign chaos --budget 10m",
        "sim campaign chaos --seeds 10000 --out chaos.parquet",
        "sim campaign power_failure --real --release 2.12",
    ]
    codes = _VERDICTS | {Exit.INTERRUPTED: "interrupted; the results are saved, and the output says how to resume"}
    about = "The exit code is that of the worst run."
    parser = add_command(commands, "campaign", does, about=about, examples=examples, exit_codes=codes)
    parser.add_argument("scenario", nargs="?", help=f"{_WHICH} (default: the plan's scenario)")
    search = parser.add_argument_group("the search")
    vocabulary.add_budget_option(search, "the runs that are under way at the end are dropped")
    count = "the number of seeds (default: 100, or unlimited with --budget or --until-failure)"
    vocabulary.add_seeds_option(search, count, most=SEEDS_MAX)
    vocabulary.add_seed_option(search, "the first seed", default=0)
    how = "stop at the first run that fails; an allowed loss is no failure"
    search.add_argument("--until-failure", action="store_true", help=how)
    how = "run this YAML plan with every seed, so that only the random delays and timeouts vary"
    search.add_argument("--plan", type=Path, metavar="FILE", help=how)
    _add_server_options(parser)
    runs = parser.add_argument_group("workers and output")
    runs.add_argument("--jobs", type=make_count_parser(JOBS_MAX), metavar="N", help=_JOBS)
    _add_scheduler_option(runs)
    where = "save the results to this .jsonl or .parquet file, or resume from it"
    runs.add_argument("--out", type=Path, metavar="FILE", help=where)
    vocabulary.add_json_option(runs, "print one line of JSON per run, in seed order")
    parser.set_defaults(sim_run=_make_lazy_command("campaign_command", "run_campaign"))


def _add_explore_command(commands: SubParsers) -> None:
    does = "search for bugs with random plans, in refjs or in nats-server"
    about = "On refjs, the search mutates the plans that cover new code. The exit code is that of the worst failure."
    codes = _VERDICTS | {
        Exit.PASSED: "passed: no run failed",
        Exit.INCONCLUSIVE: "inconclusive: no run finished, or the worst result was an allowed loss",
        Exit.INTERRUPTED: "interrupted; the plans and reports so far are kept",
    }
    examples = ["sim explore --budget 10m", "sim explore --real --release 2.12.1 --budget 10m"]
    parser = add_command(commands, "explore", does, about=about, examples=examples, exit_codes=codes)
    search = parser.add_argument_group("the search")
    vocabulary.add_budget_option(search, "shrinking takes extra time (default: until interrupted)")
    how = "play this many plans, and then finish investigating their failures"
    search.add_argument("--runs", type=make_count_parser(INT64_MAX), metavar="N", help=how)
    how = "the seed for generating plans (default: the current time)"
    vocabulary.add_seed_option(search, how)
    which = "explore only this scenario; can be repeated (default: all fully randomised scenarios)"
    search.add_argument("--scenario", action="append", metavar="NAME", help=which)
    search.add_argument("--jobs", type=make_count_parser(JOBS_MAX), metavar="N", help=_JOBS)
    _add_scheduler_option(search)
    server = _add_server_options(parser, f"the release of nats-server, with --real (default: {NEWEST})")
    how = "with --real, upgrade some servers to this release in a third of the plans"
    vocabulary.add_release_option(server, how, "--upgrade-to")
    output = parser.add_argument_group("output")
    where = (
        "save plans in this folder, and resume from the plans in it; with --real, each finding gets a folder there"
        " with a report and the logs (default: exploration)"
    )
    output.add_argument("--out", type=Path, default=Path("exploration"), metavar="FOLDER", help=where)
    how = "print one line of JSON per finding, with its kind, plan and server; --real adds its harm and conditions"
    vocabulary.add_json_option(output, how)
    parser.set_defaults(sim_run=_make_lazy_command("explore_command", "run_exploration"))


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
    except ModuleNotFoundError:
        raise  # The caller names the missing extra.
    except Exception as error:  # noqa: BLE001 - Python's exit code 1 would look like a violation
        failed = InternalError.of(f"running {args.sim_command}", error)
        print(escape_control_chars(failed.describe_with_place()), file=sys.stderr)
        return Exit.INTERNAL_ERROR
    return Exit.INVALID


def _add_output_options(parser: ArgumentParser) -> Options:
    output = parser.add_argument_group("output")
    _add_verbose_option(output)
    output.add_argument("--story", action="store_true", help="also print a timeline of the faults and their effects")
    vocabulary.add_json_option(output, "print the verdicts as one JSON object")
    output.add_argument("--history", type=Path, metavar="FILE", help="save the history as JSON lines")
    output.add_argument("--picture", type=Path, metavar="FILE", help="save a timeline of the run (.png, .svg or .pdf)")
    output.add_argument("--report", type=Path, metavar="FILE", help="save an interactive report (.html)")
    return output


def _add_server_options(parser: ArgumentParser, release: str = "", config: str = "") -> Options:
    """Add the options that ``read_server_choice`` reads."""
    server = parser.add_argument_group("the server")
    which = release or "the server to imitate or to run (default: the scenario's, usually refjs)"
    vocabulary.add_release_option(server, which)
    how = f"run nats-server itself in simulated time, by default {NEWEST}; the first run builds it with Go"
    server.add_argument("--real", action="store_true", help=how)
    server.add_argument("--checkout", type=Path, metavar="FOLDER", help="like --real, with the source in this folder")
    how = config or "give real servers the limits, timeouts and accounts of this file"
    server.add_argument("--config", type=Path, metavar="FILE", help=how)
    return server


def _add_real_time_options(parser: ArgumentParser) -> None:
    real = parser.add_argument_group("any server", "play in real time against processes on this machine")
    how = (
        "how to start one server, such as 'nats-server -c {config}'; {config} stands for its configuration file and"
        " {name} for its name, such as n1; no shell is involved"
    )
    vocabulary.add_start_option(real, how)
    how = "how to start a server after an `upgrade` fault; an upgrade to the plan's initial release is a rollback"
    real.add_argument("--upgrade-to", metavar="COMMAND", help=how)


def _add_scheduler_option(options: Options) -> None:
    where = "simulate on the Dask cluster whose scheduler has this address, such as tcp://host:8786"
    options.add_argument("--scheduler", default="", metavar="ADDRESS", help=where)


def _add_verbose_option(options: Options) -> None:
    does = "also print the verdict on every property, and the reason if one was not checked"
    options.add_argument("-v", "--verbose", action="store_true", help=does)


def _list_scenarios(args: Namespace) -> int:
    if args.json:
        for scenario in SCENARIOS.values():
            servers = scenario.setup.servers
            print(json.dumps({"scenario": scenario.name, "servers": servers, "question": scenario.question}))
        return Exit.PASSED
    table = Table(box=None, pad_edge=False)
    for title in ("scenario", "servers", "question"):
        table.add_column(title)
    for scenario in sorted(SCENARIOS.values(), key=lambda each: each.name in INTERNAL_SCENARIOS):
        if args.all or scenario.name not in INTERNAL_SCENARIOS:
            table.add_row(scenario.name, str(scenario.setup.servers), scenario.question)
    console, count = make_console(), len(INTERNAL_SCENARIOS)
    console.print(table)
    if args.all:
        console.print(f"The last {count} scenarios serve refjs's own tests.", style="dim")
    else:
        console.print(f"--all adds the {count} scenarios that serve refjs's own tests.", style="dim")
    return Exit.PASSED


Command = Callable[[Namespace], int]
