"""Measures how many of the bugs that ``releases.json`` lists for a release are found by random traces alone.

``python -m tests.search.bug_yield 2.12.0`` hunts on that release, and then plays each difference on the later releases.
A bug counts as found if a difference matches its entry in ``bug_yield.toml``, and ends with the same release as the
bug's vectors. A crash only has to match.

With ``--control 2.12.8``, the hunt compares the two releases, and only the bugs that the control has fixed count.
"""

import argparse
import os
import pickle
import shlex
import sys
from collections.abc import Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from refjs.conform import releases
from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.cases import STANDALONE, Need, restart_or_timing_requirement
from refjs.conform.hunting.comparisons import RESTARTING, Target
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.hunting.scheduler import Batch, Scheduler, Task
from refjs.conform.hunting.symptoms import difference_signature, has_symptom
from refjs.conform.owned import OwnedServer
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace
from refjs.core.types.release_behaviour import RELEASES, profile
from tests.released_server import build_nats_server
from tests.search.bug_patterns import BugPattern, format_step, load_patterns
from tools.released_binaries import fetch

FOLDER: Final = Path("build", "yield")
_AT_A_TIME: Final = 6
"""The number of releases on which the differences are played at once. The traces mostly wait."""


class Difference(NamedTuple):
    """A shrunk trace, its symptom, and the last release that shows it. That release is unknown for a crash."""

    trace: Trace
    symptom: str
    last: str = ""
    findings: frozenset[str] = frozenset()
    """The IDs of the findings in which the hunt has reported the difference."""


def start_command(binary: Path) -> str:
    """Return the value of ``--start`` for a nats-server."""
    return f"{shlex.quote(str(binary.resolve()))} -c {{config}}"


def find_repeated(findings: Sequence[TraceDeviation], passed: set[str], release: str, binary: Path) -> set[int]:
    """Return the indexes of the findings that another release shows too."""
    repeated = set[int]()

    def play(index: int) -> Task[None]:
        (found,) = yield Batch([findings[index].trace])
        if has_symptom(found, difference_signature(findings[index])):
            repeated.add(index)

    for need in STANDALONE:
        with suppress(TargetError), OwnedServer(start_command(binary)) as server:
            target = Target(server.target, profile(release), strict=False, at_first=64, passed=passed)
            target = target.with_owned_server(server)._replace(factors=RESTARTING) if need is Need.RESTARTS else target
            with closing(Scheduler(target.comparison(need))) as scheduler:
                scheduler.run(
                    play(index)
                    for index, each in enumerate(findings)
                    if restart_or_timing_requirement(each.trace) is need
                )
    return repeated


def hunt_release(
    release: str, binaries: Mapping[str, Path], seed: int, seconds: float, control: str = ""
) -> list[Difference]:
    """Hunt with random traces on ``release``, and find out until which release each difference lasts."""
    hunt = Hunt(
        url="",
        command=start_command(binaries[release]),
        control=control and start_command(binaries[control]),
        release="",
        seed=seed,
        report=lambda _: None,
        random_only=True,
    )
    before = os.times()
    hunt.run(seconds)
    own, of_children = (sum(os.times()[n : n + 2]) - sum(before[n : n + 2]) for n in (0, 2))
    print(
        f"The hunter used {(own + hunt.cpu_seconds) / (own + of_children):.0%} of the CPU time.",
        f"{hunt.played:,} traces, {hunt.random:,} of them new.",
        hunt.results.random_traces,
        *hunt.results.untried,
        sep="\n",
        flush=True,
    )
    with ProcessPoolExecutor(_AT_A_TIME) as pool:
        later = [name for name in binaries if name not in (release, control)]
        shown = [*pool.map(partial(find_repeated, hunt.differences, hunt.passed), later, map(binaries.get, later))]

    def find_ids(trace: Trace) -> frozenset[str]:
        return frozenset(each.id for each in hunt.deviations if any(one.trace == trace for one in each.failures))

    crashes = [each.trace for each in hunt.results.failures if each.fatal and each.trace]
    found = [Difference(trace, "crash", findings=find_ids(trace)) for trace in crashes]
    for index, finding in enumerate(hunt.differences):
        lasts = [name for name, indexes in zip(later, shown, strict=True) if index in indexes]
        symptom = " ".join(difference_signature(finding))
        found.append(Difference(finding.trace, symptom, [release, *lasts][-1], find_ids(finding.trace)))
    return found


def list_bugs_fixed_after(release: str, control: str = "") -> list[BugPattern]:
    """Return the bugs that ``release`` has and that a later release has fixed. A control must pass their vectors."""

    def is_fixed(vector: str) -> bool:
        return bool(releases.last_failing_releases(vector, release)) and not releases.last_failing_releases(
            vector, control
        )

    return [bug for bug in load_patterns("bug_yield.toml") if any(map(is_fixed, bug.vectors))]


def is_evidence(difference: Difference, bug: BugPattern, release: str) -> bool:
    """Return whether a difference on ``release`` shows ``bug``."""
    lasts = {last for vector in bug.vectors for last in releases.last_failing_releases(vector, release)}
    return bug.explains_symptom(difference.trace, difference.symptom) and difference.last in {"", *lasts}


def main() -> int:
    """Run the command, and return its exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.search.bug_yield", description=__doc__)
    parser.add_argument("release", choices=("2.12.0", "2.14.0"))
    parser.add_argument("--control", choices=RELEASES, default="", metavar="RELEASE", help="a later release")
    parser.add_argument("--minutes", type=float, default=10, help="the hunt's budget (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="the hunt's seed (default: %(default)s)")
    parser.add_argument("--again", action="store_true", help="match the differences of the last run again")
    args = parser.parse_args()
    names = RELEASES[RELEASES.index(args.release) : RELEASES.index(args.control or RELEASES[-1]) + 1]
    if len(names) < 2:
        parser.error(f"The control must be a later release than {args.release}.")
    saved = FOLDER / f"{args.release}{args.control and '-'}{args.control}.pickle"
    if not args.again:
        if obstacle := build_nats_server():
            parser.error(obstacle)
        found = hunt_release(args.release, fetch(FOLDER, names), args.seed, 60 * args.minutes, args.control)
        saved.write_bytes(pickle.dumps(found))
    differences, bugs = pickle.loads(saved.read_bytes()), list_bugs_fixed_after(args.release, args.control)
    missed = [bug for bug in bugs if not any(is_evidence(each, bug, args.release) for each in differences)]
    with saved.with_suffix(".txt").open("w", encoding="utf-8") as out:
        for each in sorted(differences, key=lambda each: (each.last, each.symptom)):
            names = [bug.id for bug in bugs if is_evidence(each, bug, args.release)]
            print(
                f"{each.last}: {each.symptom}: {names}",
                *map(format_step, each.trace.steps),
                sep="\n  ",
                file=out,
            )
    print(*(f"missed: {bug.title} ({bug.id})" for bug in missed), sep="\n")
    shown = [each for each in differences if any(is_evidence(each, bug, args.release) for bug in bugs)]
    of_bugs, total = (len({name for each in some for name in each.findings}) for some in (shown, differences))
    print(f"Found {len(bugs) - len(missed)} of {len(bugs)} bugs, in {of_bugs} of {total} findings.")
    print(f"{out.name} lists {len(differences)} differences.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
