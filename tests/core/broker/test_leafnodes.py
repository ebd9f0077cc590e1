"""Leaf nodes: which interest and messages cross a link between two brokers."""

from dataclasses import replace
from itertools import permutations

import pytest

from refjs.core.account.config import (
    AccountConfig,
    AccountLimits,
    Permissions,
    SecurityConfig,
    SubjectRule,
    UserConfig,
)
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.types.units import MINUTE, SECOND
from tests.support.leafnode_net import OF_LEAF_PORT, End, Net, Server, crossed

pytestmark = pytest.mark.req("LEAF-OPS-001")


def pair(net: Net, remote: LeafRemoteOptions | None = None) -> tuple[Server, Server]:
    """Return a hub and its leaf."""
    hub, leaf = net.server("hub"), net.server("leaf")
    net.join(leaf, hub, remote)
    return hub, leaf


@pytest.mark.req("LEAF-INT-001", "LEAF-MSG-001")
def test_messages_reach_subscribers_on_the_other_side() -> None:
    """Messages cross the link in both directions with their reply subjects and headers."""
    hub, leaf = pair(Net())
    for here, there in permutations((hub, leaf)):
        subscriber = there.client(b"SUB foo.* 7")
        here.client(b"PUB foo.1 2", b"hi", b"PUB foo.1 r 1", b"x", b"HPUB foo.2 r 12 13", b"NATS/1.0\r\n\r\ny")
        assert subscriber.take() == (
            b"MSG foo.1 7 2\r\nhi\r\nMSG foo.1 7 r 1\r\nx\r\nHMSG foo.2 7 r 12 13\r\nNATS/1.0\r\n\r\ny\r\n"
        )


@pytest.mark.req("LEAF-INT-001", "LEAF-OPS-002")
def test_interest_updates_cover_first_last_and_queue_size() -> None:
    """Only the first and last plain subscription are advertised, but every change of a queue group's size is."""
    net = Net()
    hub, leaf = net.server("hub"), net.server("leaf")
    here, _ = net.join(leaf, hub)
    client = hub.client(b"SUB foo 1", b"SUB foo 2", b"SUB bar q 3", b"SUB bar q 4")
    assert crossed(here) == [b"LS+ foo", b"LS+ bar q 1", b"LS+ bar q 2"]
    client.send(b"UNSUB 1", b"UNSUB 3")
    assert crossed(here) == [b"LS+ bar q 1"]
    client.send(b"UNSUB 2", b"UNSUB 4")
    assert crossed(here) == [b"LS- foo", b"LS- bar q"]


@pytest.mark.req("LEAF-OPS-003", "LEAF-MSG-001")
def test_message_crosses_the_link_once_for_all_subscribers() -> None:
    """Plain subscribers and queue groups behind one link share one message, which lists the groups."""
    net = Net()
    hub, leaf = net.server("hub"), net.server("leaf")
    _, there = net.join(leaf, hub)
    subscriber = hub.client(b"SUB bar q 1", b"SUB bar q 2", b"SUB bar q2 3", b"SUB bar 4")
    leaf.client(b"PUB bar 1", b"1", b"PUB bar rr 1", b"2")
    assert crossed(there) == [b"LMSG bar | q q2 1", b"LMSG bar + rr q q2 1"]
    received = subscriber.take().split(b"\r\n")
    assert sum(line.startswith((b"MSG bar 1", b"MSG bar 2")) for line in received) == 2
    assert sum(line.startswith(b"MSG bar 3") for line in received) == 2
    assert sum(line.startswith(b"MSG bar 4") for line in received) == 2


@pytest.mark.req("LEAF-MSG-002")
def test_queue_group_prefers_local_members() -> None:
    """A member on the publisher's side gets the message; once it is gone, one on the other side does."""
    hub, leaf = pair(Net())
    near, far = hub.client(b"SUB job w 1"), leaf.client(b"SUB job w 1")
    publisher = hub.client(b"PUB job 1", b"a")
    assert (near.take(), far.take()) == (b"MSG job 1 1\r\na\r\n", b"")
    near.send(b"UNSUB 1")
    publisher.send(b"PUB job 1", b"b")
    assert (near.take(), far.take()) == (b"", b"MSG job 1 1\r\nb\r\n")


