"""Clusters of released refjs versions, from the Git history, are upgraded one server at a time.

See docs/run-the-server/upgrading.md.
"""

import asyncio
import base64
import re
import shutil
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import pytest
from nats.aio.client import Client
from nats.errors import Error
from nats.js.errors import Error as JetStreamError

from refjs.core.storage.store_format import FORMAT, MARKERS
from refjs.testing.cluster import free_ports
from refjs.testing.peer import RefjsServer, ServerProcess
from tests.e2e.cluster.upgraded_cluster import api, is_healthy, lead
from tests.release.stores import samples
from tests.release.stores.samples import unpacked
from tests.support.cluster_load import STREAM, TIMEOUT, Publisher, connect, create_stream, read_all
from tests.support.released_refjs import MixedCluster, check_out
from tests.support.store_files import files_with, read_files
from tests.support.waiting import until_async

MANY: Final = 2048 + 50
"""A number of messages that a server of any version removes in several log entries."""
KEPT: Final = 10
RETAINED: Final = 256
"""The number of compacted entries that a leader keeps. A follower that is further behind needs a snapshot."""
_TROUBLE: Final = re.compile(r"Protocol violation|Traceback|CorruptData|\[FTL\]|is healed|requesting a snapshot")


async def _publish(client: Client, subject: str, payload: bytes, seq: int) -> None:
    """Repeat a publish until it is acknowledged. The message must get the sequence ``seq``."""
    headers, deadline = {"Nats-Msg-Id": str(seq)}, time.monotonic() + TIMEOUT
    while True:
        with suppress(Error, JetStreamError):
            assert (await client.jetstream().publish(subject, payload, timeout=3, headers=headers)).seq == seq
            return
        assert time.monotonic() < deadline, f"no message is stored on {subject}"
        await asyncio.sleep(0.05)


class Bulk:
    """A replicated stream that is filled, purged and trimmed, with the sequences that it must hold."""

    def __init__(self, client: Client, storage: str) -> None:
        self._client = client
        self.name = storage.upper()
        self._config = {"name": self.name, "subjects": [f"{self.name}.*"], "storage": storage, "num_replicas": 3}
        self._last = 0
        self._held: list[int] = []

    async def create(self) -> None:
        await api(self._client, f"STREAM.CREATE.{self.name}", self._config)

    async def churn(self, leader: str) -> None:
        """Let ``leader`` purge many messages by subject, and remove many others by lowering a limit."""
        await lead(self._client, self.name, leader)
        for _ in range(MANY):
            await self._client.publish(f"{self.name}.a", b"a")
            await self._client.publish(f"{self.name}.b", b"b")
        self._last += 2 * MANY
        await self._store()
        await api(self._client, f"STREAM.PURGE.{self.name}", {"filter": f"{self.name}.a"})
        await api(self._client, f"STREAM.UPDATE.{self.name}", {**self._config, "max_msgs": KEPT})
        await api(self._client, f"STREAM.UPDATE.{self.name}", self._config)
        self._held = [*range(self._last - 2 * KEPT + 3, self._last, 2), self._last]

    async def outrun(self) -> None:
        """Write and compact so much of the log that an absent replica can only catch up from a snapshot."""
        for _ in range(RETAINED + 1):
            await self._store()
        await api(self._client, f"STREAM.MSG.DELETE.{self.name}", {"seq": self._held.pop(0)}, done_if=10057)

    async def _store(self) -> None:
        """Store one message, which must get the next sequence."""
        self._last += 1
        self._held.append(self._last)
        await _publish(self._client, f"{self.name}.b", b"b", self._last)

    async def check(self, replica: str) -> None:
        """Assert that the replica on one server holds exactly the expected messages."""
        await lead(self._client, self.name, replica)
        state = (await api(self._client, f"STREAM.INFO.{self.name}", {"deleted_details": True}))["state"]
        held = sorted(set(range(state["first_seq"], state["last_seq"] + 1)) - set(state.get("deleted", [])))
        assert (held, state["messages"]) == (self._held, len(self._held)), f"{self.name} on {replica}"


