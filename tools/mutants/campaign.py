"""``python -m tools.mutants --against sim``: run the scenario of each mutant until a checker reports a violation.

A violation does not count if the unmutated build violates the same property in the same run.
"""

from argparse import ArgumentParser, Namespace
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import fields, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from time import process_time
from typing import Final, final

from msgspec.structs import replace as replace_struct

from refjs.core.raft.config import RaftRules
from refjs.support.bad_input import BadInputError
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.verdict import CheckResult, Kind
from sim.deployments.profiles import SAFE
from sim.deployments.raft_group import RaftGroup
from sim.plans.plan import Plan, with_small_sizes
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Run, Scenario, run
from sim.search.shrinking import AT_ONCE, Failure, plan_size, shrink
from sim.world.setup import ALL_SIZES
from tools.mutants.patch import Mutant, Patch, TimeLimitError, apply_mutants, cpu_time_limit, load_patch_mutants
from tools.mutants.runner import TIMEOUT, Result, Target, append_results, read_results
from tools.mutants.triggers import TRIGGERS

_RESULTS: Final = Path("build/sensitivity.jsonl")
_PAGE: Final = Path("docs/lists/mutants.md")
_MARKER: Final = "<!-- `python -m tools.mutants` writes the rest of this page. -->\n"
_RUN_SECONDS_MAX: Final = 300.0


