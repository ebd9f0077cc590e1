"""refjs and nats-server behave the same in the named cases and in the corpus.

Environment: with ``REFJS_CASES`` set to N, every Nth case runs (default 41). With 1, all cases run.
"""

import os
from pathlib import Path
from typing import Final

import pytest

from refjs.conform import OwnedServer
from refjs.conform.hunting.cases import STANDALONE, Need, restart_or_timing_requirement
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.traces.stored import read_corpus, read_named_cases
from refjs.conform.traces.trace import has_restarts
from refjs.testing.peer import RealServer
from tests.support.restart_masks import mask_restart_bugs

SAMPLE: Final = int(os.environ.get("REFJS_CASES", "41"))


@pytest.mark.peer("2.15.3")
@pytest.mark.req(
    "CON-CFG-032", "CON-POS-009", "CON-PUL-002", "CON-POS-011", "CON-PRG-002", "STR-RET-005", "CON-PSH-002"
)
@pytest.mark.parametrize("area", ["consumers", "streams"])
@pytest.mark.parametrize(
    "need",
    # A timer of nats-server can fire on either side of the next request.
    [pytest.param(Need.NOTHING, id="nothing"), pytest.param(Need.TIME, id="time", marks=pytest.mark.slow)],
)
def test_named_cases_match_nats_server(area: str, need: Need, nats_server_binary: Path) -> None:
    """Whatever clients do with consumers and streams, both servers answer, deliver and count the same."""
    cases = [case for case in read_named_cases() if not case.name.startswith("paging/")]  # Those can crash it.
    chosen = [case for case in cases if case.name.startswith("consumers/") == (area == "consumers")]
    sample = [case for case in chosen if not has_restarts(case.trace)][::SAMPLE]
    found = [case for case in sample if (restart_or_timing_requirement(case.trace) is Need.TIME) == (need is Need.TIME)]
    with RealServer(binary=nats_server_binary) as server:
        differences = check(Target(server.url), {case.name: case.trace for case in found})
    assert not differences, "\n".join(f"{name}\n{describe_deviation(finding)}" for name, finding in differences.items())


@pytest.mark.peer("2.15.4")
@pytest.mark.parametrize(
    "need",
    [pytest.param(need, marks=pytest.mark.long if need is Need.NOTHING else pytest.mark.slow) for need in STANDALONE],
    ids=lambda need: need.name.lower(),
)
def test_nats_server_agrees_with_refjs_on_the_corpus(need: Need, nats_server_binary: Path) -> None:
    """No trace raises a false alarm on the newest nats-server. Named cases also match in their wording."""
    cases = [each for each in read_corpus() if restart_or_timing_requirement(each.trace) is need][:: SAMPLE // 2 or 1]
    with (
        OwnedServer(f"{nats_server_binary} -c {{config}} {{earlier:{nats_server_binary}}}") as server,
        mask_restart_bugs(),
    ):
        target = Target(server.url).with_owned_server(server)
        differences = check(target, {case.name: case.trace for case in cases if case.rules})
        differences |= check(target._replace(strict=False), {case.name: case.trace for case in cases if not case.rules})
    assert not differences, "\n".join(f"{name}\n{describe_deviation(finding)}" for name, finding in differences.items())
