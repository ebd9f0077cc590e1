"""refjs and the released nats-server do the same in generated cases.

Environment: ``REFJS_CASES`` tells which are played, one in so many (default 41); with 1 it is all of them.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.families import consumers, streams
from refjs.conform.families.script import Case, Family, needs_time
from refjs.conform.hunting.comparisons import InSteps, InTime
from refjs.conform.hunting.pursuits import CALM, Comparison
from refjs.conform.traces.command import describe
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import has_restarts
from refjs.testing.peer import RealServer
from refjs.types.profile import DEFAULT

SAMPLE: Final = int(os.environ.get("REFJS_CASES", "41"))


@pytest.mark.peer("2.15.3")
@pytest.mark.req(
    "CON-CFG-032", "CON-POS-009", "CON-PUL-002", "CON-POS-011", "CON-PRG-002", "STR-RET-005", "CON-PSH-002"
)
@pytest.mark.parametrize("families", [consumers.FAMILIES, streams.FAMILIES], ids=["consumers", "streams"])
def test_cases_show_no_difference(families: Sequence[Family], nats_server_binary: Path) -> None:
    """Whatever clients do with consumers and streams, both servers answer, deliver and count the same."""
    found = [case for family in families for case in family() if not has_restarts(case.trace)][::SAMPLE]
    timed = {case.name: case for case in found if needs_time(case.trace)}
    others = {case.name: case for case in found if case.name not in timed}
    with RealServer(binary=nats_server_binary) as server:
        differences = {
            **_differences(InSteps(server.url, "fs", DEFAULT), others),
            **_differences(InTime(server.url, "ft", DEFAULT), timed),
        }
    assert not differences, "\n".join(f"{name}\n{describe(finding)}" for name, finding in differences.items())


def _differences(comparison: Comparison, cases: Mapping[str, Case]) -> dict[str, Finding]:
    """Return what still differs where a case is played as calmly as can be."""
    found: dict[str, Finding] = {}
    doubtful = list(cases)
    for calm in CALM:
        found = _play(comparison, {name: cases[name] for name in doubtful}, calm)
        doubtful = list(found)
    comparison.close()
    return found


def _play(comparison: Comparison, cases: Mapping[str, Case], calm: int) -> dict[str, Finding]:
    found: dict[str, Finding] = {}
    playing: dict[str, str] = {}
    waiting = list(cases)
    while waiting or playing:
        while waiting and comparison.has_room():
            name = waiting.pop()
            playing[comparison.begin(cases[name].trace, calm)] = name
        for played, finding in comparison.turn().items():
            name = playing.pop(played)
            if finding is not None:
                found[name] = finding
    return found