@final
class Campaign(Target):
    """Run each mutant's scenario in the simulator until a checker kills the mutant, then shrink the failing plan."""

    def add_cli_options(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("--seeds", type=int, default=100, metavar="N", help="maximum runs per mutant (default 100)")
        add("--shrink-seconds", type=float, default=30, metavar="N", help="CPU time for shrinking a plan (default 30)")
        add("--results", type=Path, metavar="FILE", help=f"file to save and reuse results (default {_RESULTS})")

    def run(self, mutants: Sequence[Mutant], args: Namespace) -> Iterator[Result]:
        """Test each mutant in the simulator.

        Results are saved by default, and docs/lists/mutants.md is updated, only if the mutants come from the
        built-in catalogue.
        """
        path = args.results or (None if args.sources else _RESULTS)
        known = {result.name: result for result in read_results(path, Result)} if path else {}
        for mutant in mutants:
            if mutant.name not in known:
                known[mutant.name] = kill(mutant, seeds=args.seeds, shrink_seconds=args.shrink_seconds)
                if path:
                    append_results(path, [known[mutant.name]])
            yield known[mutant.name]
        if not args.sources and _PAGE.exists():
            head = _PAGE.read_text(encoding="utf-8").partition(_MARKER)[0]
            _PAGE.write_text(head + _MARKER + format_evidence_table(load_patch_mutants(), known), encoding="utf-8")


def kill(mutant: Mutant, *, seeds: int, shrink_seconds: float) -> Result:
    """Run up to ``seeds`` seeds until a run fails, then shrink the failing plan.

    Shrinking may take up to ``shrink_seconds`` of CPU time.
    """
    began = process_time()
    for seed in range(seeds):
        try:
            failing = run_seed_with_mutant(mutant, seed)
        except TimeLimitError:
            return Result(mutant.name, (TIMEOUT,), "", seed, seed + 1, process_time() - began)
        if bad := [verdict for verdict in failing.result.verdicts if not verdict.ok]:
            killed_by, killed_at = tuple(verdict.property_id for verdict in bad), process_time()
            smallest = _shrink_failing_plan(mutant, failing, killed_at + shrink_seconds) if shrink_seconds > 0 else None
            timing = killed_at - began, smallest, process_time() - killed_at
            return Result(mutant.name, killed_by, bad[0].findings[0], seed, seed + 1, *timing)
    return Result(mutant.name, runs=seeds, cpu_seconds=process_time() - began)


def run_seed_with_mutant(mutant: Mutant, seed: int, plan: Plan | None = None) -> Run:
    """Run one seed with the mutant, and drop the violations that the unmutated build also has."""
    with apply_mutants(mutant), cpu_time_limit(_RUN_SECONDS_MAX):
        outcome = run(scenario_for_patch(mutant.patch), seed, plan)
    if outcome.result.kind is Kind.OK:
        return outcome
    unmutated = run(scenario_for_patch(replace_struct(mutant.patch, switch="")), seed, outcome.plan)
    excused = {verdict.property_id for verdict in unmutated.result.verdicts if not verdict.ok}
    verdicts = tuple(verdict for verdict in outcome.result.verdicts if verdict.property_id not in excused)
    return replace(outcome, result=CheckResult(verdicts))


def _shrink_failing_plan(mutant: Mutant, failing: Run, deadline: float) -> Plan:
    """Shrink a failing plan, preferring a violation that can be detected as soon as it occurs."""
    kind = failing.result.kind
    worst = [verdict.property_id for verdict in failing.result.verdicts if verdict.kind is kind]
    failure = Failure(kind, next((name for name in worst if name in AT_ONCE), worst[0]))
    steps = shrink(
        failing,
        lambda plan: run_seed_with_mutant(mutant, plan.seed or 0, plan),
        failure,
        is_over=lambda: process_time() > deadline,
    )
    try:
        return deque(steps, maxlen=1)[0].best.plan
    except TimeLimitError:
        return failing.plan


def raft_rules_with_bug(patch: Patch) -> RaftRules:
    """Return Raft rules in which the deliberate bug named by the patch's ``switch`` is enabled."""
    if patch.switch not in (known := [field.name for field in fields(RaftRules)]):
        raise BadInputError(f"{patch.switch!r} is not a switch; choose one of {', '.join(known)}")
    return RaftRules(**{patch.switch: True})


def scenario_for_patch(patch: Patch) -> Scenario:
    """Return the scenario that tests a patch, with the patch's clients, faults, cluster size and Raft settings."""
    if patch.trigger and patch.trigger not in TRIGGERS:
        raise BadInputError(f"{patch.trigger!r} is not a trigger; choose one of {', '.join(TRIGGERS)}")
    scenario = scenario_named(patch.scenario)
    scenario = replace(
        scenario,
        clients=patch.clients or scenario.clients,
        plan=TRIGGERS.get(patch.trigger, scenario.plan),
        setup=replace_struct(scenario.setup, servers=patch.servers),
        draw_sizes=(lambda _rng, plan: with_small_sizes(plan, ALL_SIZES)) if patch.small_sizes else None,
    )
    if not patch.contested and not patch.switch:
        return scenario
    if patch.scenario != "raft_group":
        raise BadInputError("`switch` and `contested` need `scenario: raft_group`")
    rules = replace(raft_rules_with_bug(patch), guard_empty_votes=True) if patch.switch else SAFE.rules
    profile = replace(SAFE, rules=rules, cautious=patch.prevotes or not patch.contested, contested=patch.contested)
    # Liveness properties are not checked if the servers are configured to keep competing in elections.
    properties = tuple(name for name in scenario.properties if not (patch.contested and name.startswith("L")))
    return replace(scenario, deploy=partial(RaftGroup, profile=profile), properties=properties)


def format_evidence_table(mutants: Sequence[Mutant], results: Mapping[str, Result]) -> str:
    """Return the generated part of docs/lists/mutants.md."""
    rows = [(mutant, results[mutant.name]) for mutant in mutants if mutant.name in results]
    killers = {name for _, result in rows for name in result.killed_by}
    idle = ", ".join(name for name in PROPERTY_IDS if name not in killers) or "none"
    return (
        f"\nResults as of {datetime.now(UTC):%Y-%m-%d}: {sum(bool(result.killed_by) for _, result in rows)} killed, "
        f"{sum(not result.killed_by for _, result in rows)} survived, {len(mutants) - len(rows)} not run.\n"
        f"Checkers that killed no mutant: {idle}.\n\n"
        "| mutant | effect | killed by | runs | CPU s | shrunk plan |\n|---|---|---|---:|---:|---|\n"
    ) + "".join(_format_row(mutant, result) for mutant, result in rows)


def _format_row(mutant: Mutant, result: Result) -> str:
    killed_by, shrunk = ", ".join(result.killed_by) or "**survived**", "-"
    if result.smallest is not None:
        faults, publishes, _, _ = plan_size(result.smallest)
        shrunk = f"{faults} / {publishes} / {result.smallest.end_ms / 1000:.1f}"
    return f"| {mutant.name} | {mutant.story} | {killed_by} | {result.runs} | {result.cpu_seconds:.1f} | {shrunk} |\n"
