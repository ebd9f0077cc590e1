"""Leaf nodes in operator mode are authenticated by a JWT, and are disconnected when it is no longer valid."""

import json

import pytest

from refjs.core.account.claims.jwt import encode_base64url
from refjs.core.engine.events import CloseConnection, Effect, LeafOpened, LeafReceived, Send
from refjs.core.types.units import MINUTE, SECOND, ConnId
from refjs.core.wire.operations import Connect, Pong
from refjs.testing.identities import UNLIMITED, Key, user_key
from refjs.testing.virtual import VirtualServer
from tests.core.broker.operator_world import NOW, World, login, someone

LEAF = ConnId(900)


def sent(effects: list[Effect]) -> bytes:
    """Return the bytes that are sent to the leaf node."""
    return b"".join(effect.data for effect in effects if isinstance(effect, Send) and effect.conn == LEAF)


def came(server: VirtualServer, token: str, key: Key) -> bytes:
    """Return the response to a leaf node that presents ``token`` and signs the nonce with ``key``."""
    broker, now = server.broker, server.now
    greeting = json.loads(sent(broker.step(LeafOpened(LEAF, "leaf", 1), now)).removeprefix(b"INFO "))
    record = {"name": "leaf", "jwt": token, "sig": encode_base64url(key.sign(greeting["nonce"].encode()))}
    return sent(broker.step(LeafReceived(LEAF, [Connect(json.dumps(record).encode())]), now))


@pytest.mark.req("LEAF-AUT-001", "PRO-AUT-004")
def test_a_token_lets_a_leaf_in_until_it_is_revoked() -> None:
    """A leaf node joins its user's account, and is disconnected when a new account JWT revokes the user."""
    world, key = World(), user_key()
    server = world.serve()
    assert b'"remote_account":"%b"' % world.account.public.encode() in came(server, world.user(key), key)
    claimed = server.broker.identities.claimed
    assert claimed is not None
    assert claimed.apply_updated_jwt(world.account.public, world.token(revocations={key.public: NOW})) == ""
    effects = server.broker.step(LeafReceived(LEAF, [Pong()]), server.now)
    assert sent(effects) == b"-ERR 'User Authentication Revoked'\r\n"
    assert [effect.reason for effect in effects if isinstance(effect, CloseConnection)] == ["Credentials Revoked"]


@pytest.mark.req("PRO-AUT-004")
def test_leaf_is_disconnected_when_its_jwt_expires() -> None:
    """The server sets a timer for the expiry of the JWT and then closes the link."""
    world, key = World(), user_key()
    server = world.serve()
    token = world.user(key, claims={"iat": NOW - 30, "exp": NOW + 60})
    assert b'"connect_info":true' in came(server, token, key)
    deadline = server.broker.next_deadline()
    assert deadline is not None
    assert deadline <= server.now + MINUTE + SECOND
    server.advance(MINUTE + SECOND)
    assert server.broker.leafnodes.links == {}


@pytest.mark.req("PRO-ACC-006")
def test_a_lowered_limit_on_connections_closes_leaf_nodes_too() -> None:
    """If an account may have no connections, both its client and its leaf node are closed."""
    world, key = World(), user_key()
    server = world.serve()
    came(server, world.user(key), key)
    client = login(server, *someone(world))
    claimed = server.broker.identities.claimed
    assert claimed is not None
    assert claimed.apply_updated_jwt(world.account.public, world.token(limits={**UNLIMITED, "conn": 0})) == ""
    effects = server.broker.step(LeafReceived(LEAF, [Pong()]), server.now)

    assert [effect.conn for effect in effects if isinstance(effect, CloseConnection)] == [client.conn, LEAF]
    assert LEAF not in server.broker.leafnodes.links


@pytest.mark.req("PRO-AUT-015")
def test_new_default_permissions_close_a_leaf_node() -> None:
    """A leaf node that uses the account's default permissions must reconnect after they change, and only then."""
    world, key = World(), user_key()
    server = world.serve()
    came(server, world.user(key), key)
    claimed = server.broker.identities.claimed
    assert claimed is not None
    linked = []
    for jwt in (world.token(name="renamed"), world.token(default_permissions={"pub": {"deny": ["x"]}})):
        assert claimed.apply_updated_jwt(world.account.public, jwt) == ""
        server.broker.step(LeafReceived(LEAF, [Pong()]), server.now)
        linked.append(LEAF in server.broker.leafnodes.links)

    assert linked == [True, False]
