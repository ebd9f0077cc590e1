"""Runs the reproduction of one finding. The programs in a report call ``reproduce``.

A reproduction is a vector or a trace, together with the symptom to look for. Other differences do not count, so the
program exits with 0 as soon as this one bug is fixed. If a crash could not be traced to one trace, its reproduction
plays all the traces that were running.
"""

import argparse
import json
import secrets
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from enum import IntEnum, unique
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from refjs.conform.check_server import link_factory, list_shared_servers, open_target_server
from refjs.conform.clusters import actions
from refjs.conform.connections.link import TargetError
from refjs.conform.connections.redaction import Secrets
from refjs.conform.corpus import OTHER_RELEASE, Entry, reason_to_skip
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.comparisons import RESTARTING, Target, is_accepting_connections
from refjs.conform.hunting.degraded import describe_outcome_failure, play_on_processes
from refjs.conform.hunting.fatal import play_ignoring_differences
from refjs.conform.hunting.on_clusters import ClusterCrashError
from refjs.conform.hunting.scheduler import SLOWER, SLOWEST, Batch, Scheduler, Task, confirm_difference
from refjs.conform.hunting.stalls import STALLED, StalledError, has_api, require_api_responsive
from refjs.conform.language import vector
from refjs.conform.language.matching import Json
from refjs.conform.owned import OwnedServer, setups
from refjs.conform.reports import failures
from refjs.conform.reports.identity import symptom_of
from refjs.conform.reports.summary import describe_failure
from refjs.conform.running.interpreter import VectorRun
from refjs.conform.running.run import Outcome, Verdict, issue_token, probe_version_and_features
from refjs.conform.running.shared_server import refuse_capturing_streams
from refjs.conform.traces import trace
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import TraceDeviation
from refjs.core.types.release_behaviour import profile
from refjs.search.confirmation import Counts, Side
from refjs.support import vocabulary
from refjs.support.exit_codes import Exit
from refjs.support.help_text import format_exit_codes
from refjs.support.terminal import escape_control_chars

_EXIT_CODES: Final = {
    0: "the server behaves correctly",
    1: "the server shows the difference, or it crashed",
    2: "the server differs only in other ways, or the test needs --start",
    3: "the server is unreachable, or has a stream that would store messages of the test",
}
_DEFAULT_URL: Final = "nats://127.0.0.1:4222"
_COPIES: Final = 5
_NEEDS_START: Final = (
    "This reproduction restarts or configures the server. Pass the command that starts it with --start."
)


@unique
class Result(IntEnum):
    """The result of a reproduction, which is also the exit code of its program."""

    CORRECT = 0
    SHOWN = 1
    UNDECIDED = 2


class Attempt(NamedTuple):
    """The result of one run of a reproduction. ``log`` is the server's output if it crashed, or else None."""

    result: Result
    text: str
    log: str | None = None


_CORRECT: Final = Attempt(Result.CORRECT, "The server behaves correctly.")


