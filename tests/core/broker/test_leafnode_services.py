"""Services and accounts across a leaf node link: JetStream domains, mappings and the system account."""

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    MappingConfig,
    MapTarget,
    SecurityConfig,
    UserConfig,
)
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.types.units import SECOND
from tests.support.leafnode_net import Client, Net, Server, crossed


@pytest.mark.req("LEAF-DOM-001", "CLU-DOM-001", "LEAF-MSG-003")
def test_leaf_client_uses_hub_jetstream_through_its_domain() -> None:
    """A leaf's clients can use the hub's streams and consumers, including acknowledgements."""
    net = Net()
    hub, leaf = net.server("hub", "hub"), net.server("leaf", "leaf")
    net.join(leaf, hub)
    client = leaf.client(b"SUB in.> 1")
    created = b'{"name":"S","subjects":["s.>"]}'
    client.send(b"PUB $JS.hub.API.STREAM.CREATE.S in.1 %d" % len(created), created)
    assert b'"did_create":true' in client.take()
    client.send(b"PUB s.1 in.2 1", b"x")
    assert b'{"stream":"S","domain":"hub","seq":1}' in client.take()
    consumer = b'{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}'
    client.send(b"PUB $JS.hub.API.CONSUMER.DURABLE.CREATE.S.c in.3 %d" % len(consumer), consumer)
    assert b'"num_pending":1' in client.take()
    client.send(b"PUB $JS.hub.API.CONSUMER.MSG.NEXT.S.c in.4 0", b"")
    message = client.take()
    assert message.startswith(b"MSG s.1 1 $JS.ACK.S.c.1.1.1.")
    client.send(b"PUB %b in.5 4" % message.split(b" ")[3], b"+ACK")
    assert client.take() == b"MSG in.5 1 0\r\n\r\n"


@pytest.mark.req("LEAF-PRM-004", "LEAF-DOM-001", "STR-API-019")
def test_requests_without_a_domain_prefix_stay_local() -> None:
    """API requests and KV writes without a domain prefix stay local. The prefix reaches the other side."""
    net = Net()
    hub, leaf = net.server("hub", "hub"), net.server("leaf", "leaf")
    net.join(leaf, hub)
    client = leaf.client(b"SUB in 1", b"PUB $JS.API.INFO in 0", b"")
    answer = client.take()
    assert answer.count(b"MSG in 1") == 1
    assert b'"domain":"leaf"' in answer
    bucket = b'{"name":"KV_b","subjects":["$KV.b.>"]}'
    client.send(b"PUB $JS.hub.API.STREAM.CREATE.KV_b in %d" % len(bucket), bucket)
    client.take()
    client.send(b"PUB $KV.b.k in 1", b"x")
    assert client.take().startswith(b"HMSG in 1 ")
    client.send(b"PUB $JS.hub.API.$KV.b.k in 1", b"x")
    assert b'{"stream":"KV_b","domain":"hub","seq":1}' in client.take()


@pytest.mark.req("LEAF-PRM-004")
@pytest.mark.parametrize(("on_hub", "on_leaf"), [(True, True), (True, False), (False, True)])
def test_an_empty_default_domain_shares_jetstream(*, on_hub: bool, on_leaf: bool) -> None:
    """A leaf without JetStream uses its hub's API only if both servers set an empty ``default_js_domain``."""
    net = Net()
    hub = net.server("hub", jetstream=True, default_js_domains=(("$G", ""),) * on_hub)
    leaf = net.server("leaf", default_js_domains=(("$G", ""),) * on_leaf)
    net.join(leaf, hub)
    client = leaf.client(b"SUB in 1", b"PUB $JS.API.INFO in 0", b"")
    assert (b"account_info_response" in client.take()) is (on_hub and on_leaf)


@pytest.mark.req("CLU-DOM-002", "STR-MIR-001")
def test_cross_domain_mirror_needs_the_external_api_prefix() -> None:
    """A mirror finds its origin by the domain's API prefix. The ``domain`` shorthand is for clients to translate."""
    net = Net()
    hub, leaf = net.server("hub", "hub"), net.server("leaf", "leaf")
    net.join(leaf, hub)
    there, here = hub.client(b"SUB in 1"), leaf.client(b"SUB in 1")

    def ask(client: Client, endpoint: str, body: str) -> str:
        client.take()
        client.send(f"PUB $JS.API.{endpoint} in {len(body)}".encode(), body.encode())
        return client.take().decode()

    assert "did_create" in ask(there, "STREAM.CREATE.O", '{"name":"O","subjects":["o"]}')
    there.send(b"PUB o 1", b"x")
    short = ask(here, "STREAM.CREATE.M", '{"name":"M","mirror":{"name":"O","domain":"hub"}}')
    assert '"err_code":10025' in short
    made = ask(here, "STREAM.CREATE.M", '{"name":"M","mirror":{"name":"O","external":{"api":"$JS.hub.API"}}}')
    assert '"external":{"api":"$JS.hub.API","deliver":""}' in made
    net.pass_time(5 * SECOND, hub, leaf)
    assert '"messages":1' in ask(here, "STREAM.INFO.M", "")


