"""Message tracing across routes and leaf node connections."""

import json
from typing import Any, Final

import pytest

from refjs.core.account.config import (
    AccountConfig,
    Permissions,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    SubjectRule,
    UserConfig,
)
from refjs.core.engine.message_trace import NOT_FOLLOWED, NOT_SUPPORTED, SUBSCRIBE_DENIED
from refjs.core.types.units import MILLISECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.scripted_links import leaf_of

pytestmark = pytest.mark.req("PRO-TRC-002")

_NO_SECRETS: Final = SubjectRule(deny=("secret.x",))
ACCOUNTS: Final = SecurityConfig(
    (
        AccountConfig(
            "A",
            users=(UserConfig("a", "a"), UserConfig("l", "l", permissions=Permissions(_NO_SECRETS, _NO_SECRETS))),
            stream_exports=(StreamExport("news"),),
            service_exports=(ServiceExport("closed"), ServiceExport("open", allow_trace=True)),
        ),
        AccountConfig(
            "B",
            users=(UserConfig("b", "b"),),
            stream_imports=(StreamImport("A", "news"),),
            service_imports=(ServiceImport("A", "closed"), ServiceImport("A", "open")),
        ),
        AccountConfig(
            "C",
            users=(UserConfig("c", "c"),),
            stream_imports=(StreamImport("A", "news", prefix="p", allow_trace=True),),
        ),
    )
)
LEAF_USER: Final = {"user": "l", "pass": "l"}


def trace(
    net: ClusterNet, client: Client, subject: str, *more: tuple[bytes, bytes], only: bool = False
) -> dict[str, Any]:
    """Publish a traced message. Return each server's events, without their times and connection IDs."""
    sid = client.sub("trace")
    pairs = [(b"Nats-Trace-Dest", b"trace"), *([(b"Nats-Trace-Only", b"true")] if only else []), *more]
    net.run(5 * MILLISECOND)
    client.send(wire.hpub(subject.encode(), headers.build(b"", pairs), b"x"))
    net.run(50 * MILLISECOND)
    client.unsub(sid)
    return events_of(client)


def events_of(client: Client) -> dict[str, Any]:
    """Return the events in the traces that ``client`` has received, by server."""
    found: dict[str, Any] = {}
    for record in map(json.loads, client.take()):
        assert record["server"]["name"] not in found
        assert record.get("hops", 0) == len([event for event in record["events"] if "hop" in event])
        found[record["server"]["name"]] = [
            " ".join(str(value) for name, value in event.items() if name not in {"ts", "cid"})
            for event in record["events"]
        ]
    return found


def subscriber(net: ClusterNet, server: str, subject: str, user: str = "") -> Client:
    """Return a client of ``server`` that subscribes to ``subject``."""
    client = net.connect(server, user)
    client.sub(subject)
    return client


@pytest.mark.parametrize("only", [False, True])
def test_each_server_on_the_route_reports_its_own_trace_events(*, only: bool) -> None:
    """The publisher's server shows a hop for each route. A trace-only message reaches no subscriber."""
    net = ClusterNet()
    subscribers = [subscriber(net, name, "x") for name in ("n2", "n3")]
    assert trace(net, net.connect("n1"), "x", only=only) == {
        "n1": ["in 0 $G x", "eg 1 n2 1", "eg 1 n3 2"],
        "n2": ["in 1 n1 $G x", "eg 0 x"],
        "n3": ["in 1 n1 $G x", "eg 0 x"],
    }
    hops = [headers.get(message.headers, b"Nats-Trace-Hop") for each in subscribers for message in each.messages]
    assert hops == ([] if only else [b"1", b"2"])


