"""The campaign against one seeded fault: seed after seed, until a judge objects; then the plan is made small.

Whatever a judge also holds against the sound core, in the same run, does not count: the fault is not to blame for it.
"""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from functools import partial
from time import process_time
from typing import Final, final

import msgspec
from msgspec.structs import replace as replace_struct

from sim.checkers.verdict import Judgement, Kind
from sim.cluster.profiles import SAFE
from sim.cluster.raft_group import RaftGroup
from sim.mutants.seeding import RAFT, Mutant, planted
from sim.plans.plan import Plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Run, Scenario, run
from sim.scenarios.shrink import AT_ONCE, Failure, shrink

SEEDS: Final = 100
"""After so many seeds a fault counts as not found."""
PATIENCE_SECONDS: Final = 30.0
"""How long one processor may take to make a plan small."""


@final
class Hunt(msgspec.Struct, frozen=True):
    """What became of one seeded fault: the checker that found it, the seed, the runs and the seconds of one core.

    ``smallest`` is the smallest plan found under which the same judge objects, within ``shrink_seconds``.
    """

    name: str
    found_by: tuple[str, ...]
    finding: str
    seed: int
    runs: int
    cpu_seconds: float
    smallest: Plan | None = None
    shrink_seconds: float = 0.0


def hunt(mutant: Mutant, *, seeds: int = SEEDS, patience: float = PATIENCE_SECONDS) -> Hunt:
    """Run the mutant's scenario until a run fails, at most ``seeds`` times; then shrink, for ``patience`` seconds."""
    began = process_time()
    for seed in range(seeds):
        failing = attempt(mutant, seed)
        bad = [verdict for verdict in failing.judgement.verdicts if not verdict.ok]
        if bad:
            found_by, spent = tuple(verdict.property_id for verdict in bad), process_time() - began
            smallest, more = _smallest(mutant, failing, patience)
            return Hunt(mutant.name, found_by, bad[0].findings[0], seed, seed + 1, spent, smallest, more)
    return Hunt(mutant.name, (), "", 0, seeds, process_time() - began)


def attempt(mutant: Mutant, seed: int, plan: Plan | None = None) -> Run:
    """Run one seed with the fault in the core, and leave out what the sound core is reproached with, too."""
    with planted(mutant):
        outcome = run(_scenario(mutant), seed, plan)
    if outcome.judgement.kind is Kind.OK:
        return outcome
    sound = run(_scenario(replace(mutant, rules=None)), seed, outcome.plan)
    excused = {verdict.property_id for verdict in sound.judgement.verdicts if not verdict.ok}
    verdicts = tuple(verdict for verdict in outcome.judgement.verdicts if verdict.property_id not in excused)
    return replace(outcome, judgement=Judgement(verdicts))


def _smallest(mutant: Mutant, failing: Run, patience: float) -> tuple[Plan, float]:
    """Return the smallest plan that was found in time, and the seconds that it took."""
    began = process_time()
    smaller = shrink(
        failing,
        lambda plan: attempt(mutant, plan.seed or 0, plan),
        _quickest(failing.judgement),
        is_over=lambda: process_time() - began > patience,
    )
    return deque(smaller, maxlen=1)[0].best.plan, process_time() - began


def _quickest(judgement: Judgement) -> Failure:
    """Return what is seen soonest of all that is wrong."""
    worst = [verdict.property_id for verdict in judgement.verdicts if verdict.kind is judgement.kind]
    return Failure(judgement.kind, next((name for name in worst if name in AT_ONCE), worst[0]))


def _scenario(mutant: Mutant) -> Scenario:
    """Return the mutant's scenario, with what it asks for."""
    scenario = scenario_named(mutant.scenario)
    scenario = replace(
        scenario,
        clients=mutant.clients or scenario.clients,
        plan=mutant.troubles or scenario.plan,
        setup=replace_struct(scenario.setup, servers=mutant.servers),
    )
    return _competing(mutant, scenario) if mutant.contested or mutant.rules is not None else scenario


def _competing(mutant: Mutant, scenario: Scenario) -> Scenario:
    """Return the scenario with another profile: rules that are broken, servers that compete."""
    assert mutant.scenario == RAFT, "profiles are for where Raft is alone"
    rules = SAFE.rules if mutant.rules is None else replace(mutant.rules, guard_empty_votes=True)
    cautious = mutant.prevotes or not mutant.contested
    profile = replace(SAFE, rules=rules, cautious=cautious, contested=mutant.contested)
    # Clients that compete for ever need not come to an end.
    properties = tuple(name for name in scenario.properties if not (mutant.contested and name.startswith("L")))
    return replace(scenario, deploy=partial(RaftGroup, profile=profile), properties=properties)
