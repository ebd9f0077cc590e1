"""``python -m tools.mutants --against tests`` (``make mutants``): measure which mutants the test suite kills.

Each mutant runs against the tests that cover its line, quickest first, until one fails or times out.  Equivalent
mutants are listed with their reasons in ``equivalent_mutants.txt`` and are not counted.

The tests are collected once, and each mutant runs in a forked process.  Results are saved in ``build/mutants`` and
reused until the function or the tests change.
"""

import os
from argparse import ArgumentParser, Namespace
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import pytest

from refjs.support.bad_input import BadInputError
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import Mutant
from tools.mutants.runner import Result, Target
from tools.mutants.suite_runs import Runner

CENTRAL: Final = (
    "refjs.core.stream.stream",
    "refjs.core.stream.store",
    "refjs.core.stream.paging",
    "refjs.core.stream.compaction",
    "refjs.core.stream.gaps",
    "refjs.core.stream.incremental",
    "refjs.core.stream.incremental_state",
    "refjs.core.stream.encoded_ids",
    "refjs.core.stream.duplicate_window",
    "refjs.core.stream.expiry",
    "refjs.core.consumer.consumer",
    "refjs.core.consumer.pending",
    "refjs.core.consumer.request_queue",
    "refjs.core.consumer.priority_order",
    "refjs.core.jetstream.consumers.pull_plan",
    "refjs.core.jetstream.consumers.pull_requests",
    "refjs.core.jetstream.consumers.priority_groups",
    "refjs.core.jetstream.consumers.delivery_order",
    "refjs.core.raft.node",
    "refjs.core.raft.recovery",
    "refjs.core.raft.election_hints",
    "refjs.core.raft.snapshot_offers",
    "refjs.core.raft.inspection",
    "refjs.core.raft.election",
    "refjs.core.raft.leader",
    "refjs.core.raft.follower",
    "refjs.core.raft.state",
    "refjs.core.raft.deviations",
    "refjs.core.storage.segments",
    "refjs.core.storage.segment_usage",
)
"""The modules for messages, consumers, Raft groups and files, which decide whether data is lost."""
_VECTORS: Final = "conform/test_in_process.py::test_every_vector_passes_in_process"
_PULL_MODEL: Final = "models/test_pull_small.py"
NEAR: Final = {
    "refjs.core.stream.": ("core/stream", "core/replica/test_replica.py"),
    "refjs.core.consumer.": ("core/consumer", "core/replica/test_replica_machine.py", "core/replica/test_replica.py",
                             _PULL_MODEL),
    "refjs.core.jetstream.": ("core/consumer", "core/jetstream/test_pull_plan.py",
                              "core/jetstream/test_pull_machine.py", "core/jetstream/test_consumer_host.py",
                              "core/jetstream/test_consumer_lifecycle.py", "core/jetstream/test_replay.py", _VECTORS,
                              _PULL_MODEL),
    "refjs.core.raft.": ("core/raft",),
    "refjs.core.storage.": ("core/storage",),
}  # fmt: skip
"""The tests of each package, against which its mutants run first."""
WIDE: Final = ("core", "reference", _PULL_MODEL, _VECTORS)
"""The tests against which the surviving mutants run next."""
EQUIVALENT: Final = Path(__file__).with_name("equivalent_mutants.txt")
_MARKS: Final = "not slow and not peer"
_OPTIONS: Final = ("-q", "-s", "--assert=plain", "-p", "no:cacheprovider", "-p", "no:xdist", "-m", _MARKS)


class Tests(Target):
    """Run the tests that cover each mutant.  By default, mutants are generated from the central modules."""

    sources: Sequence[str] = CENTRAL

    def add_cli_options(self, parser: ArgumentParser) -> None:
        parser.add_argument("--near", action="store_true", help="run only the tests of the mutant's own package")
        parser.add_argument(
            "--processes", type=int, default=0, metavar="N", help="default: 2 on an idle machine, else 1"
        )
        parser.set_defaults(score=92)

    def run(self, mutants: Sequence[Mutant], args: Namespace) -> list[Result]:
        # This is not a generator, because the runner's progress thread must not exist while processes are forked.
        if any(mutant.edit is None for mutant in mutants):
            raise BadInputError("a patch with `switch` cannot run against the tests: use --against sim")
        reasons, modules = equivalent(EQUIVALENT.read_text()), list(dict.fromkeys(each.module for each in mutants))
        for identity in outdated(reasons, modules):
            print(f"{EQUIVALENT.name} lists a mutant that no longer exists: {identity}")
        for mutant in mutants:
            if mutant.identity in reasons:
                print(f"equivalent: {mutant.identity}\n    {reasons[mutant.identity]}")
        counted = [mutant for mutant in mutants if mutant.identity not in reasons]
        rounds = [_is_near] if args.near else [_is_near, lambda module, path: not _is_near(module, path)]
        runner = Runner(counted, rounds, sorted({*CENTRAL, *modules}))
        runner.processes = args.processes or _free_processors()
        near = dict.fromkeys(path for module in modules for path in _near(module))
        os.environ["HYPOTHESIS_PROFILE"] = "mutants"
        status = pytest.main([*_OPTIONS, *(f"tests/{path}" for path in (near if args.near else WIDE))], [runner])
        if status != pytest.ExitCode.OK:
            raise SystemExit(int(status))
        results, killed = [], Counter[str]()
        for mutant in counted:
            outcome = runner.outcomes[mutant.identity]
            killed[mutant.module] += bool(outcome.killed_by)
            survivor = Result(mutant.name, (), f"{outcome.tests} tests cover that line.\n    {mutant.identity}")
            results.append(Result(mutant.name, (outcome.killed_by,)) if outcome.killed_by else survivor)
        for module, total in Counter(mutant.module for mutant in counted).items():
            print(f"{module:44} {killed[module]:4} of {total:4} killed {100 * killed[module] // total:4} %")
        return results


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
    """Return the listed mutants of ``modules`` that are no longer generated because their line has changed."""
    made = {mutant.identity for module in modules for mutant in generate_module_mutants(module)}
    return [identity for identity in reasons if identity.partition(":")[0] in modules and identity not in made]


def _near(module: str) -> tuple[str, ...]:
    return next((paths for package, paths in NEAR.items() if module.startswith(package)), ())


def _is_near(module: str, path: Path) -> bool:
    return any(f"/tests/{near.partition('::')[0]}" in path.as_posix() for near in _near(module))


def _free_processors() -> int:
    """Return 2 if the machine is idle and has several processors, and 1 otherwise."""
    return 2 if (os.cpu_count() or 1) > 1 and os.getloadavg()[0] < 1 else 1
