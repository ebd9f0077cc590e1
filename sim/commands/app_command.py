"""``refjs sim app``: run a user's application under faults, and explain its first failure."""

from __future__ import annotations

import shlex
from argparse import Namespace

from rich.text import Text

from refjs.terminal import Progress, escape_control_chars, make_console
from sim.app.timeline import timeline
from sim.app_search import first_failure
from sim.checkers.verdict import Exit
from sim.commands.plan_commands import plan_with_result
from sim.commands.verdict_table import COLORS, as_json
from sim.scenarios.custom import BadScenarioError, load_scenario, scenario_file
from sim.wording import format_count


def run_app(args: Namespace) -> int:
    """Run the seeds in order until one fails. Print that failure's timeline, and save its plan if requested."""
    if scenario_file(args.application) is None:
        raise BadScenarioError(f"name the application as FILE.py:FUNCTION, not {args.application!r}")
    name = f"{args.application}:main" if args.application.endswith(".py") else args.application
    scenario = load_scenario(name)
    if scenario.guest is None:
        raise BadScenarioError(f"{name} is a scenario, not an async function; use `refjs sim campaign` to run it")
    if args.out:
        args.out.parent.resolve(strict=True)  # report a missing folder before the search, not after it
    with Progress(f"simulating {name}", args.seeds, unit="seeds") as progress:
        found = first_failure(scenario, range(args.first, args.first + args.seeds), args.profile, progress.advance)
    console = make_console(soft_wrap=True)
    if found is None:
        said = f"verdict: ok\nThe application passed {format_count(args.seeds, 'seed')}."
        print(f'{{"verdict": "ok", "seeds": {args.seeds}}}' if args.json else said)
        return Exit.OK
    seed, failing = found
    if args.out:
        args.out.write_text(plan_with_result(failing).dump(), encoding="utf-8")
    lines = timeline(failing.plan, failing.history, is_whole=args.verbose)
    if args.json:
        print(as_json(failing.result, failing.history, seed=seed, plan=failing.plan.as_data(), timeline=lines))
        return failing.result.exit_code
    kind = failing.result.kind
    console.print(Text.assemble("verdict: ", (kind.value, COLORS[kind]), f" (seed {seed})"))
    findings = [finding for verdict in failing.result.verdicts for finding in verdict.findings]
    for line in lines or findings:
        console.print(Text(escape_control_chars(line)))
    again = ["refjs", "sim", "app", name, "--first", str(seed), "--seeds", "1", "--verbose"]
    again += ["--profile", args.profile.value] if args.profile else []
    console.print(Text(f"To see every event: {escape_control_chars(shlex.join(again))}"))
    return failing.result.exit_code
