"""``refjs sim run`` and ``check``: run one simulation or check one history, and write the requested outputs."""

from argparse import Namespace
from contextlib import suppress
from pathlib import Path
from typing import Final

from rich.text import Text

from refjs.core.types.units import SECOND
from refjs.support.bad_input import BadInputError
from refjs.support.terminal import Progress, escape_control_chars, make_console
from refjs.support.wording import format_count
from sim.checkers.headline import choose_exit_code_of_run
from sim.checkers.verdict import CheckResult
from sim.commands.plan_commands import check_saved_history, plan_with_result
from sim.commands.server_options import read_server_choice
from sim.commands.verdict_table import format_result_json, print_figures, print_server, print_total_loss, print_verdict
from sim.faults import describe
from sim.histories.history import BadHistoryError, History, load
from sim.histories.records import Ended, Invoked
from sim.plans.actions import Play
from sim.plans.plan import BadPlanError, Plan, load_plan
from sim.plans.trace_files import BadTraceError, read_trace
from sim.report import page, story
from sim.scenarios.fuzz import single_trace_plan
from sim.scenarios.harms import find_harms
from sim.scenarios.ignored_settings import print_ignored_settings
from sim.scenarios.plan_generator import FAULT_FREE_MS
from sim.scenarios.real_servers import build_planned_servers
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Run, Scenario, complete, generate_plan, run
lazy from sim.commands import real_output
lazy from sim.commands.bug_report import find_known_failure, save_simulated_run, write_bug_report
lazy from sim.real.runner import create_run_folder, run_real

_PICTURES: Final = (".png", ".svg", ".pdf")
_OUTPUTS: Final = ("save_plan", "history", "picture", "report")


class UsageError(BadInputError):
    """Raised for invalid command-line arguments. The error message is one sentence."""


def run_one(args: Namespace) -> int:
    """Run a scenario or a plan, print the result, and write the requested files."""
    plan = _plan_from_arguments(args)
    name = args.scenario or (plan.scenario if plan else "")
    if not name:
        raise UsageError("specify a scenario, or a plan that names one; `refjs sim list` shows the scenarios")
    scenario = scenario_named(name)
    _validate_output_paths(args)
    seed = next(seed for seed in (args.seed, plan.seed if plan else None, 1) if seed is not None)
    plan = generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan)
    if args.start is not None:
        return _run_on_real_servers(args, scenario, seed, plan)
    if args.upgrade_to is not None:
        raise UsageError("--upgrade-to needs --start; in a simulation, set `release` in the plan's `upgrade` fault")
    plan = read_server_choice(args).apply(plan)
    if args.keep is not None and not plan.is_real:
        raise UsageError("--keep applies only to real servers; add --real or --start")
    build_planned_servers(scenario, plan)
    if args.keep is not None:
        create_run_folder(args.keep)
    if args.plan:
        print_ignored_settings(scenario, plan)
    with Progress(f"simulating {scenario.name}") as progress:
        outcome = run(scenario, seed, plan, capture=args.report is not None)
        progress.update(description="writing files")
        if args.save_plan:
            args.save_plan.write_text(plan_with_result(outcome).dump(), encoding="utf-8")
        if args.keep:
            save_simulated_run(outcome, args.keep)
        _save_requested_files(args, outcome.history, outcome.result, scenario.question)
    if args.json:
        notes = {"notes": outcome.notes} if outcome.notes else {}
        print(format_result_json(outcome.result, outcome.history, scenario=outcome.scenario, seed=seed, **notes))
    else:
        _print_verdict_and_summary(scenario, outcome, verbose=args.verbose)
        _print_story_if_requested(args, outcome.history, outcome.result)
    return choose_exit_code_of_run(outcome.result)


def _plan_from_arguments(args: Namespace) -> Plan | None:
    """Return the plan that ``--plan`` or ``--trace`` selects, if any."""
    if args.trace is None:
        if args.servers is not None:
            raise UsageError("--servers applies only to a trace; add --trace")
        return load_plan(args.plan) if args.plan else None
    if args.plan is not None:
        raise UsageError("specify either --plan or --trace; a plan can name a trace file in a `play` action")
    if args.start is not None:
        raise UsageError("--trace applies only to simulated servers; use `refjs conform trace` for real ones")
    name, servers = args.trace.name, args.servers or 1
    try:
        traces = {name: read_trace(args.trace)}
    except BadTraceError as error:
        raise UsageError(str(error)) from error
    return single_trace_plan(Play(FAULT_FREE_MS, "x1", (name,), servers, traces=traces), servers)


def _run_on_real_servers(args: Namespace, scenario: Scenario, seed: int, plan: Plan) -> int:
    """Play a plan against real processes, print the result, and write the requested files."""
    if args.release is not None or args.real or args.checkout:
        raise UsageError("--start names the server itself; remove --release, --real and --checkout")
    with Progress(f"playing {scenario.name} against real servers for {plan.end_ms / 1000:.0f} s"):
        options = {"config": args.config, "keep": args.keep}
        real = run_real(scenario, seed, plan, start=args.start, upgrade_to=args.upgrade_to or "", **options)
        outcome = real.run
        if real.folder is not None:
            versions = [f"{name}: {version}" for name, version in sorted(real.versions.items())]
            write_bug_report(outcome, real.folder, versions, real.epoch_ns)
        if args.save_plan:
            args.save_plan.write_text(plan.dump(), encoding="utf-8")
        _save_requested_files(args, outcome.history, outcome.result, scenario.question)
    if args.json:
        print(
            format_result_json(
                outcome.result,
                outcome.history,
                scenario=scenario.name,
                seed=seed,
                real=real_output.real_run_as_dict(real),
            )
        )
    else:
        real_output.print_run_result(real, verbose=args.verbose)
        _print_story_if_requested(args, outcome.history, outcome.result)
    return choose_exit_code_of_run(outcome.result)


