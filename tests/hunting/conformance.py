"""``python -m tools.mutants --against conform``: measure which mutants the conformance traces kill.

By default the traces run in virtual time, first on the unmutated build and then on each mutant until an answer differs.
That takes a few CPU seconds and shows which traces can kill a mutant.  ``--sockets`` shows how soon ``refjs conform
hunt`` finds the mutant in a real server.
"""

import pickle
import shlex
import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from refjs.conform.check_server import IN_PROCESS, run_vectors
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.cases import STANDALONE, Need, restart_or_timing_requirement
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.hunting.supply import Supply
from refjs.conform.language.matching import Json
from refjs.conform.reports import generated
from refjs.conform.reports.summary import describe_failure
from refjs.conform.running.run import Verdict
from refjs.conform.traces.compare import ANY_TIME, compare_observations
from refjs.conform.traces.normalize import said
from refjs.conform.traces.run import TOLERANCE, refjs_replies_or_error
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import Trace
from refjs.support.bad_input import BadInputError
from tests.hunting.broken_rules import FILE
from tools.mutants.patch import Mutant, TimeLimitError, apply_mutants, cpu_time_limit
from tools.mutants.runner import TIMEOUT, Result, Target

_FINDING_MAX: Final = 240
_TRACE_SECONDS_MAX: Final = 30.0
_VECTORS_SECONDS_MAX: Final = 600.0


class Conformance(Target):
    """Compare each mutant with the unmutated build on the conformance traces.  The default is the 100 broken rules."""

    sources: Sequence[str] = (str(FILE),)

    def add_cli_options(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("--first", type=int, default=0, metavar="N", help="skip the first N mutants")
        add("--every", type=int, default=1, metavar="N", help="run only every Nth mutant")
        add(
            "--case",
            action="append",
            metavar="GLOB",
            help="run these named cases instead of the corpus; may be repeated",
        )
        add("--random", type=int, default=0, metavar="N", help="also run N random traces of each kind")
        add("--vectors", action="store_true", help="run the hand-written vectors first")
        add("--most", type=int, default=1, metavar="N", help="report up to N traces for each mutant (default 1)")
        add("--sockets", action="store_true", help="run `refjs conform hunt` against a server with each mutant")
        add("--seconds", type=float, default=300, help="the duration of each hunt (default %(default)s)")
        add("--together", nargs="+", default=[], metavar="SOURCE", help="hunt one server that has all these mutants")

    def select(self, args: Namespace) -> list[Mutant]:
        chosen = Namespace(**vars(args) | {"sources": [*args.sources, *args.together]})
        return super().select(chosen)[args.first :: max(args.every, 1)]

    def run(self, mutants: Sequence[Mutant], args: Namespace) -> Iterator[Result]:
        if any(mutant.edit is None for mutant in mutants):
            raise BadInputError("a patch with `switch` cannot run against the traces: use --against sim")
        if args.together:
            # One hunt serves all mutants, but it must shrink every cause, and one cause can hide another.
            # A mutant that makes the server hang, such as rule 37, must be hunted alone.
            deviations = _hunt(mutants, args, lambda _: None)
            traces = [(f"the deviation after {each.seconds} s", each.trace) for each in deviations if each.trace]
            yield from _in_process(mutants, traces, args)
        elif args.sockets:
            yield from (_over_sockets(mutant, args) for mutant in mutants)
        else:
            yield from _in_process(mutants, _traces(args), args)


def _traces(args: Namespace) -> Iterator[tuple[str, Trace]]:
    """Yield the matching cases or else the corpus, each named with its position, and then the random traces."""
    for position, script in enumerate(generated.choose(args.case, ()) if args.case else read_corpus(), 1):
        yield f"{script.name} ({position})", script.trace
    for need in STANDALONE:
        for number, script in enumerate(islice(Supply(need, args.seed, corpus=()), args.random)):
            yield f"random {need.name.lower()} {number}", script.trace


def _in_process(mutants: Sequence[Mutant], traces: Iterable[tuple[str, Trace]], args: Namespace) -> Iterator[Result]:
    expected = [(name, trace, _play(trace)) for name, trace in traces]
    for mutant in mutants:
        began = time.process_time()
        try:
            with apply_mutants(mutant):
                kills = list(islice(chain(_failing_vectors() if args.vectors else (), _differing(expected)), args.most))
        except TimeLimitError:
            kills = [(TIMEOUT, "")]
        finding = "\n  ".join(finding[:_FINDING_MAX] for _, finding in kills)
        yield Result(mutant.name, tuple(name for name, _ in kills), finding, cpu_seconds=time.process_time() - began)


def _play(trace: Trace) -> dict[str, list[Json]]:
    with cpu_time_limit(_TRACE_SECONDS_MAX):
        return dict(said(refjs_replies_or_error(trace), restarts=restart_or_timing_requirement(trace) is Need.RESTARTS))


def _differing(expected: Iterable[tuple[str, Trace, dict[str, list[Json]]]]) -> Iterator[tuple[str, str]]:
    for name, trace, answers in expected:
        mismatch = compare_observations(
            answers, _play(trace), ANY_TIME if restart_or_timing_requirement(trace) is Need.NOTHING else TOLERANCE
        )
        if mismatch is not None:
            yield name, f"{mismatch.place} {mismatch.theirs} instead of {mismatch.ours}"


def _failing_vectors() -> Iterator[tuple[str, str]]:
    with cpu_time_limit(_VECTORS_SECONDS_MAX):
        outcomes = run_vectors(IN_PROCESS, jobs=1, strict=True).outcomes
    for outcome in outcomes:
        if outcome.verdict is Verdict.FAILED and outcome.failure is not None:
            yield f"vector {outcome.entry.path}", f"{outcome.failure.actual} instead of {outcome.failure.expected}"


class _KilledError(Exception):
    """Ends a hunt at its first deviation."""


def _over_sockets(mutant: Mutant, args: Namespace) -> Result:
    found: list[Deviation] = []

    def stop(deviation: Deviation) -> None:
        found.append(deviation)
        raise _KilledError

    with suppress(_KilledError):
        _hunt([mutant], args, stop)
    return (
        Result(mutant.name, (f"the hunt after {found[0].seconds} s",), describe_failure(found[0]))
        if found
        else Result(mutant.name)
    )


def _hunt(mutants: Sequence[Mutant], args: Namespace, report: Callable[[Deviation], None]) -> Sequence[Deviation]:
    with TemporaryDirectory() as folder:
        file = Path(folder, "mutants.pickle")
        file.write_bytes(pickle.dumps(mutants))
        server = shlex.join([sys.executable, "-m", "tests.hunting.broken_server", str(file)])
        command = server + " serve -js -a 127.0.0.1 -p {port} -sd {store}"
        hunt = Hunt(url="", command=command, release="", seed=args.seed, report=report)
        hunt.run(args.seconds)
    return hunt.deviations
