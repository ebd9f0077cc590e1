"""A slow password check delays only the client that sent the password (PRO-AUT-002)."""

import bcrypt
import pytest

from refjs.configuration.options import ServerOptions
from refjs.configuration.ports import RANDOM_PORT
from refjs.core.account.config import Permissions, SecurityConfig, SubjectRule, UserConfig
from refjs.core.broker.broker import Broker
from refjs.core.engine.events import (
    CheckPassword,
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    Effect,
    LeafOpened,
    LeafReceived,
    PasswordChecked,
    Received,
    SecurityChanged,
    Send,
)
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import ConnId
from refjs.core.wire.leaf import LeafMessage, LeafParser
from refjs.core.wire.parser import Parser
from tests.support.raw_exchange import Answer, exchange
from tests.support.served_in_thread import ServedInThread

HASH = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()
SECURITY = SecurityConfig(users=(UserConfig("a", HASH), UserConfig("b", "plain")))
ONE, TWO = ConnId(1), ConnId(2)


class Talk:
    """A broker that delegates password checks to its caller, with two open connections."""

    def __init__(self) -> None:
        options = BrokerOptions(security=SECURITY, passwords_outside=True, jetstream=False)
        self.broker = Broker(options, now=0, seed=1)
        for conn in (ONE, TWO):
            self.broker.step(ConnectionOpened(conn, "127.0.0.1", 1), 0)

    def say(self, conn: ConnId, data: bytes) -> list[Effect]:
        """Return the effects of ``data``."""
        return self.broker.step(Received(conn, Parser().feed(data)), 0)


def login(user: str, password: str) -> bytes:
    """Return a CONNECT."""
    return f'CONNECT {{"verbose":false,"user":"{user}","pass":"{password}"}}\r\n'.encode()


@pytest.mark.req("PRO-AUT-002")
def test_others_are_served_while_a_password_is_checked() -> None:
    """The client's operations wait for the result of the check, while another client is answered at once."""
    talk = Talk()
    asked = talk.say(ONE, login("a", "secret") + b"PING\r\n")
    assert asked == [CheckPassword(ONE, HASH.encode(), b"secret")]
    assert talk.say(ONE, b"SUB x 1\r\n") == []
    assert talk.say(TWO, login("b", "plain") + b"PING\r\n") == [Send(TWO, b"PONG\r\n")]
    assert talk.broker.step(PasswordChecked(ONE, matches=True), 0) == [Send(ONE, b"PONG\r\n")]
    assert talk.say(TWO, b"PUB x 1\r\n!\r\n") == [Send(ONE, b"MSG x 1 1\r\n!\r\n")]


@pytest.mark.req("PRO-AUT-002", "PRO-CON-011")
def test_failed_password_check_closes_the_connection() -> None:
    """A wrong password closes the connection, and none of the queued operations is performed."""
    talk = Talk()
    talk.say(ONE, login("a", "x") + b"PING\r\n")
    effects = talk.broker.step(PasswordChecked(ONE, matches=False), 0)
    assert Send(ONE, b"-ERR 'Authorization Violation'\r\n") in effects
    assert CloseConnection(ONE, "Authentication Failure") in effects
    assert "PONG" not in repr(effects)


@pytest.mark.req("PRO-AUT-002", "PRO-AUT-013")
@pytest.mark.parametrize(
    ("data", "times"),
    [(b"PUB x 1000000\r\n%b\r\n" % bytes(1_000_000), 9), (b"PING\r\n" * 7_000, 10)],
    ids=["bytes", "operations"],
)
def test_sending_too_much_before_authentication_closes_the_client(data: bytes, times: int) -> None:
    """A client that sends over 8 MiB or very many operations during the check gets an authentication timeout."""
    talk = Talk()
    talk.say(ONE, login("a", "secret"))
    operations = Parser().feed(data)
    effects = [each for _ in range(times) for each in talk.broker.step(Received(ONE, operations), 0)]
    assert effects[:2] == [
        Send(ONE, b"-ERR 'Authentication Timeout'\r\n"),
        CloseConnection(ONE, "Authentication Timeout"),
    ]


@pytest.mark.req("PRO-AUT-002", "PRO-CON-009")
def test_each_connect_resets_the_pending_input_limit() -> None:
    """Input that was queued behind an earlier CONNECT does not count against the limit for a later one."""
    talk = Talk()
    for _ in range(3):
        assert len(talk.say(ONE, login("a", "secret"))) == 1
        assert talk.say(ONE, b"PUB x 1000000\r\n%b\r\n" % bytes(1_000_000) * 4) == []
        talk.broker.step(PasswordChecked(ONE, matches=True), 0)


def test_check_result_for_a_closed_connection_is_ignored() -> None:
    """A successful password check has no effect if the connection has already closed."""
    talk = Talk()
    talk.say(ONE, login("a", "secret"))
    talk.broker.step(ConnectionClosed(ONE, "Client Closed"), 0)
    assert talk.broker.step(PasswordChecked(ONE, matches=True), 0) == []


