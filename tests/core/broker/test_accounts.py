"""Accounts are added, changed and removed at run time, and their stored data is kept while they are absent."""

import json

import pytest

from refjs.core.account.account import Account
from refjs.core.account.config import GLOBAL, AccountConfig, AccountLimits, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.engine.accounts import Accounts, configured_accounts
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.testing.virtual import VirtualClient, VirtualServer


class Notes:
    """An account watcher that records its notifications."""

    def __init__(self) -> None:
        self.told: list[tuple[str, str]] = []

    def on_account_added(self, account: Account) -> None:
        self.told.append(("added", account.name))

    def on_account_changed(self, account: Account) -> None:
        self.told.append(("changed", account.name))

    def on_account_removed(self, account: Account) -> None:
        self.told.append(("removed", account.name))


def has_jetstream(security: SecurityConfig) -> list[str]:
    """Return the accounts that have JetStream."""
    return [config.name for config in configured_accounts(security) if config.jetstream is not None]


@pytest.mark.req("PRO-ACC-008", "CFG-JS-004", "PRO-ACC-007")
def test_global_account_has_jetstream_unless_another_enables_it() -> None:
    """The global account has JetStream unless another account enables it. The system account never has it."""
    plain, having = AccountConfig("A"), AccountConfig("B", jetstream=JetStreamLimits())
    assert has_jetstream(SecurityConfig()) == [GLOBAL]
    assert has_jetstream(SecurityConfig(accounts=(plain,))) == [GLOBAL]
    assert has_jetstream(SecurityConfig(accounts=(plain, having))) == ["B"]
    assert has_jetstream(SecurityConfig(accounts=(having,), system_account="B")) == []


def test_watcher_is_notified_once_of_each_account_change() -> None:
    """A watcher is notified of the existing accounts, and then of each addition, change and removal."""
    accounts, notes = Accounts(SecurityConfig(accounts=(AccountConfig("A"),))), Notes()
    accounts.add_watcher(notes)
    assert notes.told == [("added", GLOBAL), ("added", "A"), ("added", "$SYS")]
    notes.told.clear()
    first = accounts.add_or_update(AccountConfig("B"))
    accounts.add_or_update(AccountConfig("B"))
    accounts.add_or_update(AccountConfig("B", jetstream=JetStreamLimits()))
    accounts.remove("B")
    assert accounts.get("B") is None
    assert accounts.add_or_update(AccountConfig("B")) is first, "what it stored is in there"
    assert notes.told == [("added", "B"), ("changed", "B"), ("removed", "B"), ("added", "B")]


def security(*names: str, jetstream: bool = True) -> SecurityConfig:
    """Return the named accounts, each with a user of the same name, and the additional account OTHER."""
    limits = JetStreamLimits() if jetstream else None
    accounts = [AccountConfig(name, users=(UserConfig(name, "p"),), jetstream=limits) for name in names]
    other = AccountConfig("OTHER", users=(UserConfig("other", "p"),), jetstream=JetStreamLimits())
    return SecurityConfig(accounts=(*accounts, other))


def login(server: VirtualServer, name: str) -> VirtualClient:
    """Return a client of the account ``name``."""
    client = server.connect()
    client.send(f'CONNECT {{"verbose":false,"user":"{name}","pass":"p"}}\r\nSUB in 1\r\n'.encode())
    client.receive()
    return client


def ask(client: VirtualClient, subject: str, body: str = "") -> dict[str, object]:
    """Return the answer to a request."""
    client.send(f"PUB $JS.API.{subject} in {len(body)}\r\n{body}\r\n".encode())
    line, _, text = client.receive().partition(b"\r\n")
    assert line.startswith(b"MSG in 1 ")
    answer = json.loads(text)
    assert isinstance(answer, dict)
    return answer


CREATE = '{"name":"S","subjects":["s"]}'


def stored(client: VirtualClient) -> object:
    """Return how many messages the stream ``S`` holds, or the code of the error."""
    answer = ask(client, "STREAM.INFO.S")
    error, state = answer.get("error"), answer.get("state")
    return error["err_code"] if isinstance(error, dict) else state["messages"] if isinstance(state, dict) else None


