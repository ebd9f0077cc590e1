"""Large publishes cost a cluster bounded memory, and disk writes in proportion to their size."""

import json
from collections.abc import Callable
from typing import Final

import pytest

from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.engine.options import FlowLimits
from refjs.core.raft.messages import AppendEntries
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

pytestmark = pytest.mark.req("STR-PUB-010")
MIB: Final = 1 << 20
BODY: Final = bytes(MIB)


@pytest.fixture
def net() -> ClusterNet:
    """Return a cluster with the default limits."""
    return start_cluster(FlowLimits())


def start_cluster(limits: FlowLimits) -> ClusterNet:
    """Return a cluster with the streams ``S`` and ``T``, which have three replicas and the leader ``n1``."""
    net = cluster(broker_options={"flow": limits})
    for name in "ST":
        net.connect("n1").api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name.lower()], "num_replicas": 3})
        net.crown("n1", f"/{name}-")
    net.run(SECOND)
    return net


def publish(net: ClusterNet, client: Client, subject: str = "s") -> Callable[[], bool] | None:
    """Publish a large message. If that pauses the client, return a function that tells whether it still is."""
    connection = net.nodes[client.server].broker.engine.router.connections[client.conn]
    client.ask(subject, BODY)
    return (lambda: connection.is_paused) if connection.is_paused else None


def drop_appends(net: ClusterNet, *followers: str) -> None:
    net.loses = lambda _source, target, message: target in followers and isinstance(message, GroupMessage)


@pytest.mark.long
def test_compaction_does_not_copy_a_long_tail_again_and_again(net: ClusterNet, monkeypatch: pytest.MonkeyPatch) -> None:
    """If all publishes arrive before the first commit, all servers together rewrite less than they were sent."""
    rewritten, replace = list[int](), MemoryDisk.replace
    client = net.connect("n1")
    monkeypatch.setattr(
        MemoryDisk, "replace", lambda disk, name, data: (rewritten.append(len(data)), replace(disk, name, data))[1]
    )
    inboxes = [client.ask("s", BODY) for _ in range(24)]
    assert net.run_until(lambda: client.answer(inboxes[-1]) is not None, 10 * SECOND)
    assert 0 < sum(rewritten) < 24 * MIB


@pytest.mark.parametrize("server", ["n1", "n2"])
def test_publisher_is_paused_until_the_backlog_has_drained(net: ClusterNet, server: str) -> None:
    """Without a quorum, the leader and a follower both pause a stream's publisher, but not that of another stream."""
    client = net.connect(server)
    drop_appends(net, "n2", "n3")
    for _ in range(5):
        persists = publish(net, client)
        net.run(10 * MILLISECOND)
    assert persists is not None
    assert persists()
    assert publish(net, net.connect(server), "t") is None
    drop_appends(net)
    assert net.run_until(lambda: not persists(), 5 * SECOND)


@pytest.mark.parametrize("is_killed", [False, True])
def test_pause_ends_with_the_leadership(net: ClusterNet, *, is_killed: bool) -> None:
    """A publisher on a follower continues after the leader has stepped down or died."""
    client = net.connect("n2")
    drop_appends(net, "n2", "n3")
    for _ in range(5):
        persists = publish(net, client)
        net.run(10 * MILLISECOND)
    assert persists is not None
    if is_killed:
        net.kill("n1")
    assert net.run_until(lambda: not persists(), 25 * SECOND)


def test_silent_follower_pauses_nobody_and_is_sent_a_bounded_window(net: ClusterNet) -> None:
    """The window of a follower counts bytes, and not only messages."""
    client = net.connect("n1")
    drop_appends(net, "n3")
    net.sent.clear()
    for _ in range(7):
        assert publish(net, client) is None
        net.run(10 * MILLISECOND)
    sent = [each.message for _, target, each in net.sent if target == "n3" and isinstance(each, GroupMessage)]
    assert sum(len(entry.data) for each in sent if isinstance(each, AppendEntries) for entry in each.entries) < 5 * MIB


def test_publisher_is_paused_until_the_peer_has_read_its_requests(net: ClusterNet) -> None:
    """An empty write buffer proves nothing, because the kernels can hold more than a leader's whole backlog."""
    client, net.latency = net.connect("n2"), SECOND // 2
    assert [publish(net, client) for _ in range(3)] == [None] * 3
    is_paused = publish(net, client) or publish(net, client)
    assert is_paused is not None
    net.run(SECOND // 2)
    assert is_paused()
    assert net.run_until(lambda: not is_paused(), 3 * SECOND)


def test_publisher_that_is_not_paused_is_refused() -> None:
    """A leaf node or an older server is not paused, so the backlog has a hard limit too."""
    net = start_cluster(FlowLimits(held_bytes=5 * MIB // 2))
    client = net.connect("n1")
    inboxes = [client.ask("s", BODY) for _ in range(6)]
    net.run(SECOND)
    answers = [json.loads(answer.payload) for each in inboxes if (answer := client.answer(each)) is not None]
    assert [each.get("error", {}).get("err_code") for each in answers] == [None] * 5 + [10167]
    assert client.store("s")["seq"] == 6
