"""``refjs sim campaign``: run many seeds, show progress, and save each result so that the campaign can be resumed."""

import shlex
import sys
from argparse import Namespace
from collections import Counter
from contextlib import closing, nullcontext
from pathlib import Path
from typing import Final, final

import msgspec
from rich.text import Text

from refjs.core.types.units import SECOND
from refjs.search.budget import Budget
from refjs.search.run import SearchRun
from refjs.search.signals import defer_signals
from refjs.support.headline import COLORS
from refjs.support.terminal import Progress, escape_control_chars, make_console
from refjs.support.wording import format_count
from sim.checkers.headline import describe_failure
from sim.checkers.verdict import Kind, seconds
from sim.commands.server_options import list_server_options, read_server_choice
from sim.commands.verdict_table import judge_runs
from sim.plans.plan import BadPlanError, Plan, load_plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.custom import file_part_of_name
from sim.scenarios.ignored_settings import print_ignored_settings
from sim.scenarios.real_servers import build_planned_servers
from sim.scenarios.registry import scenario_named
from sim.search.campaigns.results import Results, Row
from sim.search.campaigns.runner import campaign, prepare_plan

SEEDS: Final = 100
"""The default number of runs in a campaign."""
_UNLIMITED: Final = 1 << 40
_FAILURES_SHOWN: Final = 20
_NO_FAILURES: Final = (Kind.OK, Kind.ALLOWED_LOSS)


def run_campaign(args: Namespace) -> int:
    """Run the seeds that have no saved result yet, and return the exit code of the worst verdict."""
    server, plan = _prepare_server_and_plan(args)
    args.seeds = args.seeds or (None if args.until_failure or args.budget is not None else SEEDS)
    results = Results(args.out) if args.out else None
    with SearchRun(args.budget) as search:
        tally = _Tally(args, search.budget)
        with search.playing(args.scenario, args.seeds, unit="runs") as progress:
            _run_seeds(args, (server, plan), results, tally, progress)
        rows = [tally.rows[seed] for seed in sorted(tally.rows)]
        runs = Counter((row.kind, row.violated) for row in rows)
        verdict = search.conclude(judge_runs(runs), format_count(len(rows), "run"))
        verdict.print_headline(stderr=args.json)
        if args.json:
            tally.print_remaining_results()
        else:
            _print_summary(rows, args, tally.new, search.elapsed_seconds)
        if search.is_interrupted:
            print(escape_control_chars(_save_and_format_resume_hint(args, rows)), file=sys.stderr)
    return verdict.code


def _prepare_server_and_plan(args: Namespace) -> tuple[ServerChoice, Plan | None]:
    """Return the server and the plan that ``--plan`` names, whose scenario is the default for ``args.scenario``."""
    plan = load_plan(args.plan) if args.plan else None
    args.scenario = args.scenario or (plan.scenario if plan else "")
    if not args.scenario:
        raise BadPlanError("specify a scenario, or a plan that names one; `refjs sim list` shows the scenarios")
    scenario, server = scenario_named(args.scenario), read_server_choice(args)
    if plan is not None:
        print_ignored_settings(scenario, prepare_plan(scenario, args.seed, server, plan))
    if plan is not None or server.real or scenario.setup.real:
        build_planned_servers(scenario, prepare_plan(scenario, args.seed, server, plan))
    return server, plan


@final
class _Tally:
    """The campaign's results so far. With ``--json``, results are printed in seed order as soon as possible."""

    def __init__(self, args: Namespace, budget: Budget) -> None:
        self.rows: dict[int, Row] = {}
        self.new = 0
        self.not_ok = 0
        self._has_failure = False
        self._next: int = args.seed
        self._is_printed: bool = args.json
        self._until_failure: bool = args.until_failure
        self._budget = budget

    def should_stop(self) -> bool:
        """Return whether the budget is spent, or ``--until-failure`` is set and a run has failed.

        Data loss from faults that no cluster could survive does not count as a failure.
        """
        return (self._until_failure and self._has_failure) or (self.new > 0 and self._budget.is_spent())

    def add_run_result(self, row: Row, *, is_new: bool = True) -> None:
        """Add the result of a run that has just finished or that an earlier campaign saved."""
        self.rows[row.seed] = row
        self.new += is_new
        self.not_ok += row.kind is not Kind.OK
        self._has_failure |= row.kind not in _NO_FAILURES

    def print_ready_results(self) -> None:
        """Print each result for which all earlier seeds have finished."""
        while self._is_printed and self._next in self.rows:
            print(msgspec.json.encode(self.rows[self._next]).decode(), flush=True)
            self._next += 1

    def print_remaining_results(self) -> None:
        """Print the remaining results, which were held back because an earlier seed never finished."""
        for seed in sorted(seed for seed in self.rows if seed >= self._next):
            print(msgspec.json.encode(self.rows[seed]).decode())


