"""A cluster does what one server does: the same traces, the same observations, also where leaders are lost.

Environment: ``REFJS_GROUP_TRACES`` is how many random traces of each kind are played with crashes (default 100);
``REFJS_TRACE_SEED`` chooses them.
"""

from __future__ import annotations

import json
import os
from typing import Final

import pytest

from refjs.conform.traces.builder import depends_on_time
from refjs.conform.traces.compare import ANY_TIME, compare
from refjs.conform.traces.mixed_traces import mixed_trace
from refjs.conform.traces.run import TOLERANCE, steady
from refjs.conform.traces.stream_traces import stream_trace
from refjs.conform.traces.trace import Trace, encode
from tests.support.group_traces import at_leisure, expected_of_cluster, placeless, play_there, unplaced

COUNT: Final = int(os.environ.get("REFJS_GROUP_TRACES", "100"))
SEED: Final = int(os.environ.get("REFJS_TRACE_SEED", "1"))
PARTS: Final = 4
FIRST_OF_MANY: Final = (0, *(pytest.param(part, marks=pytest.mark.slow) for part in range(1, PARTS)))
SERVERS: Final = ("n1", "n2", "n3")


def same(trace: Trace, number: int, *, crashes: bool, tolerance: int = TOLERANCE) -> int:
    """Assert that one server and a group do the same in ``trace``; return how many leaders were lost."""
    played = play_there(trace, SERVERS[number % 3], number, crashes=crashes)
    lone, clustered = placeless(expected_of_cluster(trace)), placeless(played.observations)
    mismatch = compare(lone, clustered, tolerance)
    assert mismatch is None, (
        f"{number}: {encode(trace)}\n{mismatch}\n{json.dumps(clustered.get(mismatch.lane), indent=1)}"
    )
    return played.troubles


def mixed_traces(seed: int) -> list[Trace]:
    """Return one part of the random traces that mix streams and consumers."""
    return [mixed_trace(seed, number) for number in range(COUNT // PARTS)]


@pytest.mark.req("CLU-PUB-006", "CLU-CON-001", "CLU-MET-002")
@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.long
def test_a_cluster_answers_as_one_server_does(part: int) -> None:
    """In a trace without faults a replicated stream answers, delivers and expires as one on a lone server does."""
    for number, trace in enumerate(mixed_traces(SEED + part)):
        if steady(trace):
            same(trace, number, crashes=False)


@pytest.mark.req("CLU-PUB-004", "CLU-PUB-006", "CLU-CON-001", "CLU-CON-002")
@pytest.mark.parametrize("part", FIRST_OF_MANY)
@pytest.mark.long
def test_a_lost_leader_changes_nothing_for_those_who_did_not_wait(part: int) -> None:
    """Where leaders crash or hand over between two bursts of a trace, clients observe what one server does."""
    traces = mixed_traces(SEED + PARTS + part)
    lost = sum(same(trace, number, crashes=True) for number, trace in enumerate(traces) if steady(trace))
    assert lost >= len(traces) // 4


def stream_traces(part: int) -> list[Trace]:
    """Return random traces of the stream API, with schedules and copies, in which nothing grows old."""
    traces = [unplaced(stream_trace(SEED, number)) for number in range(part, COUNT, PARTS)]
    return [trace for trace in traces if not depends_on_time(trace)]


@pytest.mark.req("CLU-PUB-006", "STR-PUB-007", "STR-SCH-005", "STR-MIR-004", "STR-SRC-007")
@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.long
def test_a_replicated_stream_is_like_any_other(part: int) -> None:
    """Whatever is asked of streams, three replicas answer, copy and let schedules fire as one does, and end equal."""
    for number, trace in enumerate(stream_traces(part)):
        same(trace, number, crashes=False, tolerance=ANY_TIME)


@pytest.mark.req("CLU-PUB-004", "CLU-PUB-006", "STR-SCH-007", "STR-SRC-007")
@pytest.mark.parametrize("part", FIRST_OF_MANY)
@pytest.mark.long
def test_a_lost_leader_changes_no_stream(part: int) -> None:
    """Where leaders are lost between two bursts, the next one knows ids, schedules, batches and copies as they were."""
    traces = stream_traces(part)
    lost = sum(same(at_leisure(trace), number, crashes=True, tolerance=ANY_TIME) for number, trace in enumerate(traces))
    assert lost >= len(traces)
