"""A follower computes a consumer's pending count incrementally, and reaches the same state as the leader."""

import json
from typing import Final

import pytest

from refjs.core.engine.turn import TurnLimits
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from tests.support.cluster_net import Client, ClusterNet, cluster

_MANY: Final = 36_000
_WAITING: Final = (_MANY - 1000) // 10
_CONSUMER: Final = {
    "durable_name": "C",
    "ack_policy": "explicit",
    "filter_subject": "s.3.*",
    "deliver_policy": "by_start_sequence",
    "opt_start_seq": 1001,
}


def _filled(storage: str) -> tuple[ClusterNet, Client]:
    net = cluster(turn=TurnLimits(work=128))
    config = {"name": "S", "subjects": ["s.>"], "num_replicas": 3, "storage": storage}
    net.connect("n1").api("STREAM.CREATE.S", config)
    client = net.connect(net.elect("/S-"))
    for _ in range(_MANY // 1000):
        client.send(b"".join([wire.pub(b"s.%d.x" % (each % 10), b"") for each in range(1000)]))
        net.run(10 * MILLISECOND)
    return net, client


def _create(client: Client) -> None:
    client.ask("$JS.API.CONSUMER.CREATE.S.C", json.dumps({"stream_name": "S", "config": _CONSUMER}).encode())


def _host(net: ClusterNet, name: str) -> StreamHost:
    jetstream = net.nodes[name].broker.jetstream
    assert jetstream is not None
    return jetstream.streams["$G"].hosts["S"]


@pytest.mark.req("CON-POS-004", "CON-POS-009")
@pytest.mark.long
def test_follower_computes_num_pending_over_several_turns() -> None:
    """The consumer appears with its full count after a few turns, and the digests match."""
    net, client = _filled("file")
    name = net.followers("/S-")[0]
    replica = _host(net, name).replica
    _create(client)

    assert net.run_until(lambda: _host(net, name).pause.is_on)
    steps = net.steps
    assert net.run_until(lambda: "C" in replica.consumers, SECOND)
    assert replica.consumers["C"].num_pending == _WAITING
    assert net.steps - steps > 3
    net.run(2 * SECOND)
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CON-POS-004")
def test_new_leader_has_the_full_num_pending_when_it_starts_serving() -> None:
    """A follower that commits a dead leader's entry has the full count in the turn in which it starts to serve."""
    net, client = _filled("memory")
    net.run(2 * SECOND)
    hosts = [_host(net, name) for name in net.followers("/S-")]
    group = net.find_raft_groups("/S-")[net.followers("/S-")[0]]
    size = group.raft.state.store.entries_size
    _create(client)
    assert net.run_until(lambda: group.raft.state.store.entries_size > size, SECOND)
    net.kill(client.server)

    assert net.run_until(lambda: any(host.leading for host in hosts))
    assert [host.replica.consumers["C"].num_pending for host in hosts if host.leading] == [_WAITING]
