"""A replica reads its messages from the Raft log entries that published them (docs/decisions/0033)."""

from typing import Any, Final, cast

import pytest

from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.raft.messages import InstallSnapshot
from refjs.core.storage.cipher import NoKeys
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.cluster.recovery.filled_stream import (
    STREAM,
    assert_whole,
    body,
    burst,
    errors,
    filled,
    replica_on,
    restart_all,
    stored,
    stream,
)
from tests.support.crash_images import CrashImages, bodies_in, recovered_replica

LARGE: Final = {"padding": "." * 33_000}
"""Stream metadata that makes each checkpoint large enough for a file of its own."""


@pytest.mark.req("CLU-REC-001")
def test_each_message_is_stored_once_per_disk() -> None:
    """This also holds for a replica that has caught up from a snapshot."""
    net, client = filled()
    assert client.api("STREAM.MSG.DELETE.S", {"seq": 1})["success"]  # The leader drops its older log.
    net.kill("n3")
    net.wipe_disk("n3")
    net.start("n3")
    net.run(20 * SECOND)
    assert any(isinstance(m, GroupMessage) and isinstance(m.message, InstallSnapshot) for _, _, m in net.sent)
    for name in net.names:
        data = stored(net, name)
        # A few messages have just been moved out of tiny segments, which are deleted after the next checkpoint.
        assert len([seq for seq in range(2, 201) if data.count(body(seq)) != 1]) < 5, name
    restart_all(net)
    assert_whole(net, set(range(2, 201)))


@pytest.mark.req("STR-CFG-021")
@pytest.mark.parametrize("encrypted", [False, True])
def test_compressed_replica_shrinks_and_survives_a_restart(*, encrypted: bool) -> None:
    """Completed segments shrink, also if they are encrypted, and are read again after a restart."""
    net, _ = filled(compression="s2", encrypted=encrypted)
    for name, disk in net.disks.items():
        packed = sum([len(disk.read(file)) for file in disk.list("") if file.endswith(".segz")])
        assert 0 < packed < 20 * len(body(1))
        assert len(stored(net, name)) < 150 * len(body(1))  # The newest messages are in the current log.
    restart_all(net)
    assert_whole(net, set(range(1, 201)))
    assert errors(net) == []


@pytest.mark.req("STR-MDEL-001")
@pytest.mark.parametrize("compression", ["none", "s2"])
def test_erasing_a_message_keeps_the_others_in_its_entry(compression: str) -> None:
    """The message is in no file, compressed or not, whether its entry is in a segment or in the current log."""
    net, client = filled(compression=compression)
    burst(client, 201, 205)
    for seq in (203, 7, 8):
        assert client.api("STREAM.MSG.DELETE.S", {"seq": seq})["success"]
    net.run(2 * SECOND)
    for name, group in net.find_raft_groups(STREAM).items():
        files = cast("Any", group.raft.state.store).files
        data = b"".join([files.read(file) for file in files.list("")])
        assert [seq for seq in (6, 7, 8, 9, 203) if body(seq) in data] == [6, 9], name
    restart_all(net)
    assert_whole(net, set(range(1, 206)) - {7, 8, 203})
    assert errors(net) == []


@pytest.mark.req("STR-MDEL-001")
@pytest.mark.parametrize("replicas", [1, 3])
def test_erasing_a_copied_message_erases_its_entry(replicas: int) -> None:
    """The bodies of a large atomic batch are copied out of their entry, and both copies are erased."""
    net, client = stream(allow_atomic=True, num_replicas=replicas)
    for seq in range(1, 31):
        fields = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"%d" % seq)]
        client.request("s", body(seq), headers.build(b"", fields + [(b"Nats-Batch-Commit", b"1")] * (seq == 30)))
    burst(client, 31, 40)
    assert client.api("STREAM.MSG.DELETE.S", {"seq": 5})["success"]
    net.run(2 * SECOND)
    for name in net.find_raft_groups(STREAM):
        assert body(5) not in stored(net, name)
        assert all(data.endswith(body(seq)) for seq, data in bodies_in(replica_on(net, name)).items())
        assert len(replica_on(net, name).stream.store) == 39


