"""Accounts are isolated: no message crosses between them, whoever publishes it (PRO-ACC-001)."""

from dataclasses import dataclass, field

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.subject.grammar import matches
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.core.subject.subjects import literals, patterns

ACCOUNTS = ("A", "B", "C")
SECURITY = SecurityConfig(
    accounts=tuple(
        AccountConfig(name, users=(UserConfig(name, "p"),), jetstream=JetStreamLimits()) for name in ACCOUNTS
    )
)

subscribe = st.tuples(st.just("sub"), st.integers(0, 4), patterns)
publish = st.tuples(st.just("pub"), st.integers(0, 4), literals)
move = st.tuples(st.just("move"), st.integers(0, 4), st.sampled_from(ACCOUNTS).map(str.encode))
steps = st.lists(st.one_of(subscribe, publish, publish, move), max_size=40)


@dataclass
class Person:
    """A client, its current account and its subscriptions in that account."""

    client: VirtualClient
    account: str = ""
    patterns: list[bytes] = field(default_factory=list)
    parser: ClientParser = field(default_factory=ClientParser)

    def move(self, account: str) -> None:
        """Log in to another account, or to the same one again."""
        self.client.send(f'CONNECT {{"verbose":false,"user":"{account}","pass":"p"}}\r\n'.encode())
        self.account, self.patterns = account, []

    def received(self) -> list[tuple[bytes, bytes]]:
        """Return the subjects and bodies of the received messages."""
        frames = self.parser.feed(self.client.receive())
        return [(frame.subject, frame.body) for frame in frames if isinstance(frame, MsgReceived)]


@pytest.mark.req("PRO-ACC-001", "PRO-CON-009")
@given(steps=steps)
def test_no_message_crosses_between_accounts(steps: list[tuple[str, int, bytes]]) -> None:
    """Each client receives only the messages that are published in its current account."""
    server = VirtualServer(BrokerOptions(security=SECURITY))
    people = [Person(server.connect()) for _ in range(5)]
    for index, person in enumerate(people):
        person.move(ACCOUNTS[index % len(ACCOUNTS)])
        person.received()
    for kind, index, what in steps:
        person = people[index]
        if kind == "move":
            person.move(what.decode())
        elif kind == "sub":
            person.patterns.append(what)
            person.client.send(b"SUB %b %d\r\n" % (what, len(person.patterns)))
        else:
            body = person.account.encode()
            person.client.send(b"PUB %b %d\r\n%b\r\n" % (what, len(body), body))
            for other in people:
                wanted = sum(matches(p, what) for p in other.patterns) if other.account == person.account else 0
                assert other.received() == [(what, body)] * wanted


@pytest.mark.req("PRO-ACC-001")
@given(published=st.lists(st.sampled_from(ACCOUNTS), max_size=12), ids=st.lists(st.integers(0, 2), max_size=12))
def test_same_named_streams_in_different_accounts_are_independent(published: list[str], ids: list[int]) -> None:
    """A stream stores only its own account's messages, and detects duplicates only within that account."""
    server = VirtualServer(BrokerOptions(security=SECURITY))
    clients = {}
    create = b'{"name":"S","subjects":["s"]}'
    for account in ACCOUNTS:
        person = Person(server.connect())
        person.move(account)
        person.client.send(b"SUB in 1\r\nPUB $JS.API.STREAM.CREATE.S in %d\r\n%b\r\n" % (len(create), create))
        clients[account] = person.client
    seen: set[tuple[str, int]] = set()
    for account, number in zip(published, ids, strict=False):
        block = b"NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n" % number
        clients[account].send(b'CONNECT {"verbose":false,"headers":true,"user":"%b","pass":"p"}\r\n' % account.encode())
        clients[account].send(b"HPUB s %d %d\r\n%b\r\n" % (len(block), len(block), block))
        seen.add((account, number))
    assert server.broker.jetstream is not None
    for account in ACCOUNTS:
        kept = len(server.broker.jetstream.streams[account].hosts["S"].replica.stream.store)
        assert kept == sum(account == owner for owner, _ in seen)
