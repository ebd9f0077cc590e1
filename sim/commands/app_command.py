"""``refjs sim app``: run a user's application under faults, and explain its first failure."""

import json
import shlex
from argparse import Namespace
from functools import partial
from time import time_ns
from typing import Final

import msgspec
from rich.text import Text

from refjs.search.loop import play_each
from refjs.search.run import SearchRun
from refjs.search.verdict import Verdict
from refjs.sim_app.observation.remarks import describe_remarks, describe_used_guarantees
from refjs.support.bad_input import BadInputError
from refjs.support.known_bugs import describe_known_bugs
from refjs.support.release_names import REFJS
from refjs.support.terminal import escape_control_chars, make_console
from refjs.support.wording import format_count
from sim.app.timeline import timeline
from sim.checkers.verdict import Kind
from sim.commands.plan_commands import plan_with_result
from sim.commands.server_options import list_server_options, read_server_choice
from sim.commands.verdict_table import format_result_json, judge_failure
from sim.limits import INT64_MAX
from sim.plans.plan import Plan
from sim.plans.server_choice import describe_planned_server
from sim.scenarios.application import parse_setup
from sim.scenarios.scenario import Run
from sim.search.applications import Application, Observations, load_and_play_seed, load_application_once
from sim.search.workers import open_workers
from sim.world.setup import Setup

_SEEDS: Final = 100
_ONLY_WITH_EXEC: Final = ("kill", "timeout", "plan", "level", "port", "fail_fast", "snapshot")


def run_app(args: Namespace) -> int:
    """Run the seeds in order. Print the timeline of a failure, and save its plan if requested.

    ``--exec`` needs test servers, which the simulator does not know, so the caller supplies ``args.search_command``.
    """
    if (args.application is None) == (args.exec is None):
        raise BadInputError("name either a Python application as FILE.py:FUNCTION, or a command with --exec")
    for name in _ONLY_WITH_EXEC if args.exec is None else ("only_assertions", "args", "scheduler"):
        if getattr(args, name):
            raise BadInputError(f"--{name.replace('_', '-')} applies only {'without' if args.exec else 'with'} --exec")
    if args.exec is not None and (args.real or args.checkout):
        raise BadInputError("--real and --checkout need simulated time, so they apply only to a Python application")
    if args.exec is None and args.config and not (args.real or args.checkout):
        raise BadInputError("--config applies only with --real, --checkout or --exec")
    if args.without and (args.real or args.checkout):
        raise BadInputError("--without applies only to refjs; remove it, or remove --real and --checkout")
    if args.out:
        args.out.parent.resolve(strict=True)  # report a missing folder before the search, not after it
    args.seeds = args.seeds or (_SEEDS if args.budget is None else None)
    setup, seeds = parse_setup(args.release, args.without), range(args.seed, args.seed + (args.seeds or INT64_MAX))
    if args.exec is None:
        return _simulate_application(args, setup, seeds)
    return int(args.search_command(args, setup.without, seeds))


def _simulate_application(args: Namespace, setup: Setup, seeds: range) -> int:
    try:
        arguments = tuple(shlex.split(args.args or ""))
    except ValueError:
        raise BadInputError("--args ends inside a quotation or an escape; write it as for a shell") from None
    stop_ms, stall_ms = 1000 * (args.stop_after or 0), 1000 * (args.stall_after or 0)
    setup = msgspec.structs.replace(setup, stop_after_ms=stop_ms, stall_after_ms=stall_ms, arguments=arguments)
    application = Application(args.application, msgspec.json.encode(setup), time_ns(), read_server_choice(args))
    scenario, seen = load_application_once(application), Observations()
    play = partial(load_and_play_seed, application, only_assertions=args.only_assertions)
    with SearchRun(args.budget) as search:
        with search.playing(f"simulating {scenario.name}", args.seeds, unit="seeds") as progress:
            assert scenario.rehearsal is not None, "an application has a run without faults"
            scenario.rehearsal()  # It must be the first run, to tell whether later runs depend on earlier ones.
            with open_workers(play, args.jobs or 1, args.scheduler) as workers:
                played = play_each(workers, search.budget.limit(seeds), in_order=True)
                failing = seen.find_failure(played, progress.advance)
            if failing is not None:
                progress.update(description=f"seed {failing.seed} fails; reducing its faults")
                seen.shrink_failure(scenario, failing)
        verdict = search.conclude(_judge_search(seen), format_count(seen.passed, "seed"))
        if seen.failure is None:
            _print_search_without_failure(args, verdict, scenario.setup, seen)
        else:
            _report_failure(args, verdict, scenario.setup, *seen.failure)
    return verdict.code


