"""``refjs sim replay``, ``shrink`` and ``diff``: the commands that work on a saved run.

A run is saved either as a plan (YAML) or as a history (JSON lines). A history also contains its plan.
"""

import re
import shlex
import sys
from argparse import Namespace
from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

import msgspec
from msgspec.structs import replace
from rich.console import Console

from refjs import __version__
from refjs.search.run import SearchRun
from refjs.support.exit_codes import Exit
from refjs.support.headline import print_headline
from refjs.support.input_files import DOCUMENT_MAX, RECORDS_MAX, read_text_file
from refjs.support.terminal import Progress, escape_control_chars, make_console
from refjs.support.wording import format_count
from sim.analysis.divergence import first_divergence, plan_differences
from sim.checkers.headline import choose_exit_code_of_run, describe_failure, describe_result
from sim.checkers.verdict import CheckResult, Kind
from sim.commands.server_options import read_server_choice
from sim.commands.verdict_table import format_result_json, print_server, print_total_loss, print_verdict
from sim.histories.history import History, parse_history
from sim.histories.records import Began, Record
from sim.plans.plan import BadPlanError, Plan, RecordedResult, in_words, parse_plan_file, plan_of
from sim.plans.server_choice import describe_server
from sim.report import story
from sim.scenarios.custom import file_part_of_name
from sim.scenarios.real_servers import build_planned_servers
from sim.scenarios.registry import SCENARIOS, scenario_named
from sim.scenarios.run_checks import check_run
from sim.scenarios.scenario import Run, Scenario, check_plan, complete, generate_plan, run
from sim.search.shrinking import Progress as Shrunk
from sim.search.shrinking import plan_size, shrink

_HISTORY_BEGINS: Final = re.compile(rb'\s*\{[^\n]*"type"\s*:')


@final
@dataclass(frozen=True, slots=True)
class Kept:
    """A run loaded from a file, with its plan and, if the file contains them, its fingerprint and history."""

    plan: Plan | None
    fingerprint: str = ""
    history: History | None = None


def check_saved_history(history: History, name: str = "") -> CheckResult:
    """Check a history that was loaded from a file.

    A history saved by the simulator gets the same verdict as the original run. If ``name`` is given, the history is
    checked against the properties of the scenario with that name. If the history names a user's scenario file, that
    file is not executed unless ``name`` also names it.
    """
    plan = plan_of(history)
    if name:
        chosen = scenario_named(name)
        return (
            check_run(history, chosen.properties, chosen.checkers)
            if plan is None
            else check_plan(history, chosen, plan)
        )
    scenario = SCENARIOS.get(plan.scenario) if plan is not None else None
    if scenario is None and plan is not None and plan.is_real:
        scenario = SCENARIOS["fuzz"]  # It checks every property that holds for nats-server.
    if plan is None or scenario is None:
        return check_run(history)
    return check_plan(history, scenario, plan)


def plan_with_result(outcome: Run) -> Plan:
    """Return a run's plan together with its result, so that ``replay`` can later compare against that result."""
    return replace(outcome.plan, came_to=_record_result(outcome.result, outcome.history))


def _record_result(result: CheckResult, history: History) -> RecordedResult:
    violated = tuple(verdict.property_id for verdict in result.verdicts if not verdict.ok)
    return RecordedResult(result.kind, history.fingerprint(), violated, history.written_by)


def read_plan_or_history(path: Path) -> Kept:
    """Read a plan or a history. Raise ``BadPlanError`` or ``BadHistoryError`` if the file is neither."""
    data = read_text_file(path, RECORDS_MAX).encode()
    if _HISTORY_BEGINS.match(data):
        history = parse_history(data, path)
        return Kept(plan_of(history), history.fingerprint(), history)
    if len(data) > DOCUMENT_MAX:
        raise BadPlanError(f"{path} is not a history, and is larger than the {DOCUMENT_MAX >> 20} MiB of a plan")
    plan = parse_plan_file(data.decode(), path)
    return Kept(plan, plan.came_to.history if plan.came_to else "")


def run_plan(plan: Plan, *, scenario: str = "", seed: int | None = None) -> Run:
    """Run a plan. The scenario and the seed default to the values stored in the plan."""
    chosen = plan.seed if seed is None else seed
    return run(_find_scenario(scenario or plan.scenario), 1 if chosen is None else chosen, plan)


