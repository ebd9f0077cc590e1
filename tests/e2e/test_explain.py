"""``refjs explain`` on nats-server: healthy applications, outages and a large account."""

import asyncio
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from typing import Any

import nats
import pytest
from nats.aio.msg import Msg
from nats.js import JetStreamContext
from nats.js.api import ConsumerConfig, StreamSource

from refjs.support.processes.ports import free_ports
from refjs.testing import ClusterProcesses, RealServer
from tests.explain.situations.deployment import retry
from tests.support.toolchains import nats_command

pytestmark = pytest.mark.peer


async def explain(url: str, *flags: str) -> Any:  # noqa: ANN401 - JSON
    words = ["-m", "refjs", "explain", url, "--json", *flags]
    process = await asyncio.create_subprocess_exec(sys.executable, *words, stdout=asyncio.subprocess.PIPE)
    return json.loads((await process.communicate())[0])


async def start_healthy_applications(js: JetStreamContext) -> list[Callable[[int], Awaitable[object]]]:
    """Create ten set-ups, and return the steps that keep them busy."""

    async def handle(message: Msg) -> None:
        await asyncio.sleep(0.01)
        await (
            message.nak(0.1) if message.data.endswith(b"77") and message.metadata.num_delivered == 1 else message.ack()
        )

    async def ignore(_message: Msg) -> None:
        pass

    async def make_worker(
        stream: str, name: str, batch: int, pause: float = 0, **config: object
    ) -> Callable[[int], Awaitable[None]]:
        reader = await js.pull_subscribe(stream, name, config=ConsumerConfig(**config))

        async def work(_number: int) -> None:
            with suppress(TimeoutError):
                await asyncio.gather(*map(handle, await reader.fetch(batch)))
            await asyncio.sleep(pause)

        return work

    streams: dict[str, dict[str, Any]] = {"log": {"max_msgs": 500}, "queue": {"retention": "workqueue"}}
    streams |= {"fanout": {"retention": "interest"}, "serial": {}, "poller": {}, "group": {}, "ordered": {"max_age": 5}}
    for name, config in streams.items():
        await js.add_stream(name=name, subjects=[name], **config)
    await js.add_stream(name="mirror", mirror=StreamSource("log"))
    await js.add_stream(name="merged", sources=[StreamSource("poller"), StreamSource("group", filter_subject="group")])
    bucket, objects = await js.create_key_value(bucket="b", history=3), await js.create_object_store("o")
    watcher = await bucket.watchall()
    await js.subscribe("ordered", cb=ignore, ordered_consumer=True)
    for _ in range(2):
        await js.subscribe("group", "workers", cb=handle, manual_ack=True)

    async def use_stores(number: int) -> None:
        await bucket.put(f"k{number % 9}", b"v")
        await watcher.updates(60)
        await objects.put("file", b"x" * 999)
        await objects.get("file")
        await asyncio.sleep(0.2)

    return [
        lambda number: asyncio.gather(
            *[js.publish(each, b"%d" % number, headers={"Nats-Msg-Id": str(number)}) for each in streams]
        ),
        use_stores,
        await make_worker("log", "reader", 50),
        *[await make_worker("queue", "workers", 5, max_deliver=5) for _ in range(3)],
        *[await make_worker("fanout", name, 20) for name in ("billing", "audit")],
        await make_worker("serial", "slow", 1, 0.1, max_ack_pending=1),
        await make_worker("poller", "batch", 500, 4),
    ]


@pytest.mark.slow
def test_ten_healthy_applications_under_load_have_no_problem() -> None:
    """The load outlasts the 30 s after which a wait counts as a problem."""

    async def repeat(step: Callable[[int], Awaitable[object]]) -> None:
        for number in count():
            await step(number)
            # nats-py can swallow a cancellation, and the task group would then wait forever.
            if (task := asyncio.current_task()) and task.cancelling():
                return
            await asyncio.sleep(0.02)

    async def check(url: str) -> None:
        async with await nats.connect(url) as client, asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(repeat(each))
                for each in await start_healthy_applications(client.jetstream(timeout=60))
            ]
            for flags in [(), ("--watch", "10s")] * 5:
                report = await explain(url, *flags)
                assert (report["status"], report["reasons"], report["unseen"]) == ("ok", [], [])
            for each in tasks:
                each.cancel()

    with RealServer() as server:
        asyncio.run(check(server.url))


async def create_thousand_streams(js: JetStreamContext, consumers: int) -> None:
    for name in (f"S{number:03}" for number in range(1000)):
        await js.add_stream(name=name, storage="memory")
        await js.publish(name, b"x")
        await asyncio.gather(
            *[js.add_consumer(name, durable_name=f"C{each}", deliver_policy="new") for each in range(consumers)]
        )


