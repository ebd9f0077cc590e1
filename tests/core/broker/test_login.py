"""Client login: CONNECT must come first and in time, and operations wait until the login is decided."""

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.account.verdict import Admitted, LoginRefused, Undecided, Verdict
from refjs.core.engine.connection import Connection
from refjs.core.engine.events import DeadlineReached, LimitsChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import SECOND
from refjs.core.wire.connect import ConnectOptions
from refjs.testing.virtual import VirtualClient, VirtualServer

TWO_ACCOUNTS = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "1"),), jetstream=JetStreamLimits()),
        AccountConfig("B", users=(UserConfig("b", "2"),)),
    )
)


def serve(security: SecurityConfig) -> VirtualServer:
    """Return a server configured with ``security``."""
    return VirtualServer(BrokerOptions(security=security))


def login(server: VirtualServer, user: str, password: str) -> VirtualClient:
    """Return a client that has sent CONNECT with the given credentials."""
    client = server.connect()
    client.receive()
    client.send(f'CONNECT {{"verbose":false,"user":"{user}","pass":"{password}"}}\r\n'.encode())
    return client


class Slow:
    """An authenticator that leaves every login undecided."""

    required = announced = True
    nonce = False

    def allows_login_without_connect(self) -> bool:
        """Allow no anonymous clients."""
        return False

    def decide(self, connection: Connection, options: ConnectOptions) -> Verdict:
        return Undecided()


@pytest.mark.req("PRO-CON-004")
def test_ping_before_connect_is_rejected_if_auth_is_required() -> None:
    """A PING instead of CONNECT ends the connection."""
    client = serve(TWO_ACCOUNTS).connect()
    client.receive()
    client.send(b"PING\r\n")
    assert client.receive() == b"-ERR 'Authorization Violation'\r\n"
    assert client.closed


@pytest.mark.req("PRO-CON-010", "PRO-AUT-013")
def test_client_without_connect_gets_an_auth_timeout() -> None:
    """A connection that sends no CONNECT within two seconds is closed."""
    server = serve(TWO_ACCOUNTS)
    client = server.connect()
    client.receive()
    server.advance(2 * SECOND)
    assert client.receive() == b"-ERR 'Authentication Timeout'\r\n"
    assert client.closed


@pytest.mark.req("PRO-ACC-001")
def test_a_message_stays_in_its_account() -> None:
    """A message is delivered only in the account in which it was published."""
    server = serve(TWO_ACCOUNTS)
    here, there = login(server, "a", "1"), login(server, "b", "2")
    for client in (here, there):
        client.send(b"SUB > 1\r\n")
    here.send(b"PUB x 1\r\n!\r\n")
    assert here.receive() == b"MSG x 1 1\r\n!\r\n"
    assert there.receive() == b""


@pytest.mark.req("PRO-AUT-006")
@pytest.mark.parametrize("admitted", [True, False])
def test_operations_are_queued_until_the_login_is_decided(*, admitted: bool) -> None:
    """Queued operations run in order if the client is admitted, and are dropped if it is rejected."""
    server = serve(TWO_ACCOUNTS)
    server.broker.clients.logins.authenticator = Slow()
    client = server.connect()
    client.receive()
    client.send(b'CONNECT {"verbose":false}\r\nSUB x 1\r\n')
    client.send(b"PUB x 1\r\n!\r\n")
    assert client.receive() == b""
    server.broker.clients.decide(client.conn, Admitted("A") if admitted else LoginRefused())
    server.turn(DeadlineReached())
    expected = b"MSG x 1 1\r\n!\r\n" if admitted else b"-ERR 'Authorization Violation'\r\n"
    assert client.receive() == expected
    assert client.closed is not admitted


@pytest.mark.req("CFG-JS-004")
def test_streams_survive_disabling_and_enabling_jetstream() -> None:
    """An account that loses JetStream and then regains it still has its streams."""
    server = serve(TWO_ACCOUNTS)
    client = login(server, "a", "1")
    create = b'{"name":"S","subjects":["s"]}'
    client.send(b"SUB in 1\r\nPUB $JS.API.STREAM.CREATE.S in %d\r\n%b\r\nPUB s 1\r\n!\r\n" % (len(create), create))
    client.receive()
    for limits in (None, JetStreamLimits()):
        server.broker.accounts.add_or_update(AccountConfig("A", users=(UserConfig("a", "1"),), jetstream=limits))
        client.send(b"PUB $JS.API.STREAM.INFO.S in 0\r\n\r\n")
        assert (b'"messages":1' in client.receive()) is (limits is not None)


@pytest.mark.req("PRO-INF-008", "CFG-RLD-003")
def test_reloaded_max_payload_applies_without_a_new_info() -> None:
    """A reload that lowers ``max_payload`` sends no INFO, and a client's next oversized message closes it."""
    server = VirtualServer(BrokerOptions(max_payload=100))
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n')
    client.receive()
    server.turn(LimitsChanged(10, 4096, 100, SECOND, 2))
    assert client.receive() == b""
    client.send(b"PUB x 10\r\n0123456789\r\nPUB x 11\r\n01234567890\r\n")
    assert client.receive() == b"-ERR 'Maximum Payload Violation'\r\n"
    assert client.closed
