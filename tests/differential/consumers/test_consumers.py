"""In each script, clients see the same consumer behaviour on refjs and on nats-server."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec
import pytest

from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.traces.run import TraceDeviation, normalized_refjs_replies
from refjs.conform.traces.stretch import scale_trace_times
from refjs.conform.traces.trace import Trace
from refjs.testing.peer import RealServer
from tests.differential.consumers.consumer_cases import CASES, Case
from tests.differential.consumers.consumer_corner_cases import CORNERS
from tests.differential.consumers.consumer_trace_cases import TAUGHT

ALL: Final = (*CASES, *CORNERS, *TAUGHT)
SINCE: Final = {
    "pause_ends_no_wait_request_at_max_ack_pending": "2.15.3",
    "nak_below_the_ack_floor_is_ignored": "2.15.3",
    "timeout_at_max_deliver_rotates_redeliveries_only_if_it_makes_room": "2.15.4",
}
"""The release that fixed the behaviour of each script."""
PARAMETERS: Final = [
    pytest.param(
        case,
        id=case.name,
        marks=[pytest.mark.req(*case.requirements), pytest.mark.peer(SINCE.get(case.name, "2.15.1"))],
    )
    for case in ALL
]
_TIMER_FACTOR: Final = 1000
"""With this factor, even a timer of 100 ms outlasts its script."""


def _postpone_timers(trace: Trace) -> Trace:
    """Return ``trace`` with long timers and without pauses, so that each step can wait for the previous replies."""
    slowed = scale_trace_times(trace, _TIMER_FACTOR).steps
    steps = [msgspec.structs.replace(step, at=10 * index) for index, step in enumerate(slowed)]
    return Trace(steps=steps, end=10 * len(steps))


@pytest.fixture(scope="module")
def untimed_findings(nats_server_binary: Path) -> Mapping[str, TraceDeviation]:
    """The differences in lockstep, by case.  All cases are played concurrently."""
    traces = {case.name: _postpone_timers(case.write().trace()) for case in ALL}
    assert {restart_or_timing_requirement(trace) for trace in traces.values()} == {Need.NOTHING}
    with RealServer(binary=nats_server_binary) as server:
        return check(Target(server.url), traces)


@pytest.fixture(scope="module")
def findings(nats_server_binary: Path) -> Mapping[str, TraceDeviation]:
    """The differences in real time, by case.  All cases are played concurrently."""
    with RealServer(binary=nats_server_binary) as server:
        return check(Target(server.url, at_first=len(ALL)), {case.name: case.write().trace() for case in ALL})


def test_no_script_causes_a_protocol_error() -> None:
    """No script gets its connection closed, after which both servers would be silent and would trivially agree."""
    assert not [case.name for case in ALL if "-ERR" in normalized_refjs_replies(case.write().trace())]


@pytest.mark.parametrize("case", PARAMETERS)
@pytest.mark.long
def test_consumer_script_without_timers_matches_nats_server(
    case: Case, untimed_findings: Mapping[str, TraceDeviation]
) -> None:
    """If no timer fires during a script, both servers answer, deliver and count alike."""
    if case.name in untimed_findings:
        pytest.fail(describe_deviation(untimed_findings[case.name]), pytrace=False)


@pytest.mark.parametrize("case", PARAMETERS)
@pytest.mark.slow  # A timer of nats-server can fire on either side of the next request.
def test_consumer_script_matches_nats_server(case: Case, findings: Mapping[str, TraceDeviation]) -> None:
    """Both servers answer, deliver and count alike, at the same times."""
    if case.name in findings:
        pytest.fail(describe_deviation(findings[case.name]), pytrace=False)
