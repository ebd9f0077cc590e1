"""``refjs sim app --exec``: search a command for failures, and report them by test and cause."""

import shlex
from argparse import Namespace
from itertools import count, islice
from pathlib import Path
from typing import Final

import msgspec

from refjs.control.actions import Action
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import SECOND
from refjs.search.run import SearchRun
from refjs.search.verdict import Verdict
from refjs.sim_app.exec.cluster import read_cluster_start
from refjs.sim_app.exec.findings import Finding, Findings
from refjs.sim_app.exec.plan import Intensity
from refjs.sim_app.exec.plan_file import load_program_plan
from refjs.sim_app.exec.search import SHRUNK_MAX, ProgramSearch
from refjs.sim_app.observation.remarks import describe_remarks, describe_used_guarantees
from refjs.sim_app.observation.stalls import STALL_AFTER
from refjs.support.bad_input import BadInputError
from refjs.support.exit_codes import Exit
from refjs.support.known_bugs import describe_known_bugs
from refjs.support.release_names import choose_tested_release, describe_imitation
from refjs.support.terminal import escape_control_chars
from refjs.support.verdict_kind import Kind
from refjs.support.wording import format_count

_LISTED_MAX: Final = 10
_HARMS: Final = {Kind.SAFETY: "the command exited with an error", Kind.LIVENESS: "the application did not end"}
_STALL: Final = "a part of the application stalled after the faults ended"
_NO_TESTS: Final = "To judge each test by itself, use go test -json, or write JUnit XML to $REFJS_JUNIT."
_FIX_FIRST: Final = "Fix or skip those tests, because their exit code can hide another failure."
_MILDER: Final = "These faults need retries in the application. For a suite that has none, use --level mild."
_HARDER: Final = "Mild faults lose no message. To test retries and idempotence, add --level moderate."


def search_command(args: Namespace, without: tuple[Guarantee, ...], seeds: range) -> int:
    """Run the search, and print what it has found, also after an interrupt."""
    plan = args.plan and load_program_plan(args.plan)
    args.release = (
        plan.release if plan and not args.release and not without else choose_tested_release(args.release, without)
    )
    if plan is not None:
        plan = msgspec.structs.replace(plan, release=args.release, without=without or plan.without)
        if not args.kill and any(each.action is Action.KILL_PROGRAM for each in plan.faults):
            raise BadInputError("the plan kills the command; add --kill to allow that")
    if args.port and (args.jobs or 1) > 1:
        raise BadInputError("only one run at a time can use --port; leave out --jobs")
    if args.stop_after and args.timeout:
        raise BadInputError("--stop-after already ends every run; leave out --timeout")
    search = ProgramSearch(
        command=args.exec,
        release=args.release,
        without=without,
        intensity=Intensity(args.level or Intensity.MILD),
        may_kill=args.kill,
        stops_early=args.fail_fast,
        jobs=args.jobs or 1,
        start=read_cluster_start(args.port, args.config, args.snapshot),
        seconds=args.timeout,
        stop_after=args.stop_after,
        seen=Findings(stall_after=(args.stall_after or 0) * SECOND or STALL_AFTER),
    )
    with SearchRun(args.budget) as run:
        with run.playing("starting", None if plan else args.seeds, unit="" if plan else "seeds") as progress:
            search.run(seeds, plan, run.budget, progress)
        runs = format_count(search.seen.runs, "replay" if plan else "seed")
        verdict = run.conclude(_judge_search(search.seen, runs), runs)
        _report_search(args, search.seen, verdict)
    return verdict.code


def _judge_search(seen: Findings, runs: str) -> Verdict:
    found, tests = seen.list_findings(), seen.count_judged_tests()
    if found and found[0].run.kind is Kind.STUCK:
        headline = f"inconclusive: the test server had an internal error (seed {found[0].run.plan.seed})"
        return Verdict(Exit.INTERNAL_ERROR, Kind.STUCK, headline)
    if found and found[0].is_confirmed:
        run, failed = found[0].run, {each.test for each in found if each.test and each.is_confirmed}
        of_tests = f"{len(failed):,} of {format_count(tests, 'test')} failed under faults in {runs}"
        of_command = f"{_STALL if run.ran.stall else _HARMS[run.kind]} (seed {run.plan.seed})"
        return Verdict.failed(of_tests if found[0].test and tests else of_command, run.kind)
    if found:
        return Verdict.inconclusive(f"no failure in {runs} recurred reliably")
    if seen.failed_exits:  # The exit code could also stand for a failure that the command does not name.
        return Verdict.inconclusive(
            f"the command failed in {seen.failed_exits:,} of {runs}, and names only tests that also fail without faults"
        )
    if not seen.faults and seen.control is not None:
        return Verdict.inconclusive(f"no fault found a suitable moment in {runs}")
    if 2 * seen.ended_early > seen.runs:
        return Verdict.inconclusive(f"{seen.ended_early:,} of {runs} skipped tests that run without faults")
    who = format_count(tests, "test") if tests else "the application"
    return Verdict.passed(f"{who} survived {runs} with {format_count(seen.faults, 'fault')}")