@pytest.mark.req("LEAF-MSG-004")
def test_requests_are_answered_across_a_link() -> None:
    """A responder on either side answers. If there is no interest, the local server sends a no-responders status."""
    hub, leaf = pair(Net())
    for here, there in permutations((hub, leaf)):
        responder, requester = there.client(b"SUB svc 1"), here.client(b"SUB inbox.1 9", b"PUB svc inbox.1 1", b"q")
        assert responder.take() == b"MSG svc 1 inbox.1 1\r\nq\r\n"
        responder.send(b"PUB inbox.1 1", b"a")
        assert requester.take() == b"MSG inbox.1 9 1\r\na\r\n"
        requester.send(b"PUB nobody inbox.1 0", b"")
        assert requester.take().startswith(b"HMSG inbox.1 9 ")
        responder.send(b"UNSUB 1")


@pytest.mark.req("LEAF-INT-004")
def test_auto_unsubscribe_withdraws_interest_after_last_delivery() -> None:
    """The remote side is not told the limit, and keeps sending until the last delivery withdraws the interest."""
    net = Net()
    hub, leaf = net.server("hub"), net.server("leaf")
    _, there = net.join(leaf, hub)
    subscriber = leaf.client(b"SUB auto 1", b"UNSUB 1 2")
    assert crossed(there) == [b"LS+ auto"]
    hub.client(b"PUB auto 1", b"1", b"PUB auto 1", b"2", b"PUB auto 1", b"3")
    assert subscriber.take().count(b"MSG auto") == 2
    assert crossed(there) == [b"LS- auto"]


@pytest.mark.req("LEAF-INT-002", "LEAF-MSG-001")
def test_hub_forwards_interest_and_messages_between_leafs() -> None:
    """Interest and messages travel from leaf to leaf through the hub once, and are not echoed back."""
    net = Net()
    hub, one, two = net.server("hub"), net.server("one"), net.server("two")
    _, of_one = net.join(one, hub)
    here, _ = net.join(two, hub)
    subscriber, beside = one.client(b"SUB a 1"), two.client(b"SUB a 1")
    two.client(b"PUB a 1", b"x")
    assert (subscriber.take(), beside.take()) == (b"MSG a 1 1\r\nx\r\n", b"MSG a 1 1\r\nx\r\n")
    of_one.seen = here.seen = b""
    one.client(b"SUB g q 1", b"SUB g q 2")
    assert crossed(here) == [b"LS+ g q 1", b"LS+ g q 2"]


@pytest.mark.req("LEAF-INT-002")
def test_hub_does_not_forward_between_leafs_of_one_cluster() -> None:
    """Leaf nodes with the same cluster name do not receive each other's messages through their hub."""
    net = Net()
    hub = net.server("hub")
    one, two = net.server("one"), net.server("two")
    for server in (one, two):
        server.broker.engine.options.cluster_name = "C"
        net.join(server, hub)
    subscriber = one.client(b"SUB a 1")
    two.client(b"PUB a 1", b"x")
    assert subscriber.take() == b""
    hub.client(b"PUB a 1", b"y")
    assert subscriber.take() == b"MSG a 1 1\r\ny\r\n"


@pytest.mark.req("LEAF-INT-002")
def test_leaf_does_not_forward_between_its_two_hubs() -> None:
    """A leaf passes a hub's interest to its own leaf nodes, but not to its other hub."""
    net = Net()
    left, right, middle, below = net.server("l"), net.server("r"), net.server("m"), net.server("b")
    net.join(middle, left)
    net.join(middle, right)
    net.join(below, middle)
    subscriber = right.client(b"SUB a 1")
    left.client(b"PUB a 1", b"x")
    assert subscriber.take() == b""
    below.client(b"PUB a 1", b"y")
    assert subscriber.take() == b"MSG a 1 1\r\ny\r\n"