def check_file(args: Namespace) -> int:
    """Check a saved history."""
    _validate_output_paths(args)
    with Progress(f"checking {args.history_file}"):
        history = _load_history(args.history_file, require_end=not args.partial)
        result = check_saved_history(history, args.scenario)
        _save_requested_files(args, history, result)
    if args.json:
        print(format_result_json(result, history))
    else:
        print_verdict(console := make_console(), result, verbose=args.verbose)
        print_total_loss(console, history, result)
        print_server(console, history)
        _print_story_if_requested(args, history, result)
    return choose_exit_code_of_run(result)


def _load_history(path: Path, *, require_end: bool) -> History:
    """Load a history file.

    Raise ``UsageError`` if the file holds a plan instead of a history, or ``BadHistoryError`` if the file is otherwise
    invalid.
    """
    try:
        return load(path, require_end=require_end)
    except BadHistoryError:
        with suppress(BadPlanError):
            load_plan(path)
            raise UsageError(f"{path} is a plan, not a history; use `refjs sim replay` to run it") from None
        raise


def _validate_output_paths(args: Namespace) -> None:
    """Raise ``UsageError`` if an output file has the wrong suffix or if two outputs name the same file."""
    if args.picture is not None and args.picture.suffix not in _PICTURES:
        raise UsageError(f"--picture must end in one of {', '.join(_PICTURES)}, not {args.picture.suffix!r}")
    if args.report is not None and args.report.suffix in _PICTURES:
        raise UsageError(f"--report writes HTML; use --picture for a {args.report.suffix} file")
    first: dict[Path, str] = {}
    for name in _OUTPUTS:
        path: Path | None = vars(args).get(name)
        if path is not None and (path.is_file() or not path.exists()):  # skip devices such as /dev/null
            path.parent.resolve(strict=True)  # a missing folder is reported before the run, not after it
            option = f"--{name.replace('_', '-')}"
            other = first.setdefault(path.resolve(), option)
            if other != option:
                raise UsageError(f"{other} and {option} name the same file, {path}")


def _print_story_if_requested(args: Namespace, history: History, result: CheckResult) -> None:
    if args.story:
        print()
        for paragraph in story.describe_run(history, result):
            make_console(soft_wrap=True).print(escape_control_chars(paragraph))


def _save_requested_files(args: Namespace, history: History, result: CheckResult, question: str = "") -> None:
    if args.history:
        history.save(args.history)
    if args.picture:
        from sim.pictures import timeline  # noqa: PLC0415 - matplotlib takes longer to load than a run takes

        timeline.save(history, args.picture, result)
    if args.report:
        page.write_html_report(history, args.report, result, question)


def _print_verdict_and_summary(scenario: Scenario, outcome: Run, *, verbose: bool) -> None:
    """Print the verdict and a short summary; ``verbose`` adds the property table and the faults."""
    console, plan = make_console(), outcome.plan
    print_verdict(console, outcome.result, verbose=verbose)
    print_total_loss(console, outcome.history, outcome.result)
    print_figures(console, outcome.scenario, outcome.history)
    heading = Text.assemble((f"{outcome.scenario}, seed {outcome.seed}: ", "bold"), scenario.question)
    console.print(heading, soft_wrap=True)
    for fault in plan.faults:
        is_skipped = fault.at_ms >= plan.heal_ms
        if verbose or is_skipped:
            why = " (skipped: it is scheduled at or after heal_ms)" if is_skipped else ""
            console.print(Text(f"  {escape_control_chars(describe(fault))}{why}", style="dim"), soft_wrap=True)
    if outcome.files and (known := find_known_failure(outcome, find_harms(outcome.history, outcome.result))):
        console.print(Text(escape_control_chars(f"Known failure of nats-server ({known.id}): {known.title}")))
    for note in outcome.notes:
        console.print(Text(f"Note: {escape_control_chars(note)}"), soft_wrap=True)
    sizes = [
        f"{format_count((plan.setup or scenario.setup).servers, 'server')} ({escape_control_chars(outcome.server)})",
        format_count(sum(fault.at_ms < plan.heal_ms for fault in plan.faults), "fault"),
        format_count(sum(1 for _ in outcome.history.of(Invoked)), "publish"),
    ]
    speed = f"{outcome.simulated_ns / SECOND:,.0f} s simulated in {outcome.cpu_seconds:.2f} s of CPU time"
    console.print(Text(f"{', '.join(sizes)}; {speed}", style="dim"), soft_wrap=True)
    ended = next(outcome.history.of(Ended), None)
    unseed = f", unseed {ended.unseed}" if verbose and ended is not None else ""
    console.print(f"history fingerprint {outcome.history.fingerprint()[:16]}{unseed}", style="dim")
