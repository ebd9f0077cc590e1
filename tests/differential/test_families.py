"""refjs and nats-server behave the same in the generated cases.

Environment: with ``REFJS_CASES`` set to N, every Nth case runs (default 41). With 1, all cases run.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.families import consumers, streams
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.traces.builder import Family
from refjs.conform.traces.trace import has_restarts
from refjs.testing.peer import RealServer

SAMPLE: Final = int(os.environ.get("REFJS_CASES", "41"))


@pytest.mark.peer("2.15.3")
@pytest.mark.req(
    "CON-CFG-032", "CON-POS-009", "CON-PUL-002", "CON-POS-011", "CON-PRG-002", "STR-RET-005", "CON-PSH-002"
)
@pytest.mark.parametrize("families", [consumers.FAMILIES, streams.FAMILIES], ids=["consumers", "streams"])
def test_generated_cases_match_nats_server(families: Sequence[Family], nats_server_binary: Path) -> None:
    """Whatever clients do with consumers and streams, both servers answer, deliver and count the same."""
    found = [case for family in families for case in family() if not has_restarts(case.trace)][::SAMPLE]
    with RealServer(binary=nats_server_binary) as server:
        differences = check(Target(server.url), {case.name: case.trace for case in found})
    assert not differences, "\n".join(f"{name}\n{describe_deviation(finding)}" for name, finding in differences.items())
