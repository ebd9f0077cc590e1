"""Which servers are chosen for a stream, and what is said where there are too few."""

from __future__ import annotations

import pytest

from refjs.cluster.messages import ServerStatus
from refjs.cluster.placement import Candidate, Spread, choose, zone_of
from refjs.errors.table import INSUFFICIENT_RESOURCES, ApiError
from refjs.types.config import Placement, StreamConfig
from refjs.types.units import ServerId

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
def test_the_least_laden_that_fit_are_chosen() -> None:
    """Tags count in any case, an exclamation mark excludes, and who has the stream already goes first."""
    servers = [server("a", "X", kept=2), server("b", "x", kept=1), server("c", "x", "y"), server("d")]
    tagged = StreamConfig(num_replicas=2, placement=Placement(tags=["x"]))
    assert choose(tagged, servers, [], ANYHOW) == ["c", "b"]
    assert choose(tagged, servers, ["a"], ANYHOW) == ["a", "c"]
    assert choose(StreamConfig(placement=Placement(tags=["x", "!Y"])), servers, [], ANYHOW) == ["b"]


@pytest.mark.req("CLU-CHG-002", "CLU-PLC-003")
def test_who_is_away_goes_first_where_a_stream_shrinks() -> None:
    """A stream that shall have fewer replicas stays with servers that are there; one that shall not, stays as it is."""
    servers = [server("a", online=False), server("b"), server("c"), server("d")]
    assert choose(StreamConfig(num_replicas=1), servers, ["a", "b", "c"], ANYHOW) == ["b"]
    assert choose(StreamConfig(num_replicas=3), servers, ["a", "b", "c"], ANYHOW) == ["a", "b", "c"]


@pytest.mark.req("CLU-PLC-002")
def test_a_refusal_names_its_reasons() -> None:
    """Why servers were passed over is told in nats-server's order and words."""
    servers = [server("a", "x"), server("b", room=5), server("c", online=False)]
    assert reason(StreamConfig(num_replicas=5), servers) == ""
    assert reason(StreamConfig(placement=Placement(cluster="D")), servers[:2]) == ""
    assert choose(StreamConfig(num_replicas=3), servers, [], ANYHOW) == ["a", "b", "c"]
    assert reason(StreamConfig(), servers[2:]) == ", peer offline"
    assert reason(StreamConfig(num_replicas=2, max_bytes=9), servers[:2]) == ", insufficient storage"
    assert reason(StreamConfig(placement=Placement(tags=["z"])), servers[:2]) == ", tags not matched ['z']"
    assert reason(StreamConfig(placement=Placement(tags=["!x"])), servers[:1]) == ", tags excluded ['x']"


@pytest.mark.req("CLU-PLC-003")
def test_the_emptiest_servers_go_first_and_then_those_with_the_fewest_streams() -> None:
    """Room counts before streams, but not a little of it; replicated streams count for replicated ones."""
    servers = [server("a", room=999), server("b", room=1000, kept=1), server("c", room=500), server("d", room=1000)]
    assert choose(StreamConfig(), servers, [], ANYHOW) == ["a"]
    assert choose(StreamConfig(num_replicas=4), servers, [], ANYHOW) == ["a", "d", "b", "c"]
    laden = [server("a", kept=3, replicated=1), server("b", kept=2, replicated=2)]
    assert choose(StreamConfig(), laden, [], ANYHOW) == ["b"]
    assert choose(StreamConfig(num_replicas=2), laden, [], ANYHOW) == ["a", "b"]


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-002")
def test_a_unique_tag_spreads_a_stream() -> None:
    """No two servers of a stream have the same tag of that kind, and none is without, as nats-server has it."""
    spread = Spread("az:")
    servers = [server("a", "az:1", "ssd"), server("b", "AZ:1"), server("c", "az:2", "az:1"), server("d", "ssd")]
    assert choose(StreamConfig(num_replicas=2), servers, [], spread) == ["a", "c"]
    assert choose(StreamConfig(num_replicas=2), servers, ["b"], spread) == ["b", "c"]
    assert choose(StreamConfig(num_replicas=2), servers, ["a", "b"], spread) == ["a", "b"], "who has it stays"
    assert choose(StreamConfig(), servers, [], spread, [zone_of(servers[0], spread)]) == ["c"]
    assert reason(StreamConfig(num_replicas=3), servers, spread) == ", server tag not unique"
    asked = StreamConfig(num_replicas=2, placement=Placement(tags=["az:1"]))
    assert choose(asked, servers, [], spread) == ["a", "b"], "who names a zone means it"
    tagged = StreamConfig(num_replicas=2, placement=Placement(tags=["ssd"]))
    assert reason(tagged, servers, spread) == ", server tag not unique, tags not matched ['ssd']"


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-002")
def test_who_comes_for_a_server_that_fits_no_more_is_of_a_zone_of_its_own() -> None:
    """Only who has the stream already may share a zone, not who takes the place of one that had it."""
    servers = [server("a", "az:1", "ssd"), server("b", "az:2"), server("c", "az:1", "ssd"), server("d", "az:2", "ssd")]
    tagged = StreamConfig(num_replicas=2, placement=Placement(tags=["ssd"]))
    assert choose(tagged, servers, ["a", "b"], Spread("az:")) == ["a", "d"]


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-002")
def test_servers_may_be_reserved_or_have_enough() -> None:
    """The tag ``!jetstream`` keeps new streams away, and ``max_ha_assets`` those that have replicas."""
    servers = [server("a", "!jetstream"), server("b", replicated=2, kept=3), server("c", replicated=1, kept=1)]
    spread = Spread(replicated_max=2)
    assert reason(StreamConfig(num_replicas=3), servers) == ", exclude tag set"
    assert choose(StreamConfig(num_replicas=2), servers, ["a"], ANYHOW) == ["a", "c"]
    assert choose(StreamConfig(), servers[:2], [], spread) == ["b"]
    assert reason(StreamConfig(num_replicas=2), servers[1:], spread) == ", miscellaneous issue"
    refused = choose(StreamConfig(num_replicas=2), servers[1:], ["c"], spread)
    assert refused == INSUFFICIENT_RESOURCES
