"""Advisories about leaders and lost quorums, and API responses without a quorum, on refjs and nats-server."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Any, Final

import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.errors import NoRespondersError

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer
from tests.support.cluster_load import connect, create_stream
from tests.support.waiting import flush_commands

SYSTEM: Final = """
accounts { $SYS { users: [{user: s, password: s}] }, A { jetstream: enabled, users: [{user: a, password: a}] } }
no_auth_user: a
"""
KINDS = [pytest.param(RefjsServer, id="refjs"), pytest.param(RealServer, id="nats-server", marks=pytest.mark.peer)]
HEAD: Final = ["type", "id", "timestamp", "account", "stream"]
TIMEOUT: Final = 45.0


@pytest.fixture(name="cluster", params=KINDS)
def _cluster(request: pytest.FixtureRequest) -> Iterator[ClusterProcesses]:
    with ClusterProcesses(request.param, 3, config=SYSTEM) as cluster:
        yield cluster


async def _api(client: Client, endpoint: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
    payload = b"" if body is None else json.dumps(body).encode()
    return json.loads((await client.request(f"$JS.API.{endpoint}", payload, timeout=5)).data)


@asynccontextmanager
async def _connected(cluster: ClusterProcesses) -> AsyncIterator[tuple[Client, Client]]:
    """Yield a client of n1 in the account A, and one in the system account."""
    url = cluster.servers["n1"].url
    clients = [await connect([each]) for each in (url, _operators(url))]
    try:
        yield clients[0], clients[1]
    finally:
        for client in clients:
            await client.close()


async def _played(cluster: ClusterProcesses, scenario: Callable[[Client, Client], Awaitable[None]]) -> None:
    async with _connected(cluster) as (client, operator):
        await asyncio.wait_for(scenario(client, operator), 2 * TIMEOUT)


async def _everywhere(cluster: ClusterProcesses, operator: Client) -> None:
    """Wait until every server knows the current subscriptions of ``operator``."""

    async def answer(message: Msg) -> None:
        await message.respond(b"")

    await operator.subscribe("known", cb=answer)  # This propagates after the earlier subscriptions.
    for server in cluster.servers.values():
        client = await connect([_operators(server.url)])
        answered = False
        while not answered:
            try:
                await client.request("known", timeout=TIMEOUT)
                answered = True
            except NoRespondersError:
                await asyncio.sleep(0.01)
        await client.close()


def _operators(url: str) -> str:
    """Return the address of a server for a client in the system account."""
    return url.replace("nats://", "nats://s:s@")


async def _next(advisories: Subscription) -> Any:  # noqa: ANN401 - JSON
    return json.loads((await advisories.next_msg(timeout=TIMEOUT)).data)


async def _lead(client: Client, leader: str) -> None:
    """Create a stream and a consumer, both led by ``leader``."""
    await create_stream(client, "S")
    consumer = {"stream_name": "S", "config": {"durable_name": "d", "ack_policy": "explicit"}}
    await _api(client, "CONSUMER.CREATE.S.d", consumer)
    for about in ("STREAM.{}.S", "CONSUMER.{}.S.d"):
        while (await _api(client, about.format("INFO")))["cluster"].get("leader") != leader:
            await _api(client, about.format("LEADER.STEPDOWN"), {"placement": {"preferred": leader}})
            await asyncio.sleep(0.2)


@pytest.mark.req("EVT-ADV-014", "EVT-ADV-015", "EVT-GEN-004")
@pytest.mark.long
def test_leader_elections_publish_advisories(cluster: ClusterProcesses) -> None:
    """The system account gets advisories for the leader of a new consumer and for a new meta leader."""

    async def scenario(client: Client, operator: Client) -> None:
        await create_stream(client, "S")
        leaders = await operator.subscribe("$JS.EVENT.ADVISORY.*.LEADER_ELECTED.S.d")
        domains = await operator.subscribe("$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED")
        await _everywhere(cluster, operator)
        consumer = {"stream_name": "S", "config": {"durable_name": "d", "ack_policy": "explicit"}}
        made = await _api(client, "CONSUMER.CREATE.S.d", consumer)
        reported = await _next(leaders)
        assert list(reported) == [*HEAD, "consumer", "leader", "replicas"]
        assert reported["leader"] == made["cluster"]["leader"]
        assert {each["name"] for each in reported["replicas"]} == set(cluster.servers)
        assert (await _api(operator, "META.LEADER.STEPDOWN"))["success"]
        reported = await _next(domains)
        assert list(reported) == ["type", "id", "timestamp", "leader", "replicas", "cluster"]
        assert reported["leader"] in {each["peer"] for each in reported["replicas"]}

    asyncio.run(_played(cluster, scenario))


@pytest.mark.slow
@pytest.mark.req("EVT-ADV-013", "CLU-RD-002", "CLU-RD-003", "CLU-INF-002")
def test_lost_quorum_publishes_an_advisory_and_shows_no_leader(cluster: ClusterProcesses) -> None:
    """A leader that loses its followers publishes an advisory, and then reports its stream as leaderless."""

    async def scenario(client: Client, operator: Client) -> None:
        await _lead(client, "n1")
        lost = await operator.subscribe("$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST.S")
        await flush_commands(operator)
        for server in ("n2", "n3"):
            cluster.servers[server].kill()
        reported = await _next(lost)
        assert list(reported) == [*HEAD, "replicas"]
        assert [each["name"] for each in reported["replicas"] if each["current"]] == ["n1"]
        placed: Any = {"leader": "n1"}
        while "leader" in placed:
            await asyncio.sleep(0.1)
            placed = (await _api(client, "STREAM.INFO.S"))["cluster"]
        assert {each["name"] for each in placed["replicas"]} == set(cluster.servers)
        # On nats-server, the consumer has its own Raft group, whose leader can step down later than the stream's.
        may_lag = isinstance(cluster.servers["n1"], RealServer)
        info = await _api(client, "CONSUMER.INFO.S.d")
        while may_lag and "error" not in info:
            await asyncio.sleep(0.1)
            info = await _api(client, "CONSUMER.INFO.S.d")
        assert info["error"]["err_code"] == 10008
        assert (await _api(client, "STREAM.MSG.GET.S", {"seq": 1}))["error"]["err_code"] == 10008

    asyncio.run(_played(cluster, scenario))