def reproduce(test: Mapping[str, Any], arguments: Sequence[str] | None = None) -> int:
    """Run a reproduction against the server that the command line names, print the result, and return the exit code.

    ``test`` is the value that a report's program embeds. The exit code is 1 if the server shows the difference, 0 if it
    behaves correctly, 2 if another problem kept the test from deciding, and 3 if the server is unreachable or
    has a stream that would store messages of the test.
    """
    parser = argparse.ArgumentParser(
        description="Check a NATS server for one bug.",
        epilog=format_exit_codes(_EXIT_CODES),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    vocabulary.add_server_option_and_argument(parser, f"the server's address (default: {_DEFAULT_URL})")
    vocabulary.add_start_option(parser, "start the server with COMMAND, as in refjs conform run")
    parser.add_argument("--control", metavar="COMMAND", help="also start a good server, and compare repeated plays")
    args = parser.parse_args(arguments)
    url = args.url or (None if args.start else _DEFAULT_URL)
    try:
        for shared in list_shared_servers([url], args.start):
            refuse_capturing_streams(shared)
        result, text, log = run_reproduction_once(test, url, args.start)
        if args.control is not None:
            result, text, log = _repeat_with_control(test, url, args.start, args.control, Attempt(result, text, log))
        code = int(result)
    except TargetError as error:
        code, text, log = Exit.UNREACHABLE, str(error), None
    lines = (
        Secrets.from_target(args.url, f"{args.start or ''} {args.control or ''}")
        .redact(f"{text}\n{log or ''}")
        .splitlines()
    )
    sys.stdout.write("".join(f"{escape_control_chars(line)}\n" for line in lines))
    return code


def run_reproduction_once(test: Mapping[str, Any], url: str | None, start: str | None) -> Attempt:
    """Run a reproduction once. Raise ``TargetError`` if the server is unreachable at the start."""
    if "vector" in test:
        return _reproduce_vector(test, url, start)
    if "cluster" in test or trace.needs_cluster(_decode_traces(test)[0]):
        return _reproduce_in_cluster(test, url, start)
    return _reproduce_trace(test, url, start)


def _repeat_with_control(
    test: Mapping[str, Any], url: str | None, start: str | None, control: str, first: Attempt
) -> Attempt:
    """Run a reproduction on both servers in rounds. ``first`` is the result of its first run on the candidate."""
    if first.result is not Result.SHOWN:
        return first

    def is_shown(url: str | None, start: str | None) -> bool:
        return run_reproduction_once(test, url, start).result is Result.SHOWN

    counts = Counts(Side.CONTROL, 1, is_shown(None, control))
    while counts.needs_round:
        counts = counts.add_round(on_candidate=is_shown(url, start), on_control=is_shown(None, control))
    if counts.is_proven:
        return first._replace(text=f"{first.text} {counts.describe()}")
    if counts.control == counts.candidate:
        return Attempt(Result.CORRECT, f"The control does the same. {first.text}")
    return Attempt(Result.UNDECIDED, f"The difference may be a matter of chance. {counts.describe()}")


def _classify_reproduction_result(test: Mapping[str, Any], found: Sequence[Deviation], *, is_complete: bool) -> Attempt:
    for failure in found:
        if list(symptom_of(failure)) == test["symptom"]:
            return Attempt(Result.SHOWN, describe_failure(failure))
    harmful = [each for each in found if each.imitation is None]
    if is_complete or not harmful:
        return _CORRECT
    return Attempt(Result.UNDECIDED, f"The server differs in another way. {describe_failure(harmful[-1])}")


def _reproduce_vector(test: Mapping[str, Any], url: str | None, start: str | None) -> Attempt:
    script = vector.build_vector_from_json(dict(test["vector"]))
    with open_target_server(url, start) as (connect, pool):
        if reason := reason_to_skip(script, probe_version_and_features(connect, test.get("release"))):
            result = Result.CORRECT if reason.startswith(OTHER_RELEASE) else Result.UNDECIDED
            return Attempt(result, f"The test was skipped: {reason}.")
        link = connect() if pool is None or script.required_server_control is None else pool.connect(script)
        played = VectorRun(link, {"u": issue_token(secrets.token_hex(8), script)})
        try:
            if reason := link.admit(script):
                return Attempt(Result.UNDECIDED, _NEEDS_START if pool is None else f"The test was {reason}.")
            played.run(script)
            # A server at its connection limit refuses the probe of ``crash_log``. In a cluster, a connection that
            # responds says nothing about the other servers.
            is_suspect = pool is not None and played.failures and (script.servers or not played.is_server_responsive())
            log = pool.crash_log() if pool is not None and is_suspect else None
        finally:
            with suppress(TargetError):
                link.close_all()
    outcome = Outcome(Entry("", "", script), Verdict.FAILED, failures=played.failures, names=played.scope)
    found = failures.failures_from_vector_outcome(outcome, is_served=lambda _: test["symptom"][1] != "missing")
    last = played.failures[-1] if played.failures else None
    judged = _classify_reproduction_result(test, found, is_complete=last is None or last.lets_go_on)
    return judged if log is None else Attempt(Result.SHOWN, "The server crashed.", log)


def _reproduce_in_cluster(test: Mapping[str, Any], url: str | None, start: str | None) -> Attempt:
    if start is None or not OwnedServer(start, url).configurable:
        return Attempt(Result.UNDECIDED, "This reproduction starts a cluster. Pass a command with {config} to --start.")
    with OwnedServer(start, url) as server:
        release = probe_version_and_features(link_factory(server.target), test.get("release")).checked_as
    target = Target("", profile(release), strict=bool(test.get("strict")), commands=[start])
    try:
        return _replay_lane(test["cluster"], start) if "cluster" in test else _replay_on_cluster(test, target)
    except ClusterCrashError as crash:
        return Attempt(Result.SHOWN, str(crash), crash.log)


def _replay_lane(stored: Json, command: str) -> Attempt:
    """Play a lane on a degraded cluster. The lane of a crash has no outcomes to compare."""
    lane = actions.cluster_trace_from_json(stored)
    known = lane.outcomes
    if known is None:
        return Attempt(Result.UNDECIDED, "refjs 0.4.0 wrote this reproduction. Run it with refjs 0.5.0, or hunt again.")
    outcome = play_on_processes(command, lane.layout, [lane.actions])[0][-1]
    if known.control in (None, outcome):
        return _CORRECT
    text = describe_failure(describe_outcome_failure(replace(lane, outcomes=replace(known, candidate=outcome))))
    return Attempt(Result.SHOWN if outcome == known.candidate else Result.UNDECIDED, text)


def _replay_on_cluster(test: Mapping[str, Any], target: Target) -> Attempt:
    """Play copies of a trace together, because many differences depend on which servers win the elections."""
    traces, attempts = _decode_traces(test), list[Attempt]()

    def play() -> Task[None]:
        for deviation in (yield Batch(traces if traces[1:] else traces * _COPIES, SLOWER)):
            found = [] if deviation is None else _list_failures(deviation)
            attempts.append(_classify_reproduction_result(test, found, is_complete=test["symptom"][1] == "crash"))

    with closing(target.make_scheduler(Need.CLUSTER)) as scheduler:
        scheduler.run(iter([play()]))
    shown = [each for each in attempts if each.result is Result.SHOWN]
    if len(shown) == 1:
        return Attempt(Result.UNDECIDED, f"Only one of {_COPIES} plays showed the difference. {shown[0].text}")
    return shown[0] if shown else min(attempts)


def _decode_traces(test: Mapping[str, Any]) -> list[trace.Trace]:
    return [trace.decode(json.dumps(each)) for each in test.get("traces") or [test["trace"]]]


def _reproduce_trace(test: Mapping[str, Any], url: str | None, start: str | None) -> Attempt:
    traces = _decode_traces(test)
    played, need = traces[0], Need(test.get("needs", ""))
    if any(map(trace.has_restarts, traces)) and start is None:
        return Attempt(Result.UNDECIDED, _NEEDS_START)
    with ExitStack() as stack:
        server = None if start is None else stack.enter_context(OwnedServer(start, url))
        address = url or "" if server is None else server.target
        release = probe_version_and_features(link_factory(address), test.get("release")).checked_as
        target = Target(address, profile(release), strict=bool(test.get("strict")))
        if server is not None:
            target = target.with_owned_server(server)
            for setup in dict.fromkeys(each.server_sharing_key() for one in traces for each in trace.setups_of(one)):
                if reason := setups.unsupported_setup_reason(server, setup):
                    return Attempt(Result.UNDECIDED, f"This reproduction configures the server. {reason}")
        if need is Need.RESTARTS:
            target = target._replace(factors=RESTARTING)
        error, deviation = "", None
        try:
            if test["symptom"][1] == "crash":
                _play_fatal_traces(target, traces, need)
            else:
                deviation = _replay_skipping_earlier_diffs(target, played, need, test)
        except StalledError as stalled:
            return Attempt(Result.SHOWN, str(stalled), STALLED)
        except TargetError as failed:
            error = str(failed)
        if not is_accepting_connections(address):
            log = None if server is None else server.crash_log()
            return Attempt(Result.SHOWN, f"The server crashed or hung. {error}".strip(), log)
    return Attempt(Result.UNDECIDED, error) if error else _judge_deviation(test, deviation)


def _play_fatal_traces(target: Target, traces: Sequence[trace.Trace], need: Need) -> None:
    can_stall = has_api(target.url)
    play_ignoring_differences(target, traces, None if any(map(trace.has_restarts, traces)) else need)
    if can_stall:
        require_api_responsive(target.url)


def _judge_deviation(test: Mapping[str, Any], deviation: TraceDeviation | None) -> Attempt:
    if deviation is None:
        return _CORRECT
    if deviation.inconclusive:
        return Attempt(Result.UNDECIDED, "The two runs disagreed, or the machine was too busy. Try again.")
    return _classify_reproduction_result(test, _list_failures(deviation), is_complete=False)


def _list_failures(deviation: TraceDeviation) -> list[Deviation]:
    """Return the failures in all responses, of which the earliest is last. A server may have other bugs too."""
    views = (deviation._replace(mismatch=each) for each in (*reversed(deviation.later), deviation.mismatch))
    case = Case("", "", (), deviation.trace)
    return [failure for view in views for failure in failures.failures_from_trace_deviation(view, case)]


def _replay_skipping_earlier_diffs(
    target: Target, played: trace.Trace, need: Need, test: Mapping[str, Any]
) -> TraceDeviation | None:
    """Play a trace, and play it again without each detail that differs before the reproduction's own difference."""
    while (deviation := next(_confirm_at_two_speeds(target, played, need), None)) is not None:
        details = deviation.mismatch.details
        found = _list_failures(deviation)
        if (
            details.issubset(target.passed)
            or _classify_reproduction_result(test, found, is_complete=False).result is Result.SHOWN
        ):
            break
        target = target._replace(passed=(*target.passed, *details))
    return deviation


def _confirm_at_two_speeds(target: Target, played: trace.Trace, need: Need) -> Iterator[TraceDeviation]:
    """Play a trace at two speeds, and yield its difference from refjs if both runs have one."""
    results: list[TraceDeviation | None] = []

    def task() -> Task[None]:
        results.append((yield from confirm_difference(played, (SLOWER, SLOWEST))))

    need = Need.TIME if need is Need.RESTARTS and not trace.has_restarts(played) else need
    with closing(Scheduler(target.comparison(need))) as scheduler:
        scheduler.run(iter([task()]))
    return (each for each in results if each is not None)
