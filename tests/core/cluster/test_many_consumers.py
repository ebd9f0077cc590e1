"""Clients get the usual results while a server stops, hands over or reports many consumers over several turns."""

import json
from typing import Final

import pytest

from refjs.core.cluster.accounts.notes import CONSUMERS_PART
from refjs.core.cluster.routes.messages import AccountNote, PeerMessage
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.turn import TurnLimits
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.virtual_api import ask, connect, received

_LIMITS: Final = TurnLimits(work=4)
_NAMES: Final = [f"C{number:02}" for number in range(12)]
_NEXT: Final = "$JS.API.CONSUMER.MSG.NEXT.S."


def _describe_consumer(name: str) -> dict[str, object]:
    return {"stream_name": "S", "config": {"durable_name": name, "ack_policy": "explicit"}}


def _start_cluster(replicas: int) -> tuple[ClusterNet, Client]:
    """Return a cluster whose stream has all consumers, and a client of a server that does not lead the stream."""
    net = cluster(turn=_LIMITS)
    net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas})
    client = net.connect(next(name for name in net.names if name != net.leader("/S-")))
    for name in _NAMES:
        assert "error" not in client.api(f"CONSUMER.CREATE.S.{name}", _describe_consumer(name))
    return net, client


def _begin_deletion() -> tuple[VirtualServer, VirtualClient, VirtualClient]:
    """Delete a stream that has a waiting pull request on each consumer, and run only the first turn."""
    server = VirtualServer(BrokerOptions(turn=_LIMITS))
    admin, watcher = connect(server), server.connect()
    ask(admin, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    for name in _NAMES:
        ask(admin, f"CONSUMER.CREATE.S.{name}", _describe_consumer(name))
    pulls = [wire.pub(f"{_NEXT}{name}".encode(), b"1", b"pull." + name.encode()) for name in _NAMES]
    subscriptions = wire.sub(b"pull.*", b"1") + wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.>", b"2")
    watcher.send(wire.connect(b'{"verbose":false,"headers":true,"no_responders":true}') + subscriptions)
    watcher.send(b"".join(pulls))
    server.finishes_work = False
    assert ask(admin, "STREAM.DELETE.S")["success"]
    return server, admin, watcher


def _finish_work(server: VirtualServer, watcher: VirtualClient) -> list[wire.MsgReceived]:
    turns = 0
    while server.run_next_turn():
        turns += 1
    assert turns > 1
    return received(watcher)


@pytest.mark.req("STR-DEL-001", "CON-PUL-017")
def test_deletion_in_several_turns_ends_every_pull_and_takes_no_new_one() -> None:
    """A consumer that has not been stopped yet already has no responders."""
    server, _, watcher = _begin_deletion()

    watcher.send(wire.pub(f"{_NEXT}{_NAMES[-1]}".encode(), b"1", b"pull.late"))
    messages = _finish_work(server, watcher)

    statuses = {each.subject.decode(): each.headers.split(b"\r\n")[0] for each in messages if each.headers}
    assert statuses == {"pull.late": b"NATS/1.0 503"} | {f"pull.{n}": b"NATS/1.0 409 Consumer Deleted" for n in _NAMES}
    assert [json.loads(each.payload)["consumer"] for each in messages if not each.headers] == _NAMES


@pytest.mark.req("STR-DEL-001", "EVT-ADV-003")
def test_consumer_recreated_during_the_deletion_is_served_and_not_announced_as_deleted() -> None:
    """The consumer of the deleted stream neither takes the pull requests of the new one nor announces its end."""
    server, admin, watcher = _begin_deletion()
    name = _NAMES[-1]

    ask(admin, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    ask(admin, f"CONSUMER.CREATE.S.{name}", _describe_consumer(name))
    watcher.send(wire.pub(f"{_NEXT}{name}".encode(), b"1", b"pull.new") + wire.pub(b"s", b"new"))
    messages = _finish_work(server, watcher)

    assert [each.payload for each in messages if each.subject in (b"s", b"pull.new")] == [b"new"]
    events = [json.loads(each.payload) for each in messages if each.subject.startswith(b"$JS.EVENT.")]
    assert [each["action"] for each in events if each["consumer"] == name] == ["create"]


@pytest.mark.req("CLU-CON-002")
def test_handover_in_several_turns_moves_every_waiting_pull() -> None:
    """No client gets a status, and each gets the next message exactly once."""
    net, client = _start_cluster(replicas=3)
    before = net.leader("/S-")
    client.sub("pull.*")
    for name in _NAMES:
        client.pub(_NEXT + name, b"2", f"pull.{name}")
    net.run(10 * MILLISECOND)

    assert client.api("STREAM.LEADER.STEPDOWN.S")["success"]
    net.run(400 * MILLISECOND)
    client.store("s", b"x")
    net.run(20 * MILLISECOND)

    assert net.leader("/S-") not in ("", before)
    assert client.take() == [b"x"] * len(_NAMES)


@pytest.mark.req("CLU-RD-004")
@pytest.mark.long
@pytest.mark.parametrize("lost_part", [None, 0, 2, 5])
def test_list_in_parts_replaces_the_known_consumers_only_if_it_is_whole(lost_part: int | None) -> None:
    """A restarted server knows all consumers of a stream, or none if it has missed a part of the list."""
    net, client = _start_cluster(replicas=1)
    leader, restarted = net.leader("/S-"), client.server

    def is_lost(_source: str, _target: str, message: PeerMessage) -> bool:
        return isinstance(message, AccountNote) and message.topic == CONSUMERS_PART and message.body[0] == lost_part

    net.loses = is_lost
    net.reconnect(restarted)
    net.run(3 * SECOND)

    jetstream = net.nodes[leader].broker.jetstream
    assert jetstream is not None
    known = net.nodes[restarted].broker.engine.cluster_view.last_consumers(jetstream.assignments()[0])
    assert sorted(known or []) == (_NAMES if lost_part is None else [])


@pytest.mark.req("STR-API-020")
def test_account_info_in_several_turns_counts_every_stream_and_keeps_the_order_of_responses() -> None:
    """A request that follows the account info is answered after it, and has no effect on it."""
    server = VirtualServer(BrokerOptions(turn=_LIMITS))
    client = connect(server)
    for name in _NAMES:
        ask(client, f"STREAM.CREATE.{name}", {"name": name})

    requests = [wire.pub(b"$JS.API." + each, b"", b"later") for each in (b"INFO", b"STREAM.DELETE.C11")]
    client.send(wire.sub(b"later", b"2") + b"".join(requests))

    info, deleted = (json.loads(each.payload) for each in received(client))
    assert (info["streams"], deleted["success"]) == (len(_NAMES), True)
