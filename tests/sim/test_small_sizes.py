"""Runs in which the core's thresholds are small."""

from dataclasses import fields, replace
from itertools import count

import pytest

from refjs.core.replica.stream_log import StreamLog
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from sim import SCENARIOS, Plan, run
from sim.checkers.verdict import CheckResult, Kind
from sim.deployments.small_sizes import SMALL_SIZES
from sim.plans.actions import AddConsumer, AddStream, Ids, Publish, Pull
from sim.plans.plan import parse_plan, with_small_sizes
from sim.scenarios.scenario import Run, generate_plan
from sim.search.shrinking import shrink
from sim.world.setup import ALL_SIZES, Setup, SizeGroup
from tools.mutants.operators import generate_module_mutants
from tools.mutants.probes import Probes


def test_every_size_is_smaller_if_all_groups_are_small() -> None:
    """A new size that belongs to no group would never be small in a run."""
    assert all(getattr(SMALL_SIZES, each.name) < getattr(DEFAULT_SIZES, each.name) for each in fields(Sizes))


@pytest.mark.parametrize("name", ["fuzz", "configurations", "corruption"])
def test_drawn_sizes_change_nothing_else_in_a_plan(name: str) -> None:
    """The seeds get the defaults, all small sizes and mixtures, and the plan survives being saved."""
    plans = [generate_plan(SCENARIOS[name], seed) for seed in range(16)]

    assert {len(plan.setup.small_sizes) for plan in plans if plan.setup} > {0, len(ALL_SIZES)}
    for seed, plan in enumerate(plans):
        assert with_small_sizes(plan, ()) == generate_plan(replace(SCENARIOS[name], draw_sizes=None), seed)
    small = with_small_sizes(plans[0], ALL_SIZES)
    assert parse_plan(small.dump()).setup == small.setup


@pytest.mark.parametrize(
    ("saved", "name", "small"),
    [("fuzz_small", "fuzz", ALL_SIZES), ("damage_small", "corruption", ALL_SIZES), ("damage", "corruption", ())],
)
def test_saved_plan_has_the_sizes_of_its_scenario_name(saved: str, name: str, small: tuple[SizeGroup, ...]) -> None:
    """Up to 0.5.0, the name of the scenario selected the sizes."""
    plan = parse_plan(f"scenario: {saved}\nsetup: {{servers: 1}}\nheal_ms: 1\nend_ms: 2")

    assert (plan.scenario, plan.setup) == (name, Setup(servers=1, small_sizes=small))


@pytest.mark.parametrize("needed", [(), (SizeGroup.CACHES, SizeGroup.TURNS)])
def test_shrunk_plan_keeps_only_the_small_sizes_that_its_failure_needs(needed: tuple[SizeGroup, ...]) -> None:
    """The shrinker restores the defaults of all other groups."""
    passing = run(SCENARIOS["fuzz"], 1, Plan(1, 2, (), (), Setup(servers=1)))
    failed = CheckResult((replace(passing.result.verdicts[0], kind=Kind.SAFETY),))

    def run_plan(plan: Plan) -> Run:
        fails = plan.setup is not None and {*needed} <= {*plan.setup.small_sizes}
        return replace(passing, plan=plan, result=failed if fails else CheckResult(()))

    *_, last = shrink(run_plan(with_small_sizes(passing.plan, ALL_SIZES)), run_plan)

    assert last.best.plan.setup == Setup(servers=1, small_sizes=needed)


def test_small_sizes_reach_index_page_loading() -> None:
    """With small sizes, fifty messages cause index pages to be read back from disk, and no property is violated."""
    reading = [
        each
        for each in generate_module_mutants("refjs.core.stream.message_index")
        if each.before == "page.is_loaded = True"
    ]
    # A single replica would write its index pages in a timed checkpoint, whatever the sizes are.
    clients = AddStream(0, replicas=3), Publish(0, "p1", 50, 5), AddConsumer(8_000), Pull(8_000, "c1")
    probes, plan = Probes(reading), Plan(1, 40_000, (), clients, Setup(servers=3))

    with probes.install_temporarily() as usually:
        run(SCENARIOS["fuzz"], 1, plan)
    with probes.install_temporarily() as now:
        done = run(SCENARIOS["fuzz"], 1, with_small_sizes(plan, ALL_SIZES))

    assert done.result.kind == "ok"
    assert now
    assert not usually


def test_an_idle_compressed_stream_stops_writing_checkpoints(monkeypatch: pytest.MonkeyPatch) -> None:
    """Moving messages out of a sparse segment must not leave another sparse segment, and so repeat for ever."""
    checkpoint, written = StreamLog._roll_segment, count(1)

    def counted(log: StreamLog, part_size: int) -> None:
        assert next(written) < 200, "38 messages need about 60 checkpoints"
        checkpoint(log, part_size)

    monkeypatch.setattr(StreamLog, "_roll_segment", counted)
    stream = AddStream(0, replicas=1, config={"compression": "s2"})
    clients = stream, Publish(0, "p1", 30, 5, Ids.NONE, padding=1_000), Publish(0, "p0", 8, 20, subject="orders.a")
    setup = Setup(servers=1, small_sizes=ALL_SIZES)

    assert run(SCENARIOS["fuzz"], 1, Plan(1, 8_000, (), clients, setup)).result.kind == "ok"
    assert next(written) > 1
