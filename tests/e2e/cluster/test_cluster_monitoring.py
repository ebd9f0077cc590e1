"""Cluster monitoring matches nats-server's, over HTTP and through system requests to all servers."""

import asyncio
import json
import socket
import urllib.request
from collections.abc import Iterator
from urllib.error import HTTPError

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer
from tests.support.cluster_load import connect, create_stream
from tests.support.waiting import until_async

SYSTEM = """
accounts { $SYS { users: [{user: s, password: s}] }, A { jetstream: enabled, users: [{user: a, password: a}] } }
no_auth_user: a
"""
_UPGRADE = (
    b"GET / HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
KINDS = [pytest.param(RefjsServer, id="refjs"), pytest.param(RealServer, id="nats-server", marks=pytest.mark.peer)]


@pytest.fixture(scope="module", params=KINDS, name="cluster")
def _cluster(request: pytest.FixtureRequest) -> Iterator[ClusterProcesses]:
    with ClusterProcesses(request.param, 3, "-m", "-1", config=SYSTEM) as cluster:
        asyncio.run(_prepare(cluster))
        yield cluster


async def _prepare(cluster: ClusterProcesses) -> None:
    client = await connect(cluster.urls)
    await create_stream(client)
    await until_async(
        lambda: all(page(cluster, name, "healthz") == {"status": "ok"} for name in cluster.servers), "health"
    )
    await client.close()


def page(cluster: ClusterProcesses, server: str, name: str) -> dict[str, object]:
    """Return a page of a server, whatever its status."""
    try:
        with urllib.request.urlopen(f"{cluster.servers[server].monitor_url}/{name}", timeout=5) as answer:
            found = json.load(answer)
    except HTTPError as error:
        with error:
            found = json.load(error)
    assert isinstance(found, dict)
    return found


@pytest.mark.req("EVT-MON-013", "EVT-MON-014")
@pytest.mark.long
def test_routez_lists_all_other_servers(cluster: ClusterProcesses) -> None:
    """Each server has routes to all the others, and reports them."""
    for name in cluster.servers:
        routes = page(cluster, name, "routez")["routes"]
        assert isinstance(routes, list)
        assert {route["remote_name"] for route in routes} == set(cluster.servers) - {name}
        assert {"rid", "remote_id", "did_solicit", "ip", "port", "start", "rtt", "in_msgs", "subscriptions"} <= set(
            routes[0]
        )
        assert page(cluster, name, "varz")["remotes"] == 2
        assert all(route["did_solicit"] and route["is_configured"] for route in routes)
        detailed = page(cluster, name, "routez?subs=detail")["routes"]
        assert isinstance(detailed, list)
        subjects = [each["subject"] for route in detailed for each in route.get("subscriptions_list_detail", ())]
        assert "$SYS.REQ.SERVER.PING" in subjects


@pytest.mark.req("EVT-MON-005", "EVT-MON-009", "CLU-INF-005")
def test_all_servers_report_the_same_meta_leader(cluster: ClusterProcesses) -> None:
    """``meta_cluster`` names the leader and all peers of the server, by the ids that ``/raftz`` uses."""
    leaders: set[object] = set()
    for name in cluster.servers:
        meta = page(cluster, name, "jsz")["meta_cluster"]
        assert isinstance(meta, dict)
        assert (meta["cluster_size"], meta["quorum_needed"]) == (3, 2)
        assert {replica["name"] for replica in meta["replicas"]} == set(cluster.servers) - {name}
        leaders.add((meta["leader"], meta["peer"]))
    assert len(leaders) == 1
    groups = page(cluster, "n1", "raftz")["$SYS"]
    assert isinstance(groups, dict)
    assert groups["_meta_"]["id"] == "fjFyEjc1"
    assert set(groups["_meta_"]["peers"]) == {"44jzkV9D", "BXScrY9i"}


@pytest.mark.req("EVT-REQ-001")
@pytest.mark.parametrize(("kind", "count"), [("", 3), (".VARZ", 3), (".ROUTEZ", 3), (".JSZ", 3), (".JSZ leader", 1)])
def test_system_ping_is_answered_by_every_server(cluster: ClusterProcesses, kind: str, count: int) -> None:
    """Every server answers a ping request sent through any of them. With ``leader_only``, only the leader does."""

    async def scenario() -> None:
        client = await connect([cluster.urls[1].replace("nats://", "nats://s:s@")])
        inbox = client.new_inbox()
        answers = await client.subscribe(inbox)
        subject, _, leader = f"$SYS.REQ.SERVER.PING{kind}".partition(" ")
        await client.publish(subject, b'{"leader_only":true}' if leader else b"", reply=inbox)
        heard = [json.loads((await answers.next_msg(timeout=10)).data)["server"]["name"] for _ in range(count)]
        await client.close()
        assert len(set(heard)) == count

    asyncio.run(scenario())


@pytest.mark.req("PRO-INF-007")
@pytest.mark.parametrize("kind", KINDS)
def test_info_lists_the_connect_urls_of_running_servers(kind: type[RefjsServer | RealServer]) -> None:
    """Each connection gets the URLs for its own transport, and the last remaining server still lists its own."""
    config = 'websocket { listen: "127.0.0.1:-1", no_tls: true }'
    with ClusterProcesses(kind, 2, "-m", "-1", jetstream=False, config=config) as cluster:
        last, other = cluster.servers.values()
        urls = [f"{server.host}:{server.port}" for server in (last, other)]

        def told() -> object:
            return page(cluster, "n1", "varz").get("connect_urls")

        asyncio.run(until_async(lambda: told() == urls, "the other server's address"))
        ws_urls = page(cluster, "n1", "varz")["ws_connect_urls"]
        assert isinstance(ws_urls, list)
        assert len(ws_urls) == 2
        assert _greeting(last.port, b"")["connect_urls"] == urls
        assert _greeting(int(ws_urls[0].rpartition(":")[2]), _UPGRADE)["connect_urls"] == ws_urls
        other.stop()
        asyncio.run(until_async(lambda: told() == urls[:1], "the address of the last server"))
        assert _greeting(last.port, b"")["connect_urls"] == urls[:1]


def _greeting(port: int, request: bytes) -> dict[str, object]:
    """Return the INFO that a client receives after the response to ``request``."""
    with socket.create_connection(("127.0.0.1", port), 5) as client:
        client.sendall(request)
        data = b""
        while not data.endswith(b"} \r\n"):
            data += client.recv(1 << 16)
    said = json.loads(data[data.index(b"INFO ") + 5 :])
    assert isinstance(said, dict)
    return said
