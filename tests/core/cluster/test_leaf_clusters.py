"""A cluster as a hub and as a leaf: which interest and which messages cross each leaf node connection."""

import json
from dataclasses import replace
from typing import Final

import pytest

from refjs.core.account.config import (
    AccountConfig,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced
from refjs.core.types.units import MILLISECOND
from refjs.core.wire import headers
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.scripted_links import hub_of, leaf_of

SHARING: Final = SecurityConfig(
    (
        AccountConfig(
            "A",
            users=(UserConfig("a", "a"),),
            stream_exports=(StreamExport("news"),),
            service_imports=(ServiceImport("B", "help"),),
        ),
        AccountConfig(
            "B",
            users=(UserConfig("b", "b"),),
            service_exports=(ServiceExport("help"),),
            stream_imports=(StreamImport("A", "news"),),
        ),
    )
)


def quiet_cluster(security: SecurityConfig | None = None) -> ClusterNet:
    """Return three servers that know each other's interest."""
    net = ClusterNet(security=security)
    net.run(5 * MILLISECOND)
    return net


@pytest.mark.req("LEAF-CLU-002")
def test_a_hub_cluster_returns_nothing_to_the_leaf_cluster_that_sent_it() -> None:
    """Interest and messages of one leaf server reach other leaf clusters, but not its own cluster on any hub server."""
    net = quiet_cluster()
    first, second, other = leaf_of(net, "n1", "east"), leaf_of(net, "n2", "east"), leaf_of(net, "n3", "west")
    first.send(b"LS+ x")
    assert [each.take() for each in (first, second, other)] == [[], [], [b"LS+ x"]]
    second.send(b"LS+ x")
    client = net.connect("n2")
    client.sub("x")
    assert [each.take() for each in (first, second, other)] == [[b"LS+ x"], [b"LS+ x"], []]
    first.send(b"LMSG x 1", b"1")
    assert ([each.take() for each in (first, second, other)], client.take()) == ([[], [], []], [b"1"])
    other.send(b"LMSG x 1", b"2")
    assert [each.take() for each in (first, second, other)] == [[b"LMSG x 1"], [b"LMSG x 1"], []]
    client.leave()
    assert [each.take() for each in (first, second, other)] == [[b"LS- x"], [b"LS- x"], []]
    first.close_without_callback()
    second.send(b"LS- x")
    assert other.take() == [b"LS- x"]


@pytest.mark.req("LEAF-CLU-002", "LEAF-MSG-002")
def test_queue_members_in_the_hub_cluster_come_before_those_on_leaf_nodes() -> None:
    """A member on another hub server is preferred. Without one, the other leaf clusters share the messages."""
    net = quiet_cluster()
    first, second, other = leaf_of(net, "n1", "east"), leaf_of(net, "n2", "east"), leaf_of(net, "n3", "west")
    first.send(b"LS+ x q 2")
    second.send(b"LS+ x q 3")
    other.send(b"LS+ x q 4")
    assert [each.take()[-1] for each in (first, second, other)] == [b"LS+ x q 4", b"LS+ x q 4", b"LS+ x q 5"]
    member, publisher = net.connect("n2"), net.connect("n1")
    sid = member.sub("x", "q")
    net.run(5 * MILLISECOND)
    for _ in range(20):
        publisher.pub("x")
    member_only = [[line for line in each.take() if line.startswith(b"LMSG")] for each in (first, second, other)]
    assert (member_only, len(member.take())) == ([[], [], []], 20)
    member.unsub(sid)
    for each in (first, second, other):
        each.take()
    first.send(*[b"LMSG x | q 0", b""] * 20)
    assert [len(each.take()) for each in (first, second, other)] == [0, 0, 20]
    for _ in range(180):
        publisher.pub("x")
    shares = [len(each.take()) for each in (first, second, other)]
    assert sum(shares) == 180
    assert shares == pytest.approx([40, 60, 80], abs=18)


@pytest.mark.req("LEAF-CLU-002", "LEAF-INT-003", "LEAF-LOP-001")
def test_isolation_and_loop_detection_work_across_hub_servers() -> None:
    """An isolated leaf learns nothing of leaves on other hub servers, and only its own server's loop subject."""
    net = quiet_cluster()
    isolated, other = leaf_of(net, "n1", "east", isolate=True), leaf_of(net, "n2", "west")
    other.send(b"LS+ x", b"LS+ $LDS.west")
    lines = isolated.take(builtin=True)
    assert b"LS+ x" not in lines
    assert len([line for line in lines if b"$LDS." in line]) == 1


@pytest.mark.req("LEAF-CLU-001")
def test_leaf_server_keeps_hub_traffic_off_its_routes() -> None:
    """A leaf server advertises only its own interest, and neither messages nor interest of the hub use its routes."""
    net = quiet_cluster()
    hubs = [hub_of(net, name) for name in ("n1", "n2")]
    clients = [net.connect(name) for name in net.names]
    for client in clients[1:]:
        client.sub("down")
    assert [hub.take() for hub in hubs] == [[], [b"LS+ down"]]
    for hub in hubs:
        hub.send(b"LS+ up", b"LS+ down", b"LMSG down 1", b"x")
    assert [client.take() for client in clients] == [[], [b"x"], []]
    clients[0].pub("down")
    clients[2].pub("up")
    assert [hub.take() for hub in hubs] == [[b"LMSG down 0"], []]


@pytest.mark.req("LEAF-CLU-001", "PRO-ACC-002")
def test_a_stream_import_does_not_put_a_message_of_the_hub_on_a_route() -> None:
    """Each leaf server imports its own copy, so a subscriber in the other account gets the message once."""
    net = quiet_cluster(SHARING)
    hubs = [hub_of(net, name, "A") for name in net.names]
    subscriber = net.connect("n2", "b")
    subscriber.sub("news")
    assert [b"LS+ news" in hub.take() for hub in hubs] == [False, True, False]
    for hub in hubs:
        hub.send(b"LMSG news 1", b"x")
    assert subscriber.take() == [b"x"]


@pytest.mark.req("LEAF-MSG-001", "PRO-ACC-002")
def test_importing_queue_group_gets_only_the_copy_that_names_it() -> None:
    """The hub names a queue group in one of its copies. The other copies are for plain subscriptions."""
    net = quiet_cluster(SHARING)
    hub, member = hub_of(net, "n1", "A"), net.connect("n1", "b")
    member.sub("news", "q")
    hub.send(b"LMSG news 1", b"1", b"LMSG news | q 1", b"2")
    assert member.take() == [b"2"]


@pytest.mark.req("LEAF-CLU-001", "LEAF-DOM-001")
def test_a_stream_in_a_leaf_cluster_stores_a_message_of_the_hub_once() -> None:
    """If the hub sends a copy to every leaf server, only the copy for the stream's leader is stored."""
    net = cluster()
    client, hubs = net.connect("n1"), [hub_of(net, name) for name in net.names]
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    assert [hub.server for hub in hubs if b"LS+ s" in hub.take()] == [net.leader("S")]
    for hub in hubs:
        hub.send(b"LMSG s 1", b"x")
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1


@pytest.mark.req("LEAF-CLU-003")
def test_a_leaf_server_reconnects_after_its_cluster_name_changes() -> None:
    """Servers without a configured cluster name agree on one late. The hub must learn that they form one cluster."""
    net = quiet_cluster()
    hub, leaf = hub_of(net, "n1"), leaf_of(net, "n1", "east")
    net.step("n1", Announced(Announcement()))
    assert hub.take() == []
    net.nodes["n1"].broker.options.cluster_name = "agreed"
    net.step("n1", Announced(Announcement()))
    assert (hub.take(), leaf.take()) == ([b"-ERR closed"], [])


def _request_info(client: Client) -> bytes | None:
    (message,) = client.messages
    return headers.get(message.headers, b"Nats-Request-Info")


@pytest.mark.req("LEAF-MSG-006")
@pytest.mark.parametrize(
    ("claimed", "delivered"),
    [
        (b'{"acc":"A", "x":{}}', b'{"acc":"A", "x":{}}'),
        (b'{"id":4,"acc":"B","tags":["t"]}', b'{"id":4,"acc":"A","tags":["t"]}'),
        (b'{"acc":"A","ACC":"B"}', b'{"acc":"A"}'),
        (b"{}", b'{"acc":"A"}'),
        (b"nonsense", b'{"acc":"A"}'),
        pytest.param(b'{"acc":"B","x":%b}' % (b"[" * 5_000 + b"]" * 5_000), b'{"acc":"A"}', id="deep"),
    ],
)
def test_request_info_from_a_leaf_is_forced_to_the_linked_account(claimed: bytes, delivered: bytes) -> None:
    """A service sees the account of the connection as the requester's account, whatever the request says."""
    net = quiet_cluster(SHARING)
    service, block = net.connect("n1", "a"), headers.build(b"", [(b"Nats-Request-Info", claimed)])
    service.sub("x")
    hub_of(net, "n1", "A").send(b"HMSG x r %d %d" % (len(block), len(block)), block)
    assert _request_info(service) == delivered


@pytest.mark.req("LEAF-MSG-006")
def test_a_shared_import_describes_the_leaf_node_connection() -> None:
    """With ``share``, the service learns which leaf node the request came from."""
    importer = replace(SHARING.accounts[0], service_imports=(ServiceImport("B", "help", share=True),))
    net = quiet_cluster(SecurityConfig((importer, SHARING.accounts[1])))
    service = net.connect("n2", "b")
    service.sub("help")
    leaf_of(net, "n1", "east", user="a", **{"pass": "a"}).send(b"LMSG help 0", b"")
    info = json.loads(_request_info(service) or b"")
    assert [info[name] for name in ("acc", "user", "server", "kind")] == ["A", "a", "east-n1", "Leafnode"]
