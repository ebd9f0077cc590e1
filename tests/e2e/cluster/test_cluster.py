"""A cluster of three processes: whatever happens to one of them, clients see at most a pause."""

import asyncio
import json
import shutil
import signal
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import NoRespondersError

from refjs.testing.cluster import ClusterProcesses, free_ports
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.e2e.conftest import KINDS
from tests.support.cluster_load import Publisher, connect, create_stream, lose_nothing, read_all
from tests.support.waiting import flush_commands, until_async


@pytest.fixture(scope="module", name="cluster")
def _cluster() -> Iterator[ClusterProcesses]:
    with ClusterProcesses(proxied=True) as cluster:
        yield cluster


@pytest.mark.req("CLU-PUB-002", "CLU-PUB-004", "CLU-REC-001")
@pytest.mark.parametrize("trouble", [pytest.param("kill", marks=pytest.mark.smoke), "stop", "cut"])
@pytest.mark.long
def test_losing_one_server_loses_no_acknowledged_message(trouble: str) -> None:
    """Each server in turn is killed, stopped or partitioned. Every acknowledged message stays, once and in order."""

    async def outlive(publisher: Publisher) -> None:
        for name, server in cluster.servers.items():
            await publisher.more()
            _begin(trouble, cluster, name, server)
            await publisher.more()
            _end(trouble, cluster, server)
            await publisher.more()

    with ClusterProcesses(proxied=trouble == "cut") as cluster:
        asyncio.run(lose_nothing(cluster, outlive))


@pytest.mark.req("CLU-REC-001", "CLU-MET-009")
@pytest.mark.long
def test_wiped_server_catches_up_and_a_new_server_joins_under_load() -> None:
    """During publishing, a wiped server recovers its data from the others, and a fourth server joins."""

    async def scenario(cluster: ClusterProcesses) -> None:
        clients = [await connect([url]) for url in cluster.urls]
        await create_stream(clients[0])
        publisher = Publisher(clients)
        running = asyncio.create_task(publisher.run())
        await publisher.more()
        wiped = cluster.servers["n3"]
        wiped.kill()
        shutil.rmtree(wiped.store_dir)
        wiped.start()
        lost = len(publisher.acked)
        await until_async(lambda: _messages(wiped) >= lost, "the wiped server has caught up")
        cluster.servers["n1"].kill()
        await publisher.more()
        cluster.servers["n1"].start()
        flags = ["--server_name", "n4", "--cluster_name", "test", "--cluster", "nats://127.0.0.1:-1"]
        with RefjsServer(*flags, "--routes", cluster.routes, "-m", "-1") as fourth:
            await until_async(
                lambda: _page(fourth, "jsz").get("meta_cluster", {}).get("cluster_size") == 4, "a fourth member"
            )
            await publisher.more()
            publisher.end()
            await running
            found = await read_all(clients[1], len(publisher.acked))
            assert found == [(seq, str(number)) for number, seq in enumerate(publisher.acked)]
        for client in clients:
            await client.close()

    with ClusterProcesses(RefjsServer, 3, "-m", "-1") as cluster:
        asyncio.run(scenario(cluster))


def _page(server: ServerProcess, name: str) -> dict[str, Any]:
    with urllib.request.urlopen(f"{server.monitor_url}/{name}", timeout=10) as answer:
        page = json.load(answer)
    assert isinstance(page, dict)
    return page


def _messages(server: ServerProcess) -> int:
    return int(_page(server, "jsz")["messages"])


def _begin(trouble: str, cluster: ClusterProcesses, name: str, server: ServerProcess) -> None:
    if trouble == "kill":
        server.kill()
    elif trouble == "stop":
        server.send_signal(signal.SIGSTOP)
    elif cluster.proxy is not None:
        cluster.proxy.isolated = frozenset({name})


def _end(trouble: str, cluster: ClusterProcesses, server: ServerProcess) -> None:
    if trouble == "kill":
        server.start()
    elif trouble == "stop":
        server.send_signal(signal.SIGCONT)
    elif cluster.proxy is not None:
        cluster.proxy.isolated = frozenset()


@pytest.mark.req("PRO-DLV-002", "PRO-DLV-009")
def test_messages_and_requests_are_routed_across_servers(cluster: ClusterProcesses) -> None:
    """Subscribers, queue groups and services are reached on any server. An unused subject has no responders."""

    async def scenario() -> None:
        clients = [await connect([url]) for url in cluster.urls]
        here, there, elsewhere = clients
        plain = await there.subscribe("news.*")
        shared = [await client.subscribe("work", queue="crew") for client in (there, elsewhere)]
        for number, client in enumerate((there, elsewhere)):
            await _serve(client, f"service.{number}")
            await _found(here, f"service.{number}")  # All earlier subscriptions are now known too.
        big = b"x" * 1_000_000
        await here.publish("news.big", big)
        for _ in range(50):
            await here.publish("work", b"")
        assert (await plain.next_msg(10)).data == big
        await until_async(lambda: sum(each.pending_msgs for each in shared) == 50, "each message for one of the crew")
        with pytest.raises(NoRespondersError):
            await here.request("nobody", b"", timeout=5)
        for client in clients:
            await client.close()

    asyncio.run(scenario())


async def _serve(client: Client, subject: str) -> None:
    async def answer(message: Msg) -> None:
        await message.respond(b"yes")

    await client.subscribe(subject, cb=answer)
    await flush_commands(client)


async def _found(client: Client, subject: str) -> None:
    """Wait until the interest of another server is known here."""
    for _ in range(500):
        try:
            assert (await client.request(subject, b"", timeout=10)).data == b"yes"
        except NoRespondersError:
            await asyncio.sleep(0.02)
        else:
            return
    raise AssertionError(f"{subject} was not found")


@pytest.mark.req("PRO-LIV-003")
@pytest.mark.parametrize("kind", KINDS)
def test_server_in_lame_duck_mode_keeps_its_routes(kind: type[RefjsServer | RealServer]) -> None:
    """Until it exits, a server in lame duck mode keeps routing to the server that it had connected to."""
    config = 'server_name: {}\ncluster {{ name: C, listen: "127.0.0.1:{}", routes: [{}] }}\n'
    ports = free_ports(2)

    async def scenario(duck: ServerProcess, other: ServerProcess) -> None:
        here, there = await connect([duck.url]), await connect([other.url])
        await _serve(there, "service")
        await _found(here, "service")
        duck.send_signal(signal.SIGUSR2)
        assert duck.wait_for_log("Entering lame duck mode")
        assert (await here.request("service", b"", timeout=10)).data == b"yes"
        duck.kill()
        for client in (here, there):
            await client.close()

    with (
        kind(config=config.format("n2", ports[1], ""), jetstream=False) as other,
        kind(config=config.format("n1", ports[0], f'"nats://127.0.0.1:{ports[1]}"'), jetstream=False) as duck,
    ):
        asyncio.run(scenario(duck, other))


@pytest.mark.peer
def test_route_from_nats_server_is_rejected_with_the_reason(cluster: ClusterProcesses) -> None:
    """A route from nats-server to refjs is rejected, and nats-server is told why."""
    reason = "refjs forms clusters with refjs servers only, not with nats-server"
    flags = ["--cluster_name", "test", "--cluster", "nats://127.0.0.1:-1", "--routes", cluster.routes]
    with RealServer(*flags, jetstream=False) as unknown:
        assert unknown.wait_for_log(f"Route Error '{reason}'"), unknown.log
        assert cluster.servers["n1"].wait_for_log(reason)