@pytest.mark.req("LEAF-INT-003")
@pytest.mark.parametrize("asked_by_leaf", [True, False])
def test_isolated_leaf_gets_no_interest_from_other_leafs(*, asked_by_leaf: bool) -> None:
    """An isolated leaf receives only the interest of the hub's clients, and not that of other leaf nodes."""
    net = Net()
    hub = net.server("hub", leaf=replace(OF_LEAF_PORT, isolate=not asked_by_leaf))
    other, alone = net.server("other"), net.server("alone")
    net.join(other, hub)
    here, _ = net.join(alone, hub, LeafRemoteOptions(request_isolation=asked_by_leaf))
    other.client(b"SUB a 1")
    hub.client(b"SUB b 1")
    assert crossed(here) == [b"LS+ b"]


@pytest.mark.req("LEAF-PRM-003")
def test_denied_imports_and_exports_do_not_cross() -> None:
    """A leaf receives no messages on its denied imports, and sends none on its denied exports."""
    net = Net()
    hub, leaf = net.server("hub"), net.server("leaf")
    remote = LeafRemoteOptions(deny_imports=("in.>",), deny_exports=("out.>", "x"))
    _, there = net.join(leaf, hub, remote)
    at_leaf, at_hub = leaf.client(b"SUB > 1", b"SUB in.a 2"), hub.client(b"SUB > 1")
    assert crossed(there) == [b"LS+ >"]
    hub.client(b"PUB in.a 1", b"1", b"PUB out.a 1", b"2")
    assert at_leaf.take() == b"MSG out.a 1 1\r\n2\r\n"
    at_hub.take()
    leaf.client(b"PUB out.a 1", b"3", b"PUB x 1", b"4", b"PUB in.a 1", b"5")
    assert at_hub.take() == b"MSG in.a 1 1\r\n5\r\n"


LIMITED = SecurityConfig(
    accounts=(
        AccountConfig(
            "B",
            users=(
                UserConfig("bb", "bb"),
                UserConfig(
                    "b",
                    "b",
                    permissions=Permissions(
                        SubjectRule(allow=("pub.>",), deny=("pub.no",)), SubjectRule(allow=("sub.>",), deny=("sub.no",))
                    ),
                ),
            ),
            limits=AccountLimits(max_leafnodes=1),
        ),
    )
)


def limited(net: Net) -> tuple[Server, Server, End, End]:
    """Return a hub whose leaf is a user with permissions, that leaf, and the ends of their link."""
    hub, leaf = net.server("hub", security=LIMITED), net.server("leaf")
    return hub, leaf, *net.join(leaf, hub, LeafRemoteOptions(user="b", password="b"))


@pytest.mark.req("LEAF-PRM-002", "LEAF-CON-004")
def test_leaf_interest_and_messages_are_filtered_by_user_permissions() -> None:
    """Interest is advertised if it overlaps the allowed subjects, and only messages on allowed subjects cross."""
    hub, leaf, here, there = limited(Net())
    reported = b'"import":{"allow":["sub.>"],"deny":["sub.no"]},"export":{"allow":["pub.>"],"deny":["pub.no"]}'
    assert reported in here.seen
    crossed(here)
    at_leaf = leaf.client(b"SUB sub.x 1", b"SUB sub.no 2", b"SUB other 3", b"SUB *.x 4", b"SUB > 5")
    assert crossed(there) == [b"LS+ sub.x", b"LS+ *.x", b"LS+ >"]
    at_hub = hub.client(b"SUB pub.x 1", b"SUB pub.no 2", b"SUB > 3", b"SUB other 4", user="bb")
    assert crossed(here) == [b"LS+ pub.x", b"LS+ >"]
    at_hub.send(b"UNSUB 1", b"UNSUB 2", b"UNSUB 4", b"PUB sub.y 1", b"1", b"PUB other 1", b"2", b"PUB sub.no 1", b"3")
    assert at_leaf.take() == b"MSG sub.y 5 1\r\n1\r\n"
    at_hub.take()
    leaf.client(b"PUB pub.y 1", b"1", b"PUB pub.no 1", b"2", b"PUB zz 1", b"3")
    assert at_hub.take() == b"MSG pub.y 3 1\r\n1\r\n"


