"""Secure deletes, damaged files and lagging followers on real processes lose no other message."""

import asyncio
import json
import random
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

import pytest
from nats.js.errors import APIError

from benchmarks.catch_up import Usage
from refjs.core.storage.segment_names import NUMBER_MAX
from refjs.testing.peer import RefjsServer, ServerProcess
from tests.control.helpers import coroutine
from tests.e2e.cluster.busy_stream import CRASH, SUBJECT, Stream, payload, running_stream
from tests.e2e.cluster.health_pages import fetch_page
from tests.e2e.cluster.upgraded_cluster import api, is_healthy
from tests.support.cluster_load import STREAM, connect
from tests.support.store_files import corrupt, files_with, overwrite, read_files
from tests.support.waiting import flush_commands, until_async

pytestmark = pytest.mark.slow

MIB: Final = 1 << 20
_needs_proc: Final = pytest.mark.skipif(not Path("/proc/self/io").exists(), reason="the measurement needs /proc")


def segment_files(server: ServerProcess) -> list[Path]:
    """Return the stream's segment files, oldest first."""
    return sorted(server.store_dir.rglob("*.seg*"))


@pytest.mark.req("STR-MDEL-001")
@pytest.mark.parametrize("burst", [5, 100])
@coroutine
async def test_secure_delete_after_an_empty_message_keeps_other_messages(burst: int) -> None:
    """The other messages of the same Raft entry stay readable on every replica, even after a restart."""
    async with running_stream(3) as stream:
        await stream.fill(burst, 20)
        await stream.fill(1, 20)
        await stream.erase(burst + 1)
        await stream.publish([b""])
        await stream.fill(1, 20)
        await stream.erase(4)
        await stream.check()
        await stream.restart()
        await stream.check()
        for server in stream.servers.values():
            assert files_with(server.store_dir, payload(4, 20)) == []


@pytest.mark.parametrize("place", ["segment", "raft-log"])
@pytest.mark.parametrize("state", ["running", "stopped"])
@coroutine
async def test_a_message_that_no_replica_can_read_is_logged_and_skipped(state: str, place: str) -> None:
    """A consumer receives the other 599 messages, and the stream accepts new ones."""
    async with running_stream(3) as stream:
        for _ in range(600):  # A burst would share one record, and one checksum.
            await stream.fill(1, 100)
        if place == "segment":  # A secure delete compacts the Raft log, which then becomes a segment.
            await stream.fill(1, 100)
            await stream.erase(601)
        await stream.settle()
        victim = stream.expected.pop(250)

        def damage() -> None:
            for server in stream.servers.values():
                damaged = corrupt(server.store_dir, victim)
                assert {path.name == "log" for path in damaged} == {place == "raft-log"}

        if state == "stopped":
            await stream.restart(damage, kill=place == "raft-log")  # A shutdown would compact the Raft log.
        else:
            damage()
            # A server that still has the message in memory may deliver it, or save it for the other replicas.
            assert await stream.consume() in (stream.expected, stream.expected | {250: victim})
            logged = "".join(server.log for server in stream.servers.values())
            await stream.restart()
        received = await stream.consume()
        logged = (logged if state == "running" else "") + "".join(server.log for server in stream.servers.values())
        if state == "running" and 250 in received:
            stream.expected[250] = victim
        else:
            assert re.search(r"\b250\b.* lost|lost.* 250\b", logged)
        assert sorted(seq for seq, _ in received.items() ^ stream.expected.items()) == []
        await stream.fill(1, 100)
        await stream.check()
        await stream.settle()


@coroutine
async def test_zeroed_tail_of_the_oldest_segment_loses_only_its_messages() -> None:
    """The index pages in the damaged range are rebuilt from the records of the messages."""
    async with running_stream(1) as stream:
        await stream.fill(25_000, 128)
        server = stream.servers["n1"]

        def damage() -> None:
            oldest, *newer = segment_files(server)
            assert newer
            content = oldest.read_bytes()
            # The damage starts in a payload. If it started just after one, that damaged record would look intact below.
            start = content.rindex(b"<message ", 0, len(content) - (64 << 10)) + 1
            overwrite(oldest, start, bytes(len(content) - start))
            left = b"".join(read_files(server.store_dir).values())
            intact = {int(seq) for seq in re.findall(rb"(?=<message (\d+)>)(?:.{128})(?<=\.)", left)}
            assert len(intact) >= 25_000 - (64 << 10) // 128
            stream.expected = {seq: data for seq, data in stream.expected.items() if seq in intact}

        await stream.restart(damage)
        await stream.check()
        await stream.fill(1, 128)
        await stream.restart()
        await stream.check()


