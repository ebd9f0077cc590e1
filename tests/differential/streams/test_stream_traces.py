"""refjs and nats-server behave the same in random traces of the stream API.

Environment: ``REFJS_STREAM_TRACES`` is the number of stored traces to run (default 100). To run new traces, use ``refjs
conform trace --streams 20000 --state run.json --server URL``.
"""

import os
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.generator.generate import STREAMS, random_trace
from refjs.conform.hunting.campaign import Campaign, CampaignState, load_state, save_state
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.traces import trace
from refjs.conform.traces.trace import TraceError
from refjs.support.terminal import Progress
from refjs.testing.peer import RealServer
from sim.traces.adaptation import traces_matching

COUNT: Final = int(os.environ.get("REFJS_STREAM_TRACES", "100"))


@pytest.mark.peer
@pytest.mark.req("STR-API-016", "STR-PUB-007", "STR-BAT-005", "STR-CTR-002", "STR-FST-009", "STR-CFG-031")
@pytest.mark.long
def test_random_traces_of_streams_show_no_difference(nats_server_binary: Path) -> None:
    """For any stream requests and any publish headers, both servers give the same responses and store the same."""
    with RealServer(binary=nats_server_binary) as server:
        campaign = Campaign(lambda number: traces_matching(f"recorded/streams/{number}")[0].trace, seed=1)
        campaign.run(Target(server.url), COUNT, Progress("unused"))
    assert not campaign.deviations, describe_deviation(campaign.deviations[0])
    assert campaign.state.same > COUNT // 2


def test_random_trace_is_determined_by_its_seed_and_number() -> None:
    """A seed and a number always give the same trace, other numbers give others, and each survives encoding."""
    traces = [random_trace(7, number, STREAMS) for number in range(50)]
    assert traces == [random_trace(7, number, STREAMS) for number in range(50)]
    assert len({trace.encode(each) for each in traces}) == len(traces)
    assert [trace.decode(trace.encode(each)) for each in traces] == traces


def test_campaign_state_file_is_reloaded_and_validated(tmp_path: Path) -> None:
    """A saved state can be loaded. A state file of another seed, or an invalid file, gets a clear error."""
    path = tmp_path / "run.json"
    assert load_state(path, 3) == CampaignState(seed=3)
    state = CampaignState(seed=3, played=10, same=9, different=[4])
    save_state(path, state)
    assert load_state(path, 3) == state
    with pytest.raises(TraceError, match="belongs to seed 3, not 4"):
        load_state(path, 4)
    path.write_text("{")
    with pytest.raises(TraceError, match="is not a state file"):
        load_state(path, 3)
