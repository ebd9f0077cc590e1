"""Waiting pull requests, pinned clients and fast batches across a change of the stream's leader."""

import json
from collections.abc import Callable
from random import Random
from typing import Final

import pytest

from refjs.core.cluster.routes.events import PeerFound, PeerLost
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.raft.messages import TimeoutNow
from refjs.core.types.units import MILLISECOND, SECOND, ServerId
from refjs.core.wire import headers
from tests.support.cluster_net import Client, ClusterNet, cluster

pytestmark = pytest.mark.req("CLU-CON-002")

STREAM: Final = "/S-"
SOON: Final = 400 * MILLISECOND
DEPOSED: Final = "409 Leadership Change"


def start_cluster(seed: int = 1, replicas: int = 3, **consumer: object) -> ClusterNet:
    """Return a cluster with the empty stream S and its consumers C and D."""
    net = cluster(seed=seed)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas, "allow_batched": True})
    for name in "CD":
        config = {"durable_name": name, "ack_policy": "none", **consumer}
        assert "error" not in client.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
    return net


def connect_elsewhere(net: ClusterNet) -> Client:
    return net.connect(next(name for name in net.names if name != net.leader(STREAM)))


def pull(net: ClusterNet, client: Client, inbox: str = "inbox", **request: object) -> None:
    client.pub("$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps(request).encode(), inbox)
    net.run(10 * MILLISECOND)


def start_pulling(net: ClusterNet, **request: object) -> Client:
    client = connect_elsewhere(net)
    client.sub("inbox")
    pull(net, client, **request)
    return client


def publish(net: ClusterNet, client: Client, count: int) -> None:
    for _ in range(count):
        assert client.store("s", b"x" * 100)["seq"]
    net.run(20 * MILLISECOND)


def statuses(client: Client) -> list[str]:
    return [each.headers.split(b"\r\n")[0][9:].decode() for each in client.messages if not each.reply]


def count_deliveries(client: Client) -> int:
    return sum(bool(each.reply) for each in client.messages)


def step_down(net: ClusterNet, client: Client, endpoint: str = "STREAM.LEADER.STEPDOWN.S") -> None:
    before = net.leader(STREAM)
    assert client.api(endpoint)["success"]
    net.run(SOON)
    assert net.leader(STREAM) not in ("", before)


def kill_leader(net: ClusterNet, _client: Client) -> None:
    net.stop(net.leader(STREAM))
    net.run(SOON)


def reconnect_route(net: ClusterNet, one: str, other: str) -> None:
    for event in (PeerLost, PeerFound):
        net.step(one, event(ServerId(other)))
        net.step(other, event(ServerId(one)))
    net.run(SOON)


@pytest.mark.parametrize("seed", range(25))
def test_random_leader_changes_deliver_exactly_the_requested_batches(seed: int) -> None:
    """Clients on all servers pull while leaders step down, die and lose routes. The last step fills every request."""
    rng, net = Random(seed), start_cluster(seed)
    clients: dict[str, Client] = {}
    asked: dict[str, int] = {}
    for number in range(25):
        leader, inbox = net.leader(STREAM), rng.choice([*clients, f"inbox{number}"])
        if inbox not in clients:
            clients[inbox], asked[inbox] = net.connect(rng.choice(net.names)), 0
            clients[inbox].sub(inbox)
        action = rng.choice(["pull", "pull", "pull", "publish", "publish", "step down", "kill", "route"])
        if action == "pull":
            batch = rng.choice([1, 2, 7])
            asked[inbox] += batch
            pull(net, clients[inbox], inbox, batch=batch, expires=rng.choice([0, 600 * SECOND]))
        elif action == "publish":
            publish(net, clients[inbox], rng.choice([1, 3]))
        elif action == "step down":
            step_down(net, clients[inbox])
        elif action == "route":
            reconnect_route(net, *rng.sample(net.names, 2))
        else:
            kill_leader(net, clients[inbox])
            net.start_server_with_routes(leader)
            net.run(2 * SECOND)
            clients = {name: each for name, each in clients.items() if not each.closed}
    publish(net, net.connect("n1"), sum(asked.values()) + 5)
    assert {inbox: (count_deliveries(each), statuses(each)) for inbox, each in clients.items()} == {
        inbox: (asked[inbox], []) for inbox in clients
    }


@pytest.mark.parametrize("change", [step_down, kill_leader])
def test_pull_keeps_max_bytes_and_expiry_across_a_leader_change(change: Callable[[ClusterNet, Client], None]) -> None:
    """As without a leader change, three messages fit, and the request ends after five seconds."""
    net = start_cluster()
    client = start_pulling(net, batch=100, max_bytes=500, expires=5 * SECOND)
    began = net.now
    publish(net, client, 2)
    change(net, client)
    publish(net, client, 1)
    assert net.run_until(lambda: bool(statuses(client)), 10 * SECOND)
    assert (count_deliveries(client), statuses(client)) == (3, ["408 Request Timeout"])
    assert abs(net.now - began - 5 * SECOND) < 50 * MILLISECOND
    used = sum(len(each.subject) + len(each.reply) + len(each.payload) for each in client.messages[:3])
    assert headers.get(client.messages[3].headers, b"Nats-Pending-Bytes") == b"%d" % (500 - used)


def test_frequent_step_downs_do_not_starve_the_heartbeats() -> None:
    """Each new leader starts with a heartbeat, because it cannot know when the last one was sent."""
    net = start_cluster()
    client = start_pulling(net, batch=1, expires=60 * SECOND, idle_heartbeat=SECOND)
    for _ in range(5):
        step_down(net, client)
    assert statuses(client) == ["100 Idle Heartbeat"] * 5


def test_a_request_gets_a_409_if_no_leader_follows() -> None:
    """The only replica dies, so the client is told to pull again."""
    net = start_cluster(replicas=1)
    client = start_pulling(net, batch=1, expires=60 * SECOND)
    net.stop(net.leader(STREAM))
    net.run(3 * SECOND)
    assert statuses(client) == [DEPOSED]


def test_the_old_leader_keeps_its_requests_if_the_transfer_fails() -> None:
    """The successor never hears that it should take over."""
    net = start_cluster()
    client, leader = start_pulling(net, batch=2), net.leader(STREAM)
    net.loses = lambda _from, _to, each: isinstance(each, GroupMessage) and isinstance(each.message, TimeoutNow)
    client.api("STREAM.LEADER.STEPDOWN.S")
    net.run(2 * SECOND)
    publish(net, client, 3)
    assert (net.leader(STREAM), count_deliveries(client), statuses(client)) == (leader, 2, [])


def test_finished_pull_requests_are_not_resent_to_a_new_leader() -> None:
    """Refused, expired and completed requests leave nothing behind on the client's server."""
    net = start_cluster(max_batch=5)
    client = start_pulling(net, batch=6)
    pull(net, client, batch=2, no_wait=True)
    pull(net, client, batch=3, expires=5 * MILLISECOND)
    pull(net, client, batch=1, max_bytes=1000)
    publish(net, client, 1)
    assert not net.nodes[client.server]._handovers.pulls.inboxes
    kill_leader(net, client)
    publish(net, client, 1)
    assert count_deliveries(client) == 1


@pytest.mark.req("CON-PRI-003")
@pytest.mark.parametrize("endpoint", ["STREAM.LEADER.STEPDOWN.S", "CONSUMER.LEADER.STEPDOWN.S.D"])
def test_a_pinned_client_stays_pinned_after_a_step_down(endpoint: str) -> None:
    """The pinned client keeps its ID and its waiting request, and another client still gets nothing."""
    net = start_cluster(priority_policy="pinned_client", priority_groups=["g"], ack_policy="explicit")
    pinned, other = start_pulling(net, batch=3, group="g"), net.connect("n1")
    other.sub("other")
    publish(net, pinned, 1)
    pull(net, other, "other", batch=3, group="g")
    step_down(net, pinned, endpoint)
    publish(net, pinned, 3)
    pins = [headers.get(each.headers, b"Nats-Pin-Id") for each in pinned.messages]
    assert (pins, other.messages) == ([pins[0]] * 3, [])
    assert pinned.api("CONSUMER.INFO.S.C")["priority_groups"][0]["pinned_client_id"].encode() == pins[0]


@pytest.mark.req("STR-FST-010")
def test_a_fast_batch_continues_after_a_step_down() -> None:
    """All seven messages are stored, although the last three arrive during the leader change."""
    net = start_cluster()
    client = connect_elsewhere(net)
    client.sub("R.>")
    for step in ("1.0", "2.1", "3.1", "4.1"):
        client.pub("s", b"x", f"R.b.10.fail.{step}.$FI")
    assert client.api("STREAM.LEADER.STEPDOWN.S")["success"]
    for step in ("5.1", "6.1", "7.2"):
        client.pub("s", b"x", f"R.b.10.fail.{step}.$FI")
    net.run(SOON)
    assert client.take()[-1] == b'{"stream":"S","seq":7,"batch":"b","count":7}'
