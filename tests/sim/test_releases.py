"""The effect of release profiles: one plan under several releases, and clusters that upgrade between them."""

from __future__ import annotations

import msgspec
import pytest

from refjs.cli.main import main
from sim.checkers.verdict import Kind
from sim.deployments.profiles import PROFILES
from sim.faults import PowerFailure
from sim.plans.plan import Plan, parse_plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.releases import Release
from sim.world.setup import Setup

BLACKOUT = PowerFailure(25_000, 2_000, ("n1", "n2", "n3"))


def test_every_release_has_its_profile() -> None:
    """Every release that a plan may name has a profile, and every profile belongs to such a release."""
    assert set(PROFILES) == set(Release)


@pytest.mark.parametrize("name", ["leader_crash", "raft_group"])
def test_blackout_loses_acked_data_on_nats_profile_but_not_on_refjs(name: str) -> None:
    """If all machines lose power, the newest nats-server loses acknowledged messages, and refjs loses none."""
    kinds = {}
    for release in (Release.SAFE, Release.NATS_2_15):
        plan = parse_plan(Plan(40_000, 70_000, (BLACKOUT,), setup=Setup(profile=release)).dump())
        kinds[release] = run(SCENARIOS[name], 1, plan).result.kind

    assert kinds == {Release.SAFE: Kind.OK, Release.NATS_2_15: Kind.SAFETY}


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.long
def test_stream_survives_a_rolling_upgrade(seed: int) -> None:
    """Servers of another release are replaced under load, and nothing is lost."""
    upgraded = run(SCENARIOS["upgrade"], seed)

    assert upgraded.result.kind is Kind.OK
    assert all(verdict.property_id != "R8" for verdict in upgraded.result.verdicts), "the old release breaks it"


def test_profile_option_runs_a_scenario_under_another_release(capsys: pytest.CaptureFixture[str]) -> None:
    """``--release`` changes the release's rules, and nothing else that the seed determines."""
    usual = ["sim", "run", "power_failure", "--seed", "4", "--json"]
    codes = [main(usual), main([*usual, "--release", "nats-2.15"])]
    verdicts = [msgspec.json.decode(line)["verdict"] for line in capsys.readouterr().out.splitlines()]

    assert codes == [0, 1]
    assert verdicts == ["ok", "safety"]
