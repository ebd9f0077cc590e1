"""Leader transfers. After a failed transfer, the leader starts afresh and treats its earlier proposals as old."""

import json

import pytest

from refjs.core.cluster.clients.handover import PAUSE_TIMEOUT
from refjs.core.cluster.routes.events import PeersReceived, Retiring
from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.engine.router import RouteTo
from refjs.core.raft.messages import AppendRejected
from refjs.core.types.units import SECOND, ServerId
from tests.support.cluster_net import LATENCY, Client, ClusterNet, stocked_cluster

STREAM = "/S-"
ACK_WAIT = 20 * SECOND
TURN = 20 * LATENCY


@pytest.fixture
def net() -> ClusterNet:
    """Return a cluster with the stream S of ten messages and its consumer c."""
    net = stocked_cluster()
    client = net.connect("n1")
    config = {"durable_name": "c", "ack_policy": "explicit", "ack_wait": ACK_WAIT}
    client.api("CONSUMER.DURABLE.CREATE.S.c", {"stream_name": "S", "config": config})
    return net


def hand_over_in_vain(net: ClusterNet, client: Client) -> None:
    """Ask the stream's leader to step down while its followers cannot hear it, and wait until it gives up."""
    assert client.api("STREAM.LEADER.STEPDOWN.S")["success"]
    net.run(PAUSE_TIMEOUT + TURN)


def pull(client: Client, batch: int) -> None:
    client.pub("$JS.API.CONSUMER.MSG.NEXT.S.c", json.dumps({"batch": batch, "expires": 60 * SECOND}).encode(), "got")


@pytest.mark.req("CLU-CON-001", "CLU-CON-002")
def test_delivery_from_before_a_failed_stepdown_is_redelivered(net: ClusterNet) -> None:
    """Deliveries proposed before a failed transfer are redelivered after the ack wait, and block no others.

    The simulator found this case: the old delivery was committed while a new one was in flight, which crashed the
    server.
    """
    leader = net.leader(STREAM)
    client = net.connect(leader)
    client.sub("got")

    def is_lost(source: str, _target: str, message: PeerMessage) -> bool:
        return source == leader and isinstance(message, GroupMessage) and STREAM in message.group

    net.loses = is_lost
    pull(client, 3)
    hand_over_in_vain(net, client)
    pull(client, 1)
    net.run(TURN)
    client.take()  # discards the leadership change status
    net.loses = lambda _source, _target, _message: False
    net.run(2 * SECOND)
    assert net.leader(STREAM) == leader

    pull(client, 4)
    net.run(TURN)
    assert client.take() == [b"4", b"5", b"6", b"7"]
    net.run(ACK_WAIT)
    pull(client, 3)
    net.run(TURN)
    assert client.take() == [b"1", b"2", b"3"]
    net.check()


@pytest.mark.req("CLU-CHG-006")
def test_stepdown_request_to_a_just_deposed_leader_is_rejected(net: ClusterNet) -> None:
    """A request that arrives together with a higher term is rejected, and a retry succeeds."""
    leader, other = net.leader(STREAM), net.followers(STREAM)[0]
    group = net.find_raft_groups(STREAM)[leader]
    client = net.connect(other)
    asked: list[PeerMessage] = []

    def is_caught(_source: str, target: str, message: PeerMessage) -> bool:
        if target == leader and isinstance(message, RouteTo):
            asked.append(message)
        return bool(asked)

    net.loses = is_caught
    inbox = client.ask("$JS.API.STREAM.LEADER.STEPDOWN.S")
    net.loses = lambda _source, _target, _message: False
    news = AppendRejected(ServerId(other), ServerId(leader), group.raft.term + 1, 1, 1, 1)
    net.step(leader, PeersReceived([GroupMessage(group.name, news), *asked]))
    net.run(TURN)
    answer = client.answer(inbox)
    assert answer is not None
    assert json.loads(answer.payload)["error"]["err_code"] == 10008
    net.elect(STREAM)
    assert client.api("STREAM.LEADER.STEPDOWN.S")["success"]


@pytest.mark.req("CLU-CHG-006", "CLU-REC-005", "CLU-PUB-001")
@pytest.mark.parametrize("retires", [False, True])
def test_in_flight_publishes_are_acked_across_a_leader_transfer(net: ClusterNet, *, retires: bool) -> None:
    """Publishes in flight are stored and acknowledged when the leader steps down on request or retires."""
    leader = net.leader(STREAM)
    client = net.connect(leader)
    asked = [client.ask("s") for _ in range(20)]
    if retires:
        net.step(leader, Retiring())
    else:
        client.ask("$JS.API.STREAM.LEADER.STEPDOWN.S")
    net.run(SECOND // 2)
    assert net.leader(STREAM) not in ("", leader)
    assert all(client.answer(inbox) is not None for inbox in asked)


@pytest.mark.req("EVT-MON-014")
def test_jsz_shows_a_stopped_server_as_offline(net: ClusterNet) -> None:
    """A stopped server is shown as offline and not current."""
    away = net.followers()[0]
    net.kill(away)
    net.run(8 * SECOND)
    page = net.nodes[net.leader()].page("jsz", {}, net.now)
    assert page is not None
    shown = {each["name"]: each for each in json.loads(page.text)["meta_cluster"]["replicas"]}
    assert {name for name, each in shown.items() if each.get("offline")} == {away}
    assert not shown[away]["current"]
