"""A reload's cost is proportional to what changed, and revoked permissions apply at once however many there are."""

from dataclasses import replace
from typing import Final

import pytest

from refjs.core.account.config import (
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
from refjs.core.engine.events import LimitsChanged, SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MILLISECOND
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.compiled_core import needs_interpreted_core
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
    """Return a server that works incrementally, and a client with ten subscriptions for each tenant."""
    security = SecurityConfig(accounts=(_HUB, *tenants))
    server = VirtualServer(BrokerOptions(security=security, jetstream=False))
    server.finishes_work = False
    return server, [enter(server, tenant.users[0].name, *_SUBS) for tenant in tenants]


def _calls_of_one_change(count: int, changed: AccountConfig) -> int:
    tenants = _tenants(count)
    server, _ = _serve(tenants)
    _reload(server, tenants)  # excludes the one-time cost of the first reload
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
@needs_interpreted_core
def test_unchanged_accounts_add_little_to_the_cost_of_a_reload(changed: AccountConfig) -> None:
    """An unchanged account, with its user, imports and client, adds only a few function calls to a reload."""
    few, many = _calls_of_one_change(10, changed), _calls_of_one_change(60, changed)

    assert (many - few) / 50 < 20


@pytest.mark.req("CFG-RLD-002", "PRO-ACC-002")
@needs_interpreted_core
def test_reload_of_chained_imports_is_linear_in_accounts() -> None:
    """If each account imports from the previous one and all exports change, the cost is linear in the accounts."""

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
@needs_interpreted_core
def test_reload_with_unchanged_limits_visits_no_clients() -> None:
    """A reload that does not change the client limits does no work for each client."""

    def calls(count: int) -> int:
        server, _ = _serve(_tenants(count))
        now = server.broker.options
        same = LimitsChanged(now.max_payload, 512, now.max_connections, now.ping_interval, now.ping_max, now.bounds)
        return count_calls(lambda: server.turn(same))

    assert calls(20) <= calls(2)


@pytest.mark.req("PRO-AUT-008")
def test_denied_subscriptions_get_no_messages_while_awaiting_removal() -> None:
    """The last client is notified several turns after the reload, but gets nothing meanwhile from a cached route."""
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
def test_denied_queue_member_takes_no_messages_from_its_group() -> None:
    """While the denied subscription awaits removal, the other member of the queue group gets every message."""
    mixed = replace(_tenant(_TENANTS), users=(UserConfig("a", "a"), UserConfig("b", "b")))
    server, _ = _serve([*_tenants(), mixed])
    stays, goes = enter(server, "a", "SUB news.q crew 1"), enter(server, "b", "SUB news.q crew 1")
    mixed = replace(mixed, users=(UserConfig("a", "a"), UserConfig("b", "b", permissions=_NO_NEWS)))

    _reload(server, [*_tenants(permissions=_NO_NEWS), mixed])
    stays.send(b"PUB news.q 0\r\n\r\n" * 20)

    assert (stays.receive().count(b"MSG"), goes.receive()) == (20, b"")


@pytest.mark.req("PRO-AUT-008")
def test_new_permissions_apply_before_a_clients_next_operation() -> None:
    """A client that the reload has not reached cannot publish, and gets its subscription errors before any reply."""
    server, clients = _serve(_tenants())
    _reload(server, _tenants(permissions=_NO_NEWS))

    clients[-1].send(b"PUB x 0\r\n\r\nPING\r\n")

    lines = clients[-1].receive().splitlines()
    assert all(b"Violation for Subscription" in line for line in lines[:10])
    assert lines[10:] == [b"-ERR 'Permissions Violation for Publish to \"x\"'", b"PONG"]


@pytest.mark.req("PRO-AUT-008", "PRO-PRM-004")
@pytest.mark.parametrize("permissions", [None, Permissions(subscribe=SubjectRule(deny=("other",)))])
def test_newly_allowed_subject_is_delivered_immediately(permissions: Permissions | None) -> None:
    """A wildcard subscription receives a previously denied subject before the reload has reached its client."""
    server, _ = _serve(_tenants())
    client, other = enter(server, "t0", "SUB * 1"), enter(server, "t0", "SUB x 1")
    tenants = _tenants(permissions=Permissions())
    _reload(server, [_tenant(0, permissions), *tenants[1:]])

    other.send(b"PUB secret 0\r\n\r\n")

    assert client.receive() == b"MSG secret 1 0\r\n\r\n"


@pytest.mark.req("PRO-AUT-008")
def test_second_reload_does_not_restore_denied_subscriptions() -> None:
    """A subscription that one reload denies is removed, even if a second reload allows it before the removal."""
    server, clients = _serve(_tenants())
    _reload(server, _tenants(permissions=_NO_NEWS))
    clients.pop().close()
    _reload(server, _tenants())
    server.advance(MILLISECOND)

    assert all(client.receive().count(b"-ERR") == 10 for client in clients)


@pytest.mark.req("PRO-AUT-008", "PRO-ACC-006")
def test_forbidden_subscriptions_do_not_count_against_a_new_limit() -> None:
    """A client stays connected if it is within the new limit once the reload has removed its denied subscriptions."""
    server, clients = _serve(_tenants())
    limits = AccountLimits(max_subscriptions=1)
    _reload(server, [replace(tenant, limits=limits) for tenant in _tenants(permissions=_NO_NEWS)])

    assert not any(client.closed for client in clients)


@pytest.mark.req("PRO-AUT-008", "PRO-PRM-006")
def test_reload_revokes_pending_response_permissions() -> None:
    """A reload ends the permission to respond to earlier requests, even for a user that did not change."""
    tenants = _tenants(2)
    server, clients = _serve(tenants)
    enter(server, "hub", "PUB news.1 back 0", "")
    clients[0].receive()
    _reload(server, tenants[:1])

    clients[0].send(b"PUB back 0\r\n\r\n")

    assert clients[0].receive() == b"-ERR 'Permissions Violation for Publish to \"back\"'\r\n"
