"""What a cluster answers while servers are down or cut off, and that a refused request has no effect."""

import json
from random import Random
from typing import Any

import pytest

from refjs.core.cluster.routes.events import Retiring
from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.engine.router import RouteTo
from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

STREAM = "/S-"


def stocked(replicas: int, size: int = 3) -> tuple[ClusterNet, list[str], list[str]]:
    """Return a cluster whose stream S has three messages and the consumer C, its servers, and the other servers."""
    net = cluster(size=size)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": replicas})
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "max_deliver": 7}})
    assert [client.store("S", b"x")["seq"] for _ in range(3)] == [1, 2, 3]
    net.run(12 * SECOND)
    holders = sorted(net.find_raft_groups(STREAM), key=lambda name: name != net.leader(STREAM))
    others = [name for name in net.names if name not in holders]
    net.crown((others or holders)[0])
    return net, holders, others


def hold_requests(net: ClusterNet, server: str) -> list[PeerMessage]:
    """Cut a server off, and return the list that collects the client messages that its routes would buffer."""
    held: list[PeerMessage] = []

    def loses(source: str, target: str, message: PeerMessage) -> bool:
        held.extend([message] if target == server and isinstance(message, RouteTo) else [])
        return server in (source, target)

    net.loses = loses
    return held


def release(net: ClusterNet, server: str, held: list[PeerMessage]) -> None:
    net.loses = lambda *_: False
    for message in held:
        net.deliver(server, message)
    net.run(20 * SECOND)


def code_of(response: Any) -> int:  # noqa: ANN401 - JSON
    return int(response["error"]["err_code"]) if response and "error" in response else 0


def messages(client: Client) -> int:
    return int(client.api("STREAM.INFO.S")["state"]["messages"])


