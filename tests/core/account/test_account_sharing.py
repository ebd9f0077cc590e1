"""Messages cross accounts only through an export and a matching import.

Random accounts are compared with a naive model, which applies the rules literally and walks all configurations for each
message. The model has no index or cache, and shares only subject matching with the server.
"""

import re
from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.core.account.config import (
    SecurityConfig,
    ServiceImport,
)
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.subject.grammar import matches
from refjs.testing.virtual import VirtualServer
from tests.support.random_accounts import NAMES, PUBLISHED, SUBSCRIBED, renamed, securities
from tests.support.virtual_api import enter

_FRAME = re.compile(rb"H?MSG (\S+) (\S+)")


def _matches(pattern: str, subject: str) -> bool:
    return matches(pattern.encode(), subject.encode())


def _expected(
    security: SecurityConfig, subscribed: list[tuple[str, str]], account: str, subject: str
) -> Counter[tuple[int, str]]:
    """Return how often each subscription, identified by its index, receives a message, and on which subject."""
    configs = {config.name: config for config in security.accounts}

    def received(name: str, seen: str) -> Counter[tuple[int, str]]:
        positions = [(position, seen) for position, (owner, pattern) in enumerate(subscribed) if owner == name]
        return Counter(each for each in positions if _matches(subscribed[each[0]][1], seen))

    def deliver(name: str, seen: str, crossed: tuple[ServiceImport, ...]) -> Counter[tuple[int, str]]:
        total = received(name, seen)
        for config in security.accounts:
            for item in config.stream_imports:
                if item.account == name and _matches(item.subject, seen):
                    total += received(config.name, "p." + seen if item.prefix else renamed(seen) if item.to else seen)
        for service in configs[name].service_imports:
            if _matches(service.to or service.subject, seen) and all(service is not passed for passed in crossed):
                there = service.subject.partition(".")[0] + seen[1:] if service.to else seen
                total += deliver(service.account, there, (*crossed, service))
        return total

    return deliver(account, subject, ())


@pytest.mark.req("PRO-ACC-001", "PRO-ACC-002", "PRO-ACC-012")
@settings(max_examples=150, deadline=None)
@given(
    securities(),
    st.lists(st.tuples(st.sampled_from(NAMES), st.sampled_from(SUBSCRIBED)), max_size=8),
    st.lists(st.tuples(st.sampled_from(NAMES), st.sampled_from(PUBLISHED)), min_size=1, max_size=5),
)
def test_messages_cross_accounts_only_via_exports_and_imports(
    security: SecurityConfig, subscribed: list[tuple[str, str]], published: list[tuple[str, str]]
) -> None:
    """The recipients, delivery counts and subjects of each message match the naive model."""
    server = VirtualServer(BrokerOptions(security=security, jetstream=False))
    clients = {}
    for name in NAMES:
        clients[name] = server.connect()
        clients[name].send(
            b'CONNECT {"verbose":false,"headers":true,"user":"%b","pass":"%b"}\r\n' % ((name.encode(),) * 2)
        )
    for position, (name, pattern) in enumerate(subscribed):
        clients[name].send(f"SUB {pattern} {position}\r\n".encode())
    for client in clients.values():
        client.receive()
    for name, subject in published:
        clients[name].send(f"PUB {subject} 0\r\n\r\n".encode())
        found = Counter(
            (int(sid), seen.decode()) for client in clients.values() for seen, sid in _FRAME.findall(client.receive())
        )

        assert found == _expected(security, subscribed, name, subject), (name, subject)


def _heard(server: VirtualServer) -> list[object]:
    """Return what each account receives when every account publishes, and the interest that others have in it."""
    accounts = server.broker.accounts.by_name
    clients = [enter(server, name, "SUB > 1") for name in NAMES if name in accounts]
    heard: list[object] = []
    for client in clients:
        client.send(b"".join([b"PUB %b 0\r\n\r\n" % subject.encode() for subject in PUBLISHED]))
        heard += [Counter(_FRAME.findall(each.receive())) for each in clients]
    for account in [accounts[name] for name in NAMES if name in accounts]:
        wanted = Counter(b"_R_" if each.subject.startswith(b"_R_.") else each.subject for each in account.shadows)
        heard.append((wanted, account.links is None, account.service_routes is None))
    for client in clients:
        client.close()
    return heard


@pytest.mark.req("PRO-ACC-002", "CFG-RLD-002")
@settings(max_examples=100, deadline=None)
@given(
    securities(),
    st.lists(st.tuples(securities(), st.sets(st.sampled_from(NAMES)), st.sampled_from(("", "", *NAMES))), max_size=3),
)
@pytest.mark.long
def test_imports_after_a_reload_match_a_fresh_start(
    first: SecurityConfig, reloads: list[tuple[SecurityConfig, set[str], str]]
) -> None:
    """After accounts change, disappear or return, they share the same messages as on a freshly started server."""
    server = VirtualServer(BrokerOptions(security=first, jetstream=False))
    configs = first.accounts
    for other, changed, gone in reloads:
        _heard(server)  # This fills the route caches.
        configs = tuple(new if new.name in changed else old for old, new in zip(configs, other.accounts, strict=True))
        there = {config.name: config for config in configs if config.name != gone}
        server.turn(SecurityChanged(replace(first, accounts=tuple(there.values()))))
        ordered = tuple(there[name] for name in server.broker.accounts.by_name if name in there)
        fresh = VirtualServer(BrokerOptions(security=replace(first, accounts=ordered), jetstream=False))

        assert _heard(server) == _heard(fresh)