@pytest.mark.req("STR-MDEL-001")
@coroutine
async def test_follower_killed_during_a_compressed_erase_finishes_on_restart() -> None:
    """No file keeps the payload, the other messages stay, and no file of the stream outlives the stream."""
    rng = random.Random(1)
    async with running_stream(3, compression="s2") as stream:
        await stream.fill(12_000, 1024)
        follower = stream.servers["n3"]

        def is_only_compressed(secret: bytes) -> bool:
            return {path.suffix for path in files_with(follower.store_dir, secret)} == {".segz"}

        for turn, seq in enumerate(rng.sample(range(1, 2000), 12)):
            secret = b"<message %d>" % seq
            await stream.settle()
            await until_async(partial(is_only_compressed, secret), "the message is compressed")
            before, deadline = segment_files(follower), time.monotonic() + 5
            await stream.client.publish(f"$JS.API.STREAM.MSG.DELETE.{STREAM}", json.dumps({"seq": seq}).encode(), "r")
            await flush_commands(stream.client)
            # The temporary file exists too briefly for a random kill to hit it, so every other kill waits for it.
            while time.monotonic() < deadline:
                files = segment_files(follower)
                if any(path.suffix == ".tmp" for path in files) if turn % 2 else files != before:
                    break
            await asyncio.sleep(0 if turn % 2 else rng.random() / 20)
            follower.kill()
            assert not CRASH.search(follower.log), follower.log
            await stream.erase(seq)
            follower.start()
            await stream.settle()
            await until_async(lambda text=secret: not files_with(follower.store_dir, text), "the erasure", 20)  # type: ignore[misc]
        await stream.check("n3")
        await api(stream.client, f"STREAM.DELETE.{STREAM}", done_if=10059)
        await until_async(lambda: not segment_files(follower), "the stream's files are removed", 20)


@_needs_proc
@coroutine
async def test_follower_catches_up_on_a_secure_delete_without_a_full_copy() -> None:
    """In a stream of 150 MiB, the follower copies only a small part, and no server loads the stream into memory."""
    async with running_stream(3) as stream:
        await stream.fill(150 * 1024, 1024)
        await stream.settle()
        leader, follower = stream.servers["n1"], stream.servers["n3"]
        follower.stop()
        for _ in range(300):
            await stream.fill(1, 20)
        await stream.erase(1000)
        of_leader = Usage(leader)
        follower.launch()
        of_follower = Usage(follower)
        follower.await_ready()
        await stream.settle()
        # The follower also rewrites the messages in its own Raft log, whose size does not depend on the stream's.
        assert of_follower.written() < 32 * MIB
        assert max(of_follower.peak_memory(), of_leader.peak_memory()) < 150 * MIB
        assert files_with(follower.store_dir, b"<message 1000>") == []
        await stream.check("n3")


@coroutine
async def test_many_secure_deletes_leave_few_files() -> None:
    """Small segments are merged, so a stream of 48 kB does not keep a file for each secure delete."""
    async with running_stream(3) as stream:
        for _ in range(200):
            await stream.fill(1, 200)
            await stream.fill(1, 200)
            await stream.erase(stream.last_seq)
        await stream.settle()
        for server in stream.servers.values():
            sizes = [len(data) for path, data in read_files(server.store_dir).items() if STREAM in str(path)]
            assert len(sizes) <= 25
            assert sum(sizes) < MIB // 2
        await stream.restart()
        await stream.check()


