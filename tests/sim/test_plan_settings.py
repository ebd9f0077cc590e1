"""Every setting of a plan either changes the run or is reported as having no effect."""

from dataclasses import replace
from typing import Final

import msgspec
import pytest

from refjs.core.types.guarantee import Guarantee
from sim.faults import Fault, Kill, PowerFailure, Reconfigure, StepDown
from sim.plans.actions import Action, AddStream, Publish, appending
from sim.plans.plan import BadPlanError, Plan, parse_plan
from sim.scenarios.ignored_settings import describe_ignored_settings
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import complete, promised, run
from sim.world.releases import Release
from sim.world.setup import ALL_SIZES, Setup, Weather
from sim.world.sites import Site
from sim.world.topology import Shape

NATS: Final = Release.NATS_2_15
CLIENTS: Final[dict[str, tuple[Action, ...]]] = {
    "leader_crash": (AddStream(0), Publish(3_000, "p1", 10, 50)),
    "standalone": (AddStream(0, replicas=1), Publish(3_000, "p1", 10, 50)),
    "raft_group": appending(publishers=1, every_ms=300, count=10),
}


def loses(name: str, setup: Setup, *before: Fault) -> bool:
    """Return whether a power failure of all servers, some seconds after the last publish, loses a message."""
    setup = msgspec.structs.replace(setup, servers=SCENARIOS[name].setup.servers, quicker=8)
    faults = (*before, PowerFailure(8_000, 100, setup.server_names))
    plan = parse_plan(Plan(9_000, 16_000, faults, CLIENTS[name], setup).dump())
    result = run(replace(SCENARIOS[name], properties=("P3",)), 1, plan).result
    violated = [verdict.property_id for verdict in result.verdicts if not verdict.ok]
    assert violated in ([], ["P3"])
    return bool(violated)


@pytest.mark.parametrize("name", CLIENTS)
def test_the_sync_interval_decides_what_a_power_failure_loses(name: str) -> None:
    """An imitated nats-server loses the messages since its last fsync, and nothing with ``always``."""
    lost = {interval: loses(name, Setup(release=NATS, sync_interval=interval)) for interval in ("", "1s", "always")}

    assert lost == {"": True, "1s": False, "always": False}


def test_refjs_follows_the_sync_interval_only_if_it_is_standalone() -> None:
    """A refjs cluster always fsyncs before it acknowledges."""
    assert loses("standalone", Setup(sync_interval="1m"))
    assert not loses("standalone", Setup(sync_interval="1s"))
    assert not loses("leader_crash", Setup(sync_interval="1m"))


@pytest.mark.parametrize("name", CLIENTS)
def test_reconfigure_changes_the_sync_interval_of_an_imitated_release(name: str) -> None:
    """After a restart with an interval of one second, older messages survive a power failure."""
    servers = SCENARIOS[name].setup.server_names

    assert not loses(name, Setup(release=NATS), Reconfigure(100, 60_000, servers, 0, 10, sync_interval_ms=1_000))


def test_durability_is_checked_if_an_imitated_release_always_fsyncs() -> None:
    """R8 holds under ``sync_interval: always``, unless a fault changes the interval."""
    plan = Plan(1, 2, setup=Setup(release=NATS, sync_interval="always"))
    changed = msgspec.structs.replace(plan, faults=(Reconfigure(0, 1, sync_interval_ms=5),))

    assert "R8" in promised(SCENARIOS["chaos"], plan)
    assert "R8" not in promised(SCENARIOS["chaos"], changed)


@pytest.mark.parametrize("text", ["never", "0s", "10", "-1s", "9999999h"])
def test_an_invalid_sync_interval_is_rejected(text: str) -> None:
    """The error names the valid forms."""
    with pytest.raises(BadPlanError, match="`always`, or a duration"):
        parse_plan(f"setup: {{sync_interval: {text}}}\nheal_ms: 1\nend_ms: 2")


def test_a_standalone_scenario_rejects_several_servers() -> None:
    """The plan is invalid input, not a violation."""
    with pytest.raises(BadPlanError, match="servers: 1"):
        run(SCENARIOS["standalone"], 1, Plan(1, 2, setup=Setup(servers=3)))


CHANGES: Final[dict[str, object]] = {
    "latency_ns": 3_000_000,
    "weather": Weather(jitter_ns=900_000),
    "shape": Shape.REGIONS,
    "routes_end": True,
    "step_us": 300,
    "release": Release.REFJS,
    "quicker": 4,
    "snapshot_entries": 4,
    "snapshot_part": 20,
    "tags": {"n1": ("!jetstream",)},
    "unique_tag": "zone:",
    "without_jetstream": 1,
    "sync_interval": "always",
    "exact_clocks": True,
    "small_sizes": ALL_SIZES,
    "start_up_ms": 500,
    "disk_bytes_per_second": 100_000,
}
APPLICATION_ONLY: Final[dict[str, object]] = {
    "without": (Guarantee.FAST_FAILOVER,),
    "stop_after_ms": 1,
    "stall_after_ms": 1,
    "arguments": ("a",),
}


