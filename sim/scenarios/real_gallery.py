"""Shows published bugs on nats-server itself. The plans in ``real_bugs`` are reduced from findings of explorations."""

from dataclasses import replace
from pathlib import Path
from typing import Final

from msgspec import structs

from refjs.support.release_names import NEWEST, REFJS
from sim.deployments.profiles import build_profile
from sim.plans.plan import Plan, load_plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.findings import FINDINGS, Finding
from sim.scenarios.gallery import Reproduction, find_matching_violation
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Run, run
from sim.world.setup import Setup

_FOLDER: Final = Path(__file__).with_name("real_bugs")
SEEDS_MAX: Final = 10
"""The number of seeds that a release must pass. The seed that shows a race in one release means nothing to another."""
REAL_FINDINGS: Final = tuple(each for each in FINDINGS if (_FOLDER / f"{each.name}.yaml").exists())


def show_on_real_releases(finding: Finding) -> Reproduction:
    """Run the real plan of a published bug on the affected and the newest nats-server, and on refjs."""
    plan = load_plan(_FOLDER / f"{finding.name}.yaml")
    assert plan.setup is not None, "each plan names its release"
    assert plan.known_failure is not None, "each plan says what it shows"
    finding = replace(finding, story=plan.known_failure.title, says="", profile=build_profile(plan.setup.release))
    newest, safe = ServerChoice(NEWEST).apply(plan), ServerChoice(REFJS).apply(plan)
    safe = structs.replace(safe, setup=structs.replace(safe.setup or Setup(), sync_interval=""))  # refjs's default
    return Reproduction(finding, _play_until_shown(finding, plan), _play_until_shown(finding, newest), _play(safe, 0))


def _play_until_shown(finding: Finding, plan: Plan) -> Run:
    for attempt in range(SEEDS_MAX - 1):
        if find_matching_violation(finding, played := _play(plan, attempt)):
            return played
    return _play(plan, SEEDS_MAX - 1)


def _play(plan: Plan, attempt: int) -> Run:
    return run(scenario_named(plan.scenario), (plan.seed or 0) + attempt, plan)