def _report_search(args: Namespace, seen: Findings, verdict: Verdict) -> None:
    found = seen.list_findings()
    files = _choose_plan_files(args, len(found))
    if args.json:
        print(msgspec.json.encode(verdict.as_json() | _build_json(args, seen, files)).decode())
    else:
        verdict.print_headline()
        server = f"The servers ran {describe_imitation(args.release)}."
        for line in [*_describe_findings(args, seen, files), server, *_list_remarks(args, seen, verdict.kind)]:
            print(escape_control_chars(line))
    for finding, file in zip(found, files, strict=False):
        if file != args.plan:
            file.write_text(finding.run.plan.to_yaml(), encoding="utf-8")


def _choose_plan_files(args: Namespace, findings: int) -> list[Path]:
    """Return the plan files of the first findings."""
    if named := args.out or args.plan:
        return [named][:findings]
    unused = (path for number in count(1) if not (path := Path(f"refjs-plan-{number}.yaml")).exists())
    return list(islice(unused, min(findings, SHRUNK_MAX)))


def _build_json(args: Namespace, seen: Findings, files: list[Path]) -> dict[str, object]:
    failures: list[dict[str, object]] = [
        {
            "test": each.test,
            "cause": each.cause,
            "confirmed": each.is_confirmed,
            "failed_seeds": sorted(set(each.seeds)),
            "seed": each.run.plan.seed,
            "plan": each.run.plan.as_data(),
            "timeline": each.run.format_timeline(each.test, each.cause, seen.control, is_whole=args.verbose),
            "replays": each.replays,
        }
        for each in seen.list_findings()
    ]
    for failure, file in zip(failures, files, strict=False):
        failure["plan_file"] = str(file)
    result: dict[str, object] = {"release": args.release, "seeds": 1 if args.plan else seen.runs}
    result["server"] = describe_imitation(args.release)
    result |= {"faults": seen.faults, "tests": seen.count_judged_tests(), "left_out": seen.left_out}
    optional = {
        "used_guarantees": sorted(seen.used_guarantees),
        "known_bugs": list(seen.known_bugs),
        "remarks": seen.remarks,
        "ended_early": seen.ended_early,
    }
    result |= {name: value for name, value in optional.items() if value}
    return result | (failures[0] if failures else {}) | {"failures": failures}


def _describe_findings(args: Namespace, seen: Findings, files: list[Path]) -> list[str]:
    found, lines = seen.list_findings(), list[str]()
    for number, finding in enumerate(found[:SHRUNK_MAX]):
        if finding.test or len(found) > 1:
            lines += ["", f"{finding.test or 'The command'} {_describe_seeds(args, finding)}:"]
        lines += finding.run.format_timeline(finding.test, finding.cause, seen.control, is_whole=args.verbose)
        lines += [] if finding.run.plan.faults else ["No fault was needed."]
        lines += [finding.replays.describe()] if finding.replays.played else []
        purpose = "To repeat it" if args.verbose else "To see every event"
        lines += [f"{purpose}, add: --plan {shlex.quote(str(each))} --verbose" for each in files[number : number + 1]]
    others = [
        f"{each.test or 'The command'} {_describe_seeds(args, each)}: {each.cause}" for each in found[SHRUNK_MAX:]
    ]
    return lines + _format_list("These failures were not replayed:", others)


def _describe_seeds(args: Namespace, finding: Finding) -> str:
    seeds = sorted(finding.seeds)
    if args.plan:
        return "failed"
    if len(seeds) == 1:
        return f"failed with seed {seeds[0]}"
    return f"failed with {len(seeds):,} seeds, such as {finding.run.plan.seed}"


def _list_remarks(args: Namespace, seen: Findings, kind: Kind | None) -> list[str]:
    left_out = [f"{test}: {cause}" for test, cause in seen.left_out.items()]
    lines = _format_list("These tests also fail without faults, and were not judged:", left_out)
    lines += [_FIX_FIRST] if seen.failed_exits and not seen.list_findings() else []
    if kind is Kind.OK:
        lines += [f"{seen.ended_early:,} of them skipped tests that run without faults."] if seen.ended_early else []
        lines += describe_remarks(seen.remarks)
        lines += describe_used_guarantees(seen.used_guarantees)
        lines += describe_known_bugs(args.release, seen.known_bugs)
        lines += [] if args.level or args.plan else [_HARDER]
    if kind in (Kind.SAFETY, Kind.LIVENESS) and not args.plan:
        has_tests = seen.count_judged_tests() > 0
        lines += ["", _MILDER] if has_tests and args.level not in (None, Intensity.MILD) else []
        lines += [_NO_TESTS] if not has_tests and "test" in args.exec else []
    return lines


def _format_list(title: str, items: list[str]) -> list[str]:
    more = [f"--json lists {len(items) - _LISTED_MAX:,} more."] if len(items) > _LISTED_MAX else []
    return ["", title, *(f"  {each}" for each in items[:_LISTED_MAX] + more)] if items else []
