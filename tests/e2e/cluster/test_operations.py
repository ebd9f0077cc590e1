"""Operating real refjs and nats-server processes. Every test expects the same of both."""

import asyncio
import json
import signal
import sys
import time
from contextlib import closing, suppress
from typing import Any, Final
from urllib.error import HTTPError
from urllib.request import urlopen

import nats
import pytest
from nats.aio.client import Client
from nats.errors import Error

from refjs.testing.cluster import ClusterProcesses, free_ports
from refjs.testing.peer import ServerProcess
from tests.control.helpers import coroutine
from tests.e2e.cluster.health_pages import KINDS, fetch_page
from tests.support.cluster_load import connect, create_stream
from tests.support.waiting import flush_commands, until_async

pytestmark = pytest.mark.parametrize("kind", KINDS)

DOMAIN: Final = """
jetstream { domain: D }
accounts { A { jetstream: on, users: [{user: a, password: a}] }, SYS { users: [{user: s, password: s}] } }
system_account: SYS
no_auth_user: a
"""
WIDENED: Final = """
accounts {
  A { users: [{user: a, password: a}], exports: [{stream: "deliver.>"}] }
  B { users: [{user: b, password: b}], imports: [{stream: {account: A, subject: "deliver.X"}, to: "d.*"}] }
}
"""
SHARING: Final = """
accounts {
  A { jetstream: on, users: [{user: a, password: a}], exports: [
    {service: "A.>", response: stream}, {service: "$JS.API.CONSUMER.>", response: stream}, {stream: "copy.>"}] }
  B { jetstream: on, users: [{user: b, password: b}], imports: [
    {service: {account: A, subject: "A.>"}}, {stream: {account: A, subject: "copy.>"}}
    {service: {account: A, subject: "$JS.API.CONSUMER.>"}, to: "origin.CONSUMER.>"}] }
}
"""