def test_trace_reports_the_result_of_a_replicated_publish() -> None:
    """The leader's trace waits for the commit. Neither a trace-only publish nor a trace-only request has an effect."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    net.crown("n2", "S")
    assert trace(net, client, "s")["n2"] == ["in 1 n1 $G s", "js S s"]
    assert trace(net, client, "s", only=True)["n2"] == ["in 1 n1 $G s", "js S s"]
    assert trace(net, client, "s", (b"Nats-Expected-Last-Sequence", b"9"))["n2"][1] == "js S wrong last sequence: 1"
    for request in ("PURGE", "DELETE"):
        trace(net, client, f"$JS.API.STREAM.{request}.S", only=True)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1


def test_a_stream_import_is_traced_where_its_subscriber_is() -> None:
    """One hop serves all accounts on a peer. Only an import that allows tracing shows its subscribers."""
    net = ClusterNet(security=ACCOUNTS)
    subscribers = [subscriber(net, "n2", *each) for each in (("news", "a"), ("news", "b"), ("p.news", "c"))]
    assert trace(net, net.connect("n1", "a"), "news") == {
        "n1": ["in 0 A news", "eg 1 n2 1"],
        "n2": ["in 1 n1 A news", "se B news", "se C p.news", "eg 0 news", "eg 0 C news"],
    }
    assert [each.take() for each in subscribers] == [[b"x"]] * 3


@pytest.mark.parametrize("only", [False, True])
def test_a_service_on_another_server_is_traced_if_its_export_allows_it(*, only: bool) -> None:
    """The other server's trace returns to the importing account, and never appears in the exporting account."""
    net = ClusterNet(security=ACCOUNTS)
    services, spy = (
        [subscriber(net, "n2", each, "a") for each in ("open", "closed")],
        subscriber(net, "n2", "trace", "a"),
    )
    client = net.connect("n1", "b")
    assert trace(net, client, "open", only=only) == {
        "n1": ["in 0 B open", "si A open open", "eg 1 n2 1"],
        "n2": ["in 1 n1 A open", "eg 0 open"],
    }
    assert trace(net, client, "closed", only=only) == {"n1": ["in 0 B closed", "si A closed closed"]}
    assert [len(each.take()) for each in (*services, spy)] == [not only, not only, 0]


@pytest.mark.parametrize(("only", "error"), [(False, NOT_FOLLOWED), (True, NOT_SUPPORTED)])
def test_a_server_that_cannot_trace_gets_no_trace_only_message(error: str, *, only: bool) -> None:
    """An old leaf node would deliver it."""
    net = ClusterNet()
    leaf = leaf_of(net, "n1", "east", protocol=1).send(b"LS+ x")
    assert trace(net, net.connect("n1"), "x", only=only) == {"n1": ["in 0 $G x", f"eg 4 east-n1 1 {error}"]}
    assert len([line for line in leaf.take() if line.startswith(b"HMSG")]) == (not only)


@pytest.mark.req("PRO-TRC-003")
def test_a_trace_continues_on_a_leaf_node_unless_permissions_stop_it() -> None:
    """The hop to a leaf node is numbered below the hop to its hub server."""
    net = ClusterNet(security=ACCOUNTS)
    leaf_of(net, "n2", "east", **LEAF_USER).send(b"LS+ secret.*")
    client = net.connect("n1", "a")
    assert trace(net, client, "secret.y")["n2"] == ["in 1 n1 A secret.y", "eg 4 east-n2 1.1"]
    assert trace(net, client, "secret.x")["n2"] == ["in 1 n1 A secret.x", f"eg 4 east-n2 1.1 {SUBSCRIBE_DENIED}"]


@pytest.mark.req("PRO-TRC-003")
def test_a_leaf_node_can_send_traces_only_where_it_may_publish() -> None:
    """A traced message from a leaf node continues its hops. A forbidden destination drops it, but not the link."""
    net = ClusterNet(security=ACCOUNTS)
    leaf, watcher = leaf_of(net, "n1", "east", **LEAF_USER), subscriber(net, "n3", "*.x", "a")
    receiver = subscriber(net, "n2", "x", "a")
    leaf.take()
    for destination in (b"secret.x", b"trace.x"):
        block = headers.build(b"", [(b"Nats-Trace-Dest", destination), (b"Nats-Trace-Hop", b"3")])
        leaf.send(b"HMSG x %d %d" % (len(block), len(block)), block)
    assert leaf.take() == [b"-ERR 'Permissions Violation for Publish to \"secret.x\"'"]
    assert events_of(watcher) == {"n1": ["in 4 east-n1 A x", "eg 1 n2 3.1"], "n2": ["in 1 n1 A x", "eg 0 x"]}
    assert len(receiver.take()) == 1
