"""A corrupt stream log in a cluster is repaired from peers. Without peers, the readable part is served."""

import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace

import pytest

from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.jetstream.streams.checkpoint_timer import AFTER_CHANGE
from refjs.core.raft.durable_state import DiskStore
from refjs.core.storage.parity import parity_size
from refjs.core.types.log_line import Level
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.stored_memory_streams import keep_memory_streams_on_disk

STORED = 40


@pytest.fixture
def storage(request: pytest.FixtureRequest) -> Iterator[str]:
    """The stream's storage. A memory stream is on the disk, where an earlier release has left it."""
    with keep_memory_streams_on_disk() if request.param == "memory" else nullcontext():
        yield request.param


def body(number: int) -> bytes:
    return b"%200d" % number


def filled(
    replicas: int, compact_entries: int = 10_000, stored: int = STORED, storage: str = "file"
) -> tuple[ClusterNet, Client, str]:
    """Return a cluster with a stream, a client of a server that does not lead it, and the stream's leader."""
    net = cluster(compact_entries=compact_entries)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas, "storage": storage})
    for number in range(1, stored + 1):
        client.store("s", body(number))
    net.run(AFTER_CHANGE * 9 // 10)  # A single replica has not yet written a timed checkpoint.
    leader = net.leader("/S-")
    return net, net.connect(next(name for name in net.names if name != leader)), leader


def log_of(net: ClusterNet, server: str) -> str:
    """Return the name of the stream's log file on a server."""
    (name,) = [name for name in net.disks[server].list("") if "/S-" in name and name.endswith("/log")]
    return name


def beginning(log: bytes) -> int:
    """Return the offset of the checkpoint in a log file, which follows the 32-byte header and the guard."""
    return 32 + parity_size(int.from_bytes(log[16:24], "little"))


def write_as_version_3(net: ClusterNet, server: str) -> None:
    """Rewrite a stopped server's log to start with all messages, as memory streams did before store format 4."""
    disk, group = net.disks[server], log_of(net, server).removesuffix("/log")
    store = DiskStore(disk, group)
    found = store.recover()
    assert found.snapshot is not None
    replica = GroupBodies(disk, f"{group}/shelf", None).restore(found.snapshot.data, DEFAULT)
    store.save_snapshot(replace(found.snapshot, data=replica.snapshot()), found.entries)
    for name in disk.list(f"{group}/shelf"):
        disk.remove(name)


def flip(net: ClusterNet, server: str, part: float) -> None:
    """Flip a bit of the stream's log on a server that is down."""
    name = log_of(net, server)
    data = bytearray(net.disks[server].read(name))
    data[int((len(data) - 1) * part)] ^= 1
    net.disks[server].replace(name, bytes(data))


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
@pytest.mark.parametrize("tenth", range(1, 10))
def test_a_damaged_log_entry_costs_a_single_replica_one_message(tenth: int) -> None:
    """The other messages keep their sequences, no sequence is used again, and the server logs the loss."""
    net, client, keeper = filled(replicas=1)
    net.kill(keeper)
    flip(net, keeper, tenth / 10)
    net.start(keeper)
    assert net.run_until(lambda: net.leader("/S-") == keeper)
    state = client.api("STREAM.INFO.S")["state"]
    left, (lost,) = state["messages"], state["lost"]["msgs"]
    assert left == STORED - 1
    for seq in set(range(1, STORED + 1)) - {lost}:
        assert b64decode(client.api("STREAM.MSG.GET.S", {"seq": seq})["message"]["data"]) == body(seq)
    again = client.store("s", b"x")["seq"]
    assert again > STORED
    errors = [line.text for name, line in net.lines if name == keeper and line.level is Level.ERROR]
    assert errors[-1].startswith("JetStream stream '$G > S' resumes after losing ")
    net.restart(keeper)
    assert net.run_until(lambda: net.leader("/S-") == keeper)
    net.run(5 * SECOND)  # until the other servers know the leader
    assert client.api("STREAM.INFO.S")["state"]["messages"] == left + 1
    assert client.store("s", b"x")["seq"] == again + 1
    net.check()


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
@pytest.mark.parametrize("storage", ["memory", "file"], indirect=True)
def test_single_replica_repairs_a_corrupt_checkpoint_from_parity(storage: str) -> None:
    """A checkpoint that is corrupt in one place is repaired at the restart, and a warning is logged."""
    net, client, keeper = filled(replicas=1, compact_entries=10, storage=storage)
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    net.kill(keeper)
    name = log_of(net, keeper)
    net.disks[keeper].overwrite(name, beginning(net.disks[keeper].read(name)) + 50, b"?")
    net.start(keeper)
    assert net.run_until(lambda: net.leader("/S-") == keeper)
    net.run(5 * SECOND)  # until the other servers know the leader
    assert client.api("STREAM.INFO.S")["state"]["messages"] == STORED
    assert client.api("CONSUMER.INFO.S.C")["num_pending"] == STORED
    for seq in range(1, STORED + 1):
        assert b64decode(client.api("STREAM.MSG.GET.S", {"seq": seq})["message"]["data"]) == body(seq)
    warnings = [line.text for name, line in net.lines if name == keeper and line.level is Level.WARN]
    assert any(text.endswith("the damaged checkpoint was repaired from parity data") for text in warnings)
    net.check()


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
@pytest.mark.parametrize("storage", ["memory"], indirect=True)
def test_readable_part_of_a_badly_damaged_checkpoint_is_served(storage: str) -> None:
    """The messages before and after the damage are intact, and the log names the lost ones."""
    net, client, keeper = filled(replicas=1, compact_entries=10, stored=198, storage=storage)
    for number in (199, 200):  # These follow the checkpoint.
        client.store("s", body(number))
    net.kill(keeper)
    write_as_version_3(net, keeper)
    name = log_of(net, keeper)
    data = net.disks[keeper].read(name)
    net.disks[keeper].overwrite(name, len(data) * 2 // 5, b"?" * 10_000)
    net.start(keeper)
    assert net.run_until(lambda: net.leader("/S-") == keeper)
    (text,) = [line.text for who, line in net.lines if who == keeper and "resumes from the readable part" in line.text]
    found = re.search(r"messages (\d+) to (\d+) and the stream's consumers are lost", text)
    assert found is not None
    first, last = int(found[1]), int(found[2])
    assert 1 < first < last < 200
    for seq in range(1, 201):
        answer = client.api("STREAM.MSG.GET.S", {"seq": seq})
        assert ("error" in answer) == (first <= seq <= last)
        assert "error" in answer or b64decode(answer["message"]["data"]) == body(seq)
    assert client.store("s", b"x")["seq"] > 200
    net.restart(keeper)
    assert net.run_until(lambda: net.leader("/S-") == keeper)
    net.run(5 * SECOND)  # until the other servers know the leader
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 200 - (last - first)
    net.check()


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
@pytest.mark.parametrize("replicas", [1, 3])
def test_lost_checkpoint_is_rebuilt_from_the_previous_log_file(replicas: int) -> None:
    """A log's whole checkpoint can be lost without losing messages, because the previous log file still exists."""
    net, client, keeper = filled(replicas, compact_entries=10, stored=77)
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    net.kill(keeper)
    name = log_of(net, keeper)
    begin = beginning(net.disks[keeper].read(name))
    net.disks[keeper].overwrite(name, 32, b"?" * (begin + 200 - 32))
    net.sent.clear()
    net.start(keeper)
    net.elect("/S-")
    net.run(2 * SECOND)
    assert not [each for _, _, each in net.sent if isinstance(each, GroupMessage) and "Snapshot" in repr(each)]
    assert client.api("CONSUMER.INFO.S.C")["num_pending"] == 77
    for seq in range(1, 78):
        assert b64decode(client.api("STREAM.MSG.GET.S", {"seq": seq})["message"]["data"]) == body(seq)
    assert len(set(net.digests("S"))) == 1
    warnings = [line.text for who, line in net.lines if who == keeper and line.level is Level.WARN]
    assert any(text.endswith("the damaged checkpoint was rebuilt from the previous log file") for text in warnings)
    net.check()


@pytest.mark.req("CLU-REC-006")
@pytest.mark.parametrize("compact_entries", [10, 10_000])
def test_a_damaged_log_header_costs_a_single_replica_nothing(compact_entries: int) -> None:
    """The spare snapshot replaces the start of the log, and a first log file needs no snapshot."""
    net, client, keeper = filled(replicas=1, compact_entries=compact_entries)
    net.kill(keeper)
    flip(net, keeper, 0)
    net.start(keeper)
    net.elect("/S-")
    net.run(5 * SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == STORED


def destroy(net: ClusterNet, server: str, *endings: str) -> None:
    """Overwrite the stream's files whose names have one of the endings, and restart the server."""
    net.kill(server)
    disk = net.disks[server]
    for name in disk.list(log_of(net, server).removesuffix("log")):
        if name.endswith(endings):
            disk.replace(name, b"?" * len(disk.read(name)))
    net.start(server)
    net.run(30 * SECOND)


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
def test_a_single_replica_that_loses_its_only_log_file_resumes_after_its_last_sequence() -> None:
    """The log names the lost messages, and the sequences that the damaged bytes could have held."""
    net, client, keeper = filled(replicas=1)
    destroy(net, keeper, "/log")
    seq = client.store("s", b"x")["seq"]
    assert seq > STORED
    assert any(f"messages 1 to {seq - 1} are lost" in line.text for _, line in net.lines)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1


@pytest.mark.req("CLU-REC-006", "STR-SEQ-004")
@pytest.mark.parametrize(("kept", "filler"), [(0, b"?"), (0.2, b"?"), (0, b"")], ids=["all", "end", "removed"])
def test_no_sequence_is_used_again_if_the_damage_extends_past_the_journal(kept: float, filler: bytes) -> None:
    """A kill loses the journal's newest facts. Without a damaged range to measure, the stream must stay offline."""
    net, client, keeper = filled(replicas=1)
    for _ in range(20):
        client.store("s", b"x")
    net.kill(keeper)
    disk, name = net.disks[keeper], log_of(net, keeper)
    data = disk.read(name)
    if filler:
        disk.replace(name, data[: int(kept * len(data))].ljust(len(data), filler))
    else:
        disk.remove(name)
    net.start(keeper)
    net.run(30 * SECOND)
    if filler:
        assert client.store("s", b"x")["seq"] > STORED + 20
    else:
        assert client.api("STREAM.INFO.S")["error"]["err_code"] == 10194


@pytest.mark.req("CLU-REC-006", "STR-INF-015")
@pytest.mark.parametrize(("compact_entries", "also"), [(10_000, "/seqs/1"), (10, "/spare")])
def test_single_replica_without_log_or_fallback_file_is_offline(compact_entries: int, also: str) -> None:
    """If neither the log nor the file that could stand in for it is readable, the stream can only be deleted."""
    net, client, keeper = filled(replicas=1, compact_entries=compact_entries)
    destroy(net, keeper, "/log", also)
    for endpoint in ("STREAM.INFO.S", "STREAM.PURGE.S"):
        error = client.api(endpoint)["error"]
        assert (error["err_code"], error["description"]) == (10194, "stream is offline: its log is damaged")
    assert client.api("STREAM.DELETE.S")["success"]
    assert client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})["state"]["messages"] == 0


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("before", [1, 3])
def test_corrupt_log_is_repaired_from_peers_without_loss(before: int) -> None:
    """If the stream has other replicas, a server never continues alone, whichever members its corrupt log lists."""
    net, client, keeper = filled(replicas=before)
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    assert net.run_until(lambda: "desired" not in client.api("STREAM.INFO.S")["cluster"] and len(net.digests("S")) == 3)
    net.kill(keeper)
    flip(net, keeper, 0.3)
    net.run(10 * SECOND)
    net.start(keeper)
    net.run(30 * SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == STORED
    assert len(set(net.digests("S"))) == 1
    assert len(net.digests("S")) == 3
    assert not [line for _, line in net.lines if "resumes after losing" in line.text]
