"""Exports and imports on a running server, as the configuration changes and as importers and requesters leave."""

from dataclasses import replace

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    LatencyConfig,
    MappingConfig,
    MapTarget,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MINUTE
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import enter

_A = AccountConfig(
    "A",
    users=(UserConfig("a", "a"),),
    jetstream=JetStreamLimits(),
    stream_exports=(StreamExport("news.>"),),
    service_exports=(ServiceExport("ask", latency=LatencyConfig("metric")), ServiceExport("plain")),
)
_B = AccountConfig(
    "B",
    users=(UserConfig("b", "b"),),
    stream_imports=(StreamImport("A", "news.>", prefix="from"),),
    service_imports=(ServiceImport("A", "ask"), ServiceImport("A", "plain")),
)
_SHARED = SecurityConfig(accounts=(_A, _B))


@pytest.mark.req("PRO-ACC-002", "CFG-RLD-002")
def test_removing_an_export_or_import_stops_messages_at_once() -> None:
    """Messages stop crossing when the export or the import is removed, and cross again when both are back."""
    server = VirtualServer(BrokerOptions(security=_SHARED))
    a, b = enter(server, "a"), enter(server, "b", "SUB > 1")
    secret = replace(_A, stream_exports=(StreamExport("news.>", ("C",)),))
    alone = replace(_B, stream_imports=())
    for accounts, heard in (((_A, _B), True), ((secret, _B), False), ((_A, alone), False), ((_A, _B), True)):
        server.turn(SecurityChanged(SecurityConfig(accounts=accounts)))
        a.send(b"PUB news.x 0\r\n\r\n")

        assert b.receive() == (b"MSG from.news.x 1 0\r\n\r\n" if heard else b"")


@pytest.mark.req("PRO-ACC-005", "CFG-RLD-002")
def test_mappings_change_while_clients_are_connected() -> None:
    """A mapping applies from the moment it is configured until it is removed."""
    server = VirtualServer(BrokerOptions(security=_SHARED))
    a = enter(server, "a", "SUB > 1")
    mapped = replace(_A, mappings=(MappingConfig("x", (MapTarget("y"),)),))
    for config, subject in ((_A, b"x"), (mapped, b"y"), (_A, b"x")):
        server.turn(SecurityChanged(SecurityConfig(accounts=(config, _B))))
        a.send(b"PUB x 0\r\n\r\n")

        assert a.receive() == b"MSG %b 1 0\r\n\r\n" % subject


@pytest.mark.req("PRO-ACC-003")
def test_finished_service_requests_leave_no_reply_state() -> None:
    """No reply is awaited after a request is answered, has no responder, times out or loses its requester."""
    server = VirtualServer(BrokerOptions(security=_SHARED, jetstream=False))
    b = enter(server, "b", "SUB _I.> 1", "PUB plain _I.1 0", "")
    a = enter(server, "a", "SUB ask 1", "SUB plain 2", "SUB metric 3")
    b.send(b"PUB plain _I.2 0\r\n\r\n")
    reply = a.receive().split()[3]
    a.send(b"PUB %b 0\r\n\r\n" % reply)
    assert b.receive() == b"MSG _I.2 1 0\r\n\r\n"
    b.send(b"PUB plain _I.3 0\r\n\r\n")
    server.advance(2 * MINUTE)
    b.send(b"PUB ask _I.4 0\r\n\r\n")
    b.close()
    replies = server.broker.sharing.answers.get_or_create_reply_route(server.broker.accounts.by_name["A"])

    metric = a.receive()

    assert len(replies) == 0
    assert b'"status":408' in metric
    assert b'"system":0' in metric


@pytest.mark.req("PRO-ACC-001")
def test_account_without_imports_or_exports_has_no_sharing_state() -> None:
    """An account that shares nothing has no cross-account routes, even if other accounts share."""
    other = AccountConfig("O", users=(UserConfig("o", "o"),))
    server = VirtualServer(BrokerOptions(security=SecurityConfig(accounts=(_A, _B, other)), jetstream=False))
    o = enter(server, "o", "SUB x 1")
    o.send(b"PUB x 0\r\n\r\n")
    account = server.broker.accounts.by_name["O"]

    assert o.receive() == b"MSG x 1 0\r\n\r\n"
    assert (account.mappings, account.links, account.service_routes) == (None, None, None)
    assert account.route(b"x").cross_account is None
    assert not account.route(b"x").spreads


