"""``python -m tests.tools.mutants [MODULE ...]``: what the tests notice of small faults (``make mutants``).

A sample of the mutants of each module (``sim.mutants.rules``) meets the tests that run the changed line, the quickest
first, until one fails; a test that no longer ends has failed as well.  Mutants that do what the sound module does are
listed with their reason in ``equivalent_mutants.txt`` and not counted.

The tests are loaded once: each mutant has a process of its own, forked from there, in which the code of one function
is replaced.  Results are kept in ``build/mutants``, and asked again when the function or the tests have changed.
"""

from __future__ import annotations

import os
import random
import sys
from argparse import ArgumentParser
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import pytest

from sim.mutants.rules import RuleMutant, mutants_of
from tests.tools.mutant_runs import BUILD, Outcome, Runner

CENTRAL: Final = (
    "refjs.stream.stream",
    "refjs.stream.store",
    "refjs.stream.paging",
    "refjs.stream.compaction",
    "refjs.stream.gaps",
    "refjs.stream.incremental",
    "refjs.stream.encoded_ids",
    "refjs.stream.duplicate_window",
    "refjs.stream.expiry",
    "refjs.consumer.consumer",
    "refjs.consumer.pending",
    "refjs.consumer.request_queue",
    "refjs.consumer.priority_order",
    "refjs.jetstream.consumers.pull_plan",
    "refjs.jetstream.consumers.pull_requests",
    "refjs.jetstream.consumers.priority_groups",
    "refjs.jetstream.consumers.delivery_order",
    "refjs.raft.node",
    "refjs.raft.election",
    "refjs.raft.leader",
    "refjs.raft.follower",
    "refjs.raft.state",
    "refjs.storage.segments",
    "refjs.storage.segment_usage",
)
"""Messages, consumers, groups and files: what decides whether something is lost."""
_VECTORS: Final = "conform/test_in_process.py::test_every_vector_passes_in_process"
NEAR: Final = {
    "refjs.stream.": ("unit/stream", "properties/streams", "properties/test_stream_machine.py",
                      "unit/replica/test_replica.py"),
    "refjs.consumer.": ("unit/consumer", "properties/consumers", "properties/test_waiting.py",
                        "properties/test_priority_turns.py", "properties/test_replica_machine.py",
                        "unit/replica/test_replica.py", "models/test_pull_small.py"),
    "refjs.jetstream.": ("properties/consumers", "properties/test_pull_plan.py", "properties/test_pull_machine.py",
                         "unit/consumer/test_pull_requests.py", "unit/jetstream/test_consumer_host.py",
                         "unit/jetstream/test_consumer_lives.py", "unit/jetstream/test_replay.py", _VECTORS,
                         "models/test_pull_small.py"),
    "refjs.raft.": ("unit/raft", "properties/raft", "properties/test_raft_safety.py"),
    "refjs.storage.": ("unit/storage", "properties/storage", "properties/test_segments.py"),
}  # fmt: skip
"""The tests that are there for a package: its mutants meet them first."""
WIDE: Final = ("unit/stream", "unit/consumer", "unit/raft", "unit/storage", "unit/replica", "unit/jetstream",
               "unit/cluster", "properties", "models/test_pull_small.py", _VECTORS)  # fmt: skip
"""What the others meet then."""
EQUIVALENT: Final = Path(__file__).with_name("equivalent_mutants.txt")


