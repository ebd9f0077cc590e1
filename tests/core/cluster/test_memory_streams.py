"""A memory stream with one replica keeps its messages off the disk, and can still be scaled and moved."""

import json
from contextlib import suppress
from random import Random
from typing import Any, Final

import pytest

from refjs.core.cluster.routes.events import NodeEvent
from refjs.core.raft.config import RaftRules
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.server.machine.encryption import CHACHA, ConfiguredKeys
from tests.core.cluster.backup_transfers import download_backup, invite, upload
from tests.support.cluster_net import LATENCY, Client, ClusterNet, cluster
from tests.support.stored_memory_streams import keep_memory_streams_on_disk

SECRET: Final = b"the body of a message"


def config(replicas: int) -> dict[str, Any]:
    return {"name": "S", "storage": "memory", "num_replicas": replicas}


def filled(replicas: int, **options: Any) -> tuple[ClusterNet, Client]:  # noqa: ANN401 - those of ClusterNet
    """Return a cluster whose stream S has the consumer C and five messages."""
    net = cluster(rules=RaftRules(guard_empty_votes=True), **options)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", config(replicas))
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
    for _ in range(5):
        client.store("S", SECRET)
    return net, client


def servers_with_bodies(net: ClusterNet) -> list[str]:
    return [name for name, disk in net.disks.items() if any(SECRET in disk.read(each) for each in disk.list(""))]


def restart(net: ClusterNet, *names: str) -> Client:
    for name in names:
        net.reconnect(name)
    net.elect()
    net.elect("/S-")
    net.run(3 * SECOND)
    return net.connect("n1")


def count_messages(client: Client) -> int:
    return int(client.api("STREAM.INFO.S")["state"]["messages"])


@pytest.mark.req("CLU-REC-012")
@pytest.mark.parametrize("replicas", [1, 3], ids=["created", "scaled down"])
def test_a_single_replica_writes_no_message_and_restarts_empty_with_its_consumers(replicas: int) -> None:
    """The consumers keep their latest configuration, and start at the first new message."""
    net, client = filled(replicas, compact_entries=4)
    client.api("STREAM.UPDATE.S", config(1) | {"max_msgs": 50})
    net.run(5 * SECOND)
    for name in ("C", "D", "E"):
        body = {"stream_name": "S", "config": {"durable_name": name, "description": "latest"}}
        client.api(f"CONSUMER.CREATE.S.{name}", body)
    client.api("CONSUMER.DELETE.S.D")
    assert client.store("S", SECRET)["seq"] == 6
    assert servers_with_bodies(net) == []
    for _ in range(2):
        client = restart(net, net.leader("/S-"))
        info = client.api("STREAM.INFO.S")
        assert (info["state"]["messages"], info["config"]["max_msgs"]) == (0, 50)
        assert client.store("S", SECRET)["seq"] == 1
        consumers = client.api("CONSUMER.LIST.S")["consumers"]
        found = [(each["name"], each["config"]["description"], each["num_pending"]) for each in consumers]
        assert found == [("C", "latest", 1), ("E", "latest", 1)]
        assert servers_with_bodies(net) == []


@pytest.mark.req("CLU-REC-012", "CLU-CHG-001")
def test_a_stream_that_is_scaled_up_survives_the_restart_of_every_server() -> None:
    """The first replica puts its log on the disk before another server copies it."""
    net, client = filled(1, compact_entries=4)
    client.api("STREAM.UPDATE.S", config(3))
    net.run(5 * SECOND)
    assert count_messages(restart(net, *net.names)) == 5
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-REC-012")
def test_a_stream_that_an_earlier_version_stored_keeps_its_messages_through_the_upgrade() -> None:
    """The messages then leave the disk."""
    with keep_memory_streams_on_disk():
        net, _ = filled(1, compact_entries=4)
    holder = net.leader("/S-")
    assert servers_with_bodies(net) == [holder]
    assert count_messages(restart(net, holder)) == 5
    assert servers_with_bodies(net) == []


@pytest.mark.req("CLU-REC-012", "CFG-JS-005")
def test_the_consumers_survive_a_key_rotation_in_encrypted_form() -> None:
    """The restart log is encrypted, and rewritten with a new key, like any other log."""
    net, client = filled(1, keys=ConfiguredKeys(CHACHA, "first", ""))
    client.api(
        "CONSUMER.CREATE.S.D", {"stream_name": "S", "config": {"durable_name": "D", "description": SECRET.decode()}}
    )
    for keys in (ConfiguredKeys(CHACHA, "second", "first"), ConfiguredKeys(CHACHA, "second", "")):
        net.keys = keys
        assert restart(net, *net.names).api("CONSUMER.NAMES.S")["consumers"] == ["C", "D"]
        assert servers_with_bodies(net) == []