async def request(client: Client, subject: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
    return json.loads((await client.request(subject, b"" if body is None else json.dumps(body).encode(), 8)).data)


@pytest.mark.req("CLU-MET-006", "PRO-ACC-014", "EVT-MON-001", "PRO-LIV-003")
@pytest.mark.long
@pytest.mark.skipif(not hasattr(signal, "SIGUSR2"), reason="lame duck mode needs SIGUSR2")
@coroutine
async def test_leader_only_jsz_meta_stepdown_and_lame_duck_info_work(kind: type[ServerProcess]) -> None:
    """Only the meta leader serves ``leader-only``, a domain prefix reaches it, and lame duck mode sends one INFO."""
    with ClusterProcesses(kind, 3, "-m", "-1", config=DOMAIN) as cluster:
        client, first = await connect(cluster.urls), cluster.servers["n1"]
        await create_stream(client)
        assert fetch_page(first, "varz")[1]["auth_required"]
        leader = fetch_page(first, "jsz")[1]["meta_cluster"]["leader"]
        assert fetch_page(cluster.servers[leader], "jsz?leader-only=true")[0] == 200
        follower = cluster.servers["n2" if leader == "n1" else "n1"]
        with pytest.raises(HTTPError) as refused:
            await asyncio.to_thread(urlopen, f"{follower.monitor_url}/jsz?leader-only=true")
        with refused.value:
            assert (refused.value.code, refused.value.read()) == (400, b"filtered response: not leader")

        operator = await nats.connect(first.url, user="s", password="s")
        assert (await request(operator, "$JS.D.API.META.LEADER.STEPDOWN"))["success"]
        await asyncio.gather(operator.close(), client.close())

        reader, writer = await asyncio.open_connection("127.0.0.1", first.port)
        writer.write(b'CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n')
        await reader.readuntil(b"PONG\r\n")
        first.send_signal(signal.SIGUSR2)
        await asyncio.sleep(4)
        infos = [json.loads(line[5:]) for line in (await reader.read(1 << 16)).splitlines() if line.startswith(b"INFO")]
        others = sorted(f"127.0.0.1:{cluster.servers[name].port}" for name in ("n2", "n3"))
        assert [sorted(each["connect_urls"]) for each in infos if each.get("ldm")] == [others]
        assert infos[-1].get("ldm")
        writer.close()
        first.kill()


@pytest.mark.req("CLU-RD-004")
@pytest.mark.long
@coroutine
async def test_a_stream_whose_server_is_down_is_listed_but_not_updated(kind: type[ServerProcess]) -> None:
    """The list has the stream's configuration and its offline server."""
    with ClusterProcesses(kind) as cluster:
        client = await connect(cluster.urls)
        await create_stream(client, "S", replicas=1)
        info = await request(client, "$JS.API.STREAM.INFO.S")
        await client.close()
        cluster.servers[info["cluster"]["leader"]].stop()
        client = await connect(cluster.urls)
        await create_stream(client, "T", replicas=1)  # This waits for a meta leader.
        reply = await request(client, "$JS.API.STREAM.UPDATE.S", {**info["config"], "max_msgs": 5})
        assert reply["error"]["err_code"] == 10118
        listed = await request(client, "$JS.API.STREAM.LIST")
        offline = listed["streams"][0]
        assert (listed["total"], listed["missing"], offline["config"]["max_msgs"]) == (2, ["S"], -1)
        servers = [(each["name"], each["offline"]) for each in offline["cluster"]["replicas"]]
        assert servers == [(info["cluster"]["leader"], True)]
        await client.close()


@pytest.mark.req("CLU-RD-003")
@pytest.mark.slow
@coroutine
async def test_surviving_r2_replica_serves_the_last_value_by_direct_get(kind: type[ServerProcess]) -> None:
    """The leader shuts down right after a publish."""
    with ClusterProcesses(kind) as cluster:
        client = await connect(cluster.urls)
        await create_stream(client, "T", replicas=1)
        config = {"name": "S", "num_replicas": 2, "allow_direct": True}
        leader = (await request(client, "$JS.API.STREAM.CREATE.S", config))["cluster"]["leader"]
        await asyncio.sleep(3)
        await client.request("S", b"old")
        await client.request("S", b"new")
        await client.close()
        cluster.servers[leader].stop()
        await asyncio.sleep(15)
        client = await connect(cluster.urls)
        assert (await client.request("$JS.API.DIRECT.GET.S.S", b"", 5)).data == b"new"
        await client.close()


@pytest.mark.req("STR-FST-006", "STR-API-011", "ERR-10228")
@pytest.mark.long
@coroutine
async def test_batch_gap_api_level_and_stalled_source_are_reported(kind: type[ServerProcess]) -> None:
    """A fast batch ends at a gap, a pull needs its API level, and a source without flow control reports a stall."""
    with kind(config=SHARING) as server:
        owner, other = [await nats.connect(server.url, user=name, password=name) for name in "ab"]
        await request(owner, "$JS.API.STREAM.CREATE.A", {"name": "A", "subjects": ["A.>"], "allow_batched": True})
        replies = await other.subscribe("R.>")
        for step in ("1.0", "2.1", "4.1"):
            await other.publish("A.x", b"x", f"R.b.10.fail.{step}.$FI")
        heard = [json.loads((await replies.next_msg(5)).data) for _ in range(3)]
        assert ([each.get("type") for each in heard], heard[-1]["count"]) == (["ack", "gap", None], 2)

        await request(owner, "$JS.API.CONSUMER.CREATE.A.C", {"stream_name": "A", "config": {"durable_name": "C"}})
        status = await owner.request("$JS.API.CONSUMER.MSG.NEXT.A.C", b"1", headers={"Nats-Required-Api-Level": "99"})
        assert status.headers == {"Status": "412", "Description": "Required Api Level"}

        for _ in range(12):
            await owner.request("A.x", b"x" * 500_000)
        source = {"name": "A", "external": {"api": "origin", "deliver": "copy"}}
        await request(other, "$JS.API.STREAM.CREATE.B", {"name": "B", "sources": [source]})
        end = time.monotonic() + 10
        while "error" not in (shown := (await request(other, "$JS.API.STREAM.INFO.B"))["sources"][0]):
            assert time.monotonic() < end
            await asyncio.sleep(0.2)
        assert shown["error"]["err_code"] == 10228
        await asyncio.gather(owner.close(), other.close())


@pytest.mark.req("PRO-ACC-014")
@coroutine
async def test_leaf_with_a_default_js_domain_writes_to_a_hub_bucket(kind: type[ServerProcess]) -> None:
    """The leaf node has no JetStream."""
    (port,) = free_ports(1)
    accounts = "accounts { A { users: [{user: a, password: a}] } }\nno_auth_user: a\ndefault_js_domain { A: D }"
    remote = f'leafnodes {{ remotes: [{{url: "nats://a:a@127.0.0.1:{port}", account: A}}] }}'
    with (
        kind(config=f"{DOMAIN}\nleafnodes {{ listen: '127.0.0.1:{port}' }}"),
        kind(config=f"{accounts}\n{remote}", jetstream=False) as leaf,
    ):
        client, end = await connect([leaf.url]), time.monotonic() + 20
        while True:
            try:
                await request(client, "$JS.API.STREAM.CREATE.KV_B", {"name": "KV_B", "subjects": ["$KV.B.>"]})
                break
            except Error:
                assert time.monotonic() < end
                await asyncio.sleep(0.1)
        assert (await request(client, "$KV.B.key", "value"))["seq"] == 1
        await client.close()


@pytest.mark.req("CLU-MET-003")
@coroutine
async def test_route_that_first_connects_to_itself_is_retried(kind: type[ServerProcess]) -> None:
    """A load balancer sends the first connection to the server that opened it, and later ones to another server."""
    own, other, balancer = free_ports(3)
    targets, copies = [own], list[asyncio.Task[None]]()

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def balance(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        back, forth = await asyncio.open_connection("127.0.0.1", targets.pop() if targets else other)
        copies.extend([asyncio.create_task(copy(reader, forth)), asyncio.create_task(copy(back, writer))])

    def member(port: int, *flags: str) -> ServerProcess:
        return kind("-m", "-1", "--cluster_name", "c", "--cluster", f"nats://127.0.0.1:{port}", *flags, jetstream=False)

    async with await asyncio.start_server(balance, "127.0.0.1", balancer):
        with member(other), member(own, "--routes", f"nats://127.0.0.1:{balancer}") as server:
            await until_async(lambda: not targets and fetch_page(server, "routez")[1]["num_routes"] > 0, "a route", 15)
            await asyncio.sleep(0.3)  # nats-server opens further connections.
        await asyncio.gather(*copies, return_exceptions=True)


@pytest.mark.req("CLU-RTE-007")
@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells whether a silent peer acknowledges data")
@coroutine
async def test_paused_server_delivers_the_messages_sent_during_the_pause(kind: type[ServerProcess]) -> None:
    """Twelve messages are published during twelve seconds."""
    with ClusterProcesses(kind, 3) as cluster:
        publisher, frozen = await connect(cluster.urls[:1]), cluster.servers["n2"]
        await create_stream(publisher)
        subscriber = await nats.connect(frozen.url, ping_interval=120)
        subscription = await subscriber.subscribe("news")
        await flush_commands(subscriber)
        await asyncio.sleep(1)
        frozen.send_signal(signal.SIGSTOP)
        try:
            for number in range(12):
                await publisher.publish("news", b"%d" % number)
                await asyncio.sleep(1)
        finally:
            frozen.send_signal(signal.SIGCONT)
        assert [int((await subscription.next_msg(5)).data) for _ in range(12)] == [*range(12)]
        await subscriber.close()
        await publisher.close()


@pytest.mark.req("PRO-ACC-002")
@pytest.mark.long
@coroutine
async def test_wildcard_import_of_a_literal_export_reaches_subscribers(
    kind: type[ServerProcess],
) -> None:
    """The subscriber is on the publisher's server, or on another one."""
    with ClusterProcesses(kind, 2, jetstream=False, config=WIDENED) as cluster:
        publisher = await nats.connect(cluster.urls[0], user="a", password="a")
        for url in cluster.urls:
            async with await nats.connect(url, user="b", password="b") as subscriber:
                subscription = await subscriber.subscribe("d.X")
                deadline = time.monotonic() + 10
                while not subscription.pending_msgs and time.monotonic() < deadline:
                    await publisher.publish("deliver.X", b"x")
                    await asyncio.sleep(0.1)
                assert subscription.pending_msgs
        await publisher.close()


@pytest.mark.req("CLU-MET-006", "CLU-DOM-001")
@pytest.mark.long
@coroutine
async def test_hub_system_user_can_step_down_a_leaf_domains_meta_leader(kind: type[ServerProcess]) -> None:
    """The cluster connects its system account to the hub as a leaf node."""
    (port,) = free_ports(1)
    remote = f'leafnodes {{ remotes: [{{url: "nats://s:s@127.0.0.1:{port}", account: SYS}}] }}'
    hub_config = (
        DOMAIN.replace("domain: D", "domain: H") + f'leafnodes {{ listen: "127.0.0.1:{port}" }}\nserver_name: hub'
    )
    with kind(config=hub_config) as hub, ClusterProcesses(kind, 3, config=DOMAIN + remote):
        system, deadline, response = await nats.connect(hub.url, user="s", password="s"), time.monotonic() + 30, {}
        while "success" not in response and time.monotonic() < deadline:
            await asyncio.sleep(0.3)
            with suppress(Error):
                response = json.loads((await system.request("$JS.D.API.META.LEADER.STEPDOWN", b"", 1)).data)
        assert response.get("success")
        await system.close()
