"""Runs in which the core's thresholds are small."""

from __future__ import annotations

from itertools import count

import pytest

from refjs.core.replica.stream_log import StreamLog
from refjs.core.stream import message_index, store
from sim import SCENARIOS, Plan, run
from sim.deployments.small_sizes import small_sizes
from sim.plans.actions import AddConsumer, AddStream, Ids, Publish, Pull
from sim.plans.plan import BadPlanError
from sim.world.setup import Setup
from tools.mutants.operators import generate_module_mutants
from tools.mutants.probes import Probes


def test_small_sizes_patches_every_importer_and_is_undone() -> None:
    """A module that has imported a constant also sees the small value."""
    with small_sizes():
        assert vars(store)["ROWS"] == vars(message_index)["ROWS"] == 8
    assert vars(store)["ROWS"] == vars(message_index)["ROWS"] == 1024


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
        done = run(SCENARIOS["fuzz_small"], 1, plan)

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

    assert run(SCENARIOS["fuzz_small"], 1, Plan(1, 8_000, (), clients, Setup(servers=1))).result.kind == "ok"
    assert next(written) > 1


def test_small_sizes_refuses_a_compiled_core(monkeypatch: pytest.MonkeyPatch) -> None:
    """A compiled core's constants cannot be changed, so the run would silently use the normal sizes."""
    monkeypatch.setattr("sim.deployments.small_sizes.COMPILED", True)

    with pytest.raises(BadPlanError, match="require the uncompiled core"):
        run(SCENARIOS["fuzz_small"], 0)