@pytest.mark.req("LEAF-PRM-001")
@pytest.mark.parametrize(
    ("sent", "error"),
    [
        (b"LS+ other\r\n", b"-ERR 'Permissions Violation for Subscription to \"other\"'"),
        (b"LS+ sub.no\r\n", b"-ERR 'Permissions Violation for Subscription to \"sub.no\"'"),
        (b"LMSG zz 1\r\nx\r\n", b"-ERR 'Permissions Violation for Publish to \"zz\"'"),
        (b"LS+ *.x\r\nLS+ $LDS.other\r\nLMSG pub.ok r 1\r\nx\r\n", b""),
    ],
)
def test_leaf_that_violates_its_permissions_is_closed(sent: bytes, error: bytes) -> None:
    """The hub enforces the permissions itself instead of trusting the leaf."""
    net = Net()
    _, _, here, there = limited(net)
    here.seen = b""
    net.wire.append((here, sent))
    net.settle()
    assert [line for line in here.seen.split(b"\r\n") if line.startswith(b"-ERR")] == ([error] if error else [])
    assert bool(there.closed) is bool(error)


@pytest.mark.req("LEAF-AUT-001", "LEAF-AUT-002", "LEAF-CON-005")
def test_leaf_with_bad_password_or_over_the_limit_is_rejected() -> None:
    """A hub rejects a wrong password and a leaf node over the account's limit, and an open hub accepts a leaf."""
    net = Net()
    hub, _, _, _ = limited(net)
    too_many, _ = net.join(net.server("third"), hub, LeafRemoteOptions(user="b", password="b"))
    assert b"-ERR 'maximum account active connections exceeded'" in too_many.seen
    wrong, _ = net.join(net.server("other"), hub, LeafRemoteOptions(user="b", password="x"))
    assert b"-ERR 'Authorization Violation'\r\n" in wrong.seen
    assert wrong.other is None
    early, _ = net.join(net.server("early"), net.server("open"))
    assert early.other is not None


@pytest.mark.req("LEAF-CON-005")
@pytest.mark.parametrize("sent", [b"PING\r\n", b"LS+ foo\r\n", b"LMSG foo 1\r\nx\r\n"])
def test_leaf_operation_before_connect_is_rejected(sent: bytes) -> None:
    """A connection that starts with anything but CONNECT gets an authorization violation."""
    net = Net()
    hub = net.server("hub")
    end = stranger(net, hub, sent)
    assert end.seen.endswith(b"-ERR 'Authorization Violation'\r\n")
    assert end.other is None


def stranger(net: Net, hub: Server, sent: bytes) -> End:
    """Open a raw connection to the leaf node port of ``hub``, send ``sent`` on it, and return its end."""
    nobody = net.server("nobody")
    here, _ = net.join(nobody, hub)
    net.lose(here)
    raw = End(nobody, nobody.new_conn())
    net.attach(raw, hub)
    raw.seen = b""
    net.wire.append((raw, sent))
    net.settle()
    return raw