class Secrets:
    """A replicated stream from which messages are securely deleted, with the payloads that it must hold."""

    name: Final = "SECRETS"

    def __init__(self, client: Client, compression: str) -> None:
        self._client = client
        self._config = {"name": self.name, "num_replicas": 3, "compression": compression}
        self._held: dict[int, bytes] = {}
        self._erased: list[bytes] = []

    async def create(self) -> None:
        await api(self._client, f"STREAM.CREATE.{self.name}", self._config)

    async def churn(self, leader: str, count: int = 10) -> None:
        """Let ``leader`` store ``count`` messages, and securely delete a new message and an old one."""
        await lead(self._client, self.name, leader)
        for _ in range(count):
            seq = len(self._held) + len(self._erased) + 1
            self._held[seq] = b"<secret %d>" % seq
            await _publish(self._client, self.name, self._held[seq], seq)
        seqs = list(self._held)
        for seq in (seqs[-2], seqs[len(seqs) // 3]):
            await api(self._client, f"STREAM.MSG.DELETE.{self.name}", {"seq": seq}, done_if=10043)
            self._erased.append(self._held.pop(seq))

    async def check(self, replica: str) -> None:
        """Assert that the replica on one server can read exactly the expected messages."""
        assert (await lead(self._client, self.name, replica))["state"]["messages"] == len(self._held)
        answers = await asyncio.gather(
            *[api(self._client, f"STREAM.MSG.GET.{self.name}", {"seq": seq}) for seq in self._held]
        )
        assert [base64.b64decode(each["message"]["data"]) for each in answers] == list(self._held.values())

    def traces_in(self, store: Path) -> list[Path]:
        """Return the files that still contain an erased payload."""
        return [path for secret in self._erased for path in files_with(store, secret)]


async def _consume(client: Client, received: set[int]) -> None:
    """Acknowledge the messages of the publisher's stream, and add their sequences to ``received``."""
    pulls = await client.jetstream().pull_subscribe_bind("W", STREAM)
    while True:
        try:
            for message in await pulls.fetch(50, timeout=0.5):
                received.add(message.metadata.sequence.stream)
                await message.ack()
        except Error, JetStreamError, TimeoutError:
            await asyncio.sleep(0.05)


@asynccontextmanager
async def _load(cluster: MixedCluster) -> AsyncIterator[Publisher]:
    """Publish and consume during the block. Afterwards, every replica must have every message and every ack."""
    urls = [server.url for server in cluster.servers.values()]
    clients = [await connect(urls) for _ in range(2)]
    await create_stream(clients[0])
    config = {"durable_name": "W", "ack_policy": "explicit", "ack_wait": 10**9}
    await api(clients[0], f"CONSUMER.CREATE.{STREAM}.W", {"stream_name": STREAM, "config": config})
    publisher, received = Publisher(clients[:1]), set[int]()
    publishing, working = asyncio.create_task(publisher.run()), asyncio.create_task(_consume(clients[1], received))
    try:
        yield publisher
        publisher.end()
        await publishing
        count, deadline = len(publisher.acked), time.monotonic() + TIMEOUT
        assert publisher.acked == list(range(1, count + 1))
        while (await api(clients[0], f"CONSUMER.INFO.{STREAM}.W"))["ack_floor"]["stream_seq"] < count:
            assert time.monotonic() < deadline, "the consumer does not finish"
            await asyncio.sleep(0.1)
        assert received == set(publisher.acked)
        for name in cluster.names:
            await lead(clients[0], STREAM, name)
            assert await read_all(clients[0], count) == [(seq, str(seq - 1)) for seq in publisher.acked]
            assert (await api(clients[0], f"CONSUMER.INFO.{STREAM}.W"))["ack_floor"]["stream_seq"] >= count
    finally:
        publishing.cancel()
        working.cancel()
        for client in clients:
            await client.close()


async def _replace_each(cluster: MixedCluster, steps: Sequence[tuple[str, Path | None]], *storages: str) -> None:
    """Restart servers on other versions under load. After each step, both versions lead and remove many messages."""
    async with _load(cluster) as publisher:
        admin = await connect([server.url for server in cluster.servers.values()])
        streams = [Bulk(admin, storage) for storage in storages]
        for stream in streams:
            await stream.create()
            await stream.churn("n1")
        for name, package in steps:
            await asyncio.to_thread(cluster.stop, name)
            await publisher.more()
            for stream in streams:
                await stream.outrun()
            await asyncio.to_thread(cluster.start, name, package)
            await until_async(partial(is_healthy, cluster.servers[name]), f"{name} is healthy")
            other = "n1" if name == "n3" else "n3"
            for stream in streams:
                await stream.check(name)
                await stream.churn(name)
                await stream.check(other)
                await stream.churn(other)
                await stream.check(name)
            await lead(admin, STREAM, name)
            await publisher.more()
        await admin.close()
    assert not _TROUBLE.search(cluster.log), cluster.log


@pytest.mark.long
def test_a_cluster_of_0_6_0_is_upgraded_under_load(tmp_path: Path) -> None:
    """No message or ack is lost, and each version applies the purges, limits and snapshots of the other."""
    with MixedCluster(tmp_path, check_out("0.6.0", tmp_path / "old")) as cluster:
        assert not any(map(_is_migrated, cluster.servers.values()))
        asyncio.run(_replace_each(cluster, [(name, None) for name in cluster.names], "file"))
        assert all(map(_is_migrated, cluster.servers.values()))


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.4.0", "0.5.0", "0.6.0"])
def test_file_and_memory_streams_are_upgraded_under_load(tmp_path: Path, version: str) -> None:
    """No message or ack is lost, also if a server of the old version restarts in the mixed cluster."""
    old = check_out(version, tmp_path / "old")
    with MixedCluster(tmp_path, old) as cluster:
        steps = [("n1", None), ("n2", None), ("n3", old), ("n3", None)]
        asyncio.run(_replace_each(cluster, steps, "file", "memory"))


@pytest.mark.long
def test_a_server_of_0_5_0_is_refused_after_the_last_member_is_upgraded(tmp_path: Path) -> None:
    """A member comes back with the old version and an empty store. Both sides log why, and neither crashes."""
    old = check_out("0.5.0", tmp_path / "old")
    with MixedCluster(tmp_path, None) as cluster:
        asyncio.run(until_async(lambda: all(map(is_healthy, cluster.servers.values())), "the cluster is healthy"))
        cluster.stop("n3")
        shutil.rmtree(cluster.servers["n3"].store_dir)
        cluster.start("n3", old)
        refusal = f"cannot follow the rules of store format {FORMAT}"
        assert all(each.wait_for_log(refusal) for each in cluster.servers.values())
        assert "Route connection created" not in cluster.servers["n3"].log
        assert not _TROUBLE.search(cluster.log), cluster.log


def _is_migrated(server: ServerProcess) -> bool:
    return (server.store_dir / "jetstream" / f"{MARKERS}log~{FORMAT}").exists()


@pytest.mark.slow
@pytest.mark.parametrize("compression", ["none", "s2"])
def test_mixed_cluster_catches_up_on_secure_deletes(tmp_path: Path, compression: str) -> None:
    """A lagging and a wiped follower of either version catch up with a leader of the other, and lose nothing."""
    old = check_out("0.5.0", tmp_path / "old")

    async def scenario(cluster: MixedCluster) -> None:
        async with _load(cluster) as publisher:
            admin = await connect([server.url for server in cluster.servers.values()])
            secrets = Secrets(admin, compression)
            await secrets.create()
            await secrets.churn("n3")

            async def restart(follower: str, package: Path | None, leader: str, *, wipes: bool) -> None:
                await lead(admin, STREAM, leader)
                await asyncio.to_thread(cluster.stop, follower)
                if wipes:
                    shutil.rmtree(cluster.servers[follower].store_dir)
                await secrets.churn(leader, 10 if wipes else RETAINED + 1)
                await publisher.more()
                await asyncio.to_thread(cluster.start, follower, package)
                await until_async(partial(is_healthy, cluster.servers[follower]), f"{follower} is healthy")
                await lead(admin, STREAM, follower)
                await secrets.check(follower)
                await secrets.churn(follower)

            for upgraded in ("n1", "n2"):
                for wipes in (False, True):
                    await restart(upgraded, None, "n3", wipes=wipes)
                    await restart("n3", old, upgraded, wipes=wipes)
            await restart("n3", None, "n1", wipes=False)
            for name, server in cluster.servers.items():
                await secrets.check(name)
                assert secrets.traces_in(server.store_dir) == []
            await admin.close()

    with MixedCluster(tmp_path, old) as cluster:
        asyncio.run(scenario(cluster))
        assert not _TROUBLE.search(cluster.log), cluster.log


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["alone", "cluster"])
@pytest.mark.parametrize("origin", ["new", "migrated"])
def test_version_0_3_0_refuses_a_current_store_without_changing_it(tmp_path: Path, origin: str, kind: str) -> None:
    """An attempt to roll back fails at startup, and says that a later version wrote the store."""
    old = check_out("0.3.0", tmp_path / "old")

    async def write(server: ServerProcess, seq: int) -> None:
        client = await connect([server.url])
        await create_stream(client, replicas=3 if kind == "cluster" else 1)
        for each in (seq, seq + 1):
            await _publish(client, f"{STREAM}.x", b"x", each)
        await api(client, f"STREAM.MSG.DELETE.{STREAM}", {"seq": seq}, done_if=10043)
        await client.close()

    with ExitStack() as stack:
        first = old if origin == "migrated" else None
        cluster = stack.enter_context(MixedCluster(tmp_path, first)) if kind == "cluster" else None

        def replaced(package: Path | None) -> ServerProcess:
            if cluster is not None:
                return cluster.replace("n1", package)
            server = RefjsServer(store_dir=tmp_path / "n1", package_root=package)
            stack.callback(server.close)
            return server

        if cluster is not None:
            cluster.stop("n1")
        for seq, package in ((1, first), (3, None)):
            with replaced(package) as server:
                asyncio.run(write(server, seq))
        before, server = read_files(server.store_dir), replaced(old)
        server.launch()
        assert server.wait() == 1, server.log
        assert "written by a later version" in server.log
        assert "Traceback" not in server.log
        assert read_files(server.store_dir) == before


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.1.0", "0.2.0"])
@pytest.mark.parametrize("kind", ["alone", "cluster"])
def test_older_versions_refuse_a_format_5_store_without_changing_it(tmp_path: Path, version: str, kind: str) -> None:
    """An attempt to roll back fails at startup, and does not treat the newer logs as damaged."""
    sample, store = unpacked(Path(samples.__file__).parent / "version_5" / kind / "n1.zip"), tmp_path / "jetstream"
    for name in sample.list(""):
        (store / name).parent.mkdir(parents=True, exist_ok=True)
        (store / name).write_bytes(sample.read(name))
    route = f"nats://127.0.0.1:{free_ports(1)[0]}"
    flags = ["--server_name", "n1", "--cluster_name", "test", "--cluster", route, "--routes", route]
    old = check_out(version, tmp_path / "old")
    server = RefjsServer(*(flags if kind == "cluster" else []), store_dir=tmp_path, package_root=old)
    try:
        server.launch()
        assert server.wait() == 1, server.log
        assert "Traceback" not in server.log
    finally:
        server.close()
    files = {path.relative_to(store).as_posix(): path for path in store.rglob("[!.]*") if path.is_file()}
    assert {name: path.read_bytes() for name, path in files.items()} == {
        name: sample.read(name) for name in sample.list("")
    }


async def _arrives(source: Client, target: Client, subject: str, headers: dict[str, str] | None = None) -> None:
    """Publish on ``source`` until a message reaches a new subscriber on ``target``."""
    subscription, deadline = await target.subscribe(subject), time.monotonic() + TIMEOUT
    while not subscription.pending_msgs:
        assert time.monotonic() < deadline, f"nothing arrives on {subject}"
        await source.publish(subject, headers=headers)
        await asyncio.sleep(0.05)


@pytest.mark.long
def test_upgraded_server_keeps_its_routes_to_servers_of_0_4_0(tmp_path: Path) -> None:
    """Leaf nodes, traces, API requests, account usage and step-downs on an upgraded server break no route."""

    async def scenario(cluster: MixedCluster, leaf: ServerProcess) -> None:
        new, old, far = [await connect([each.url]) for each in (cluster.servers["n1"], cluster.servers["n2"], leaf)]
        await _arrives(far, old, "up")
        await _arrives(old, far, "down")
        await _arrives(new, old, "traced", {"Nats-Trace-Dest": "events"})
        await create_stream(new)
        for name in ("n1", "n2", "n1"):
            await lead(new, STREAM, name)
            for client in (new, old):
                await api(client, f"CONSUMER.CREATE.{STREAM}", {"stream_name": STREAM, "config": {}})
                assert (await api(client, "STREAM.LIST"))["total"] == (await api(client, "INFO"))["streams"] == 1
        await _arrives(new, old, "last")
        for client in (new, old, far):
            await client.close()

    account = "accounts {A {users: [{user: a}], jetstream {max_file: 1G}}}\nno_auth_user: a"
    config = account + '\nleafnodes {listen: "127.0.0.1:-1"}'
    with MixedCluster(tmp_path, check_out("0.4.0", tmp_path / "old"), config) as cluster:
        asyncio.run(until_async(lambda: all(map(is_healthy, cluster.servers.values())), "the cluster is healthy"))
        cluster.stop("n1")
        cluster.start("n1", None)
        [port] = re.findall(r"leafnode connections on \S+:(\d+)", cluster.servers["n1"].log)
        remote = f'leafnodes {{remotes: [{{url: "nats://a@127.0.0.1:{port}"}}]}}'
        with RefjsServer(config=remote, jetstream=False) as leaf:
            asyncio.run(scenario(cluster, leaf))
        assert not _TROUBLE.search(cluster.log), cluster.log


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.1.0", "0.2.0", "0.3.0"])
def test_route_to_a_server_before_0_4_0_is_refused_without_a_crash(tmp_path: Path, version: str) -> None:
    """Both sides log why there is no route, the old servers keep serving, and their stores open after an upgrade."""
    refusal = "runs a version of refjs before 0.4.0, which is too old to form a cluster"

    async def scenario(cluster: MixedCluster) -> None:
        admin = await connect([cluster.servers["n3"].url])
        stream = Bulk(admin, "file")
        await stream.create()
        await stream.churn("n3")
        cluster.stop("n1")
        cluster.start("n1", None)
        await until_async(lambda: all(refusal in each.log for each in cluster.servers.values()), "every server logs it")
        await stream.churn("n3")
        assert not is_healthy(cluster.servers["n1"])
        for name in ("n2", "n3"):
            cluster.stop(name)
        for name in ("n2", "n3"):
            cluster.start(name, None)
        await stream.check("n1")
        await stream.churn("n1")
        await stream.check("n2")
        await admin.close()

    with MixedCluster(tmp_path, check_out(version, tmp_path / "old")) as cluster:
        asyncio.run(scenario(cluster))
        assert not _TROUBLE.search(cluster.log), cluster.log