@pytest.mark.req("LEAF-MSG-005", "PRO-ACC-005")
def test_messages_of_a_leaf_are_mapped_by_the_hub() -> None:
    """The hub advertises a mapping's source as interest, and delivers to the destination, including queue groups."""
    net = Net()
    mapped = AccountConfig("$G", mappings=(MappingConfig("src", (MapTarget("dst"),)),))
    hub, leaf = net.server("hub", security=SecurityConfig((mapped,))), net.server("leaf")
    _, there = net.join(leaf, hub)
    plain, member = hub.client(b"SUB dst 1", b"SUB src 2"), hub.client(b"SUB dst q 1")
    leaf.client(b"PUB src 1", b"x")
    assert crossed(there) == [b"LMSG src 1"]
    assert (plain.take(), member.take()) == (b"MSG dst 1 1\r\nx\r\n", b"MSG dst 1 1\r\nx\r\n")


@pytest.mark.req("STR-API-012", "CLU-DOM-004")
def test_account_with_leafs_gets_no_jetstream_disabled_error() -> None:
    """An account without JetStream gets an error only while it has no leaf node that could answer instead."""
    net = Net()
    accounts = (AccountConfig("A", users=(UserConfig("a", "a"),)), AccountConfig("B", jetstream=JetStreamLimits()))
    hub, leaf = net.server("hub", "hub", SecurityConfig(accounts)), net.server("leaf")
    client = hub.client(b"SUB in 1", b"PUB $JS.API.INFO in 0", b"", user="a")
    assert b'"err_code":10039' in client.take()
    net.join(leaf, hub, LeafRemoteOptions(user="a", password="a"))
    client.send(b"PUB $JS.API.INFO in 0", b"")
    assert client.take() == b""


@pytest.mark.req("EVT-SYS-004")
def test_leaf_connect_and_disconnect_publish_system_events() -> None:
    """A leaf node's connect and disconnect events are like a client's, with the kind ``Leafnode``."""
    net = Net()
    system = AccountConfig("SYS", users=(UserConfig("sys", "sys"),))
    account = AccountConfig("B", users=(UserConfig("bb", "bb"),))
    hub = net.server("hub", security=SecurityConfig((system, account), system_account="SYS"))
    watcher = hub.client(b"SUB $SYS.ACCOUNT.B.> 1", user="sys")
    here, _ = net.join(net.server("leaf"), hub, LeafRemoteOptions(user="bb", password="bb"))
    actual = watcher.take()
    assert b"MSG $SYS.ACCOUNT.B.CONNECT " in actual
    assert b'"leafnodes":1' in actual
    assert b'"kind":"Leafnode"' in actual
    net.lose(here)
    gone = watcher.take()
    assert b"MSG $SYS.ACCOUNT.B.DISCONNECT " in gone
    assert b'"leafnodes":0' in gone


@pytest.mark.req("LEAF-DOM-002")
def test_system_requests_cross_only_system_account_links() -> None:
    """Both servers answer across a link between system accounts. A link between other accounts forwards no request."""
    net = Net()
    security = SecurityConfig((AccountConfig("SYS", users=(UserConfig("sys", "sys"),)),), system_account="SYS")
    hub, leaf = net.server("hub", security=security), net.server("leaf", security=security)
    net.join(leaf, hub, LeafRemoteOptions(account="SYS", user="sys", password="sys"))
    client = leaf.client(b"SUB in 1", b"PUB $SYS.REQ.SERVER.PING.IDZ in 0", b"", user="sys")
    answers = client.take()
    assert b'"name":"leaf"' in answers
    assert b'"name":"hub"' in answers
    other = net.server("other", "other")
    net.join(other, net.server("open", "open"))
    asker = other.client(b"SUB in 1", b"PUB $SYS.REQ.USER.INFO in 0", b"")
    assert asker.take().count(b"MSG in") == 1


def with_stream(net: Net, name: str) -> Server:
    """Return a server with a domain of its name and a stream of that name on the subject ``both``."""
    server = net.server(name, name)
    body = b'{"name":"%b","subjects":["both"]}' % name.encode()
    server.client(b"SUB in 1", b"PUB $JS.API.STREAM.CREATE.%b in %d" % (name.encode(), len(body)), body)
    return server


@pytest.mark.req("CLU-DOM-006")
def test_streams_in_both_domains_ack_a_shared_subject() -> None:
    """If streams in two domains listen on one subject, both acknowledge a message, and the local one does so first."""
    net = Net()
    hub, leaf = with_stream(net, "hub"), with_stream(net, "leaf")
    net.join(leaf, hub)
    for here, there in ((leaf, "hub"), (hub, "leaf")):
        answers = here.client(b"SUB in 1", b"PUB both in 1", b"x").take()
        near = answers.index(b'"domain":"%b"' % here.broker.options.domain.encode())
        assert near < answers.index(b'"domain":"%b"' % there.encode())


@pytest.mark.req("CLU-DOM-005")
def test_leaf_advisories_reach_the_hub_with_their_domain() -> None:
    """A subscriber to JetStream advisories on the hub also receives the leaf's advisories."""
    net = Net()
    hub, leaf = net.server("hub", "hub"), net.server("leaf", "leaf")
    net.join(leaf, hub)
    watcher = hub.client(b"SUB $JS.EVENT.ADVISORY.STREAM.> 1")
    body = b'{"name":"S","subjects":["s"]}'
    leaf.client(b"SUB in 1", b"PUB $JS.API.STREAM.CREATE.S in %d" % len(body), body)
    reported = watcher.take()
    assert b"$JS.EVENT.ADVISORY.STREAM.CREATED.S" in reported
    assert b'"domain":"leaf"' in reported
