"""Stored messages stay in their stream while the write buffer of their receiver is full."""

import json
from typing import Final

import pytest

from refjs.core.engine.events import OutputChanged
from refjs.core.types.units import MILLISECOND, SECOND, ServerId
from tests.support.cluster_net import Client, ClusterNet, cluster

_COUNT: Final = 12
_NEXT: Final = "$JS.API.CONSUMER.MSG.NEXT.S.C"


def _fill(**consumer: object) -> ClusterNet:
    """Return a cluster in which n1 leads the stream S, with twelve messages of a megabyte and the consumer C."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, "allow_direct": True})
    net.crown("n1", "S")
    for _ in range(_COUNT):
        assert "seq" in client.store("s", bytes(1_000_000))
    config = {"durable_name": "C", "ack_policy": "explicit", "max_deliver": 2} | consumer
    assert "error" not in client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    return net


def _connect_slow_client(net: ClusterNet, server: str) -> Client:
    client = net.connect(server)
    net.step(server, OutputChanged(client.conn, is_full=True))
    client.sub("slow")
    return client


@pytest.mark.parametrize("server", ["n1", "n2"])
@pytest.mark.parametrize("kind", ["pull", "push", "direct get"])
@pytest.mark.long
def test_client_with_a_full_buffer_gets_the_rest_after_it_has_drained(kind: str, server: str) -> None:
    """Another server gets the messages that were on their way when it reported the buffer, and no more."""
    net = _fill(deliver_subject="slow") if kind == "push" else _fill()
    net.latency = 0
    client = _connect_slow_client(net, server)
    if kind != "push":
        request = {"batch": _COUNT} if kind == "pull" else {"seq": 1, "batch": _COUNT}
        client.pub(_NEXT if kind == "pull" else "$JS.API.DIRECT.GET.S", json.dumps(request).encode(), "slow")
    net.run(SECOND)
    assert len(client.messages) <= (0 if server == "n1" else _COUNT - 2)

    net.step(server, OutputChanged(client.conn, is_full=False))
    net.run(SECOND)

    assert len([each for each in client.messages if each.payload]) == _COUNT


def test_pull_of_a_client_with_a_full_buffer_does_not_delay_another_client() -> None:
    """The blocked request is first in the queue, and the other one gets every message."""
    net = _fill()
    slow, quick = _connect_slow_client(net, "n1"), net.connect("n1")
    quick.sub("quick")
    slow.pub(_NEXT, b"100", "slow")
    quick.pub(_NEXT, b"100", "quick")
    net.run(100 * MILLISECOND)

    assert (len(slow.messages), len(quick.messages)) == (0, _COUNT)


@pytest.mark.long
def test_report_of_a_full_buffer_ends_with_the_server_that_sent_it() -> None:
    """A client that reconnects to the restarted server with the same subject gets the messages."""
    net = _fill(deliver_subject="slow")
    _connect_slow_client(net, "n2")
    net.run(SECOND)
    assert [key[0] for key in net.nodes["n1"].broker.engine.outputs.full_at_peers] == [ServerId("n2")]

    net.reconnect("n2")
    client = net.connect("n2")
    client.sub("slow")
    net.run(40 * SECOND)

    assert len(client.messages) >= _COUNT