@pytest.mark.req("CLU-REC-006")
def test_a_flipped_bit_costs_a_single_replica_one_message() -> None:
    """Without other replicas, messages do not share a record."""
    net, _ = filled(num_replicas=1)
    (keeper,) = net.find_raft_groups(STREAM)
    disk = net.disks[keeper]
    for name in disk.list(""):
        if (at := disk.read(name).find(body(7))) >= 0:
            disk.overwrite(name, at, b"?")
    messages = replica_on(net, keeper).stream.store.messages()
    assert [message.seq for message in messages if message.find_loss() is not None] == [7]


@pytest.mark.req("CLU-REC-006")
@pytest.mark.parametrize("config", [{}, {"compression": "s2", "metadata": LARGE}], ids=["small", "large"])
def test_a_damaged_checkpoint_is_rebuilt_from_the_segment_that_was_the_log(config: dict[str, Any]) -> None:
    """The repair needs no other server, whether the checkpoint is in the log file or in a file of its own."""
    net, _ = filled(**config)
    wal = cast("Any", net.find_raft_groups(STREAM)["n2"].raft.state.store).wal
    net.kill("n2")
    assert bool(wal.checkpoint_file) == bool(config)
    if config:
        assert len([name for name in net.disks["n2"].list("") if "/checkpoint." in name]) == 2
        net.disks["n2"].remove(wal.checkpoint_file)
    else:
        net.disks["n2"].overwrite(wal.name, 32, b"?" * (wal.begin - 32))
    net.start("n2")
    net.run(10 * SECOND)
    assert [line for _, line in net.lines if "rebuilt from the previous log file" in line.text]
    assert errors(net) == []
    assert_whole(net, set(range(1, 201)))


@pytest.mark.req("CLU-REC-001", "STR-SEQ-004")
@pytest.mark.parametrize(
    "compression", [pytest.param("none", marks=pytest.mark.slow), pytest.param("s2", marks=pytest.mark.long)]
)
def test_a_power_failure_after_any_write_leaves_a_whole_replica(compression: str) -> None:
    """Compaction, compression and a secure delete never leave a checkpoint that refers to missing data."""
    net, client = stream(compression=compression, metadata=LARGE if compression == "s2" else {})
    group, synced = net.find_raft_groups(STREAM)["n1"].name, [0]
    net.kill("n1")
    disk = CrashImages(net.disks["n1"], lambda: synced[0])
    net.disks["n1"] = cast("MemoryDisk", disk)
    net.start("n1")
    net.elect()
    net.elect(STREAM)
    net.run(2 * SECOND)
    client = net.connect("n1")
    for first in (1, 41):
        burst(client, first, first + 39)
        net.run(2 * SECOND)
        disk.sync_now()
        synced[0] = first + 39
    assert client.api("STREAM.MSG.DELETE.S", {"seq": 7})["success"]
    net.run(2 * SECOND)
    for last, files in disk.distinct(f"{group}/"):
        found = bodies_in(recovered_replica(files, group, NoKeys()))
        assert set(found) >= set(range(1, last + 1)) - {7}
        assert all(data == body(seq) for seq, data in found.items())


@pytest.mark.req("CON-RST-001")
def test_consumer_reset_skips_old_values_on_all_replicas() -> None:
    """A ``last_per_subject`` consumer has only the latest value pending after a reset."""
    net, client = stream()
    burst(client, 1, 2)
    config = {"durable_name": "C", "deliver_policy": "last_per_subject", "filter_subject": "s"}
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    burst(client, 3, 4)
    assert client.api("CONSUMER.RESET.S.C")["num_pending"] == 1
    net.run(2 * SECOND)
    assert len(set(net.digests("S"))) == 1