def _find_scenario(name: str) -> Scenario:
    if not name:
        raise BadPlanError("the plan does not name a scenario; add a `scenario:` line to it")
    return scenario_named(name)


def _run_plan_with_progress(plan: Plan, description: str) -> Run:
    """Run a plan. A build of nats-server comes first, because it has a progress display of its own."""
    if plan.is_real:
        scenario = _find_scenario(plan.scenario)
        build_planned_servers(scenario, complete(scenario, plan.seed or 0, plan))
    with Progress(description):
        return run_plan(plan)


def replay(args: Namespace) -> int:
    """Rerun a saved plan or history. The histories must be identical or, across versions, the verdicts the same."""
    with Progress(f"reading {args.file}"):
        kept = read_plan_or_history(args.file)
    plan = _require_replayable_plan(kept, args.file)
    outcome, saved = _run_plan_with_progress(plan, f"replaying {args.file}"), plan.came_to
    if kept.history is not None:
        with Progress(f"checking {args.file}"):
            saved = _record_result(check_saved_history(kept.history, plan.scenario), kept.history)
    new = _record_result(outcome.result, outcome.history)
    same = kept.fingerprint == new.history
    same_verdict = saved is not None and _describe_recorded_verdict(saved) == _describe_recorded_verdict(new)
    if args.json:
        more = {"scenario": outcome.scenario, "seed": outcome.seed, "expected": kept.fingerprint, "same": same}
        more |= {"same_verdict": same_verdict, "written_by": (saved and saved.refjs) or None}
        print(format_result_json(outcome.result, outcome.history, **more))
    else:
        console = make_console()
        print_verdict(console, outcome.result, verbose=args.verbose)
        print_total_loss(console, outcome.history, outcome.result)
        print_server(console, outcome.history)
        for line in _compare_recorded_results(saved, new):
            console.print(escape_control_chars(line), soft_wrap=True)
        if kept.history is not None and kept.history.written_by == __version__:
            _print_divergence(console, kept.history, outcome.history)
    if saved is None or not saved.history or same:
        return Exit.PASSED
    return Exit.PASSED if saved.refjs != __version__ and same_verdict else Exit.FAILED


def _describe_recorded_verdict(result: RecordedResult) -> str:
    if result.verdict == Kind.OK:
        return "passed"
    return describe_failure(Kind(result.verdict), result.violated) if result.verdict in tuple(Kind) else result.verdict


def _compare_recorded_results(saved: RecordedResult | None, new: RecordedResult) -> list[str]:
    """Return the sentences that compare a replay with the saved run."""
    if saved is None or not saved.history:
        return [f"The plan has no saved result to compare with. This run's fingerprint is {new.history[:16]}."]
    if saved.history == new.history:
        return [f"The history is identical: fingerprint {new.history[:16]}"]
    if saved.refjs == new.refjs:
        return [f"The history differs: fingerprint {new.history[:16]}, expected {saved.history[:16]}"]
    writer = f"refjs {saved.refjs}" if saved.refjs else "an earlier version of refjs"
    before = _describe_recorded_verdict(saved)
    is_same = before == _describe_recorded_verdict(new)
    return [
        f"This file was written by {writer}, so its history may differ from that of {new.refjs}.",
        "The verdict is the same." if is_same else f'The verdict differs. It was "{before}".',
    ]


def diff(args: Namespace) -> int:
    """Show the first difference between two runs. Return exit code 1 if the runs differ."""
    one, other = (_load_history_or_run_plan(path) for path in (args.one, args.other))
    servers = [describe_server(history) or None for history in (one, other)]
    plans = [plan.as_data() if (plan := plan_of(history)) else {} for history in (one, other)]
    differences, parting = plan_differences(*plans), first_divergence(one, other)
    if args.json:
        record = {"same": parting is None, "plan": differences, "parting": parting, "servers": servers}
        print(msgspec.json.encode(record).decode())
        return Exit.FAILED if parting else Exit.PASSED
    console = make_console(soft_wrap=True)
    if all(servers) and servers[0] != servers[1]:
        console.print(escape_control_chars(f"server: {servers[0]} vs. {servers[1]}"), style="dim")
    for difference in differences:
        console.print(escape_control_chars(f"plan, {difference}"), style="dim")
    if parting is None:
        console.print(f"The histories are identical ({format_count(len(one.records), 'record')}).")
        return Exit.PASSED
    _print_divergence(console, one, other)
    return Exit.FAILED


