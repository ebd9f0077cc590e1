"""The effect of release profiles: one plan under several releases, and clusters that upgrade between them."""

import msgspec
import pytest

from refjs.cli.main import main
from refjs.core.types.rng import Rng
from sim import Experiment, Workbench
from sim.checkers.verdict import Kind
from sim.deployments.profiles import KnownBug, build_profile
from sim.faults import LEADER, Kill, PowerFailure, Upgrade
from sim.plans.plan import Plan, parse_plan
from sim.scenarios.field_generator import Scope, regenerate_one_field
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.releases import Release
from sim.world.setup import Setup

BLACKOUT = PowerFailure(25_000, 2_000, ("n1", "n2", "n3"))


@pytest.mark.parametrize(
    ("bug", "with_it", "without_it"),
    [
        (KnownBug.SYNC_DROPS_WRITES, "2.12.0 2.12.2", "2.11.17 2.12.3 2.14.0"),
        (KnownBug.SKIP_CATCH_UP, "2.10.0 2.11.17 2.12.11 2.14.0 2.14.2", "2.12.12 2.14.3 2.15.0 3.0"),
        (KnownBug.RECALL_MEMBERS, "2.10.29 2.11.11 2.12.0", "2.11.12 2.12.3 2.14"),
        (KnownBug.SKIP_HOLES, "2.10 2.15 2.16", "refjs"),
    ],
)
def test_bug_ends_in_each_line_at_the_release_with_its_fix(bug: KnownBug, with_it: str, without_it: str) -> None:
    """A fix that was backported to an older line does not reach the early releases of a newer line."""
    releases = f"{with_it} {without_it}".split()

    assert [each for each in releases if bug in build_profile(each).known_bugs] == with_it.split()


def test_plan_of_0_5_0_opens_with_its_releases() -> None:
    """The stored field ``profile`` becomes ``release``, and an unquoted 2.10 is not read as 2.1."""
    upgrade = "{at_ms: 1, lasting_ms: 5, fault: upgrade, targets: [n1], profile: safe}"
    plan = parse_plan(f"heal_ms: 9\nend_ms: 10\nsetup: {{profile: nats-2.12.1}}\nfaults: [{upgrade}]")

    assert (plan.setup, plan.faults) == (Setup(release="2.12.1"), (Upgrade(1, 5, ("n1",), "refjs"),))
    assert "profile" not in plan.dump()
    assert parse_plan("heal_ms: 9\nend_ms: 10\nsetup: {release: 2.10}").setup == Setup(release="2.10.26")


@pytest.mark.parametrize("name", ["leader_crash", "raft_group"])
def test_blackout_loses_acked_data_on_nats_profile_but_not_on_refjs(name: str) -> None:
    """If all machines lose power, the newest nats-server loses acknowledged messages, and refjs loses none."""
    kinds = {}
    for release in (Release.REFJS, Release.NATS_2_15):
        plan = parse_plan(Plan(40_000, 70_000, (BLACKOUT,), setup=Setup(release=release)).dump())
        kinds[release] = run(SCENARIOS[name], 1, plan).result.kind

    assert kinds == {Release.REFJS: Kind.OK, Release.NATS_2_15: Kind.SAFETY}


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


@pytest.mark.parametrize(("release", "copied"), [("2.10.25", 0), ("2.12.8", 0), ("2.15.4", 100), ("refjs", 100)])
def test_source_loses_a_work_queue_over_a_silent_link_before_2_14(release: str, copied: int) -> None:
    """The workbench loses what the real releases lose, and names the bug."""
    hub, edge = Workbench("hub", release=release), Workbench("edge", release=release)
    link = edge.connect_to(hub)
    edge.stream("JOBS", "jobs", retention="workqueue")
    hub.stream("ALL", sources=[{"name": "JOBS", "external": {"api": "$JS.edge.API"}}])
    hub.advance("5s")

    link.cut(silently=True)
    for _ in range(100):
        edge.publish("jobs")
    hub.advance("10m")
    link.restore()
    hub.advance("5m")

    assert (hub.state("ALL").messages, edge.state("JOBS").messages) == (copied, 0)
    assert any("never copied" in each for each in hub.known_bugs) == (copied == 0)


@pytest.mark.needs("go")
@pytest.mark.parametrize(("release", "loses"), [("2.12.1", True), ("2.15.4", False)])
def test_simulated_source_loses_a_work_queue_before_2_14(release: str, *, loses: bool) -> None:
    """The edge is cut off for longer than its connection survives."""
    experiment = Experiment(servers=1, release=release).leaf_node("shop", latency="30ms")
    experiment.stream("JOBS", site="shop", retention="workqueue").stream("ALL", sources="JOBS")

    result = experiment.publish(rate=0.2).cut_off("shop", at="10s", lasting="10m").run()

    assert (result.lost > 0, any("never copied" in each for each in result.known_bugs)) == (loses, loses)


def test_mutated_upgrade_has_a_release() -> None:
    """An exploration can change the release of an upgrade, but never leaves it empty."""
    upgrade, scope = Upgrade(1, 5, ("n1",), "refjs"), Scope(("n1",), (), (), (), 0, 1_000)

    assert len({regenerate_one_field(Rng(seed), upgrade, scope).release for seed in range(60)}) > 1


@pytest.mark.long
def test_leak_check_of_an_imitated_release_stays_inside_its_server() -> None:
    """The switches of a release refer to the simulation, and through it to the streams of the other servers."""
    plan = Plan(12_000, 40_000, (Kill(5_000, 2_000, LEADER),), setup=Setup(release=Release.NATS_2_15))

    verdicts = run(SCENARIOS["leader_crash"], 1, parse_plan(plan.dump())).result.verdicts

    assert [(each.ok, bool(each.examined)) for each in verdicts if each.property_id == "P16"] == [(True, True)]