@pytest.mark.req("PRO-AUT-002", "PRO-ACC-009")
def test_queued_request_runs_as_the_authenticated_user() -> None:
    """A request queued during the check is answered for that user, and the router's current client is then cleared."""
    talk = Talk()
    ask = b"SUB in 1\r\nPUB $SYS.REQ.USER.INFO in 0\r\n\r\n"
    talk.say(ONE, login("a", "secret") + ask)
    (reported,) = talk.broker.step(PasswordChecked(ONE, matches=True), 0)
    assert isinstance(reported, Send)
    assert b'"user":"a"' in reported.data
    assert talk.broker.engine.router.speaker is None


@pytest.mark.req("PRO-AUT-002")
def test_real_server_accepts_the_password_but_not_its_hash() -> None:
    """Over a real socket, the password that matches a hash is accepted and the hash itself is rejected."""
    with ServedInThread(ServerOptions(host="127.0.0.1", port=RANDOM_PORT, security=SECURITY)) as server:
        address = ("127.0.0.1", server.port)
        pong, refused = Answer(b"PONG\r\n", closed=False), Answer(b"-ERR 'Authorization Violation'\r\n", closed=True)
        assert exchange(address, login("a", "secret") + b"PING\r\n", pong) == pong
        assert exchange(address, login("a", HASH) + b"PING\r\n", refused) == refused
        assert 'authentication error - User "a"' in server.log


@pytest.mark.req("PRO-AUT-002", "LEAF-AUT-001")
@pytest.mark.parametrize("matches", [True, False])
def test_leaf_password_check_does_not_block_other_clients(*, matches: bool) -> None:
    """A leaf node is accepted or rejected once its password has been checked, and other clients do not wait."""
    talk, leaf = Talk(), ConnId(3)
    talk.broker.step(LeafOpened(leaf, "127.0.0.1", 1), 0)
    connect = b'CONNECT {"user":"a","pass":"secret","server_id":"L","name":"L","version":"2.15.1"}\r\n'
    asked = talk.broker.step(LeafReceived(leaf, LeafParser().feed(connect)), 0)
    assert asked == [CheckPassword(leaf, HASH.encode(), b"secret")]
    assert talk.say(TWO, login("b", "plain") + b"PING\r\n") == [Send(TWO, b"PONG\r\n")]
    effects = talk.broker.step(PasswordChecked(leaf, matches=matches), 0)
    said = b"".join(each.data for each in effects if isinstance(each, Send))
    assert said.startswith(b"INFO " if matches else b"-ERR 'Authorization Violation'")
    assert any(isinstance(each, CloseConnection) for each in effects) is not matches


@pytest.mark.req("PRO-AUT-002", "LEAF-AUT-001")
def test_leaf_repeating_connect_during_the_check_gets_no_second_check() -> None:
    """The other CONNECTs wait for the check, and are ignored after it has failed."""
    talk, leaf = Talk(), ConnId(3)
    talk.broker.step(LeafOpened(leaf, "127.0.0.1", 1), 0)
    effects = talk.broker.step(LeafReceived(leaf, LeafParser().feed(b'CONNECT {"user":"a","pass":"x"}\r\n' * 3)), 0)
    assert sum(isinstance(each, CheckPassword) for each in effects) == 1
    effects = talk.broker.step(PasswordChecked(leaf, matches=False), 0)
    assert [type(each) for each in effects if isinstance(each, CheckPassword | CloseConnection)] == [CloseConnection]


@pytest.mark.req("LEAF-CON-005")
def test_leaf_that_sends_too_much_during_the_check_is_closed() -> None:
    """The server holds at most 8 MiB for a leaf node that it has not admitted."""
    talk, leaf, parser = Talk(), ConnId(3), LeafParser()
    talk.broker.step(LeafOpened(leaf, "127.0.0.1", 1), 0)
    talk.broker.step(LeafReceived(leaf, parser.feed(b'CONNECT {"user":"a","pass":"x"}\r\n')), 0)
    message = LeafMessage(b"a", b"", [], 0, bytes(1 << 20))
    assert talk.broker.step(LeafReceived(leaf, [message] * 7), 0) == []
    assert any(isinstance(each, CloseConnection) for each in talk.broker.step(LeafReceived(leaf, [message]), 0))


@pytest.mark.req("PRO-AUT-002", "PRO-AUT-008")
def test_second_login_is_rejected_if_a_reload_changes_its_user() -> None:
    """A logged-in client's second CONNECT is rejected if a reload changes that user during the password check."""
    talk = Talk()
    talk.say(ONE, login("b", "plain"))
    talk.say(ONE, login("a", "secret") + b"SUB x 1\r\nPUB x 0\r\n\r\n")
    bound = UserConfig("a", HASH, permissions=Permissions(subscribe=SubjectRule(deny=("x",))))

    effects = talk.broker.step(SecurityChanged(SecurityConfig(users=(bound, SECURITY.users[1]))), 0)
    effects += talk.broker.step(PasswordChecked(ONE, matches=True), 0)

    sent = [each.data for each in effects if isinstance(each, Send) and each.conn == ONE]
    assert sent == [b"-ERR 'Authorization Violation'\r\n"]
