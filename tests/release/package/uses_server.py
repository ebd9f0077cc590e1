"""Tests of a project that uses ``refjs[server]``. ``test_install`` runs and type-checks them in that project."""

import socket
from typing import assert_type

from refjs.testing import InProcessServer, RefjsServer


def test_server_fixture_accepts_a_connection(refjs_server: InProcessServer) -> None:
    """The fixture accepts a TCP connection and sends INFO."""
    assert_type(refjs_server.url, str)
    with socket.create_connection(("127.0.0.1", refjs_server.port)) as client:
        assert client.recv(5) == b"INFO "


def test_server_process_starts_and_exits_zero() -> None:
    """``refjs serve`` starts, and exits cleanly when it is stopped."""
    with RefjsServer() as server:
        assert server.stop() == 0
