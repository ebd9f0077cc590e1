"""A hub and a leaf, each standalone or a cluster of three, behave as one system, even if one side is nats-server."""

import asyncio
import json
import socket
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from itertools import count, product
from typing import Any, Final
from urllib.parse import urlsplit

import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import Error

from refjs.testing.peer import RealServer, RefjsServer
from tests.support.cluster_load import connect
from tests.support.leaf_sites import Site
from tests.support.leafnode_sides import RefjsSide
from tests.support.waiting import until_async

KINDS: Final = {"refjs": RefjsServer, "nats": RealServer}
SECONDS: Final = 120.0
MESSAGES: Final = 10
_NUMBERS: Final = count()


def _layouts() -> list[Any]:
    found = []
    for hub, hubs, leaf, leaves in product(KINDS, (1, 3), KINDS, (1, 3)):
        name = f"{hub}{hubs}-{leaf}{leaves}"
        if hubs + leaves > 2 and name not in {"nats1-nats3", "nats3-nats1"}:
            marks = [pytest.mark.slow, *([pytest.mark.peer] if "nats" in name else [])]
            found.append(pytest.param(hub, hubs, leaf, leaves, id=name, marks=marks))
    return found


async def retry_until(condition: Callable[[], Awaitable[bool]], what: str) -> None:
    """Repeat ``condition`` until it is true. A request may fail while leaders or connections change."""

    async def holds() -> bool:
        try:
            return await condition()
        except Error:
            return False

    await until_async(holds, what, SECONDS)


@asynccontextmanager
async def clients_of(hub: Site, leaf: Site) -> AsyncIterator[list[Client]]:
    """Wait for all connections between the running servers, and connect one client to each. The hub's come first."""
    await until_async(lambda: hub.is_connected() and leaf.is_connected(), "all routes", SECONDS)
    await until_async(lambda: set(leaf.links()) == {1} and sum(hub.links()) == len(leaf.links()), "all links", SECONDS)
    clients = [await connect([server.url]) for server in (*hub.servers, *leaf.servers) if server.running]
    try:
        yield clients
    finally:
        for client in clients:
            await client.close()


async def check_delivery(clients: list[Client]) -> None:
    """Every client publishes. Each plain subscription and each queue group must get each message once."""
    prefix, received = f"core{next(_NUMBERS)}", Counter[tuple[str, bytes]]()

    def counter(name: str) -> Callable[[Msg], Awaitable[None]]:
        async def note(message: Msg) -> None:
            received[name, message.data] += 1

        return note

    members = {"all": clients, "hub": clients[:1], "leaf": clients[-1:]}
    for queue, group in members.items():
        for client in group:
            await client.subscribe(f"{prefix}.*", queue, cb=counter(queue))
    for index, client in enumerate(clients):
        await client.subscribe(f"{prefix}.*", cb=counter(str(index)))
    receivers = [*members, *map(str, range(len(clients)))]

    async def reaches_all() -> bool:
        marks = [b"mark %d" % next(_NUMBERS) for _ in clients]
        for client, mark in zip(clients, marks, strict=True):
            await client.publish(f"{prefix}.mark", mark)
        await asyncio.sleep(0.5)
        return all(received[key] for key in product(receivers, marks))

    await retry_until(reaches_all, "all interest is known")
    bodies = [(client, b"%d %d" % (index, n)) for index, client in enumerate(clients) for n in range(MESSAGES)]
    for client, body in bodies:
        await client.publish(f"{prefix}.x", body)
    # A later mark proves nothing for a queue group, because it can go to another member.
    expected = [(name, body) for name in receivers for _, body in bodies]
    await until_async(lambda: all(received[key] for key in expected), "all messages have arrived", SECONDS)
    await retry_until(reaches_all, "any duplicates have arrived")
    assert [key for key, times in received.items() if times > 1] == []


async def api(client: Client, site: Site, endpoint: str, **body: object) -> dict[str, Any]:
    """Repeat a request to the JetStream domain of ``site`` until it succeeds."""
    answer: dict[str, Any] = {}

    async def succeeds() -> bool:
        reply = await client.request(f"$JS.{site.name}.API.{endpoint}", json.dumps(body).encode(), timeout=3)
        answer.clear()
        answer.update(json.loads(reply.data))
        return "error" not in answer

    await retry_until(succeeds, f"{endpoint} in {site.name}")
    return answer


async def create_streams(client: Client, site: Site, other: Site) -> None:
    """Create a stream and a bucket in ``site``, and a mirror and a source of the other site's stream."""
    origin, replicas = {"name": "S", "external": {"api": f"$JS.{other.name}.API"}}, site.replicas
    settings: dict[str, dict[str, object]] = {
        "S": {"subjects": [f"{site.name}.s"]},
        "KV_B": {"subjects": ["$KV.B.>"], "allow_direct": True},
        "MIRROR": {"mirror": origin},
        "SOURCE": {"sources": [origin]},
    }
    for name, config in settings.items():
        await api(client, site, f"STREAM.CREATE.{name}", name=name, num_replicas=replicas, **config)