@pytest.mark.parametrize("field", APPLICATION_ONLY)
def test_application_setting_is_rejected_in_another_scenario(field: str) -> None:
    """Such a setting is never ignored silently."""
    with pytest.raises(BadPlanError, match=field):
        run(SCENARIOS["leader_crash"], 1, Plan(1, 2, setup=Setup(**{field: APPLICATION_ONLY[field]})))


REAL_ONLY: Final[dict[str, object]] = {
    "checkout": "nats-server",
    "config": {"max_payload": 1},
    "supercluster": True,
    "written_back_ms": 1,
}


@pytest.mark.parametrize("field", REAL_ONLY)
def test_setting_of_real_servers_is_rejected_without_them(field: str) -> None:
    """Such a setting is never ignored silently."""
    with pytest.raises(BadPlanError, match=field):
        run(SCENARIOS["leader_crash"], 1, Plan(1, 2, setup=Setup(**{field: REAL_ONLY[field]})))


def test_shape_beside_sites_is_reported() -> None:
    """The sites replace the shape."""
    setup = Setup(shape=Shape.REGIONS, sites=(Site("a", ("n1", "n2", "n3")),))
    plan = complete(SCENARIOS["chaos"], 1, Plan(1, 2, setup=setup))
    assert describe_ignored_settings(SCENARIOS["chaos"], plan) == ["`setup.shape` has no effect beside `setup.sites`"]


def test_every_setup_field_is_covered() -> None:
    """A new field must be added to ``CHANGES``, ``APPLICATION_ONLY`` or ``REAL_ONLY``.

    The fields about sites depend on each other, and ``test_sites.py`` shows the effect of each. ``profile`` only sets
    ``release``, and ``nats_server`` has the tests of ``real``. ``limited_from_ms`` needs a limit, as in
    ``experiments/test_operations.py``.
    """
    elsewhere = {"servers", "profile", "sites", "links", "leaf_nodes", "real", "limited_from_ms"}
    assert {*elsewhere, *CHANGES, *APPLICATION_ONLY, *REAL_ONLY} == set(Setup.__struct_fields__)


@pytest.mark.slow
@pytest.mark.parametrize("name", CLIENTS)
def test_each_setup_field_changes_the_run_or_is_reported(name: str) -> None:
    """The notes name exactly the fields that leave the history unchanged."""
    scenario = replace(SCENARIOS[name], properties=())
    base = Setup(scenario.setup.servers, release=NATS, quicker=8, snapshot_entries=10)
    clients = appending(every_ms=20, count=250)
    clients = clients if name == "raft_group" else (CLIENTS[name][0], *clients)
    faults = (Kill(2_500, 7_000), PowerFailure(12_000, 100, base.server_names))

    def play(setup: Setup) -> tuple[object, str]:
        plan = complete(scenario, 1, Plan(13_000, 20_000, faults, clients, setup))
        return run(scenario, 1, plan).history.records[1:], " ".join(describe_ignored_settings(scenario, plan))

    before, _ = play(base)
    for field, value in CHANGES.items():
        after, notes = play(msgspec.structs.replace(base, **{field: value}))
        assert (after == before) == (f"`setup.{field}`" in notes), field


@pytest.mark.parametrize("field", ["quicker", "snapshot_entries", "snapshot_part"])
def test_bare_raft_group_uses_the_timeouts_and_snapshot_settings(field: str) -> None:
    """The timeouts and the snapshot sizes of a plan reach Raft."""
    scenario, base = replace(SCENARIOS["raft_group"], properties=()), Setup(quicker=8, snapshot_entries=10)
    clients = appending(every_ms=80, count=30)

    def records(setup: Setup) -> object:
        return run(scenario, 1, Plan(4_000, 9_500, (Kill(1_300, 2_700, "n3"),), clients, setup)).history.records[1:]

    assert records(msgspec.structs.replace(base, **{field: CHANGES[field]})) != records(base)


@pytest.mark.parametrize(
    ("name", "setup", "faults", "note"),
    [
        ("raft_group", Setup(routes_end=True), (), "`setup.routes_end` has no effect in a bare Raft group"),
        ("raft_group", Setup(), (Reconfigure(0, 1),), "`max_storage` of `reconfigure` has no effect in a bare"),
        ("standalone", Setup(1, quicker=2), (StepDown(0, 1),), "`setup.quicker` and `step_down` have no effect on a"),
        ("leaf_clusters", Setup(7, release=NATS), (), "`setup.release` has no effect without JetStream"),
        ("chaos", Setup(sync_interval="1s"), (), "`setup.sync_interval` has no effect on a refjs cluster"),
        ("chaos", Setup(tags={"n9": ("a",)}), (), "`setup.tags` names servers that do not exist: n9"),
        ("chaos", Setup(release=NATS, sync_interval="1s", routes_end=True), (Reconfigure(0, 1),), ""),
    ],
)
def test_settings_without_effect_are_named(name: str, setup: Setup, faults: tuple[Fault, ...], note: str) -> None:
    """Each note names the setting and the reason."""
    notes = describe_ignored_settings(SCENARIOS[name], complete(SCENARIOS[name], 1, Plan(1, 2, faults, setup=setup)))

    assert [each[: len(note)] for each in notes] == ([note] if note else [])