@pytest.mark.req("LEAF-CON-005", "LEAF-CON-006", "LEAF-CON-008")
@pytest.mark.parametrize(
    ("record", "answer"),
    [
        (b'{"lang":"python","version":"1.0"}', b"-ERR 'attempted to connect to leaf node port'\r\n"),
        (b'{"gateway":"x"}', b"-ERR 'Rejecting connection from gateway \"x\" on the leafnode port'\r\n"),
        (b"{x", b""),
        (b'{"version":"2.15.1"}', b"-ERR 'connection rejected since minimum version required is \"2.16.0\"'\r\n"),
        (
            '{"version":"2.²"}'.encode(),
            b"-ERR 'connection rejected since minimum version required is \"2.16.0\"'\r\n",
        ),
    ],
)
def test_leaf_port_rejects_clients_gateways_and_old_servers(record: bytes, answer: bytes) -> None:
    """Clients, gateways and servers below ``min_version`` get an error. Invalid JSON is closed without one."""
    net = Net()
    end = stranger(
        net, net.server("hub", leaf=replace(OF_LEAF_PORT, min_version="2.16.0")), b"CONNECT " + record + b"\r\n"
    )
    assert end.seen == answer
    assert end.other is None


@pytest.mark.req("LEAF-CON-007")
def test_a_second_connection_of_one_server_replaces_the_first() -> None:
    """The older connection gets an error and is closed."""
    net = Net()
    hub = net.server("hub")
    first, _ = net.join(net.server("leaf"), hub)
    second, _ = net.join(net.server("leaf"), hub)
    assert first.seen.endswith(b"-ERR 'Duplicate Remote LeafNode Connection'\r\n")
    assert (first.other is None, second.other is None) == (True, False)


@pytest.mark.req("LEAF-LOP-001")
def test_leaf_node_loop_is_detected_and_closed() -> None:
    """Servers that are each other's hub detect the loop, and the one that connected delays its next attempt."""
    net = Net()
    one, two = net.server("one"), net.server("two")
    net.join(one, two)
    here, there = net.join(two, one)
    reported = b"-ERR 'Loop detected for leafnode account=\"$G\". Delaying attempt to reconnect for 30s'\r\n"
    assert reported in here.seen + there.seen
    assert here.other is None
    assert here.retry_after == 30 * SECOND or there.closed == "Protocol Violation"


@pytest.mark.req("PRO-ACC-001", "LEAF-AUT-001")
def test_a_link_joins_one_account_of_each_side() -> None:
    """A link carries the messages of the account that it binds on each side."""
    net = Net()
    hub, leaf = net.server("hub", security=LIMITED), net.server("leaf", security=LIMITED)
    net.join(leaf, hub, LeafRemoteOptions(account="B", user="bb", password="bb"))
    joined = leaf.client(b"SUB a 1", user="bb")
    hub.client(b"PUB a 1", b"x", user="bb")
    assert joined.take() == b"MSG a 1 1\r\nx\r\n"


@pytest.mark.req("LEAF-INT-001")
def test_interest_is_dropped_on_link_loss_and_restored_on_reconnect() -> None:
    """Remote interest is removed when a link breaks, and is restored when the leaf reconnects."""
    net = Net()
    hub, leaf = net.server("hub"), net.server("leaf")
    here, _ = net.join(leaf, hub)
    subscriber = leaf.client(b"SUB a 1")
    requester = hub.client(b"SUB r 1", b"PUB a r 1", b"1")
    net.lose(here)
    requester.send(b"PUB a r 1", b"2")
    assert requester.take().startswith(b"HMSG r 1")
    net.join(leaf, hub)
    requester.send(b"PUB a r 1", b"3")
    assert subscriber.take() == b"MSG a 1 r 1\r\n1\r\nMSG a 1 r 1\r\n3\r\n"


@pytest.mark.req("LEAF-CON-005")
def test_leaf_without_connect_times_out_but_idle_link_stays() -> None:
    """A connection that does not send CONNECT in time is closed. A link that answers pings stays open."""
    net = Net()
    hub, leaf = net.server("hub"), net.server("leaf")
    here, _ = net.join(leaf, hub)
    silent = stranger(net, hub, b"")
    net.pass_time(3 * SECOND, hub, leaf)
    assert silent.seen == b"-ERR 'Authentication Timeout'\r\n"
    net.pass_time(30 * MINUTE, hub, leaf)
    assert here.other is not None


