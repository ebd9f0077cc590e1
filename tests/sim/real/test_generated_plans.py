"""The plans that an exploration generates for nats-server, and its options."""

from itertools import islice
from pathlib import Path

import pytest
from msgspec.structs import replace

from refjs.cli.main import main
from refjs.core.types.rng import Rng
from sim import faults as f
from sim.checkers.verdict import Kind
from sim.deployments.real.route_cues import VISIBLE_CUES
from sim.nats_server.disk import FILE_EVENTS
from sim.plans.conditions import list_fault_kinds_and_features
from sim.plans.plan import Plan, check, parse_plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.playable import adapt_plan_to_simulated_time
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import run
from sim.search.exploration.real_plans import generate_real_plans
from sim.search.shrinking import shift_events_earlier


def generate_plans(count: int, release: str = "2.15.4", upgrade_to: str = "", seed: int = 1) -> list[Plan]:
    return list(islice(generate_real_plans(Rng(seed), ServerChoice(release, real=True), upgrade_to), count))


def test_generated_plans_are_playable_and_cover_every_condition_and_event() -> None:
    """No step of a generated plan is dropped on real servers."""
    plans = generate_plans(400, upgrade_to="2.15.4")
    for plan in plans:
        check(plan)
        assert adapt_plan_to_simulated_time(plan) == (plan, [])
    assert all(parse_plan(plan.dump()) == plan for plan in plans[:10])
    conditions = {each for plan in plans for each in list_fault_kinds_and_features(plan)}
    assert len(conditions) == 22, sorted(conditions)
    cues = {each.cue for plan in plans for each in plan.faults if isinstance(each, f.Ambush)}
    assert {*VISIBLE_CUES} <= cues <= {*VISIBLE_CUES, *FILE_EVENTS}


def test_simulated_refjs_survives_a_generated_plan() -> None:
    """The stretched times and the drawn settings cause no false alarm. Simulated servers need a first election."""
    plan = shift_events_earlier(generate_plans(1, seed=2)[0], -1, -10_000)
    assert plan.setup is not None
    plan = replace(plan, setup=replace(plan.setup, real=False, release=""))
    assert run(scenario_named(plan.scenario), 1, plan).result.kind is Kind.OK


def test_plans_use_settings_from_the_field_tables_only_if_the_release_has_them() -> None:
    """The simulator's own generator never draws ``deny_delete`` or ``allow_msg_ttl`` for these streams."""
    names = {}
    for release in ("2.10.25", "2.15.4"):
        plans = generate_plans(30, release)
        names[release] = {name for plan in plans for each in plan.clients or () for name in getattr(each, "config", ())}
    assert {"deny_delete", "inactive_threshold"} <= names["2.10.25"] & names["2.15.4"]
    assert {"allow_msg_ttl", "allow_atomic"} <= names["2.15.4"] - names["2.10.25"]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--real", "--scenario", "fuzz"], "remove --scenario"),
        (["--real", "--release", "refjs"], "--real runs nats-server"),
        (["--real", "--upgrade-to", "refjs"], "refjs cannot join a real cluster"),
        (["--upgrade-to", "2.12"], "add --real"),
        (["--checkout", "no-such-folder"], "is not a checkout of nats-server"),
    ],
)
def test_search_with_unusable_options_exits_with_code_2(
    options: list[str], message: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The command says what is wrong, and creates no folder."""
    assert main(["sim", "explore", "--out", str(tmp_path / "out"), *options]) == 2
    assert message in capsys.readouterr().err
    assert not (tmp_path / "out").exists()
