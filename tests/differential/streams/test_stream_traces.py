"""refjs and the released nats-server do the same in random traces of the stream API.

Environment: ``REFJS_STREAM_TRACES`` is how many stored ones are played (default 100).
To play new ones, run ``refjs conform trace --streams 20000 --state run.json --against URL``.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.generator.generate import STREAMS, random_trace
from refjs.conform.hunting.campaign import Campaign, CampaignState, load, save
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.trace_command import describe
from refjs.conform.traces import trace
from refjs.conform.traces.trace import TraceError
from refjs.terminal import Progress
from refjs.testing.peer import RealServer
from sim.clients.scripts import named

COUNT: Final = int(os.environ.get("REFJS_STREAM_TRACES", "100"))


@pytest.mark.peer
@pytest.mark.req("STR-API-016", "STR-PUB-007", "STR-BAT-005", "STR-CTR-002", "STR-FST-009", "STR-CFG-031")
@pytest.mark.long
def test_random_traces_of_streams_show_no_difference(nats_server_binary: Path) -> None:
    """Whatever is asked of streams, and published with whatever headers, both servers answer and keep the same."""
    with RealServer(binary=nats_server_binary) as server:
        campaign = Campaign(lambda number: named(f"recorded/streams/{number}")[0].trace, seed=1, recognises=False)
        campaign.run(Target(server.url), COUNT, Progress("unused"))
    assert not campaign.findings, describe(campaign.findings[0])
    assert campaign.state.same > COUNT // 2


def test_a_trace_is_told_by_its_numbers() -> None:
    """Seed and number give the same trace each time, other ones another, and each survives being written down."""
    traces = [random_trace(7, number, STREAMS) for number in range(50)]
    assert traces == [random_trace(7, number, STREAMS) for number in range(50)]
    assert len({trace.encode(each) for each in traces}) == len(traces)
    assert [trace.decode(trace.encode(each)) for each in traces] == traces


def test_a_run_is_taken_up_where_it_was_left(tmp_path: Path) -> None:
    """What was saved is loaded; a file of another run, or none at all, is refused in a sentence."""
    path = tmp_path / "run.json"
    assert load(path, 3) == CampaignState(seed=3)
    state = CampaignState(seed=3, played=10, same=9, different=[4])
    save(path, state)
    assert load(path, 3) == state
    with pytest.raises(TraceError, match="belongs to seed 3, not 4"):
        load(path, 4)
    path.write_text("{")
    with pytest.raises(TraceError, match="is not a state file"):
        load(path, 3)