@pytest.mark.req("CLU-RD-006")
@pytest.mark.parametrize("entry", [0, 1])
@pytest.mark.parametrize("delay_ms", range(2_500, 8_001, 500))
def test_a_purge_that_gets_stream_is_offline_never_takes_effect(entry: int, delay_ms: int) -> None:
    """The purge is sent at any time around the moment at which the other servers give up the stream's server."""
    net, (holder,), others = stocked(1)
    client, held = net.connect(others[entry]), hold_requests(net, holder)
    net.run(delay_ms * SECOND // 1000)
    code = code_of(client.api("STREAM.PURGE.S", timeout=SECOND // 10))
    release(net, holder, held)
    assert code == 10118 or delay_ms < 6_000
    assert code != 10118 or messages(client) == 3


@pytest.mark.req("CLU-RD-006")
def test_late_copy_of_a_served_request_is_dropped_by_the_new_leader() -> None:
    """The copy of a purge waits on the route from the client's server, and must not purge later messages."""
    net, (_, entry, late), _ = stocked(3)
    client, held = net.connect(entry), list[PeerMessage]()

    def loses(source: str, target: str, message: PeerMessage) -> bool:
        held.extend([message] if (source, target) == (entry, late) and isinstance(message, RouteTo) else [])
        return {source, target} == {entry, late}

    net.crown(net.leader(STREAM))
    net.loses = loses
    assert client.api("STREAM.PURGE.S")["purged"] == 3
    assert client.store("S", b"new")["seq"] == 4
    net.crown(late, STREAM)
    net.run(8 * SECOND)
    release(net, late, held)
    assert held
    assert messages(client) == 1


@pytest.mark.req("CLU-RD-006")
@pytest.mark.parametrize("inbox", ["_INBOX.new", "_INBOX.old"])
def test_purge_that_a_partition_delayed_is_dropped_after_its_client_has_reconnected(inbox: str) -> None:
    """The official clients keep their inbox when they reconnect to another server."""
    net, (leader, entry, _), _ = stocked(3)
    before, held = net.connect(entry), list[PeerMessage]()
    before.sub("_INBOX.old")

    def loses(source: str, target: str, message: PeerMessage) -> bool:
        held.extend([message] if (source, target) == (entry, leader) and isinstance(message, RouteTo) else [])
        return entry in (source, target)

    net.loses = loses
    before.pub("$JS.API.STREAM.PURGE.S", reply="_INBOX.old")
    net.run(8 * SECOND)
    after = net.connect(leader)
    after.sub(inbox)
    assert after.api("STREAM.PURGE.S")["purged"] == 3
    assert after.store("S", b"new")["seq"] == 4
    release(net, leader, held)
    assert held
    assert messages(after) == 1


@pytest.mark.req("CLU-RD-006")
def test_late_copy_of_a_refused_request_does_not_affect_a_new_stream() -> None:
    """The stream does not exist when the consumer is requested, and is created while the copy is still on its way."""
    net = cluster(tags={"n3": ["late"]})
    net.crown("n1")
    client, held = net.connect("n2"), list[PeerMessage]()

    def loses(_source: str, target: str, message: PeerMessage) -> bool:
        held.extend([message] if target == "n3" and isinstance(message, RouteTo) else [])
        return message in held

    net.loses = loses
    assert code_of(client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C"}})) == 10059
    net.loses = lambda *_: False
    client.api("STREAM.CREATE.S", {"name": "S", "placement": {"tags": ["late"]}})
    net.deliver("n3", *held)
    assert client.api("CONSUMER.NAMES.S")["consumers"] == []


@pytest.mark.req("CLU-RD-006")
def test_request_via_a_server_with_stale_metadata_is_served_once() -> None:
    """The request is served once, and a subscriber to the API's subjects sees it once."""
    net = cluster(tags={"n3": ["a"]})
    net.crown("n1")
    client, spy = net.connect("n2"), net.connect("n3")
    net.loses = lambda _source, target, message: target == "n2" and isinstance(message, GroupMessage)
    client.api("STREAM.CREATE.S", {"name": "S", "placement": {"tags": ["a"]}})
    client.store("S", b"x")
    spy.sub("$JS.API.STREAM.PURGE.*")
    net.run(SECOND // 10)
    assert (client.api("STREAM.PURGE.S")["purged"], len(spy.take())) == (1, 1)


@pytest.mark.req("CLU-RD-004")
@pytest.mark.parametrize("restarts", [False, True])
def test_the_consumers_of_an_offline_stream_are_listed_and_counted(restarts: bool) -> None:  # noqa: FBT001
    """The meta leader knows them even if it has restarted since the stream's server stopped."""
    net, (holder,), others = stocked(1, 5)
    client = net.connect(others[1])
    client.api("CONSUMER.CREATE.S.D", {"stream_name": "S", "config": {"durable_name": "D"}})
    client.api("CONSUMER.CREATE.S.E", {"stream_name": "S", "config": {"durable_name": "E"}})
    client.api("CONSUMER.DELETE.S.D")
    net.run(SECOND // 100)
    net.stop(holder)
    if restarts:
        net.reconnect(others[0])
        net.run(5 * SECOND)
        net.crown(others[0])
    listed = client.api("CONSUMER.LIST.S")
    assert client.api("CONSUMER.NAMES.S")["consumers"] == listed["missing"] == ["C", "E"]
    assert [(each["name"], each["config"]["max_deliver"]) for each in listed["consumers"]] == [("C", 7), ("E", -1)]
    assert client.api("INFO")["consumers"] == 2
    client.api("STREAM.DELETE.S")
    net.run(5 * SECOND)
    assert not any(node._cluster_view.consumer_lists for node in net.nodes.values())


@pytest.mark.req("CLU-RD-002")
@pytest.mark.parametrize("restarts", [False, True])
def test_the_survivor_of_a_stream_without_a_leader_describes_it(restarts: bool) -> None:  # noqa: FBT001
    """It is listed with its messages and its consumer, and a repeated create request succeeds."""
    net, (gone, survivor), others = stocked(2)
    net.stop(gone)
    if restarts:
        net.reconnect(survivor)
    net.run(30 * SECOND)
    client = net.connect(others[0])
    assert [each["state"]["messages"] for each in client.api("STREAM.LIST")["streams"]] == [3]
    assert client.api("CONSUMER.NAMES.S")["consumers"] == client.api("CONSUMER.LIST.S")["missing"] == ["C"]
    assert client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 2})["state"]["messages"] == 3


@pytest.mark.req("CLU-RD-002", "CLU-RD-004")
@pytest.mark.parametrize("seed", range(12))
def test_consumer_names_stay_current_while_replicas_stop_and_start(seed: int) -> None:
    """A restarted replica may have missed the creation of a consumer, and must not list its own outdated consumers."""
    rng, (net, holders, others) = Random(seed), stocked(3, 7)
    down, names = list[str](), ["C"]
    for step in range(10):
        server = rng.choice(holders)
        (net.start if server in down else net.stop)(server)
        (down.remove if server in down else down.append)(server)
        net.run(20 * SECOND)
        if len(down) < 2:
            names.append(f"D{step}")
            request = {"stream_name": "S", "config": {"durable_name": names[-1]}}
            assert code_of(net.connect(others[0]).api(f"CONSUMER.CREATE.S.{names[-1]}", request)) == 0
            net.run(SECOND)
        for entry in sorted({*holders, others[0]} - {*down}):
            assert net.connect(entry).api("CONSUMER.NAMES.S").get("consumers") == names, (step, entry, down)


@pytest.mark.req("CLU-RD-002")
def test_an_update_of_a_stream_without_a_leader_shows_at_once() -> None:
    """The metadata group has committed the update, and the next leader applies it to the messages."""
    net, (gone, _), others = stocked(2)
    net.stop(gone)
    net.run(30 * SECOND)
    client = net.connect(others[0])
    client.request("$JS.API.STREAM.UPDATE.S", json.dumps({"name": "S", "num_replicas": 2, "max_msgs": 1}).encode())
    infos = [client.api("STREAM.INFO.S"), *client.api("STREAM.LIST")["streams"]]
    assert [each["config"]["max_msgs"] for each in infos] == [1, 1]
    net.start(gone)
    net.run(30 * SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1


@pytest.mark.req("CLU-RD-002")
@pytest.mark.parametrize("replicas", [1, 2])
@pytest.mark.parametrize(
    ("config", "code"),
    [({"num_replicas": 3}, 10126), ({"durable_name": "X"}, 10017), ({"filter_subject": "a..b"}, 10052), ({}, None)],
)
def test_an_invalid_consumer_gets_its_usual_error_while_the_stream_has_no_leader(
    replicas: int, config: dict[str, Any], code: int | None
) -> None:
    """A client would otherwise retry a request that can never succeed. A valid request is still refused."""
    net, holders, others = stocked(replicas)
    net.stop(holders[0])
    net.run(30 * SECOND)
    body = {"stream_name": "S", "config": {"durable_name": "D", **config}}
    unavailable = 10023 if replicas == 1 else 10008
    client = net.connect(others[0])
    assert code_of(client.api("CONSUMER.CREATE.S.D", body)) == (code or unavailable)
    assert code_of(client.api("CONSUMER.DELETE.S.C", body)) == 10038
    assert code_of(client.api("CONSUMER.PEER.REMOVE.S.C", {"peer": ""})) == 10003


@pytest.mark.req("CLU-RD-004")
def test_the_empty_target_of_a_move_does_not_describe_an_offline_stream() -> None:
    """The stream has three messages, which arrive when its server is back."""
    net, (holder,), others = stocked(1)
    net.stop(holder)
    client = net.connect(others[0])
    assert client.api("STREAM.PEER.REMOVE.S", {"peer": holder})["success"]
    net.run(30 * SECOND)
    assert code_of(client.api("STREAM.INFO.S")) == 10118
    net.start_server_with_routes(holder)
    net.run(10 * SECOND)
    assert messages(client) == 3


@pytest.mark.req("CLU-CHG-011")
@pytest.mark.parametrize("lost", [0, 1])
@pytest.mark.parametrize("change", ["peer removal", "scale-down"])
def test_r2_stream_continues_after_its_lost_replica_is_removed(lost: int, change: str) -> None:
    """The stream keeps its messages. The lost server deletes its replica when it returns."""
    net, holders, (other,) = stocked(2)
    gone, client = holders.pop(lost), net.connect(other)
    net.stop(gone)
    net.run(30 * SECOND)
    if change == "peer removal":
        assert client.api("STREAM.PEER.REMOVE.S", {"peer": gone})["success"]
    else:
        assert client.api("STREAM.UPDATE.S", {"name": "S", "num_replicas": 1})["config"]["num_replicas"] == 1
    net.run(5 * SECOND)
    assert client.store("S", b"x")["seq"] == 4
    net.start_server_with_routes(gone)
    net.run(10 * SECOND)
    assert set(net.find_raft_groups(STREAM)) == {*holders, *[other] * (change == "peer removal")}
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-CHG-011")
def test_a_replica_with_an_empty_disk_does_not_continue_alone() -> None:
    """The only copy of the messages is on the server that is down."""
    net, (gone, wiped), (other,) = stocked(2)
    net.stop(wiped)
    net.wipe_disk(wiped)
    net.stop(gone)
    net.start_server_with_routes(wiped)
    net.start_server_with_routes(gone)
    net.loses = lambda source, target, message: STREAM in getattr(message, "group", "") and gone in (source, target)
    net.run(30 * SECOND)
    assert net.connect(other).api("STREAM.PEER.REMOVE.S", {"peer": gone})["success"]
    net.run(30 * SECOND)
    assert not net.leader(STREAM)


@pytest.mark.req("CLU-PLC-002")
def test_r3_stream_can_be_created_after_one_server_shuts_down() -> None:
    """The stopped server's last status said that it was leaving, but it can still be a minority of the replicas."""
    net = cluster()
    net.step("n3", Retiring())
    net.run(3 * SECOND)
    net.stop("n3")
    assert code_of(net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})) == 0


@pytest.mark.req("CLU-PLC-002", "CLU-CHG-003")
def test_a_move_to_servers_that_are_all_down_is_refused() -> None:
    """The stream could neither arrive nor be changed again until the move is cancelled."""
    net = cluster(tags={"n1": ["a"], "n3": ["b"]})
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "placement": {"tags": ["a"]}})
    net.stop("n3")
    net.run(2 * SECOND)
    assert "peer offline" in json.dumps(client.api("STREAM.UPDATE.S", {"name": "S", "placement": {"tags": ["b"]}}))