@pytest.mark.req("PRO-AUT-008", "CFG-RLD-002")
def test_reload_that_removes_its_user_closes_the_leaf() -> None:
    """After a reload, a leaf node stays connected only if its login would still give the same result."""
    net = Net()
    hub, leaf, here, _ = limited(net)
    other, _ = net.join(net.server("other"), hub, LeafRemoteOptions(user="bb", password="bb"))
    assert b"maximum account active connections exceeded" in other.seen
    hub.step(SecurityChanged(LIMITED))
    assert "closed" not in leaf.log[-1]
    account = LIMITED.accounts[0]
    hub.step(SecurityChanged(replace(LIMITED, accounts=(replace(account, users=account.users[:1]),))))
    assert here.other is None
    assert "Leafnode connection closed: Credentials Revoked - Remote: leaf" in hub.log[-1]
    assert leaf.log[-1].endswith("Remote: hub")


@pytest.mark.req("LEAF-CON-006")
def test_a_leaf_connects_to_a_hub_that_advertises_no_urls() -> None:
    """A hub with ``no_advertise`` sends no ``leafnode_urls``, and its port is still a leaf node port."""
    net = Net()
    hub, leaf = net.server("hub", leaf=replace(OF_LEAF_PORT, urls=())), net.server("leaf")
    here, _ = net.join(leaf, hub)
    assert b"leafnode_urls" not in here.seen
    assert (here.closed, len(leaf.broker.leafnodes.links)) == ("", 1)


@pytest.mark.req("LEAF-CON-010")
@pytest.mark.parametrize(
    ("cluster", "error", "reason", "delay"),
    [
        ("east", b"remote leafnode has same cluster name", "Cluster Names Identical", 30 * SECOND),
        ("a b", b"cluster name cannot contain spaces", "Protocol Violation", 0),
    ],
)
def test_leaf_with_hubs_cluster_name_or_a_space_in_it_is_rejected(
    cluster: str, error: bytes, reason: str, delay: int
) -> None:
    """The hub refuses a leaf whose cluster name equals its own or contains a space."""
    net = Net()
    hub, leaf = net.server("hub"), net.server("leaf")
    hub.broker.options.cluster_name, leaf.broker.options.cluster_name = "east", cluster
    here, there = net.join(leaf, hub)
    assert crossed(here) == [b"-ERR '%b'" % error]
    assert (there.closed, leaf.broker.leafnodes.links) == (reason, {})
    assert any("Delaying attempt to reconnect for 30s" in line for line in leaf.log) == bool(delay)


@pytest.mark.req("LEAF-CON-011")
@pytest.mark.parametrize("impatient", ["hub", "leaf"])
def test_leaf_connections_have_their_own_ping_settings(impatient: str) -> None:
    """``ping_interval`` and ``ping_max`` of the leafnodes block apply to inbound and outbound connections."""
    net, quick = Net(), replace(OF_LEAF_PORT, ping_interval=SECOND, ping_max=3)
    hub, leaf = (net.server(name, leaf=quick if name == impatient else OF_LEAF_PORT) for name in ("hub", "leaf"))
    here, there = net.join(leaf, hub)
    watcher, silent = (there, here) if impatient == "hub" else (here, there)
    silent.mute = True
    net.pass_time(3 * SECOND, hub, leaf)
    assert not watcher.closed
    net.pass_time(SECOND, hub, leaf)
    assert watcher.closed == "Stale Connection"


@pytest.mark.req("LEAF-DOM-003")
@pytest.mark.parametrize("subject", [b"ACCOUNT.PING.CONNZ", b"ACCOUNT.PING.STATZ", b"SERVER.PING.CONNZ"])
def test_both_sides_answer_the_monitoring_requests_of_an_account(subject: bytes) -> None:
    """An ordinary account sees its connections on the hub and on the leaf."""
    for server in pair(Net()):
        answers = server.client(b"SUB r 1", b"PUB $SYS.REQ.%b r 0" % subject, b"").take()
        assert [answers.count(b'{"server":{"name":"%b"' % name) for name in (b"hub", b"leaf")] == [1, 1]
