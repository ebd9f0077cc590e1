"""``refjs sim app``: run a user's application under faults, and explain its first failure."""

from __future__ import annotations

import json
import shlex
from argparse import Namespace
from collections.abc import Iterable
from typing import Final

import msgspec
from rich.text import Text

from refjs.observation.remarks import describe_remarks, describe_used_guarantees
from refjs.search.budget import Budget
from refjs.support.bad_input import BadInputError
from refjs.support.exit_codes import Exit
from refjs.support.headline import print_headline
from refjs.support.terminal import Progress, escape_control_chars, make_console
from sim.app.timeline import timeline
from sim.app_search import Observations, first_failure
from sim.checkers.headline import choose_exit_code_of_run, describe_result
from sim.checkers.verdict import Kind
from sim.commands.plan_commands import plan_with_result
from sim.commands.verdict_table import format_result_json
from sim.limits import INT64_MAX
from sim.scenarios.application import list_disabled_guarantees, parse_setup
from sim.scenarios.custom import load_application
from sim.wording import format_count
from sim.world.setup import Setup

_SEEDS: Final = 100
_ONLY_WITH_EXEC: Final = ("kill", "jobs", "timeout", "plan", "level", "port", "fail_fast")


def run_app(args: Namespace) -> int:
    """Run the seeds in order. Print the timeline of a failure, and save its plan if requested.

    ``--exec`` needs test servers, which the simulator does not know, so the caller supplies ``args.search_command``.
    """
    if (args.application is None) == (args.exec is None):
        raise BadInputError("name either a Python application as FILE.py:FUNCTION, or a command with --exec")
    for name in _ONLY_WITH_EXEC if args.exec is None else ("only_assertions", "args"):
        if getattr(args, name):
            raise BadInputError(f"--{name.replace('_', '-')} applies only {'without' if args.exec else 'with'} --exec")
    if args.out:
        args.out.parent.resolve(strict=True)  # report a missing folder before the search, not after it
    args.seeds = args.seeds or (_SEEDS if args.budget is None else None)
    setup, seeds = parse_setup(args.profile, args.without), range(args.seed, args.seed + (args.seeds or INT64_MAX))
    if args.exec is None:
        return _simulate_application(args, setup, seeds)
    return int(args.search_command(args, list_disabled_guarantees(setup), seeds))


def _simulate_application(args: Namespace, setup: Setup, seeds: range) -> int:
    try:
        arguments = tuple(shlex.split(args.args or ""))
    except ValueError:
        raise BadInputError("--args ends inside a quotation or an escape; write it as for a shell") from None
    stop_ms, stall_ms = 1000 * (args.stop_after or 0), 1000 * (args.stall_after or 0)
    setup = msgspec.structs.replace(setup, stop_after_ms=stop_ms, stall_after_ms=stall_ms, arguments=arguments)
    scenario = load_application(args.application, setup)
    name = scenario.name
    seen = Observations(only_assertions=args.only_assertions)
    with Progress(f"simulating {name}", args.seeds, unit="seeds") as progress:
        seen.on_failure = lambda seed: progress.update(description=f"seed {seed} fails; reducing its faults")
        found = first_failure(scenario, Budget(args.budget).limit(seeds), args.profile, progress.advance, seen)
    if found is None:
        return _print_search_without_failure(args, progress.completed, seen)
    seed, failing = found
    if args.out:
        args.out.write_text(plan_with_result(failing).dump(), encoding="utf-8")
    kind, findings = failing.result.kind, [each for verdict in failing.result.verdicts for each in verdict.findings]
    lines = findings if kind is Kind.STUCK else timeline(failing.plan, failing.history, is_whole=args.verbose)
    if args.json:
        print(
            format_result_json(failing.result, failing.history, seed=seed, plan=failing.plan.as_data(), timeline=lines)
        )
        return choose_exit_code_of_run(failing.result)
    if not failing.plan.faults and not failing.plan.clients:
        advice = " If the application is meant to run for ever, add --stop-after 60." if kind is Kind.LIVENESS else ""
        lines.append(f"No fault was needed.{advice}")
    elif [each.property_id for each in failing.result.verdicts if not each.ok] == ["exception"]:
        lines.append("This error is not a failed assertion. To search past such errors, add --only-assertions.")
    again = ["refjs", "sim", "app", name, "--seed", str(seed), "--seeds", "1", "--verbose"]
    options = {
        "--release": args.profile and args.profile.number,
        "--without": ",".join(setup.without),
        "--stop-after": args.stop_after,
        "--stall-after": args.stall_after,
    }
    again += [str(word) for option in options.items() if option[1] for word in option]
    again += [f"--args={args.args}"] if arguments else []
    if without := list_disabled_guarantees(setup):
        lines.append(f"These guarantees were off, as on nats-server: {', '.join(without)}.")
    lines += [] if args.verbose else [f"To see every event: {shlex.join(again)}"]
    _print_failing_run(kind, describe_result(failing.result), seed, lines)
    return choose_exit_code_of_run(failing.result)


def _print_search_without_failure(args: Namespace, passed: int, seen: Observations) -> int:
    used, is_inconclusive = sorted(seen.used_guarantees), 2 * seen.ended_early > passed
    code = Exit.INCONCLUSIVE if is_inconclusive else Exit.PASSED
    if args.json:
        optional = {"used_guarantees": used, "remarks": seen.remarks, "ended_early": seen.ended_early}
        more = {name: value for name, value in optional.items() if value}
        print(json.dumps({"verdict": "inconclusive" if is_inconclusive else "ok", "seeds": passed} | more))
        return code
    tried = format_count(passed, "seed")
    headline = (
        f"inconclusive: no assertion failed in {tried}"
        if is_inconclusive
        else f"passed: the application survived {tried}"
    )
    print_headline(make_console(), Kind.OK, headline)
    if seen.ended_early:
        print(f"{seen.ended_early:,} of them ended early with an error, so their later assertions were not checked.")
    for line in [*describe_remarks(seen.remarks), *describe_used_guarantees(used)]:
        print(escape_control_chars(line))
    return code


def _print_failing_run(kind: Kind, headline: str, seed: int, lines: Iterable[str]) -> None:
    console = make_console(soft_wrap=True)
    print_headline(console, kind, f"{headline} (seed {seed})")
    for line in lines:
        console.print(Text(escape_control_chars(line)))