def shrink_plan(args: Namespace) -> int:
    """Shrink a failing plan and show progress. If the user interrupts, keep the smallest plan found so far."""
    if args.out:
        args.out.parent.resolve(strict=True)  # report a missing folder before shrinking, not after
    plan = _generate_or_read_plan(args)
    best = failing = _run_plan_with_progress(read_server_choice(args).apply(plan), "running the plan")
    with SearchRun() as search, search.playing("shrinking") as progress:
        for shrunk in shrink(failing, run_plan):
            best = shrunk.best
            progress.update(description=_format_shrink_progress(shrunk))
    plan = plan_with_result(best)
    if args.out:
        args.out.write_text(plan.dump(), encoding="utf-8")
    if args.json:
        print(
            format_result_json(best.result, best.history, scenario=best.scenario, seed=best.seed, plan=plan.as_data())
        )
    else:
        _print_shrunk_plan(failing, best, args.out)
    if search.is_interrupted:
        print("Interrupted. This is the smallest plan found so far.", file=sys.stderr)
    return Exit.INTERRUPTED if search.is_interrupted else choose_exit_code_of_run(best.result)


def _generate_or_read_plan(args: Namespace) -> Plan:
    if args.what in SCENARIOS or file_part_of_name(args.what) is not None:
        return generate_plan(scenario_named(args.what), args.seed)
    path = Path(args.what)
    if not path.exists():
        there = ", ".join(SCENARIOS)
        raise BadPlanError(f"{args.what!r} is neither a file nor a scenario; the scenarios are {there}")
    plan = _require_replayable_plan(read_plan_or_history(path), path)
    return replace(plan, setup=plan.setup or _find_scenario(plan.scenario).setup)  # The chosen server modifies it.


def _require_replayable_plan(kept: Kept, path: Path) -> Plan:
    if kept.plan is None:
        raise BadPlanError(f"{path} was not recorded by the simulator, so it cannot be run again")
    if kept.history is not None and next(kept.history.of(Began)).real and not kept.plan.is_real:
        raise BadPlanError(f"{path} was recorded in real time; rerun its plan with `refjs sim run --plan --start`")
    return kept.plan


def _load_history_or_run_plan(path: Path) -> History:
    """Return the history stored in a file. If the file holds a plan, run the plan and return its history."""
    with Progress(f"reading {path}"):
        kept = read_plan_or_history(path)
    if kept.history is not None:
        return kept.history
    return _run_plan_with_progress(_require_replayable_plan(kept, path), f"running {path}").history


def _print_divergence(console: Console, one: History, other: History) -> None:
    parting = first_divergence(one, other)
    if parting is None:
        return
    console.print(f"The histories first differ at line {parting.line}:")
    for record in parting.before:
        console.print(f"    {_format_record(record)}", style="dim")
    console.print(f"  - {_format_record(parting.one)}", style="red")
    console.print(f"  + {_format_record(parting.other)}", style="green")
    for name, (mine, theirs) in parting.differing_fields().items():
        console.print(escape_control_chars(f"    {name}: {mine} vs. {theirs}"))


def _format_record(record: Record | None) -> str:
    return "(end of history)" if record is None else msgspec.json.encode(record).decode()


def _print_shrunk_plan(failing: Run, best: Run, out: Path | None) -> None:
    console = make_console(soft_wrap=True)
    print_headline(console, best.result.kind, describe_result(best.result))
    console.print(f"Reduced {_describe_plan_size(failing.plan)} to {_describe_plan_size(best.plan)}:", style="bold")
    for line in (*in_words(best.plan), *story.describe_trace_steps(best.plan)):
        console.print(f"  {escape_control_chars(line)}")
    for paragraph in story.describe_run(best.history, best.result)[-2:]:
        console.print(escape_control_chars(paragraph))
    print_server(console, best.history)
    if out:
        console.print(escape_control_chars(f"To run it again: refjs sim replay {shlex.quote(str(out))}"), style="dim")
    else:
        console.print(plan_with_result(best).dump(), end="")


def _describe_plan_size(plan: Plan) -> str:
    faults, publishes, _, _ = plan_size(plan)
    return f"{format_count(faults, 'fault')} and {format_count(publishes, 'publish')}"


def _format_shrink_progress(shrunk: Shrunk) -> str:
    return f"shrinking: {_describe_plan_size(shrunk.best.plan)} left after {format_count(shrunk.runs, 'run')}"
