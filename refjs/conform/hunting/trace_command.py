"""The ``refjs conform trace`` command, which compares a server with refjs on a saved trace or on random traces."""

from __future__ import annotations

import argparse
import json
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias

import msgspec
from rich.console import Console

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER, CONSUMERS, STREAMS, WITH_RESTARTS, random_trace
from refjs.conform.hunting.campaign import Campaign, Source
from refjs.conform.hunting.check import shrink_findings
from refjs.conform.hunting.comparisons import UNSTRETCHED, Target
from refjs.conform.hunting.known_differences import find_known_difference
from refjs.conform.limits import MAX_SEED, bounded_int_parser
from refjs.conform.owned import OwnedServer
from refjs.conform.redaction import Secrets
from refjs.conform.traces import trace
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import TraceError, has_restarts
from refjs.support.terminal import Progress, escape_control_chars

if TYPE_CHECKING:
    SubParsers: TypeAlias = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 (no public name)

SAME: Final = 0
DIFFERENT: Final = 1
INTERRUPTED: Final = 4

_MAX_TRACES: Final = 1_000_000
_MAX_JOBS: Final = 64
_SHRUNK: Final = 5
"""The maximum number of distinct differences whose traces are minimised.

Any further differences are printed with their full traces.
"""
_EXAMPLES: Final = f"""
examples:
  refjs conform trace found.json --against nats://127.0.0.1:4222
  refjs conform trace --random 1000 --seed 7 --against nats://127.0.0.1:4222 --json summary.json
  refjs conform trace --streams 20000 --state run.json --against nats://127.0.0.1:4222
  refjs conform trace --consumers 20000 --state run.json --against nats://127.0.0.1:4222
  refjs conform trace --consumers 500 --restarts 'nats-server -js -sd store -p 4333' --against nats://127.0.0.1:4333

limits:
  at most {_MAX_TRACES:,} traces and {_MAX_JOBS} jobs; a seed has at most 64 bits

exit codes:
  0  no difference was confirmed
  1  the server differs from refjs; each difference is printed as a trace that you can save and replay
  2  usage error, or an invalid trace or state file
  3  the server is unreachable or is not a NATS server
  4  interrupted; with --state, the same command resumes the run
"""
_RESTARTS_HELP: Final = (
    "start the server with COMMAND, which must use an empty store. With --consumers, each trace restarts the server"
    " once or twice: bit 0 of the seed makes the first restart a kill, and bit 1 the second. With FILE, the trace's own"
    " restart steps are carried out"
)