@pytest.mark.parametrize("replicas", [1, 3])
@coroutine
async def test_stream_works_after_its_segment_number_passes_2_to_the_24(replicas: int) -> None:
    """Old and new messages stay readable, although the wrapped numbers reach those of the old segments."""
    async with running_stream(replicas) as stream:

        async def roll_segments(count: int) -> None:
            for _ in range(count):
                await stream.fill(100, 1024)
                await stream.erase(stream.last_seq - 1)

        def skip_ahead() -> None:
            # This is the file that a crash leaves just after a segment is created. Numbering continues from it.
            for server in stream.servers.values():
                segment_files(server)[-1].with_name(f"{NUMBER_MAX - 4}.seg").touch()

        await roll_segments(3)
        await stream.settle()
        await stream.restart(skip_ahead)
        await stream.lead("n1")
        await stream.settle()
        await roll_segments(12)
        await stream.settle()
        for server in stream.servers.values():
            assert int(segment_files(server)[-1].stem) > NUMBER_MAX + 1
        await stream.check()
        await stream.restart()
        await stream.check()
        await stream.erase(1)
        await roll_segments(2)
        await stream.check()


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """Return a directory on a file system of 24 MiB."""
    if sys.platform != "linux" or subprocess.call(["mount", "-t", "tmpfs", "-o", "size=24m", "tmpfs", tmp_path]):
        pytest.skip("mounting a file system needs Linux and root")
    yield tmp_path
    subprocess.check_call(["umount", "--lazy", tmp_path])


@pytest.mark.parametrize("compression", ["none", "s2"])
@coroutine
async def test_a_full_disk_refuses_publishes_and_serves_reads_and_purges(small_disk: Path, compression: str) -> None:
    """The payloads cannot be compressed. The server's own limit is far above the size of the disk."""
    noise = random.Random(1)
    with RefjsServer("-m", "-1", store_dir=small_disk, config="jetstream { max_file_store: 1GB }") as server:
        stream = Stream(await connect([server.url]), {"n1": server})
        config = {"name": STREAM, "subjects": [SUBJECT], "compression": compression}
        await api(stream.client, f"STREAM.CREATE.{STREAM}", config)

        async def overfill() -> None:
            for _ in range(1000):
                await stream.publish([noise.randbytes(32 << 10)])

        with pytest.raises(APIError) as refusal:
            await overfill()
        assert (refusal.value.err_code, len(stream.expected) > 300) == (10023, True)
        for _ in range(2):
            await stream.restart()
            await stream.check()

        assert (await api(stream.client, f"STREAM.PURGE.{STREAM}"))["purged"] == len(stream.expected)
        stream.expected.clear()
        await until_async(
            lambda: shutil.disk_usage(small_disk).free > 12 * MIB and is_healthy(server), "the purge frees space"
        )
        await stream.publish(noise.randbytes(32 << 10) for _ in range(100))
        await stream.check()
        await stream.client.close()


@coroutine
async def test_flipped_bit_in_a_standalone_metadata_log_loses_no_stream() -> None:
    """The streams after the damaged entry keep their messages, and a new stream can be created."""
    async with running_stream(1) as stream:
        for name in ("SECOND", "THIRD"):
            await api(stream.client, f"STREAM.CREATE.{name}", {"name": name})
            await stream.client.jetstream().publish(name, b"x")
        metadata = next(stream.servers["n1"].store_dir.rglob("meta.d"))

        def damage() -> None:
            assert corrupt(metadata, b"SECOND")

        await stream.restart(damage)
        await api(stream.client, "STREAM.CREATE.FOURTH", {"name": "FOURTH"})
        for name, seq in (("SECOND", 2), ("THIRD", 2), ("FOURTH", 1)):
            assert (await stream.client.jetstream().publish(name, b"x")).seq == seq


@pytest.mark.req("CLU-REC-008")
@coroutine
async def test_lagging_server_reports_healthy_only_after_catching_up() -> None:
    """An orchestrator may stop the next server as soon as this one reports 200."""
    async with running_stream(3) as stream:
        follower = stream.servers["n3"]
        follower.stop()
        await stream.fill(30_000, 128)
        follower.start()
        await until_async(lambda: fetch_page(follower, "healthz")[0] == 200, "the follower is healthy")
        assert fetch_page(follower, "jsz")[1]["messages"] == 30_000


@coroutine
async def test_follower_at_its_storage_limit_stops_growing_and_is_unhealthy() -> None:
    """The two other servers accept five times the follower's limit."""

    def make_server(*flags: str, port: int, **_: object) -> ServerProcess:
        return RefjsServer(*flags, port=port, config="jetstream { max_file_store: 2MB }" * ("n3" in flags))

    async with running_stream(3, make_server) as stream:
        follower = stream.servers["n3"]
        for _ in range(100):
            await stream.fill(10, 10_000)
        await until_async(lambda: fetch_page(follower, "healthz")[0] == 503, "the follower is unhealthy")
        assert MIB < fetch_page(follower, "jsz")[1]["storage"] < 3 * MIB
