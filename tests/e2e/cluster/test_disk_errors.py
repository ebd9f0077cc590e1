"""Read errors, flipped bits, file size limits and upgrades on real processes change no stored message."""

import asyncio
import random
import resource
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from nats.aio.client import Client

from refjs.testing.peer import RefjsServer, ServerProcess
from tests.control.helpers import coroutine
from tests.e2e.cluster.busy_stream import SUBJECT, running_stream
from tests.e2e.cluster.health_pages import fetch_page
from tests.e2e.cluster.upgraded_cluster import api, is_healthy
from tests.support.cluster_load import STREAM, connect
from tests.support.released_refjs import check_out
from tests.support.store_files import corrupt

pytestmark = [pytest.mark.slow, pytest.mark.req("STR-SEQ-004")]


@contextmanager
def failing_reads(server: ServerProcess, errno: str) -> Iterator[None]:
    """Make the server's reads of message bodies and index pages fail with ``errno``."""
    command = ["strace", "-o", "/dev/null", "-e", "trace=pread64", "-e", f"inject=pread64:error={errno}"]
    with subprocess.Popen([*command, "-p", str(server.pid)], stderr=subprocess.PIPE, text=True) as tracer:
        assert tracer.stderr is not None
        if "attached" not in (line := tracer.stderr.readline()):
            pytest.skip(f"strace cannot attach to a process: {line}")
        try:
            yield
        finally:
            tracer.terminate()


async def read_messages(client: Client, last_seq: int) -> dict[int, Any]:
    """Return the stored messages as the API shows them."""
    state = (await api(client, f"STREAM.INFO.{STREAM}"))["state"]
    seqs = range(max(state["first_seq"], 1), last_seq + 1)
    replies = [await client.request(f"$JS.API.STREAM.MSG.GET.{STREAM}", b'{"seq": %d}' % seq) for seq in seqs]
    return {seq: reply.data for seq, reply in zip(seqs, replies, strict=True) if b'"error"' not in reply.data}


@pytest.mark.needs("strace")
@pytest.mark.parametrize(("replicas", "errno"), [(1, "EIO"), (1, "ESTALE"), (1, "ENOMEM"), (3, "EIO")])
@coroutine
async def test_pull_during_read_errors_waits_and_loses_no_message(replicas: int, errno: str) -> None:
    """The health check fails and the log says why, until the reads of all servers succeed again."""
    async with running_stream(replicas) as stream:
        await stream.fill(20_000, 256)
        await stream.restart()
        await stream.settle()
        await stream.lead("n1")
        leader = stream.servers["n1"]
        pulls = await stream.client.jetstream().pull_subscribe(SUBJECT, "C")
        with ExitStack() as outage:
            for server in stream.servers.values():
                outage.enter_context(failing_reads(server, errno))
            fetch = asyncio.create_task(pulls.fetch(100, timeout=30))
            await asyncio.sleep(2)
            assert (fetch.done(), fetch_page(leader, "healthz")[0]) == (False, 503)
        assert (await fetch)[0].data == stream.expected[1]
        await stream.settle()
        assert ("waits for the disk" in leader.log, " lost" in leader.log) == (True, False)
        await stream.restart()
        await stream.check()


@coroutine
async def test_flipped_bit_in_a_consumer_keeps_the_messages_of_an_interest_stream() -> None:
    """Every copy of the consumer's configuration gets the flipped bit in turn."""
    async with running_stream(1, retention="interest") as stream:
        config = {"durable_name": "C", "description": "the only consumer", "ack_policy": "explicit"}
        await api(stream.client, f"CONSUMER.CREATE.{STREAM}.C", {"stream_name": STREAM, "config": config})
        await stream.fill(100, 32)
        expected, store = await read_messages(stream.client, 100), stream.servers["n1"].store_dir
        await stream.restart()
        files = {path: path.read_bytes() for path in store.rglob("*.seg")}
        copies = [path for path, data in files.items() if b"the only consumer" in data]
        assert copies

        def damage(damaged: Path) -> None:
            for path in store.rglob("*.seg"):
                path.unlink()
            for path, data in files.items():
                path.write_bytes(data.replace(b"the only", b"uhe only") if path == damaged else data)

        for path in copies:
            await stream.restart(partial(damage, path))
            assert await read_messages(stream.client, 100) == expected
            assert (await api(stream.client, f"CONSUMER.INFO.{STREAM}.C"))["num_pending"] == 100


