"""How servers are chosen for a stream, and the error if there are too few."""

import pytest

from refjs.core.cluster.placement import Candidate, Spread, choose, unique_tag_of
from refjs.core.cluster.routes.messages import ServerStatus
from refjs.core.errors.table import INSUFFICIENT_RESOURCES, ApiError
from refjs.core.types.config import Placement, StreamConfig
from refjs.core.types.units import ServerId

ANYHOW = Spread()


def server(name: str, *tags: str, kept: int = 0, replicated: int = 0, room: int = -1, online: bool = True) -> Candidate:
    status = ServerStatus(
        ServerId(name),
        "C",
        list(tags),
        free_storage=room,
        free_memory=-1,
        leaving=False,
        leader=ServerId(""),
        asleep=[],
    )
    return Candidate(ServerId(name), status, online, kept, replicated)


def reason(config: StreamConfig, candidates: list[Candidate], spread: Spread = ANYHOW) -> str:
    chosen = choose(config, candidates, [], spread)
    assert isinstance(chosen, ApiError)
    return chosen.text.removeprefix("no suitable peers for placement")


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-003")
def test_least_loaded_servers_with_matching_tags_are_chosen() -> None:
    """Tags are case-insensitive, an exclamation mark excludes a tag, and servers with a replica come first."""
    servers = [server("a", "X", kept=2), server("b", "x", kept=1), server("c", "x", "y"), server("d")]
    tagged = StreamConfig(num_replicas=2, placement=Placement(tags=["x"]))
    assert choose(tagged, servers, [], ANYHOW) == ["c", "b"]
    assert choose(tagged, servers, ["a"], ANYHOW) == ["a", "c"]
    assert choose(StreamConfig(placement=Placement(tags=["x", "!Y"])), servers, [], ANYHOW) == ["b"]


@pytest.mark.req("CLU-CHG-002", "CLU-PLC-003")
def test_scale_down_drops_offline_servers_first() -> None:
    """A stream that scales down stays on online servers. A stream that does not scale keeps its servers."""
    servers = [server("a", online=False), server("b"), server("c"), server("d")]
    assert choose(StreamConfig(num_replicas=1), servers, ["a", "b", "c"], ANYHOW) == ["b"]
    assert choose(StreamConfig(num_replicas=3), servers, ["a", "b", "c"], ANYHOW) == ["a", "b", "c"]


@pytest.mark.req("CLU-PLC-002")
def test_an_offline_server_joins_a_stream_only_if_the_other_servers_are_a_majority() -> None:
    """A stream with two replicas would have no leader until the new server starts."""
    servers = [server("a"), server("b", online=False), server("c", online=False)]
    assert isinstance(choose(StreamConfig(num_replicas=2), servers, ["a"], ANYHOW), ApiError)
    assert choose(StreamConfig(num_replicas=3), servers, ["a", "b"], ANYHOW) == ["a", "b", "c"]


@pytest.mark.req("CLU-PLC-002")
def test_placement_error_lists_why_servers_were_skipped() -> None:
    """The reasons for skipping servers use nats-server's order and wording."""
    servers = [server("a", "x"), server("b", room=5), server("c", online=False)]
    assert reason(StreamConfig(num_replicas=5), servers) == ""
    assert reason(StreamConfig(placement=Placement(cluster="D")), servers[:2]) == ""
    assert choose(StreamConfig(num_replicas=3), servers, [], ANYHOW) == ["a", "b", "c"]
    assert reason(StreamConfig(), servers[2:]) == ", peer offline"
    assert reason(StreamConfig(num_replicas=2, max_bytes=9), servers[:2]) == ", insufficient storage"
    assert reason(StreamConfig(placement=Placement(tags=["z"])), servers[:2]) == ", tags not matched ['z']"
    assert reason(StreamConfig(placement=Placement(tags=["!x"])), servers[:1]) == ", tags excluded ['x']"


@pytest.mark.req("CLU-PLC-003")
def test_servers_are_ranked_by_free_space_then_by_stream_count() -> None:
    """Free space ranks first unless it barely differs. A replicated stream then counts only replicated streams."""
    servers = [server("a", room=999), server("b", room=1000, kept=1), server("c", room=500), server("d", room=1000)]
    assert choose(StreamConfig(), servers, [], ANYHOW) == ["a"]
    assert choose(StreamConfig(num_replicas=4), servers, [], ANYHOW) == ["a", "d", "b", "c"]
    laden = [server("a", kept=3, replicated=1), server("b", kept=2, replicated=2)]
    assert choose(StreamConfig(), laden, [], ANYHOW) == ["b"]
    assert choose(StreamConfig(num_replicas=2), laden, [], ANYHOW) == ["a", "b"]


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-002")
def test_unique_tag_places_replicas_in_distinct_zones() -> None:
    """As in nats-server, each of a stream's servers must have the unique tag, and with a different value."""
    spread = Spread("az:")
    servers = [server("a", "az:1", "ssd"), server("b", "AZ:1"), server("c", "az:2", "az:1"), server("d", "ssd")]
    assert choose(StreamConfig(num_replicas=2), servers, [], spread) == ["a", "c"]
    assert choose(StreamConfig(num_replicas=2), servers, ["b"], spread) == ["b", "c"]
    assert choose(StreamConfig(num_replicas=2), servers, ["a", "b"], spread) == ["a", "b"], "who has it stays"
    assert choose(StreamConfig(), servers, [], spread, [unique_tag_of(servers[0], spread)]) == ["c"]
    assert reason(StreamConfig(num_replicas=3), servers, spread) == ", server tag not unique"
    asked = StreamConfig(num_replicas=2, placement=Placement(tags=["az:1"]))
    assert choose(asked, servers, [], spread) == ["a", "b"], "who names a zone means it"
    tagged = StreamConfig(num_replicas=2, placement=Placement(tags=["ssd"]))
    assert reason(tagged, servers, spread) == ", server tag not unique, tags not matched ['ssd']"


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-002")
def test_replacement_server_must_be_in_a_distinct_zone() -> None:
    """Only servers that already have the stream may share a zone. A replacement for one of them may not."""
    servers = [server("a", "az:1", "ssd"), server("b", "az:2"), server("c", "az:1", "ssd"), server("d", "az:2", "ssd")]
    tagged = StreamConfig(num_replicas=2, placement=Placement(tags=["ssd"]))
    assert choose(tagged, servers, ["a", "b"], Spread("az:")) == ["a", "d"]


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-002")
def test_exclude_tag_and_max_ha_assets_keep_new_streams_off_a_server() -> None:
    """The tag ``!jetstream`` excludes all new streams, and ``max_ha_assets`` excludes replicated ones."""
    servers = [server("a", "!jetstream"), server("b", replicated=2, kept=3), server("c", replicated=1, kept=1)]
    spread = Spread(replicated_max=2)
    assert reason(StreamConfig(num_replicas=3), servers) == ", exclude tag set"
    assert choose(StreamConfig(num_replicas=2), servers, ["a"], ANYHOW) == ["a", "c"]
    assert choose(StreamConfig(), servers[:2], [], spread) == ["b"]
    assert reason(StreamConfig(num_replicas=2), servers[1:], spread) == ", miscellaneous issue"
    refused = choose(StreamConfig(num_replicas=2), servers[1:], ["c"], spread)
    assert refused == INSUFFICIENT_RESOURCES