@pytest.mark.req("CFG-JS-004", "CFG-RLD-002", "PRO-AUT-008")
def test_an_account_that_comes_back_has_its_streams() -> None:
    """A stream survives when its account is removed or loses JetStream, and works again once both are restored."""
    server = VirtualServer(BrokerOptions(security=security("A")))
    client = login(server, "A")
    ask(client, "STREAM.CREATE.S", CREATE)
    client.send(b"PUB s 1\r\n1\r\n")
    server.turn(SecurityChanged(security("A", jetstream=False)))
    assert stored(client) == 10039
    client.send(b"PUB s 1\r\nx\r\n")
    server.turn(SecurityChanged(security()))
    assert client.closed
    server.turn(SecurityChanged(security("A")))
    client = login(server, "A")
    client.send(b"PUB s 1\r\n2\r\n")
    assert stored(client) == 2


@pytest.mark.req("CFG-JS-004", "STR-SEQ-004")
def test_account_missing_at_startup_keeps_its_streams() -> None:
    """The streams of an account that is missing at startup return with the account and can then be deleted."""
    disk = MemoryDisk()
    server = VirtualServer(BrokerOptions(security=security("A")), disk=disk)
    client = login(server, "A")
    ask(client, "STREAM.CREATE.S", CREATE)
    client.send(b"PUB s 1\r\n1\r\n")
    without = VirtualServer(BrokerOptions(security=security()), disk=disk)
    assert without.broker.jetstream is not None
    assert list(without.broker.jetstream.streams) == ["OTHER"]
    without.turn(SecurityChanged(security("A")))
    client = login(without, "A")
    assert stored(client) == 1
    ask(client, "STREAM.DELETE.S")
    again = VirtualServer(BrokerOptions(security=security("A")), disk=disk)
    assert stored(login(again, "A")) == 10059


@pytest.mark.req("PRO-AUT-008", "PRO-ACC-015")
def test_anonymous_client_survives_a_system_user_reload() -> None:
    """If only the system account has users, anonymous clients stay connected when one of those users changes."""

    def system(password: str) -> SecurityConfig:
        return SecurityConfig(accounts=(AccountConfig("$SYS", users=(UserConfig("admin", password),)),))

    server = VirtualServer(BrokerOptions(security=system("a")))
    client, admin = server.connect(), server.connect()
    client.send(b'CONNECT {"verbose":false}\r\nSUB x 1\r\n')
    admin.send(b'CONNECT {"verbose":false,"user":"admin","pass":"a"}\r\n')
    server.turn(SecurityChanged(system("b")))
    client.receive()
    client.send(b"PUB x 1\r\n!\r\n")
    assert client.receive() == b"MSG x 1 1\r\n!\r\n"
    assert admin.closed


@pytest.mark.req("PRO-AUT-008", "PRO-LIV-004")
def test_lowered_subscription_limit_closes_clients_above_it() -> None:
    """A client with more subscriptions than the new limit gets an error and is closed. Other clients stay."""

    def limited(limit: int) -> SecurityConfig:
        limits = AccountLimits(max_subscriptions=limit)
        return SecurityConfig(accounts=(AccountConfig("A", users=(UserConfig("A", "p"),), limits=limits),))

    server = VirtualServer(BrokerOptions(jetstream=False, security=limited(3)))
    many, few = login(server, "A"), login(server, "A")
    many.send(b"SUB x 2\r\nSUB y 3\r\n")
    few.send(b"SUB x 2\r\n")
    server.turn(SecurityChanged(limited(2)))
    assert many.receive() == b"-ERR 'maximum subscriptions exceeded'\r\n"
    assert many.closed
    assert not few.closed
    few.send(b"SUB y 3\r\n")
    assert few.receive() == b"-ERR 'maximum subscriptions exceeded'\r\n"


@pytest.mark.req("PRO-AUT-008", "PRO-ACC-006")
def test_lowered_connection_limit_closes_the_newest_clients() -> None:
    """If an account has more clients than its new limit allows, the newest get an error and are closed."""

    def limited(limit: int) -> SecurityConfig:
        limits = AccountLimits(max_connections=limit)
        return SecurityConfig(accounts=(AccountConfig("A", users=(UserConfig("A", "p"),), limits=limits),))

    server = VirtualServer(BrokerOptions(jetstream=False, security=limited(3)))
    clients = [login(server, "A") for _ in range(3)]
    server.turn(SecurityChanged(limited(1)))
    assert [client.closed for client in clients] == [False, True, True]
    assert clients[2].receive() == b"-ERR 'maximum account active connections exceeded'\r\n"