@coroutine
async def test_flipped_bit_in_the_first_increment_keeps_the_later_totals() -> None:
    """At most the damaged message is lost."""
    async with running_stream(1, allow_msg_counter=True) as stream:
        for increment in ["+7777", *["+1"] * 99]:
            await stream.client.request(SUBJECT, headers={"Nats-Incr": increment})
        expected, store = await read_messages(stream.client, 100), stream.servers["n1"].store_dir
        damaged: list[Path] = []
        await stream.restart(lambda: damaged.extend(corrupt(store, b"Nats-Incr: +7777")))
        assert damaged
        assert await read_messages(stream.client, 100) | {1: expected[1]} == expected


@coroutine
async def test_file_size_limit_skips_compression_and_serves_the_messages() -> None:
    """The compressed copy of the first file would exceed the limit, because its payloads are random."""
    noise, limits = random.Random(1), resource.getrlimit(resource.RLIMIT_FSIZE)
    async with running_stream(1) as stream:
        await stream.publish(noise.randbytes(4_000) for _ in range(1_000))
        server, info = stream.servers["n1"], await api(stream.client, f"STREAM.INFO.{STREAM}")
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (1_500_000, limits[1]))
        await api(stream.client, f"STREAM.UPDATE.{STREAM}", info["config"] | {"compression": "s2"})
        try:  # The next process inherits the limit.
            await stream.restart(lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (1_500_000, limits[1])))
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        await asyncio.sleep(2)
        await stream.fill(10, 100)
        await stream.check()
        assert is_healthy(server)


@pytest.mark.needs("git")
@coroutine
async def test_upgrade_from_0_3_0_keeps_the_outcomes_of_its_rules(tmp_path: Path) -> None:
    """Version 0.3.0 drops the subject with an empty token, and reformats the headers of a scheduled message."""
    transform = {"src": "t.*", "dest": "t.{{split(1,x)}}.end"}
    configs = {
        STREAM: {"subjects": ["t.>"], "retention": "interest", "max_msgs": 1, "subject_transform": transform},
        "SCHEDULES": {"subjects": ["s.>"], "allow_msg_schedules": True},
    }

    async def read_last_messages(client: Client) -> list[Any]:
        gets = {STREAM: "t.>", "SCHEDULES": "s.fired"}
        return [await api(client, f"STREAM.MSG.GET.{name}", {"last_by_subj": each}) for name, each in gets.items()]

    with RefjsServer(package_root=check_out("0.3.0", tmp_path / "old"), store_dir=tmp_path / "store") as server:
        client = await connect([server.url])
        for name, config in configs.items():
            await api(client, f"STREAM.CREATE.{name}", {"name": name, **config})
        await api(client, f"CONSUMER.CREATE.{STREAM}.C", {"stream_name": STREAM, "config": {"durable_name": "C"}})
        await client.request("t.a", b"stored")
        await client.request("t.x", b"dropped")
        fired = {"Nats-Schedule": "@at 2020-01-01T00:00:00Z", "Nats-Schedule-Target": "s.fired", "Empty": ""}
        await client.request("s.schedule", b"fired", headers=fired)
        await asyncio.sleep(1)
        before = await read_last_messages(client)
        await client.close()
        server.stop()
    with RefjsServer(store_dir=tmp_path / "store") as server:
        client = await connect([server.url])
        assert await read_last_messages(client) == before
        await client.close()
