"""``python -m tools.trace_corpus``: renew the corpus of ``refjs conform``.

The command starts from the current corpus and the named cases. It generates, mutates and splices traces on refjs, and
keeps those that reach a new pair of a branch and a feature of the state. It then orders them by what each adds,
shortens them, and drops those on which the newest nats-server differs from refjs.
"""

import shlex
import sys
from argparse import ArgumentParser
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from random import Random
from typing import Final

from refjs.conform.check_server import check_server
from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.check import run_tasks_by_need
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.scheduler import Batch, Task
from refjs.conform.levels import needs_global_subjects
from refjs.conform.owned import OwnedServer
from refjs.conform.reports.generated import convert_cases_in_background
from refjs.conform.running.run import Verdict
from refjs.conform.traces.builder import Case
from refjs.conform.traces.stored import CORPUS, read_corpus, read_named_cases, write_cases
from refjs.conform.traces.trace import Trace
from refjs.core.types.units import SECOND
from refjs.testing.peer import built_nats_server
from tests.released_server import build_nats_server
from tools.trace_corpus.choice import Candidate, add_pairs, order_by_gain, shorten
from tools.trace_corpus.reach import Meter, Pairs
from tools.trace_corpus.subjects import collect_subjects, list_unknown_subjects
from tools.trace_corpus.variation import TITLE, can_vary, depends_on_timers, draw_trace, is_quick, name_trace

_SIZE: Final = 3_000
"""A hunt of ten minutes on two cores plays about this many traces without timers."""
_CHECKED_AT_ONCE: Final = 500
_START: Final = f"{shlex.quote(str(built_nats_server()))} -c {{config}}"
_JOBS: Final = 24
_VECTOR_TIME_MAX: Final = 5 * SECOND
_REPORTED: Final = 2_000
_RARE: Final = 25
"""A trace is varied if it has added a pair to a branch that at most this many traces have taken."""


def explore(meter: Meter, seeds: Iterable[Case], seed: int, count: int) -> list[Candidate]:
    """Try the seeds and ``count`` new traces, and return those that reached a new pair."""
    chance, known, candidates, parents = Random(seed), dict[int, int](), list[Candidate](), list[Trace]()
    hits = Counter[int]()

    def try_case(case: Case) -> None:
        pairs = {} if needs_global_subjects(case.trace) else meter.measure(case)
        hits.update(pairs.keys())
        if new := add_pairs(known, pairs):
            candidates.append(Candidate.of(case, pairs))
            if any(hits[branch] <= _RARE for branch in new) and can_vary(case.trace):
                parents.append(case.trace)

    for case in seeds:
        try_case(case)
    print(f"{len(candidates):,} stored traces reach {_describe(known)}.", flush=True)
    for tried in range(1, count + 1):
        with suppress(TargetError):
            trace = draw_trace(chance, parents)
            if is_quick(trace):
                try_case(name_trace(trace))
        if tried % _REPORTED == 0 or tried == count:
            print(f"After {tried:,} new traces, {len(candidates):,} reach {_describe(known)}.", flush=True)
    return candidates


def choose(
    meter: Meter, candidates: Sequence[Candidate], size: int, find_differing: Callable[[Sequence[Case]], set[str]]
) -> list[Case]:
    """Return up to ``size`` shortened cases in order. Others make up for those that ``find_differing`` names."""
    chosen, known, left = dict[str, Case](), dict[int, int](), {each.case.name: each for each in candidates}
    while len(chosen) < size:
        ordered = order_by_gain([*left.values()], dict(known))
        batch: list[tuple[Case, Pairs]] = []
        for case, pairs in islice(ordered, min(_CHECKED_AT_ONCE, size - len(chosen))):
            del left[case.name]
            batch.append((shorten(meter, case, pairs), pairs))
        if not batch:
            break
        differing = find_differing([case for case, _ in batch if not case.rules])
        for case, pairs in batch:
            if case.name not in differing:
                chosen[case.name] = case
                add_pairs(known, pairs)
        print(f"{len(chosen):,} chosen and {len(differing):,} more dropped: {_describe(known)}.", flush=True)
    return [*chosen.values()]


def find_differing_on_nats_server(cases: Sequence[Case], command: str = _START) -> set[str]:
    """Play each case once, and return the names of those that differ or crash. A race is as unwelcome as a bug."""
    differing = set[str]()

    def play(case: Case) -> Task[None]:
        (deviation,) = yield Batch([case.trace])
        differing.update([case.name] if deviation else [])

    with OwnedServer(command) as server:
        try:
            target = Target(server.url, strict=False, at_first=64)
            run_tasks_by_need(target, ((case.trace, play(case)) for case in cases))
        except TargetError:
            if not server.crash_log():
                raise
        else:
            return differing
    if len(cases) == 1:
        return {cases[0].name}
    return {name for half in (cases[::2], cases[1::2]) for name in find_differing_on_nats_server(half, command)}


def keep_titles_of_vectors(corpus: Sequence[Case]) -> list[Case]:
    """Remove the title of each trace that is no named case, and that nats-server does not pass quickly as a vector.

    A random trace with timers loses its title too. Its timers can be close enough to race, and a vector has no margin.
    """
    passed = {case.name for case in read_named_cases()}
    untimed = [case for case in corpus if not depends_on_timers(case.trace)]
    others = [case._replace(title=case.title or TITLE) for case in untimed if case.name not in passed]
    with OwnedServer(_START) as server, convert_cases_in_background(others) as (entries, by_id):
        report = check_server(server.url, [], jobs=_JOBS, more=entries)
    quick = [each for each in report.outcomes if each.verdict is Verdict.PASSED and each.elapsed < _VECTOR_TIME_MAX]
    passed |= {by_id[each.entry.vector.id].name for each in quick}
    return [case._replace(title=case.title or TITLE if case.name in passed else "") for case in corpus]


def check_subjects(corpus: Iterable[Case]) -> int:
    """Print the subjects of the corpus that ``SUITE_SUBJECTS`` does not cover, and return the exit code."""
    unknown = list_unknown_subjects(collect_subjects(case.trace for case in corpus))
    if unknown:
        print(f"A user's stream could store test messages on {unknown}: add them to SUITE_SUBJECTS.", file=sys.stderr)
    return 1 if unknown else 0


def _describe(pairs: Pairs) -> str:
    return f"{len(pairs):,} branches in {sum(mask.bit_count() for mask in pairs.values()):,} pairs"


def main() -> int:
    """Run the command, and return its exit code."""
    parser = ArgumentParser(prog="python -m tools.trace_corpus", description=__doc__)
    parser.add_argument(
        "--traces", type=int, default=60_000, help="new traces; 10 take a second (default: %(default)s)"
    )
    parser.add_argument("--seed", type=int, default=1, help="use another one for each renewal (default: %(default)s)")
    parser.add_argument("--output", type=Path, default=CORPUS, help="the file to write (default: the shipped corpus)")
    args = parser.parse_args()
    if obstacle := build_nats_server():
        parser.error(obstacle)

    with Meter() as meter:
        seeds = chain(read_corpus(), read_named_cases())
        candidates = explore(meter, seeds, args.seed, args.traces)
        corpus = choose(meter, candidates, _SIZE, find_differing_on_nats_server)
    write_cases(args.output, keep_titles_of_vectors(corpus))
    print(f"Wrote {len(corpus):,} traces with {sum(len(case.trace.steps) for case in corpus):,} steps.")
    return check_subjects(corpus)


if __name__ == "__main__":
    sys.exit(main())
