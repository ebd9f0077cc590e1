"""The first INFO and the INFO after CONNECT have the same fields and values as in nats-server."""

import json
import socket
from typing import Final

import pytest

from refjs.core.account.claims.nkey import Role
from refjs.testing.identities import Key
from refjs.testing.peer import RealServer
from tests.differential.following import FollowingServer

KEY: Final = Key(Role.USER, bytes(32)).public

BUILD: Final = "git_commit"
"""The field that only nats-server sends, because refjs is not built from its commit."""

OWN: Final = ("server_id", "server_name", "go", "port", "client_id", "xkey", "nonce", "connect_urls")
"""The fields that differ between servers and between connections."""

CONFIGS: Final = {
    "nothing": "port: -1",
    "a name": "server_name: n1",
    "users": "authorization { users: [ {user: a, password: p} ] }",
    "a user for nobody": "no_auth_user: a\nauthorization { users: [ {user: a, password: p} ] }",
    "keys": f"authorization {{ users: [ {{nkey: {KEY}}}, {{user: a, password: p}} ] }}",
    "accounts": """max_payload: 20000
        system_account: S
        accounts { A { limits: {max_payload: 10}, users: [ {user: a, password: p} ] }, S { users: [{user: s}] } }""",
    "the system account": "system_account: S\naccounts { S { users: [ {user: a, password: p} ] } }",
    "JetStream": "jetstream { domain: hub }\nno_auth_user: a\naccounts { A { users: [ {user: a, password: p} ] } }",
    "an address": 'client_advertise: "nats.example.org:4000"',
}

Shape = list[list[tuple[str, object]]]


def infos(address: tuple[str, int]) -> Shape:
    """Return the fields of both INFOs in order, with the values that should be equal."""
    found = []
    with socket.create_connection(address) as connection, connection.makefile("rb") as lines:
        connection.sendall(b'CONNECT {"verbose":false,"protocol":1,"user":"a","pass":"p"}\r\nPING\r\n')
        for line in lines:
            if line.startswith(b"INFO "):
                assert line.endswith(b" \r\n")
                info = json.loads(line[5:])
                found.append([(key, None if key in OWN else value) for key, value in info.items() if key != BUILD])
            if len(found) > 1 or line.startswith(b"-ERR"):
                return found
    return found


@pytest.mark.peer
@pytest.mark.req("PRO-INF-001", "PRO-INF-002", "PRO-INF-003", "PRO-INF-004", "PRO-INF-005", "PRO-INF-006")
@pytest.mark.parametrize("config", [pytest.param(config, id=name) for name, config in CONFIGS.items()])
@pytest.mark.long
def test_info_has_the_same_fields_as_nats_server(config: str) -> None:
    """Under each configuration, INFO has the same fields in the same order, and equal comparable values."""
    with RealServer(config=config, jetstream=False) as real, FollowingServer(config=config, jetstream=False) as ours:
        assert infos((ours.host, ours.port)) == infos((real.host, real.port))
