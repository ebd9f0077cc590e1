"""A server whose disk fails a write stops serving streams. The others continue with all acknowledged messages."""

from typing import Final

import pytest

from refjs.core.engine.events import DiskFailed
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.failing_disk import FailingDisk

FULL: Final = "n1"
HASTE: Final = 2 * SECOND
"""A timeout that is shorter than the time it takes to miss a leader's heartbeat."""


def cramped() -> tuple[ClusterNet, FailingDisk]:
    """Return a cluster, and the disk of the server that is going to be full."""
    net = cluster()
    disk = FailingDisk(net.disks[FULL])
    net.failing[FULL] = disk
    net.restart(FULL)
    net.elect()
    net.run(5 * SECOND)
    return net, disk


def lead(net: ClusterNet, client: Client) -> int:
    """Create streams with three replicas until the server ``FULL`` leads one, and return that stream's number."""
    for number in range(30):
        client.api(f"STREAM.CREATE.S{number}", {"name": f"S{number}", "subjects": [f"s{number}"], "num_replicas": 3})
        if net.leader(f"/S{number}-") == FULL:
            return number
    raise AssertionError("it leads nothing")


@pytest.mark.req("CLU-REC-006")
@pytest.mark.parametrize("left", range(0, 14, 2))
def test_failed_write_disables_jetstream_on_that_server_only(left: int) -> None:
    """Whichever write fails, the other servers take over at once, answer all requests and get all new streams."""
    net, disk = cramped()
    client = net.connect("n2")
    number = lead(net, client)
    client.api("STREAM.CREATE.A", {"name": "A", "subjects": ["a"], "num_replicas": 3})
    acked = [client.store(f"s{number}", b"x")["seq"]]
    disk.left = left
    for _ in range(20):
        answer = client.store(f"s{number}", b"x", timeout=HASTE)
        acked += [] if answer is None else [answer["seq"]]
        client.api("STREAM.DELETE.A", timeout=HASTE)
        client.api("STREAM.CREATE.A", {"name": "A", "subjects": ["a"], "num_replicas": 3}, timeout=HASTE)
    assert len(acked) >= 18
    errors = [line.text for name, line in net.lines if name == FULL and line.level is Level.ERROR]
    assert errors == ["JetStream cannot write, and is disabled until a restart: write: no space left on device"]

    for each in range(4):
        created = client.api(f"STREAM.CREATE.N{each}", {"name": f"N{each}", "subjects": [f"n{each}"]}, timeout=HASTE)
        assert created["cluster"]["leader"] != FULL
    net.run(12 * SECOND)  # by then, an isolated server would report that there is no leader
    elsewhere = net.connect(FULL)
    assert elsewhere.api("STREAM.NAMES", timeout=HASTE)["total"] == client.api("STREAM.NAMES")["total"]

    disk.left = -1
    net.restart(FULL)
    net.run(5 * SECOND)
    info = client.api(f"STREAM.INFO.S{number}")
    assert info["state"]["messages"] >= len(acked)
    assert info["state"]["last_seq"] >= acked[-1]
    assert len(net.digests(f"S{number}")) == 3
    assert len(set(net.digests(f"S{number}"))) == 1
    net.check()


@pytest.mark.req("CLU-REC-006")
def test_failed_fsync_disables_jetstream_on_that_server_only() -> None:
    """The other servers keep acknowledging messages, and the failed server logs why it serves no streams."""
    net, _ = cramped()
    client = net.connect("n2")
    number = lead(net, client)
    net.step(FULL, DiskFailed("sync log: input/output error"))
    assert any(client.store(f"s{number}", b"x", timeout=HASTE) for _ in range(3))
    assert net.leader(f"/S{number}-") != FULL
    errors = [line.text for name, line in net.lines if name == FULL and line.level is Level.ERROR]
    assert errors == ["JetStream cannot write, and is disabled until a restart: sync log: input/output error"]
