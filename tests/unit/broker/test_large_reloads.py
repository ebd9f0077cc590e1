"""A reload costs in proportion to what has changed, and what it takes away is gone at once, however much it is."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

import pytest

from refjs.account.config import (
    AccountConfig,
    AccountLimits,
    Permissions,
    ResponseRule,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    SubjectRule,
    UserConfig,
)
from refjs.engine.events import LimitsChanged, SecurityChanged
from refjs.engine.options import BrokerOptions
from refjs.testing.virtual import VirtualClient, VirtualServer
from refjs.types.units import MILLISECOND
from tests.conftest import CORE_IS_COMPILED
from tests.support.call_counts import count_calls
from tests.support.virtual_api import enter

_RESPONDS: Final = Permissions(SubjectRule(("svc.>",)), SubjectRule(deny=("secret",)), ResponseRule())
_NO_NEWS: Final = Permissions(SubjectRule(deny=("x",)), SubjectRule(deny=("news.>",)))
_HUB: Final = AccountConfig(
    "HUB",
    users=(UserConfig("hub", "hub"),),
    stream_exports=(StreamExport("news.>"),),
    service_exports=(ServiceExport("svc.>"),),
)
_SUBS: Final = [f"SUB news.{number} {number}" for number in range(10)]
_TENANTS: Final = 40
_counts_calls = pytest.mark.skipif(CORE_IS_COMPILED, reason="calls inside of compiled code are not seen")


def _tenant(number: int, permissions: Permissions | None = _RESPONDS) -> AccountConfig:
    return AccountConfig(
        f"T{number}",
        users=(UserConfig(f"t{number}", f"t{number}", permissions=permissions),),
        stream_imports=(StreamImport("HUB", "news.>"),),
        service_imports=(ServiceImport("HUB", f"svc.{number}"),),
    )


def _tenants(count: int = _TENANTS, permissions: Permissions | None = _RESPONDS) -> list[AccountConfig]:
    return [_tenant(number, permissions) for number in range(count)]


def _reload(server: VirtualServer, tenants: list[AccountConfig], hub: AccountConfig = _HUB) -> None:
    server.turn(SecurityChanged(SecurityConfig(accounts=(hub, *tenants))))


def _serve(tenants: list[AccountConfig]) -> tuple[VirtualServer, list[VirtualClient]]:
    """Return a server that works in parts, and a client with ten subscriptions for each tenant."""
    security = SecurityConfig(accounts=(_HUB, *tenants))
    server = VirtualServer(BrokerOptions(security=security, jetstream=False, incremental=True))
    return server, [enter(server, tenant.users[0].name, *_SUBS) for tenant in tenants]


def _calls_of_one_change(count: int, changed: AccountConfig) -> int:
    tenants = _tenants(count)
    server, _ = _serve(tenants)
    _reload(server, tenants)  # what is loaded for the first one does not count
    return count_calls(lambda: _reload(server, [changed, *tenants[1:]]))


@pytest.mark.req("CFG-RLD-002")
@pytest.mark.parametrize(
    "changed",
    [
        _tenant(0, _NO_NEWS),
        replace(_tenant(0), limits=AccountLimits(max_subscriptions=100)),
        replace(_tenant(0), stream_imports=(StreamImport("HUB", "news.1"),), service_imports=()),
        _tenant(999),
    ],
    ids=["user", "limit", "imports", "another account"],
)
@_counts_calls
def test_what_has_not_changed_costs_little(changed: AccountConfig) -> None:
    """An account that stays as it is, with its user, its imports and its client, takes a few calls of a reload."""
    few, many = _calls_of_one_change(10, changed), _calls_of_one_change(60, changed)

    assert (many - few) / 50 < 20


@pytest.mark.req("CFG-RLD-002", "PRO-ACC-002")
@_counts_calls
def test_accounts_that_change_together_are_connected_once() -> None:
    """Where each account imports from the one before it, and all exports change, twice as many cost twice as much."""

    def chain(count: int, subject: str) -> list[AccountConfig]:
        imports = [(StreamImport(f"T{max(number - 1, 0)}", "a.b"),) * bool(number) for number in range(count)]
        exports = (StreamExport(subject),)
        return [replace(_tenant(at), stream_exports=exports, stream_imports=each) for at, each in enumerate(imports)]

    def calls(count: int) -> int:
        server, _ = _serve(chain(count, "a.>"))
        _reload(server, chain(count, "a.>"))
        changed = chain(count, "a.*")
        return count_calls(lambda: _reload(server, changed))

    assert calls(40) < 2.2 * calls(20)


@pytest.mark.req("CFG-RLD-003")
@_counts_calls
def test_limits_that_stay_concern_no_client() -> None:
    """A reload that leaves the limits of clients as they are looks at none of them."""

    def calls(count: int) -> int:
        server, _ = _serve(_tenants(count))
        now = server.broker.options
        same = LimitsChanged(now.max_payload, 512, now.max_connections, now.ping_interval, now.ping_max, now.bounds)
        return count_calls(lambda: server.turn(same))

    assert calls(20) <= calls(2)


@pytest.mark.req("PRO-AUT-008")
def test_forbidden_subscriptions_end_in_parts_and_receive_nothing_meanwhile() -> None:
    """The last client is told some turns later, and from the reload on gets nothing by a route that was known."""
    server, clients = _serve(_tenants())
    hub = enter(server, "hub", "PUB news.1 0", "")
    assert all(client.receive() == b"MSG news.1 1 0\r\n\r\n" for client in clients)

    _reload(server, _tenants(permissions=_NO_NEWS))
    hub.send(b"PUB news.1 0\r\n\r\n")

    assert clients[-1].receive() == b""
    server.advance(MILLISECOND)
    reported = [b'Permissions Violation for Subscription to "news.%d" (sid "%d")' % (sid, sid) for sid in range(10)]
    assert {client.receive() for client in clients} == {b"".join(b"-ERR '%b'\r\n" % each for each in reported)}
    assert sum("Removed sub" in line.text for line in server.log) == 10 * _TENANTS


@pytest.mark.req("PRO-AUT-008", "PRO-DLV-002")
def test_a_member_that_is_forbidden_takes_nothing_from_its_group() -> None:
    """While its subscription waits for its end, the other member of the group gets every message."""
    mixed = replace(_tenant(_TENANTS), users=(UserConfig("a", "a"), UserConfig("b", "b")))
    server, _ = _serve([*_tenants(), mixed])
    stays, goes = enter(server, "a", "SUB news.q crew 1"), enter(server, "b", "SUB news.q crew 1")
    mixed = replace(mixed, users=(UserConfig("a", "a"), UserConfig("b", "b", permissions=_NO_NEWS)))

    _reload(server, [*_tenants(permissions=_NO_NEWS), mixed])
    stays.send(b"PUB news.q 0\r\n\r\n" * 20)

    assert (stays.receive().count(b"MSG"), goes.receive()) == (20, b"")


@pytest.mark.req("PRO-AUT-008")
def test_a_client_that_speaks_is_held_to_its_new_permissions_first() -> None:
    """Before its turn has come it may not publish, and learns of its subscriptions ahead of any answer."""
    server, clients = _serve(_tenants())
    _reload(server, _tenants(permissions=_NO_NEWS))

    clients[-1].send(b"PUB x 0\r\n\r\nPING\r\n")

    lines = clients[-1].receive().splitlines()
    assert all(b"Violation for Subscription" in line for line in lines[:10])
    assert lines[10:] == [b"-ERR 'Permissions Violation for Publish to \"x\"'", b"PONG"]


@pytest.mark.req("PRO-AUT-008", "PRO-PRM-004")
@pytest.mark.parametrize("permissions", [None, Permissions(subscribe=SubjectRule(deny=("other",)))])
def test_what_a_reload_allows_arrives_at_once(permissions: Permissions | None) -> None:
    """A wildcard gets what was denied to it before, though it has not been looked at yet."""
    server, _ = _serve(_tenants())
    client, other = enter(server, "t0", "SUB * 1"), enter(server, "t0", "SUB x 1")
    tenants = _tenants(permissions=Permissions())
    _reload(server, [_tenant(0, permissions), *tenants[1:]])

    other.send(b"PUB secret 0\r\n\r\n")

    assert client.receive() == b"MSG secret 1 0\r\n\r\n"


@pytest.mark.req("PRO-AUT-008")
def test_a_second_reload_brings_no_subscription_back() -> None:
    """What the first one forbade ends, though the second one allows it before its turn has come."""
    server, clients = _serve(_tenants())
    _reload(server, _tenants(permissions=_NO_NEWS))
    clients.pop().close()
    _reload(server, _tenants())
    server.advance(MILLISECOND)

    assert all(client.receive().count(b"-ERR") == 10 for client in clients)


@pytest.mark.req("PRO-AUT-008", "PRO-ACC-006")
def test_forbidden_subscriptions_do_not_count_against_a_new_limit() -> None:
    """A client stays whose subscriptions are few enough without those that the same reload ends."""
    server, clients = _serve(_tenants())
    limits = AccountLimits(max_subscriptions=1)
    _reload(server, [replace(tenant, limits=limits) for tenant in _tenants(permissions=_NO_NEWS)])

    assert not any(client.closed for client in clients)


@pytest.mark.req("PRO-AUT-008", "PRO-PRM-006")
def test_no_request_from_before_a_reload_may_be_answered() -> None:
    """Leave to respond ends with a reload, also for a user of which nothing changes."""
    tenants = _tenants(2)
    server, clients = _serve(tenants)
    enter(server, "hub", "PUB news.1 back 0", "")
    clients[0].receive()
    _reload(server, tenants[:1])

    clients[0].send(b"PUB back 0\r\n\r\n")

    assert clients[0].receive() == b"-ERR 'Permissions Violation for Publish to \"back\"'\r\n"