@pytest.mark.slow
def test_large_account_takes_under_ten_times_as_long_as_a_stream_report() -> None:
    """The account has 1,000 streams and 5,000 consumers. The two programs take turns, five times each."""

    async def fill(url: str) -> None:
        async with await nats.connect(url) as client:
            await create_thousand_streams(client.jetstream(timeout=60), 5)

    def measure(*words: str) -> float:
        start = time.monotonic()
        subprocess.run([*words, "--no-context", "-s", server.url], capture_output=True, check=True)
        return time.monotonic() - start

    with RealServer() as server:
        asyncio.run(fill(server.url))
        commands = [(nats_command(), "stream", "report"), (sys.executable, "-m", "refjs", "explain")]
        rounds = [[measure(*each) for each in commands] for _ in range(5)]
    theirs, ours = map(statistics.median, zip(*rounds, strict=True))
    print(f"nats stream report: {theirs:.2f} s, refjs explain: {ours:.2f} s")
    assert ours < 10 * theirs


@pytest.mark.slow
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_command_names_a_killed_server_within_ten_seconds(role: str) -> None:
    """The time runs from the kill, so it includes the start of the command."""

    async def create_stream(url: str) -> str:
        async with await nats.connect(url) as client:
            js = client.jetstream()
            await retry(lambda: js.add_stream(name="ORDERS", num_replicas=3))
            await retry(lambda: js.add_consumer("ORDERS", durable_name="billing"))
            group = (await js.stream_info("ORDERS")).cluster
            return str(group.leader if role == "leader" else group.replicas[0].name)

    with ClusterProcesses(RealServer, 3) as cluster:
        victim = asyncio.run(create_stream(cluster.urls[0]))
        cluster.servers[victim].kill()
        start, words = time.monotonic(), ["-m", "refjs", "explain", "--no-context", "-s", ",".join(cluster.urls)]
        with subprocess.Popen([sys.executable, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            assert process.stdout is not None
            lines = [(line.decode(), time.monotonic() - start) for line in process.stdout]
    print("".join(f"{seconds:4.1f} s  {line}" for line, seconds in lines))
    assert min(seconds for line, seconds in lines if f"Server `{victim}` does not answer" in line) < 10


@pytest.mark.slow
def test_thousand_streams_with_ten_thousand_consumers_take_under_a_minute() -> None:
    """The only problem is in the last stream."""

    async def check(url: str) -> None:
        async with await nats.connect(url) as client:
            js = client.jetstream(timeout=60)
            await create_thousand_streams(js, 10)
            await js.add_consumer("S999", durable_name="typo", filter_subject="other")
        start = time.monotonic()
        report = await explain(url)
        print(f"{time.monotonic() - start:.1f} s")
        assert time.monotonic() - start < 60
        assert [each["consumer"] for each in report["reasons"]] == ["typo"]

    with RealServer() as server:
        asyncio.run(check(server.url))


@pytest.mark.slow
def test_streams_on_a_stopped_server_are_reported() -> None:
    """The stream with one replica is unavailable, and the one with three has lost a replica."""

    async def check(cluster: ClusterProcesses) -> None:
        async with await nats.connect(cluster.urls[0]) as client:
            js = client.jetstream(timeout=60)
            await asyncio.sleep(10)  # nats-server ignores requests until it has elected a metadata leader.
            lost = (await js.add_stream(name="one")).cluster.leader
            await js.add_stream(name="three", num_replicas=3)
            await js.add_consumer("three", durable_name="C")
        assert (await explain(cluster.urls[0]))["status"] == "ok"
        cluster.servers[lost].stop()
        url = next(each.url for name, each in cluster.servers.items() if name != lost)
        await asyncio.sleep(15)

        found = [(each.get("stream"), each["cause"]) for each in (await explain(url))["reasons"]]
        assert found == [(None, "server_down"), ("one", "replicas_down"), ("three", "replica_offline")]
        assert (await explain(url, "--stream", "one"))["status"] == "critical"

    with ClusterProcesses(RealServer, 3) as cluster:
        asyncio.run(check(cluster))


@pytest.mark.long
def test_consumer_without_acks_is_critical_on_nats_server() -> None:
    """The monitoring port supplies the connections."""

    async def check(url: str, monitor: str) -> None:
        async with await nats.connect(url) as client:
            js = client.jetstream(timeout=60)
            await js.add_stream(name="S")
            await asyncio.gather(js.publish("S"), js.publish("S"))
            reader = await js.subscribe("S", durable="C", config=ConsumerConfig(max_ack_pending=1, ack_wait=0.2))
            for _ in range(3):
                await reader.next_msg(60)
            report = await explain(url, "--monitor", monitor)
        assert (report["status"], report["unseen"]) == ("critical", [])
        assert [each["cause"] for each in report["reasons"]] == ["never_acked", "max_ack_pending"]

    (port,) = free_ports(1)
    with RealServer("-m", str(port)) as server:
        asyncio.run(check(server.url, f"http://127.0.0.1:{port}"))