def _run_seeds(
    args: Namespace, what: tuple[ServerChoice, Plan | None], results: Results | None, tally: _Tally, progress: Progress
) -> None:
    """Run the seeds that have no saved result, and add their results to ``tally`` and ``results``."""
    server, plan = what
    seeds = range(args.seed, args.seed + (args.seeds or _UNLIMITED))
    if results:
        results.check_seeds_storable(seeds)
    known = results.find_completed_runs(args.scenario, seeds, server, plan) if results else {}
    if known:
        of_all = f" of {args.seeds:,}" if args.seeds else ""
        print(escape_control_chars(f"Resuming: {len(known):,}{of_all} runs are already in {args.out}"), file=sys.stderr)
        for row in known.values():
            tally.add_run_result(row, is_new=False)
        tally.print_ready_results()
        progress.advance(len(known))
    if tally.should_stop():
        return
    missing = (seed for seed in seeds if seed not in known)
    runs = campaign(args.scenario, missing, server=server, jobs=args.jobs, scheduler=args.scheduler, plan=plan)
    with results or nullcontext(), closing(runs):
        for row in runs:
            with defer_signals():  # The file and the count of saved runs must agree.
                if results:
                    results.add(row)
                tally.add_run_result(row)
            with progress.paused() if args.json else nullcontext():
                tally.print_ready_results()
            progress.advance()
            if tally.not_ok:
                progress.update(description=f"{args.scenario}, {tally.not_ok:,} failing")
            if tally.should_stop():
                break


def _save_and_format_resume_hint(args: Namespace, rows: list[Row]) -> str:
    """Return a message with the command that resumes the campaign.

    If ``--out`` was not given, this function first saves the results to a file with a default name.
    """
    file = file_part_of_name(args.scenario)
    out: Path = args.out or Path(f"{file.stem if file else args.scenario}-campaign.jsonl")
    if not args.out:
        with Results(out) as results:
            for row in rows:
                results.add(row)
    words = ["refjs", "sim", "campaign", args.scenario, *(["--seeds", str(args.seeds)] if args.seeds else [])]
    words += ["--seed", str(args.seed), *(["--until-failure"] if args.until_failure else [])]
    words += [] if args.budget is None else ["--budget", f"{args.budget:.10g}s"]
    words += list_server_options(args)
    words += ["--plan", str(args.plan)] if args.plan else []
    words += ["--scheduler", args.scheduler] if args.scheduler else []
    return f"Interrupted; {format_count(len(rows), 'run')} saved. To resume: {shlex.join([*words, '--out', str(out)])}"


def _describe_row(row: Row) -> str:
    return "passed" if row.kind is Kind.OK else describe_failure(row.kind, row.violated)


def _print_summary(rows: list[Row], args: Namespace, new: int, wall_seconds: float) -> None:
    console, wanted = make_console(soft_wrap=True), args.seeds or 0
    bad = [row for row in rows if row.kind is not Kind.OK]
    for row in bad[:_FAILURES_SHOWN]:
        said = f" {', '.join(row.violated)}: {row.finding}"
        console.print(Text.assemble((f"seed {row.seed}", COLORS[row.kind]), escape_control_chars(said)))
    if len(bad) > _FAILURES_SHOWN:
        console.print(f"and {format_count(len(bad) - _FAILURES_SHOWN, 'more seed')}")
    words = Counter(_describe_row(row).partition(":")[0] for row in rows)
    counts = ", ".join(f"{number:,} {word}" for word, number in words.most_common())
    simulated = sum(row.simulated_ns for row in rows) / SECOND
    done = f"{len(rows):,} of {format_count(wanted, 'run')}" if wanted else format_count(len(rows), "run")
    console.print(
        f"{done}: {counts or 'none'}; {simulated / 3600:,.1f} simulated hours; "
        f"{format_count(new, 'run')} in {wall_seconds:.1f} s ({new / wall_seconds:.1f} per second)"
    )
    if rows:
        console.print(escape_control_chars(_describe_servers(rows)))
        console.print(_describe_longest_waits(rows))
    if bad:
        console.print(escape_control_chars(_format_shrink_or_save_hint(bad[0], args)), style="dim")


def _format_shrink_or_save_hint(row: Row, args: Namespace) -> str:
    """Return a message with the command that shrinks a failing run, or that saves the run if its plan was fixed."""
    words = [row.scenario, "--seed", str(row.seed), *list_server_options(args)]
    if args.plan is None:
        return f"To minimise the first failure: refjs sim shrink {shlex.join(words)} --out small.yaml"
    words += ["--plan", str(args.plan)]
    return f"To see the first failure: refjs sim run {shlex.join(words)} --story --save-plan failing.yaml"


def _describe_servers(rows: list[Row]) -> str:
    """Say which servers ran. They can differ between seeds, because a scenario may draw releases and upgrades."""
    counts = Counter(row.server for row in rows)
    if len(counts) == 1:
        return f"servers: {rows[0].server}"
    return "servers: " + "; ".join(f"{server} ({format_count(runs, 'run')})" for server, runs in counts.most_common())


def _describe_longest_waits(rows: list[Row]) -> str:
    """Describe the longest publish wait and the longest leaderless period, each with its seed."""
    patient = max(rows, key=lambda row: row.waited_ns)
    said = f"longest wait for a publish: {seconds(patient.waited_ns)} (seed {patient.seed})"
    led = [(row.leaderless_ns, row.seed) for row in rows if row.leaderless_ns is not None]
    if not led:
        return said
    longest, seed = max(led, key=lambda pair: pair[0])
    return f"{said}; longest time without a leader: {seconds(longest)} (seed {seed})"
