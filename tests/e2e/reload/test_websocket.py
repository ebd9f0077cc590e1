"""Reloading users while clients connect over a WebSocket block with its own login (CFG-WS-005, CFG-RLD-002)."""

from contextlib import AbstractContextManager

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import ClientConnection, connect

from refjs.testing.cluster import free_ports
from tests.e2e.conftest import KINDS
from tests.e2e.reload.reloading import ENDED, Kind, reload
from tests.server.websocket_checks import heard, is_let_in

pytestmark = [pytest.mark.req("CFG-WS-005", "CFG-RLD-002"), pytest.mark.parametrize("kind", KINDS)]


def configuration(port: int, login: str, **passwords: str) -> str:
    users = ", ".join(f"{{user: {user}, password: {password}}}" for user, password in passwords.items())
    return f'websocket {{listen: "127.0.0.1:{port}", no_tls: true, {login}}}\nauthorization {{users: [{users}]}}\n'


def opened(port: int) -> AbstractContextManager[ClientConnection]:
    connection: AbstractContextManager[ClientConnection] = connect(f"ws://127.0.0.1:{port}", open_timeout=30)
    return connection


def gets_in(port: int, user: str, password: str) -> bool:
    with opened(port) as connection:
        return is_let_in(connection, **{"user": user, "pass": password})


def test_reloaded_users_apply_to_websocket_logins(kind: Kind) -> None:
    """If the block has only a ``no_auth_user``, a removed user and an old password are rejected after a reload."""
    (port,) = free_ports(1)
    login = "no_auth_user: guest"
    with kind(config=configuration(port, login, guest="g", ann="old", bob="b"), jetstream=False) as server:
        reported = reload(
            server, server.home / "server.conf", configuration(port, login, guest="g", ann="new", eve="e")
        )

        assert ENDED in reported[-1]
        tried = (("ann", "old"), ("bob", "b"), ("ann", "new"), ("eve", "e"))
        assert [gets_in(port, *each) for each in tried] == [False, False, True, True]


def test_user_reload_closes_websocket_clients_but_keeps_their_login(kind: Kind) -> None:
    """The clients are closed because their user is not among the server's users, which have changed."""
    (port,) = free_ports(1)
    login = "authorization {username: ws, password: wp}"
    block = configuration(port, login).splitlines()[0]
    before, after = (f"{block}\nauthorization {{user: ann, password: {password}}}\n" for password in ("old", "new"))
    with kind(config=before, jetstream=False) as server, opened(port) as connection:
        assert is_let_in(connection, **{"user": "ws", "pass": "wp"})

        assert ENDED in reload(server, server.home / "server.conf", after)[-1]

        with pytest.raises(ConnectionClosed):
            heard(connection, b"nothing but the end")
        assert gets_in(port, "ws", "wp")
