"""The ``refjs conform trace`` command, which compares a server with refjs on a saved trace or on random traces."""

import argparse
import json
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from rich.console import Console

from refjs.conform.connections.redaction import Secrets
from refjs.conform.flags import SERVER_EXIT_CODES, START_HELP
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER, CONSUMERS, STREAMS, WITH_RESTARTS, random_trace
from refjs.conform.hunting.campaign import Campaign, CampaignState, Source
from refjs.conform.hunting.check import shrink_deviations
from refjs.conform.hunting.comparisons import UNSTRETCHED, Target
from refjs.conform.hunting.known_differences import find_known_difference
from refjs.conform.language.limits import MAX_SEED
from refjs.conform.owned import OwnedServer
from refjs.conform.traces import trace
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import TraceError, has_restarts
from refjs.search.run import SearchRun
from refjs.search.verdict import Verdict
from refjs.support import vocabulary
from refjs.support.exit_codes import Exit
from refjs.support.help_text import SubParsers, add_command
from refjs.support.terminal import escape_control_chars
from refjs.support.vocabulary import make_count_parser
from refjs.support.wording import format_count

_MAX_TRACES: Final = 1_000_000
_SHRUNK: Final = 5
"""The maximum number of distinct differences whose traces are minimised.

Any further differences are printed with their full traces.
"""
_ABOUT: Final = (
    "refjs plays each trace in virtual time, and the server plays it in real time. Pass a FILE, a number of random"
    " traces, or --budget."
)
_EXAMPLES: Final = (
    "conform trace found.json -s nats://127.0.0.1:4222",
    "conform trace --budget 10m --seed 7 -s nats://127.0.0.1:4222 --json summary.json",
    "conform trace --streams 20000 --state run.json -s nats://127.0.0.1:4222",
    "conform trace --consumers 500 --start 'nats-server -c {config}'",
)
_EXIT_CODES: Final = SERVER_EXIT_CODES | {
    Exit.PASSED: "no difference was confirmed",
    Exit.FAILED: "the server differs from refjs; each difference is printed as a trace that you can save and replay",
    Exit.TRACES_INTERRUPTED: "interrupted; with --state, the same command resumes the run",
    Exit.INCONCLUSIVE: "no trace could be compared, for example because the machine was too busy",
}
_START_HELP: Final = (
    f"start the server with COMMAND, which must use an empty store. {START_HELP}. With --consumers, each trace restarts"
    " the server once or twice: bit 0 of the seed makes the first restart a kill, and bit 1 the second. A FILE with"
    " restarts needs this option"
)
_SUMMARY: Final = (
    "a summary (verdict, seed, played, same, different, untold for inconclusive, doubtful for unfinished, seconds,"
    " kinds and differences; with --streams or --consumers, different lists trace numbers instead of counting them)"
)


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``trace`` subcommand to the argument parser."""
    does = "play the same traces on refjs and on a server, and compare the replies"
    parser = add_command(subparsers, "trace", does, about=_ABOUT, examples=_EXAMPLES, exit_codes=_EXIT_CODES)
    server = parser.add_argument_group("the server")
    vocabulary.add_server_option(server, "the server: nats://[user:password@]host:port")
    vocabulary.add_start_option(server, _START_HELP)
    traces = parser.add_argument_group("the traces", f"A run has at most {_MAX_TRACES:,} traces.")
    add, count = traces.add_mutually_exclusive_group().add_argument, make_count_parser(_MAX_TRACES, least=0)
    add("file", nargs="?", type=Path, metavar="FILE", help="replay a trace that an earlier run printed")
    add("--random", type=count, metavar="N", help="play N random traces, with or without consumers")
    what = "play N random traces of streams: configurations, publish headers, batches, schedules, mirrors and sources"
    add("--streams", type=count, metavar="N", help=what)
    what = "play N random traces of consumers: deliveries, acks, priority groups, pauses and resets"
    add("--consumers", type=count, metavar="N", help=what)
    vocabulary.add_budget_option(traces, "without N, play traces as --random does; those that have begun finish")
    what = "the seed, of at most 64 bits; in one version of refjs, a seed always gives the same traces"
    vocabulary.add_seed_option(traces, what, default=1, parse=make_count_parser(MAX_SEED, least=-MAX_SEED))
    what = "save progress in FILE; the same command then resumes the run, and retries the traces that differed"
    traces.add_argument("--state", type=Path, metavar="FILE", help=what)
    output = parser.add_argument_group("output")
    vocabulary.add_json_or_file_option(output, _SUMMARY)
    what = f"print differences without shrinking them (default: shrink the {_SHRUNK} most frequent kinds)"
    output.add_argument("--no-shrink", action="store_true", help=what)


def run(args: argparse.Namespace, console: Console) -> int:
    """Run a parsed ``refjs conform trace`` command and return the exit code.

    Raises ``TraceError`` for invalid input, and ``TargetError`` if the server is unreachable.
    """
    if args.url is None and args.start is None:
        raise TraceError("Pass the server's URL with --server, or a command with --start.")
    source, count = _build_trace_source_from_args(args)
    target = Target(args.url, at_first=100)
    campaign = Campaign(source, args.seed, None if args.file else args.state)
    if args.file is not None:
        target = target._replace(factors=UNSTRETCHED)
    found = None
    with SearchRun(args.budget) as search:
        with search.playing("Playing traces", count if args.budget is None else None) as progress, ExitStack() as stack:
            if args.start is not None:
                server = stack.enter_context(OwnedServer(args.start, args.url))
                target = target._replace(url=server.target).with_owned_server(server)
            campaign.run(target, count, progress, search.budget)
            found = _shortest_deviation_per_symptom(campaign.deviations)
            if found and not args.no_shrink and args.file is None:
                progress.update(description="Shrinking the differences")
                found[:_SHRUNK] = shrink_deviations(target, found[:_SHRUNK])
        found = found or _shortest_deviation_per_symptom(campaign.deviations)
        return _report_deviations(args, console, campaign.state, found, search)


def _judge_traces(state: CampaignState, search: SearchRun) -> Verdict:
    traces = format_count(state.played - len(state.doubtful), "trace")
    if state.different:
        verdict = Verdict.failed(f"the server differs from refjs in {len(state.different):,} of {traces}")
    elif state.untold and not state.same:
        verdict = Verdict.inconclusive(f"none of {traces} could be compared with refjs")
    else:
        verdict = Verdict.passed(f"no difference was confirmed in {traces}")
    return search.conclude(verdict, traces)


def _build_trace_source_from_args(args: argparse.Namespace) -> tuple[Source, int]:
    """Return the function that produces each trace, and the number of traces."""
    if args.file is not None:
        saved = trace.read(args.file)
        if trace.needs_cluster(saved):
            raise TraceError(f"{args.file} operates a cluster: run the reproduction of its finding with --start.")
        if has_restarts(saved) and args.start is None:
            raise TraceError(f"{args.file} restarts the server: pass the command that starts it with --start.")
        return lambda _: saved, 1
    if all(each is None for each in (args.random, args.streams, args.consumers, args.budget)):
        raise TraceError("Pass a trace file, --budget, or a number of traces with --random, --streams or --consumers.")
    fixed, count = {**ANY_SERVER, Option.JETSTREAM: True}, _MAX_TRACES if args.random is None else args.random
    if args.streams is not None:
        fixed, count = {**STREAMS}, args.streams
    elif args.consumers is not None:
        fixed, count = {**CONSUMERS}, args.consumers
    if args.start is not None and args.consumers is not None:
        fixed |= {**WITH_RESTARTS, Option.KILL: bool(args.seed & 1), Option.SECOND_KILL: bool(args.seed & 2)}
    return partial(random_trace, args.seed, fixed=fixed), count


def _shortest_deviation_per_symptom(deviations: Sequence[TraceDeviation]) -> list[TraceDeviation]:
    """Return the deviation with the shortest trace for each kind of difference, the most frequent kind first."""
    count = Counter(deviation.mismatch.kind for deviation in deviations)
    smallest: dict[str, TraceDeviation] = {}
    for deviation in sorted(deviations, key=lambda found: len(found.trace.steps)):
        smallest.setdefault(deviation.mismatch.kind, deviation)
    return [smallest[kind] for kind, _ in count.most_common()]


def _report_deviations(
    args: argparse.Namespace, console: Console, state: CampaignState, found: Sequence[TraceDeviation], search: SearchRun
) -> Exit:
    verdict, secrets = _judge_traces(state, search), Secrets.from_target(args.url, args.start)
    for deviation in found:
        lines = secrets.redact(describe_deviation(deviation)).split("\n")
        console.print("\n".join(map(escape_control_chars, lines)), soft_wrap=True)
    verdict.print_headline(stderr=console.stderr)
    console.print(f"Traces: {state}.", soft_wrap=True)
    if args.json is not None:
        summary = verdict.as_json() | {"verdict": verdict.word} | msgspec.structs.asdict(state)
        if args.streams is None and args.consumers is None:
            # With --random or a file, the summary has only a count instead of the list of trace numbers.
            summary["different"] = len(state.different)
        summary["seconds"] = round(search.elapsed_seconds, 1)
        summary["kinds"] = [each.mismatch.kind for each in found]
        summary["differences"] = [
            {"trace": msgspec.to_builtins(each.trace), **each.mismatch._asdict()} for each in found
        ]
        vocabulary.write_json(args.json, json.dumps(secrets.redact_json(summary), indent=2) + "\n")
    if not search.is_interrupted:
        return verdict.code
    console.print(f"Interrupted.{' Run the same command again to resume.' if args.state else ''}")
    return Exit.TRACES_INTERRUPTED


def describe_deviation(deviation: TraceDeviation) -> str:
    """Describe the first difference in a deviation, and include the trace as JSON that can be saved and replayed."""
    lane, location, ours, theirs = deviation.mismatch
    known = find_known_difference(deviation)
    return "\n".join(
        [
            "The server differs from refjs in this trace (replay it with: refjs conform trace FILE --server URL):",
            trace.encode(deviation.trace).rstrip(),
            f"First difference, on lane {lane}{location and f' at {location}'}:",
            f"  refjs:  {json.dumps(ours)}",
            f"  server: {json.dumps(theirs)}",
            "All messages on that lane:",
            f"  refjs:  {json.dumps(deviation.ours.get(lane, []))}",
            f"  server: {json.dumps(deviation.theirs.get(lane, []))}",
            *([] if known is None else [f"This is a known difference: {known.describe()}"]),
        ]
    )