@pytest.mark.req("CLU-REC-012", "STR-RST-004")
def test_a_restored_stream_stays_off_the_disk_and_outlives_a_restart() -> None:
    """After the restart, the stream does not wait for its backup again."""
    net, client = filled(1)
    backup = download_backup(net, client)
    client.api("STREAM.DELETE.S")
    assert (
        upload(client, invite(client, "S", storage="memory", num_replicas=1, subjects=["S"]), backup)["state"][
            "messages"
        ]
        == 5
    )
    assert servers_with_bodies(net) == []
    state = restart(net, *net.names).api("STREAM.INFO.S")["state"]
    assert (state["messages"], state["consumer_count"]) == (0, 1)


@pytest.mark.req("CLU-REC-012", "CLU-REC-011")
def test_a_scale_up_waits_until_the_disk_has_room_for_the_stream() -> None:
    """A failed write would shut JetStream down on that server."""
    net, _ = filled(1)
    holder = net.leader("/S-")
    disk = net.failing[holder] = DoomedDisk(net.disks[holder])
    client = restart(net, holder)
    client.store("S", SECRET * 40_000)
    disk.free = (32 << 20) + (512 << 10)  # The margin, and less than the message.
    client.api("STREAM.UPDATE.S", config(3))
    net.run(5 * SECOND)
    assert client.api("STREAM.INFO.S")["cluster"]["desired"]["status"]["description"] == "waiting for disk space"
    assert servers_with_bodies(net) == []
    disk.free = 1 << 30
    net.run(5 * SECOND)
    assert servers_with_bodies(net) == net.names


class PowerFailureError(Exception):
    """Ends a server in the middle of a step."""


class DoomedDisk:
    """A disk whose server dies at the write number ``left``, and which reports ``free`` bytes."""

    def __init__(self, disk: MemoryDisk) -> None:
        self.disk, self.left, self.free = disk, -1, 1 << 30

    def space(self) -> tuple[int, int]:
        return self.free, 1 << 31

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - a method of the disk
        if name in ("replace", "remove", "append", "link"):
            self.left -= 1
            if self.left == 0:
                raise PowerFailureError
        return getattr(self.disk, name)


@pytest.mark.req("CLU-REC-012")
@pytest.mark.parametrize("seed", range(12))
def test_replicas_agree_after_random_scaling_restarts_and_crashes(seed: int) -> None:
    """Crashes interrupt the moves between memory and the disk, and former members return with their old logs."""
    chance = Random(seed)
    net, _ = filled(chance.choice((1, 3)), seed=seed, compact_entries=chance.choice((4, 1000)), haste=4)
    doomed = {name: DoomedDisk(disk) for name, disk in net.disks.items()}
    net.failing.update(doomed)
    restart(net, *net.names)
    for _ in range(8):
        victim = chance.choice((net.leader("/S-") or "n1", chance.choice(net.names)))
        doomed[victim].left = chance.randrange(1, 25)
        with suppress(PowerFailureError):
            client = net.connect(chance.choice(net.names))
            client.store("S", SECRET, timeout=SECOND)
            client.api("STREAM.UPDATE.S", config(chance.choice((1, 1, 2, 3))), timeout=SECOND)
            net.run(chance.choice((2, 20, 2000)) * MILLISECOND)
        doomed[victim].left = -1
        net.stop(victim)
        net.run(chance.choice((0, 4)) * SECOND)
        net.start_server_with_routes(victim)
        net.elect()
        net.run(chance.choice((0, 3)) * SECOND)
        net.check()
    net.run(5 * SECOND)
    assert "error" not in net.connect("n1").api("STREAM.UPDATE.S", config(3))
    net.run(8 * SECOND)
    assert net.connect("n1").api("CONSUMER.NAMES.S")["consumers"] == ["C"]
    assert (len(net.digests("S")), len(set(net.digests("S")))) == (3, 1)


@pytest.mark.long
@pytest.mark.req("CLU-REC-012", "CLU-CHG-001")
def test_large_stream_moves_to_the_disk_and_back_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """No turn writes half of the stream, and the changes that clients make meanwhile are in the copy."""
    net, client = filled(1, compact_entries=8, retain_entries=0)
    for _ in range(160):
        client.store("S", bytes(128 << 10))
    holder, step, written = net.leader("/S-"), net.step, list[int]()

    def measure_step(name: str, event: NodeEvent) -> None:
        before = net.disks[name].measure_files()
        step(name, event)
        written.append(net.disks[name].measure_files() - before)

    monkeypatch.setattr(net, "step", measure_step)
    files = net.find_raft_groups("/S-")[holder].memory_files
    assert files is not None
    client.ask("$JS.API.STREAM.UPDATE.S", json.dumps(config(3)).encode())
    for seq in range(1, 6):
        client.ask("$JS.API.STREAM.MSG.DELETE.S", b'{"seq":%d}' % seq)
        client.ask("S", b"new")
        net.run(LATENCY)
    net.run(10 * SECOND)
    assert max(written) < 10 << 20
    assert servers_with_bodies(net) == []
    client = restart(net, *net.names)
    assert (count_messages(client), len(set(net.digests("S")))) == (165, 1)
    client.api("STREAM.UPDATE.S", config(1))
    net.run(10 * SECOND)
    assert max(disk.measure_files() for disk in net.disks.values()) < 1 << 20
    assert client.api("STREAM.MSG.GET.S", {"seq": 100})["message"]["seq"] == 100