async def check_streams(clients: list[Client], site: Site, other: Site) -> None:
    """Every client publishes to ``site`` without a message ID. Each message must be stored and copied once."""
    before: dict[str, int] = {}
    for name, subject in (("S", f"{site.name}.s"), ("KV_B", f"$JS.{site.name}.API.$KV.B.key")):
        for client in clients:

            async def is_stored(client: Client = client, subject: str = subject) -> bool:
                return b'"seq"' in (await client.request(subject, b"first", timeout=3)).data

            await retry_until(is_stored, f"a publish to {subject}")
        before[name] = (await api(clients[0], site, f"STREAM.INFO.{name}"))["state"]["last_seq"]
        acks = [await client.request(subject, b"x", timeout=SECONDS) for client in clients * MESSAGES]
        assert [json.loads(ack.data)["seq"] - before[name] for ack in acks] == list(range(1, len(acks) + 1))
    total = before["S"] + len(clients) * MESSAGES
    for client in clients:
        assert (await api(client, site, "STREAM.INFO.S"))["state"]["messages"] == total
        await check_reading(client, site, total)
    for copy in ("MIRROR", "SOURCE"):

        async def is_complete(copy: str = copy) -> bool:
            return bool((await api(clients[0], other, f"STREAM.INFO.{copy}"))["state"]["messages"] == total)

        await retry_until(is_complete, f"{total} messages in the {copy} in {other.name}")


async def check_reading(client: Client, site: Site, total: int) -> None:
    """A direct get is answered, and a pull request for two messages is executed once."""
    name, replies = f"C{next(_NUMBERS)}", await client.subscribe(client.new_inbox())
    config = {"name": name, "ack_policy": "none", "deliver_policy": "by_start_sequence", "opt_start_seq": total - 5}
    await api(client, site, f"CONSUMER.CREATE.S.{name}", stream_name="S", config=config)
    assert (await client.request(f"$JS.{site.name}.API.DIRECT.GET.KV_B.$KV.B.key", timeout=SECONDS)).data == b"x"
    await client.publish(f"$JS.{site.name}.API.CONSUMER.MSG.NEXT.S.{name}", b"2", reply=replies.subject)
    pulled = [await replies.next_msg(SECONDS)]
    assert pulled[0].reply, f"the pull request got the status {pulled[0].headers}"
    pulled.append(await replies.next_msg(SECONDS))
    assert [each.metadata.sequence.stream for each in pulled] == [total - 5, total - 4]
    assert (await api(client, site, f"CONSUMER.INFO.S.{name}"))["num_pending"] == 4
    await api(client, site, f"CONSUMER.DELETE.S.{name}")


async def check_all(hub: Site, leaf: Site) -> None:
    """Check core NATS and both JetStream domains from every running server."""
    async with clients_of(hub, leaf) as clients:
        await check_delivery(clients)
        await check_streams(clients, hub, leaf)
        await check_streams(clients, leaf, hub)
    assert "Loop detected" not in hub.log + leaf.log
    assert "Traceback" not in hub.log + leaf.log


@pytest.mark.req("LEAF-CLU-001", "LEAF-CLU-002", "LEAF-DOM-001", "LEAF-RMT-001")
@pytest.mark.parametrize(("hub_kind", "hubs", "leaf_kind", "leaves"), _layouts())
def test_every_message_arrives_once(hub_kind: str, hubs: int, leaf_kind: str, leaves: int) -> None:
    """Messages, queue groups, streams, buckets, mirrors and sources work, even after servers stop and restart."""

    async def scenario(hub: Site, leaf: Site) -> None:
        async with clients_of(hub, leaf) as clients:
            await create_streams(clients[-1], hub, leaf)
            await create_streams(clients[0], leaf, hub)
        await check_all(hub, leaf)
        leaf.servers[-1].restart()
        await until_async(lambda: set(leaf.links()) == {1}, "the restarted server has discovered the hub", SECONDS)
        hub.servers[0].stop()
        if hubs > 1:
            await check_all(hub, leaf)  # The first leaf server has moved to another hub server.
        hub.servers[0].start()
        await check_all(hub, leaf)

    with Site(KINDS[hub_kind], "hub", hubs) as hub, Site(KINDS[leaf_kind], "leaf", leaves, hub) as leaf:
        asyncio.run(scenario(hub, leaf))


@pytest.mark.req("LEAF-CLU-003", "LEAF-CON-010")
def test_standalone_server_uses_its_cluster_name_for_leaf_links() -> None:
    """The name applies without a cluster port, on a hub and on a leaf. A leaf without one uses its server name."""
    with RefjsSide('cluster {name: same}\nleafnodes: {listen: "127.0.0.1:-1"}') as hub:
        remote = f'leafnodes: {{remotes: [{{url: "nats://127.0.0.1:{hub.leaf_port}"}}]}}'
        with RefjsSide(f"cluster {{name: same}}\n{remote}") as leaf:
            assert leaf.logs("remote leafnode has same cluster name")
        with RefjsSide(f"server_name: lonely\n{remote}") as leaf:
            address = urlsplit(leaf.url)
            with socket.create_connection((str(address.hostname), address.port), SECONDS) as client:
                assert b'"cluster":"lonely"' in client.recv(1 << 16)


@pytest.mark.req("LEAF-CLU-003")
@pytest.mark.long
def test_a_leaf_cluster_without_a_name_gets_no_duplicates() -> None:
    """Each server first connects to the hub under a generated cluster name, and the servers then agree on one."""

    async def scenario(hub: Site, leaf: Site) -> None:
        async with clients_of(hub, leaf) as clients:
            await check_delivery(clients)

    with (
        Site(RefjsServer, "hub", 2, is_named=False) as hub,
        Site(RefjsServer, "leaf", 2, hub, is_named=False) as leaf,
    ):
        asyncio.run(scenario(hub, leaf))