def add_parser(subparsers: SubParsers) -> None:
    """Add the ``trace`` subcommand to the argument parser."""
    parser = subparsers.add_parser(
        "trace",
        help="play the same traces on refjs and on a server, and compare the replies",
        description="Play traces on refjs in virtual time and on a server in real time, and compare the replies.",
        epilog=_EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    count, jobs, seed = (
        bounded_int_parser(0, _MAX_TRACES),
        bounded_int_parser(1, _MAX_JOBS),
        bounded_int_parser(-MAX_SEED, MAX_SEED),
    )
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("file", nargs="?", type=Path, metavar="FILE", help="replay a trace that an earlier run printed")
    what.add_argument("--random", type=count, metavar="N", help="play N random traces that mix streams and consumers")
    what.add_argument("--streams", type=count, metavar="N", help="play N random traces of the stream API")
    what.add_argument("--consumers", type=count, metavar="N", help="play N random traces of consumers")
    parser.add_argument("--against", required=True, metavar="URL", help="the server: nats://[user:password@]host:port")
    parser.add_argument("--state", type=Path, metavar="FILE", help="save progress in FILE, and resume from it")
    parser.add_argument("--jobs", type=jobs, default=1, metavar="N", help="has no effect: the traces run concurrently")
    parser.add_argument("--restarts", metavar="COMMAND", help=_RESTARTS_HELP)
    parser.add_argument("--seed", type=seed, default=1, metavar="S", help="the random seed (default: %(default)s)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write a summary as JSON")
    parser.add_argument("--no-shrink", action="store_true", help="print differences without shrinking their traces")


def run(args: argparse.Namespace, console: Console) -> int:
    """Run a parsed ``refjs conform trace`` command and return the exit code.

    Raises ``TraceError`` for invalid input, and ``TargetError`` if the server is unreachable.
    """
    source, count = _build_trace_source_from_args(args)
    began, target = time.monotonic(), Target(args.against, at_first=100)
    campaign = Campaign(source, args.seed, None if args.file else args.state)
    if args.file is not None:
        target = target._replace(factors=UNSTRETCHED)
    found, interrupted = None, False
    try:
        with ExitStack() as stack, Progress("Playing traces", count) as progress:
            if args.restarts is not None:
                server = stack.enter_context(OwnedServer(args.restarts, args.against))
                target = target.with_owned_server(server)
            campaign.run(target, count, progress)
            found = _shortest_finding_per_symptom(campaign.findings)
            if found and not args.no_shrink and args.file is None:
                progress.update(description="Shrinking the differences")
                found[:_SHRUNK] = shrink_findings(target, found[:_SHRUNK])
    except KeyboardInterrupt:
        interrupted = True
    _report_findings(
        args, console, campaign, found or _shortest_finding_per_symptom(campaign.findings), time.monotonic() - began
    )
    if interrupted:
        console.print(f"Interrupted.{' Run the same command again to resume.' if args.state else ''}")
        return INTERRUPTED
    return DIFFERENT if campaign.state.different else SAME


def _build_trace_source_from_args(args: argparse.Namespace) -> tuple[Source, int]:
    """Return the function that produces each trace, and the number of traces."""
    if args.file is not None:
        saved = trace.read(args.file)
        if trace.needs_cluster(saved):
            raise TraceError(f"{args.file} operates a cluster: run the reproduction of its finding with --start.")
        if has_restarts(saved) and args.restarts is None:
            raise TraceError(f"{args.file} restarts the server: pass the command that starts it with --restarts.")
        return lambda _: saved, 1
    if args.restarts is not None and args.consumers is None:
        raise TraceError("--restarts works only with --consumers or a trace file.")
    fixed, count = {**ANY_SERVER, Option.JETSTREAM: True}, args.random
    if args.streams is not None:
        fixed, count = {**STREAMS}, args.streams
    elif args.consumers is not None:
        fixed, count = {**CONSUMERS}, args.consumers
    if args.restarts is not None:
        fixed |= {**WITH_RESTARTS, Option.KILL: bool(args.seed & 1), Option.SECOND_KILL: bool(args.seed & 2)}
    return partial(random_trace, args.seed, fixed=fixed), count


def _shortest_finding_per_symptom(findings: Sequence[Finding]) -> list[Finding]:
    """Return the finding with the shortest trace for each kind of difference, the most frequent kind first."""
    count = Counter(finding.mismatch.kind for finding in findings)
    smallest: dict[str, Finding] = {}
    for finding in sorted(findings, key=lambda found: len(found.trace.steps)):
        smallest.setdefault(finding.mismatch.kind, finding)
    return [smallest[kind] for kind, _ in count.most_common()]


def _report_findings(
    args: argparse.Namespace, console: Console, campaign: Campaign, found: Sequence[Finding], seconds: float
) -> None:
    state, secrets = campaign.state, Secrets.from_target(args.against, args.restarts)
    for finding in found:
        lines = secrets.redact(describe_finding(finding)).split("\n")
        console.print("\n".join(map(escape_control_chars, lines)), soft_wrap=True)
    console.print(f"Traces: {state}.", soft_wrap=True)
    if args.json is not None:
        summary = msgspec.structs.asdict(state)
        if args.streams is None and args.consumers is None:
            # With --random or a file, the summary has only a count instead of the list of trace numbers.
            summary["different"] = len(state.different)
        summary["seconds"] = round(seconds, 1)
        summary["kinds"] = [each.mismatch.kind for each in found]
        summary["differences"] = [
            {"trace": msgspec.to_builtins(each.trace), **each.mismatch._asdict()} for each in found
        ]
        args.json.write_text(json.dumps(secrets.redact_json(summary), indent=2) + "\n", encoding="utf-8")


def describe_finding(finding: Finding) -> str:
    """Describe the first difference in a finding, and include the trace as JSON that can be saved and replayed."""
    lane, location, ours, theirs = finding.mismatch
    known = find_known_difference(finding)
    return "\n".join(
        [
            "The server differs from refjs in this trace (replay it with: refjs conform trace FILE --against URL):",
            trace.encode(finding.trace).rstrip(),
            f"First difference, on lane {lane}{location and f' at {location}'}:",
            f"  refjs:  {json.dumps(ours)}",
            f"  server: {json.dumps(theirs)}",
            "All messages on that lane:",
            f"  refjs:  {json.dumps(finding.ours.get(lane, []))}",
            f"  server: {json.dumps(finding.theirs.get(lane, []))}",
            *([] if known is None else [f"This is a known difference: {known.describe()}"]),
        ]
    )