@pytest.mark.req("PRO-ACC-004")
def test_push_consumer_follows_interest_through_an_import() -> None:
    """A push consumer delivers while there is a subscriber through an import, and stops when there is none."""
    server = VirtualServer(BrokerOptions(security=_SHARED))
    a = enter(server, "a", "SUB _I.> 1")
    create = '{"stream_name":"S","config":{"name":"C","durable_name":"C","deliver_subject":"news.deliver"}}'
    for subject, body in (
        ("$JS.API.STREAM.CREATE.S", '{"name":"S","subjects":["orders"]}'),
        ("$JS.API.CONSUMER.CREATE.S.C", create),
        ("orders", "1"),
    ):
        a.send(f"PUB {subject} _I.1 {len(body)}\r\n{body}\r\n".encode())
    b = enter(server, "b")
    b.send(b"SUB from.news.deliver 7\r\n")
    assert b.receive().startswith(b"MSG orders 7 $JS.ACK.S.C.1.1.1.")
    b.send(b"UNSUB 7\r\n")
    a.send(b"PUB orders 1\r\n2\r\n")
    assert b.receive() == b""
    b.send(b"SUB from.> 8\r\n")
    assert b.receive().startswith(b"MSG orders 8 $JS.ACK.S.C.1.2.2.")


@pytest.mark.req("PRO-ACC-013", "PRO-AUT-015")
def test_request_does_not_loop_through_cyclic_imports() -> None:
    """JWT claims can contain an import cycle, and the import that closes the cycle forwards nothing."""
    a = replace(_A, service_imports=(ServiceImport("B", "plain"),))
    b = replace(_B, service_exports=(ServiceExport("plain"),), service_imports=(ServiceImport("A", "plain"),))
    server = VirtualServer(BrokerOptions(security=SecurityConfig(accounts=(a, b)), jetstream=False))
    requesters = [enter(server, user, "SUB plain 1") for user in ("a", "b")]
    for requester, heard in zip(requesters, ([1, 1], [0, 1]), strict=True):
        requester.send(b"PUB plain 0\r\n\r\n")

        assert [client.receive().count(b"MSG plain 1 ") for client in requesters] == heard


@pytest.mark.req("PRO-ACC-003")
def test_latency_metrics_are_not_themselves_tracked() -> None:
    """A latency metric may go to another tracked service, but is not measured, because that could loop forever."""
    a = replace(_A, service_imports=(ServiceImport("B", "metric"),))
    measured = (ServiceExport("metric", latency=LatencyConfig("more")),)
    b = replace(_B, service_exports=measured, service_imports=(ServiceImport("A", "ask"),))
    server = VirtualServer(BrokerOptions(security=SecurityConfig(accounts=(a, b)), jetstream=False))
    requester = enter(server, "b", "SUB metric 1", "SUB more 2")
    requester.send(b"PUB ask 0\r\n\r\n")
    received = requester.receive()

    assert (received.count(b"MSG metric 1 "), received.count(b"MSG more 2 ")) == (1, 0)


@pytest.mark.req("PRO-ACC-016")
@pytest.mark.parametrize("queue", ["", "crew "])
def test_service_request_is_not_delivered_to_stream_importers(queue: str) -> None:
    """A request through a service import is not delivered to a stream import of the same subject."""
    a = replace(_A, stream_exports=(StreamExport("plain"),), service_exports=(ServiceExport("plain"),))
    b = replace(_B, stream_imports=(StreamImport("A", "plain"),), service_imports=(ServiceImport("A", "plain", "ask"),))
    server = VirtualServer(BrokerOptions(security=SecurityConfig(accounts=(a, b)), jetstream=False))
    service, other = (enter(server, user, f"SUB plain {queue}1") for user in ("a", "b"))
    service.send(b"PUB plain 0\r\n\r\n")
    assert service.receive().count(b"MSG") + other.receive().count(b"MSG") == (1 if queue else 2)
    for _ in range(10):
        other.send(b"PUB ask 0\r\n\r\n")
    assert (service.receive().count(b"MSG"), other.receive().count(b"MSG")) == (10, 0)
