"""``open_findings`` holds the shrunk traces and plans of findings that are not settled yet.

A plan moves to ``tests/sim/checkers/found`` once it passes. A trace is deleted once refjs is fixed or the suite
recognises its difference.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.clusters.actions import cluster_trace_from_json
from refjs.conform.traces import trace
from sim.checkers.verdict import Kind
from sim.commands.plan_commands import run_plan
from sim.plans.plan import load_plan

FOLDER: Final = Path(__file__).with_name("open_findings")


@pytest.mark.long
@pytest.mark.xfail(reason="The plan's first line gives the cause.", raises=AssertionError)
@pytest.mark.parametrize("path", sorted(FOLDER.glob("*.yaml")), ids=lambda path: path.stem)
def test_plan_of_an_open_finding_passes(path: Path) -> None:
    """The expected failure is strict, so a plan that starts to pass is noticed."""
    assert run_plan(load_plan(path)).result.kind is Kind.OK


@pytest.mark.parametrize("path", sorted(FOLDER.glob("*.json")), ids=lambda path: path.stem)
def test_trace_of_an_open_finding_can_be_read(path: Path) -> None:
    """The traces are played by hand, because several of them depend on the timing of nats-server."""
    if path.stem.startswith("cluster-"):
        assert cluster_trace_from_json(json.loads(path.read_bytes())).actions
    else:
        assert trace.read(path).steps