def main(argv: Sequence[str] | None = None) -> int:
    """Print the score and the survivors; return 0 where the score is high enough."""
    parser = ArgumentParser(prog="python -m tests.tools.mutants", description="Measure which faults the tests notice.")
    parser.add_argument("modules", nargs="*", default=CENTRAL, metavar="MODULE", help="default: the central ones")
    parser.add_argument(
        "--sample", type=int, default=15, metavar="N", help="mutants of each module (default 15; 0: all)"
    )
    parser.add_argument("--seed", type=int, default=1, metavar="S", help="draws another sample (default 1)")
    parser.add_argument("--only", default="", metavar="TEXT", help="only mutants whose name or identity holds this")
    parser.add_argument("--score", type=int, default=92, metavar="PERCENT", help="what must be reached (default 92)")
    parser.add_argument("--near", action="store_true", help="only the tests that are there for the package itself")
    parser.add_argument("--processes", type=int, default=0, metavar="N", help="default: 2 where the machine is free")
    args = parser.parse_args(argv)
    reasons = equivalent(EQUIVALENT.read_text())
    for identity in outdated(reasons, args.modules):
        print(f"{EQUIVALENT.name} lists what is no mutant any more: {identity}")
    chosen = [
        mutant
        for module in args.modules
        for mutant in sample(module, args.sample, args.seed)
        if args.only in mutant.name or args.only in mutant.identity
    ]
    rounds = [_is_near] if args.near else [_is_near, lambda module, path: not _is_near(module, path)]
    measured = sorted({*CENTRAL, *args.modules})
    runner = Runner([mutant for mutant in chosen if mutant.identity not in reasons], rounds, measured)
    runner.processes = args.processes or _free_processors()
    near = dict.fromkeys(path for module in args.modules for path in _near(module))
    folders = [f"tests/{path}" for path in (near if args.near else WIDE)]
    options = [
        "-q",
        "-s",
        "--assert=plain",
        "-p",
        "no:cacheprovider",
        "-p",
        "no:xdist",
        "-m",
        "not slow and not flaky and not peer",
    ]
    os.environ["HYPOTHESIS_PROFILE"] = "mutants"
    status = pytest.main([*options, *folders], plugins=[runner])
    if status != pytest.ExitCode.OK:
        return int(status)
    return report(chosen, runner.outcomes, reasons, args.score)


def sample(module: str, size: int, seed: int) -> list[RuleMutant]:
    """Return ``size`` mutants of the module, in the order of its lines; all where it has no more, or ``size`` is 0."""
    mutants = mutants_of(module)
    drawn = random.Random(f"{module} {seed}").sample(range(len(mutants)), min(size or len(mutants), len(mutants)))
    return [mutants[number] for number in sorted(drawn)]


def equivalent(text: str) -> dict[str, str]:
    """Return the reason for each identity: the indented lines below it."""
    reasons: dict[str, str] = {}
    identity = ""
    for line in text.splitlines():
        if line.startswith("  "):
            reasons[identity] = f"{reasons[identity]} {line.strip()}".strip()
        elif line and not line.startswith("#"):
            identity = line
            reasons[identity] = ""
    return reasons


def outdated(reasons: Iterable[str], modules: Iterable[str]) -> list[str]:
    """Return what of ``modules`` is listed, and is made by the rules no more: the line has changed."""
    made = {mutant.identity for module in modules for mutant in mutants_of(module)}
    return [identity for identity in reasons if identity.partition(":")[0] in modules and identity not in made]


def report(
    mutants: Iterable[RuleMutant], outcomes: Mapping[str, Outcome], reasons: Mapping[str, str], wanted: int
) -> int:
    """Print a line for each module and each survivor; return 1 where fewer are killed than ``wanted`` percent."""
    killed: dict[str, list[bool]] = {}
    for mutant in mutants:
        if mutant.identity in reasons:
            print(f"equivalent: {mutant.identity}\n    {reasons[mutant.identity]}")
            continue
        outcome = outcomes[mutant.identity]
        killed.setdefault(mutant.module, []).append(bool(outcome.killed_by))
        if not outcome.killed_by:
            place = f"{mutant.module.replace('.', '/')}.py:{mutant.line}"
            print(f"survivor: {place}\n    {mutant.story} {outcome.tests} tests run that line.\n    {mutant.identity}")
    for module, each in killed.items():
        print(f"{module:40} {sum(each):4} of {len(each):4} killed {100 * sum(each) // len(each):4} %")
    every = [one for each in killed.values() for one in each]
    score = 100 * sum(every) / max(len(every), 1)
    print(f"{'all':40} {sum(every):4} of {len(every):4} killed {score:6.1f} %; results are kept in {BUILD}")
    return int(score < wanted)


def _near(module: str) -> tuple[str, ...]:
    return next((paths for package, paths in NEAR.items() if module.startswith(package)), ())


def _is_near(module: str, path: Path) -> bool:
    return any(f"/tests/{near.partition('::')[0]}" in path.as_posix() for near in _near(module))


def _free_processors() -> int:
    """Return 2 where no other process works here, else 1."""
    return 2 if (os.cpu_count() or 1) > 1 and os.getloadavg()[0] < 1 else 1


if __name__ == "__main__":
    sys.exit(main())
