"""A password that takes time to check holds nobody up but the one who gave it (PRO-AUT-002)."""

from __future__ import annotations

import bcrypt
import pytest

from refjs.account.config import Permissions, SecurityConfig, SubjectRule, UserConfig
from refjs.broker.broker import Broker
from refjs.engine.events import (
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
from refjs.engine.options import BrokerOptions
from refjs.server.options import ServerOptions
from refjs.server.ports import RANDOM_PORT
from refjs.testing.inprocess import InProcessServer
from refjs.types.units import ConnId
from refjs.wire.leaf import LeafParser
from refjs.wire.parser import Parser
from tests.support.raw_exchange import Answer, exchange

HASH = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()
SECURITY = SecurityConfig(users=(UserConfig("a", HASH), UserConfig("b", "plain")))
ONE, TWO = ConnId(1), ConnId(2)


class Talk:
    """A broker that asks for its checks, and what it does about what is said to it."""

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
    """What the client sends waits for the outcome; another client is answered at once."""
    talk = Talk()
    asked = talk.say(ONE, login("a", "secret") + b"PING\r\n")
    assert asked == [CheckPassword(ONE, HASH.encode(), b"secret")]
    assert talk.say(ONE, b"SUB x 1\r\n") == []
    assert talk.say(TWO, login("b", "plain") + b"PING\r\n") == [Send(TWO, b"PONG\r\n")]
    assert talk.broker.step(PasswordChecked(ONE, matches=True), 0) == [Send(ONE, b"PONG\r\n")]
    assert talk.say(TWO, b"PUB x 1\r\n!\r\n") == [Send(ONE, b"MSG x 1 1\r\n!\r\n")]


@pytest.mark.req("PRO-AUT-002", "PRO-CON-011")
def test_a_wrong_password_is_refused_when_that_is_known() -> None:
    """A password that turns out wrong ends the connection, and nothing of what waited is done."""
    talk = Talk()
    talk.say(ONE, login("a", "x") + b"PING\r\n")
    effects = talk.broker.step(PasswordChecked(ONE, matches=False), 0)
    assert Send(ONE, b"-ERR 'Authorization Violation'\r\n") in effects
    assert CloseConnection(ONE, "Authentication Failure") in effects


@pytest.mark.req("PRO-AUT-002", "PRO-AUT-013")
@pytest.mark.parametrize(
    ("data", "times"),
    [(b"PUB x 1000000\r\n%b\r\n" % bytes(1_000_000), 9), (b"PING\r\n" * 7_000, 10)],
    ids=["bytes", "operations"],
)
def test_little_is_kept_of_what_a_stranger_sends(data: bytes, times: int) -> None:
    """Who sends more than 8 MiB, or very many operations, before the password is checked has waited long enough."""
    talk = Talk()
    talk.say(ONE, login("a", "secret"))
    operations = Parser().feed(data)
    effects = [each for _ in range(times) for each in talk.broker.step(Received(ONE, operations), 0)]
    assert effects[:2] == [
        Send(ONE, b"-ERR 'Authentication Timeout'\r\n"),
        CloseConnection(ONE, "Authentication Timeout"),
    ]


@pytest.mark.req("PRO-AUT-002", "PRO-CON-009")
def test_who_says_again_who_it_is_may_send_as_much_again() -> None:
    """What waited for an earlier CONNECT does not count when a later one is decided."""
    talk = Talk()
    for _ in range(3):
        assert len(talk.say(ONE, login("a", "secret"))) == 1
        assert talk.say(ONE, b"PUB x 1000000\r\n%b\r\n" % bytes(1_000_000) * 4) == []
        talk.broker.step(PasswordChecked(ONE, matches=True), 0)


def test_an_outcome_for_nobody_changes_nothing() -> None:
    """A connection that is gone when its password is known to be right stays gone."""
    talk = Talk()
    talk.say(ONE, login("a", "secret"))
    talk.broker.step(ConnectionClosed(ONE, "Client Closed"), 0)
    assert talk.broker.step(PasswordChecked(ONE, matches=True), 0) == []


@pytest.mark.req("PRO-AUT-002", "PRO-ACC-009")
def test_what_waited_is_said_by_who_said_it() -> None:
    """A request that waited for its password is answered about that user, and what comes later is nobody's."""
    talk = Talk()
    ask = b"SUB in 1\r\nPUB $SYS.REQ.USER.INFO in 0\r\n\r\n"
    talk.say(ONE, login("a", "secret") + ask)
    (reported,) = talk.broker.step(PasswordChecked(ONE, matches=True), 0)
    assert isinstance(reported, Send)
    assert b'"user":"a"' in reported.data
    assert talk.broker.engine.router.speaker is None


@pytest.mark.req("PRO-AUT-002")
@pytest.mark.flaky(reruns=2)  # real sockets
def test_the_server_checks_beside_its_loop() -> None:
    """Over a socket the password of a hash gets in, and the hash itself does not."""
    with InProcessServer(ServerOptions(host="127.0.0.1", port=RANDOM_PORT, security=SECURITY)) as server:
        address = ("127.0.0.1", server.port)
        pong, refused = Answer(b"PONG\r\n", closed=False), Answer(b"-ERR 'Authorization Violation'\r\n", closed=True)
        assert exchange(address, login("a", "secret") + b"PING\r\n", pong) == pong
        assert exchange(address, login("a", HASH) + b"PING\r\n", refused) == refused
        assert 'authentication error - User "a"' in server.log


@pytest.mark.req("PRO-AUT-002", "LEAF-AUT-001")
@pytest.mark.parametrize("matches", [True, False])
def test_the_password_of_a_leaf_is_checked_elsewhere_too(*, matches: bool) -> None:
    """A leaf node is let in, or refused, when its password has been checked; nobody waits for that."""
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
def test_a_leaf_has_one_password_checked() -> None:
    """Who sends CONNECT again before the first one is decided is closed, and nobody looks at what else it said."""
    talk, leaf = Talk(), ConnId(3)
    talk.broker.step(LeafOpened(leaf, "127.0.0.1", 1), 0)
    effects = talk.broker.step(LeafReceived(leaf, LeafParser().feed(b'CONNECT {"user":"a","pass":"x"}\r\n' * 3)), 0)
    assert sum(isinstance(each, CheckPassword) for each in effects) == 1
    assert CloseConnection(leaf, "Protocol Violation") in effects


@pytest.mark.req("PRO-AUT-002", "PRO-AUT-008")
def test_a_second_login_gets_nothing_that_a_reload_has_taken_away_meanwhile() -> None:
    """A client that is in, and whose other password is being checked while that user changes, is refused."""
    talk = Talk()
    talk.say(ONE, login("b", "plain"))
    talk.say(ONE, login("a", "secret") + b"SUB x 1\r\nPUB x 0\r\n\r\n")
    bound = UserConfig("a", HASH, permissions=Permissions(subscribe=SubjectRule(deny=("x",))))

    effects = talk.broker.step(SecurityChanged(SecurityConfig(users=(bound, SECURITY.users[1]))), 0)
    effects += talk.broker.step(PasswordChecked(ONE, matches=True), 0)

    sent = [each.data for each in effects if isinstance(each, Send) and each.conn == ONE]
    assert sent == [b"-ERR 'Authorization Violation'\r\n"]
