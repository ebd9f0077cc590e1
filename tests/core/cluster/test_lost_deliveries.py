"""A server that stops between two steps of a delivery loses no message (CON-DLV-011).

``tests/sim/mutants/test_deliveries.py`` draws such stops at random.
"""

from itertools import count
from typing import Final

import pytest

from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.engine.events import OutputChanged
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.testing.virtual import VirtualServer
from tests.core.replica.api_requests import request
from tests.support.cluster_net import Client, ClusterNet, cluster

pytestmark = pytest.mark.req("CON-DLV-011")

STREAM: Final = "/S"
POLICIES: Final[dict[str, dict[str, object]]] = {
    "none": {"ack_policy": "none"},
    "all": {"ack_policy": "all"},
    "once": {"ack_policy": "explicit", "max_deliver": 1, "ack_wait": MILLISECOND},
}


def start_consuming(config: dict[str, object], *, pushes: bool = True) -> tuple[ClusterNet, Client]:
    """Return a cluster with an interest stream, and a client that awaits its consumer's messages on a follower."""
    net = cluster()
    admin = net.connect("n1")
    admin.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3, "retention": "interest"})
    config = {"durable_name": "C", **config} | ({"deliver_subject": "out"} if pushes else {})
    admin.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    client = net.connect(net.followers(STREAM)[0])
    client.sub("out")
    net.run(10 * MILLISECOND)
    if not pushes:
        client.pub("$JS.API.CONSUMER.MSG.NEXT.S.C", b"10", "out")
        net.run(10 * MILLISECOND)
    return net, client


def list_deliveries(client: Client) -> list[tuple[bytes, ...]]:
    """Return the delivery count, the stream sequence and the consumer sequence of each received message."""
    return [tuple(each.reply.split(b".")[-5:-2]) for each in client.messages if each.reply]


@pytest.mark.parametrize("pushes", [True, False], ids=["push", "pull"])
@pytest.mark.parametrize("policy", POLICIES)
def test_leader_that_stops_after_the_publish_ack_loses_no_delivery(policy: str, *, pushes: bool) -> None:
    """The next leader makes the delivery with its original numbers, long before any ack wait would end."""
    net, client = start_consuming(POLICIES[policy], pushes=pushes)
    leader = net.leader(STREAM)
    assert net.connect(leader).store("S", b"x")["seq"] == 1
    net.stop(leader)
    net.run(10 * SECOND)
    if not pushes:  # The first request can have ended during the election.
        client.pub("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":10,"no_wait":true}', "out")
        net.run(SECOND)
    assert list_deliveries(client) == [(b"1", b"1", b"1")]
    net.check()


@pytest.mark.long
@pytest.mark.parametrize("victim", ["leader", "subscriber"])
@pytest.mark.parametrize("policy", POLICIES)
def test_stop_at_any_moment_of_a_delivery_loses_nothing(policy: str, victim: str) -> None:
    """The stop comes later in each round, until the delivery is confirmed before it."""
    for moment in count():
        net, client = start_consuming(POLICIES[policy])
        leader, (_, other) = net.leader(STREAM), net.followers(STREAM)
        net.connect(leader).store("S", b"x")
        net.run(moment * net.latency // 2)
        consumer = net.nodes[leader].broker.jetstream.streams["$G"].hosts["S"].replica.consumers["C"]  # type: ignore[union-attr]
        if consumer.delivered.consumer_seq and not consumer.unconfirmed:
            break
        net.stop(leader if victim == "leader" else client.server)
        successor = net.connect(other)
        if client.closed:
            successor.sub("out")
        net.run(10 * SECOND)
        assert {*list_deliveries(client), *list_deliveries(successor)} == {(b"1", b"1", b"1")}, moment
    assert moment > 4


def test_step_down_repeats_no_delivery() -> None:
    """The leader waits for its receipts before it hands over."""
    net, client = start_consuming(POLICIES["none"])
    admin = net.connect(net.leader(STREAM))
    admin.store("S", b"x")
    admin.api("STREAM.LEADER.STEPDOWN.S")
    net.run(10 * SECOND)
    assert list_deliveries(client) == [(b"1", b"1", b"1")]
    assert admin.api("STREAM.INFO.S")["state"]["messages"] == 0


def test_interest_stream_keeps_a_message_until_its_delivery_is_confirmed() -> None:
    """A question that gets no answer from a running server counts as a loss."""
    net, client = start_consuming(POLICIES["none"])
    net.loses = lambda _source, _target, message: isinstance(message, ReplicaNote)
    client.store("S", b"x")
    net.run(SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1
    net.loses = lambda _source, _target, _message: False
    net.run(10 * SECOND)
    assert list_deliveries(client) == [(b"1", b"1", b"1")] * 2
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 0


@pytest.mark.parametrize("is_local", [True, False], ids=["leader", "follower"])
@pytest.mark.parametrize("drains", [True, False], ids=["drains", "stops"])
def test_delivery_in_a_write_buffer_is_not_confirmed(*, is_local: bool, drains: bool) -> None:
    """A slow subscriber causes no repeat, but the stop of its server does."""
    net, client = start_consuming(POLICIES["none"])
    if is_local:
        client.leave()
        client = net.connect(net.leader(STREAM))
        client.sub("out")
    other = net.connect(net.followers(STREAM)[1])
    net.run(SECOND)
    net.step(client.server, OutputChanged(client.conn, unwritten=10))
    other.store("S", b"x")
    net.run(9 * SECOND)
    assert other.api("STREAM.INFO.S")["state"]["messages"] == 1
    if drains:
        net.step(client.server, OutputChanged(client.conn))
    else:
        net.stop(client.server)
        other.sub("out")
    net.run(10 * SECOND)
    assert list_deliveries(client if drains else other) == [(b"1", b"1", b"1")]
    assert other.api("STREAM.INFO.S")["state"]["messages"] == 0


def test_checkpoint_of_a_standalone_server_keeps_an_unconfirmed_delivery() -> None:
    """The message is still in the subscriber's write buffer when the server shuts down."""
    server = VirtualServer(disk=MemoryDisk())
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S"})
    config = {"durable_name": "C", "ack_policy": "none", "deliver_subject": "out"}
    request(server, b"$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    request(server, b"S", "x")
    deliveries = []
    for start in range(3):
        client = server.connect()
        if start == 0:
            server.turn(OutputChanged(client.conn, unwritten=10))
        client.send(b"CONNECT {}\r\nSUB out 1\r\n")
        server.advance(20 * SECOND)
        deliveries.append(client.receive().count(b"$JS.ACK.S.C.1.1.1."))
        server.restart()
    assert deliveries == [1, 1, 0]