def _judge_search(seen: Observations) -> Verdict:
    if seen.failure is not None:
        seed, failing = seen.failure
        kind = failing.result.kind
        verdict = judge_failure(kind, (each.property_id for each in failing.result.verdicts if each.kind is kind))
        return verdict._replace(headline=f"{verdict.headline} (seed {seed})")
    tried = format_count(seen.passed, "seed")
    if 2 * seen.ended_early > seen.passed:
        return Verdict.inconclusive(f"no assertion failed in {tried}")
    return Verdict.passed(f"the application survived {tried}")


def _report_failure(args: Namespace, verdict: Verdict, setup: Setup, seed: int, failing: Run) -> None:
    if args.out:
        args.out.write_text(plan_with_result(failing).dump(), encoding="utf-8")
    kind, findings = failing.result.kind, [each for verdict in failing.result.verdicts for each in verdict.findings]
    lines = findings if kind is Kind.STUCK else timeline(failing.plan, failing.history, is_whole=args.verbose)
    if args.json:
        more = {"seed": seed, "plan": failing.plan.as_data(), "timeline": lines} | verdict.as_json()
        print(format_result_json(failing.result, failing.history, **more))
        return
    if not failing.plan.faults and not failing.plan.clients:
        advice = " If the application is meant to run for ever, add --stop-after 60." if kind is Kind.LIVENESS else ""
        lines.append(f"No fault was needed.{advice}")
    elif [each.property_id for each in failing.result.verdicts if not each.ok] == ["exception"]:
        lines.append("This error is not a failed assertion. To search past such errors, add --only-assertions.")
    again = ["refjs", "sim", "app", failing.scenario, "--seed", str(seed), "--seeds", "1", "--verbose"]
    options = {
        "--without": ",".join(setup.without),
        "--stop-after": args.stop_after,
        "--stall-after": args.stall_after,
    }
    again += list_server_options(args)
    again += [str(word) for option in options.items() if option[1] for word in option]
    again += [f"--args={args.args}"] if setup.arguments else []
    lines.append(f"The servers ran {failing.server}.")
    if setup.without and setup.release == REFJS:
        lines.append(f"These guarantees were off, as on nats-server: {', '.join(setup.without)}.")
    lines += [] if args.verbose else [f"To see every event: {shlex.join(again)}"]
    verdict.print_headline()
    console = make_console(soft_wrap=True)
    for line in lines:
        console.print(Text(escape_control_chars(line)))


def _print_search_without_failure(args: Namespace, verdict: Verdict, setup: Setup, seen: Observations) -> None:
    used, release, server = (
        sorted(seen.used_guarantees),
        setup.release,
        describe_planned_server(Plan(0, 1, setup=setup)),
    )
    if args.json:
        optional = {"used_guarantees": used, "remarks": seen.remarks, "ended_early": seen.ended_early}
        optional |= {"known_bugs": list(seen.known_bugs), "not_checked": ["stalls of watchers"] if setup.real else []}
        more = {name: value for name, value in optional.items() if value}
        print(json.dumps(verdict.as_json() | {"seeds": seen.passed, "release": release, "server": server} | more))
        return
    verdict.print_headline()
    if seen.ended_early:
        print(f"{seen.ended_early:,} of them ended early with an error, so their later assertions were not checked.")
    bugs = describe_known_bugs(release, seen.known_bugs)
    limits = ["Stalls of watchers were not checked, because real servers do not show them."] if setup.real else []
    for line in [
        f"The servers ran {server}.",
        *limits,
        *describe_remarks(seen.remarks),
        *describe_used_guarantees(used),
        *bugs,
    ]:
        print(escape_control_chars(line))
