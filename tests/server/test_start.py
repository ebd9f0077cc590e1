"""Server startup: the order in which ports open, and the effect of signals during startup."""

from __future__ import annotations

import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from refjs.support.processes.ports import free_ports
from refjs.testing.peer import RefjsServer

HOST = "127.0.0.1"


def connect(server: RefjsServer) -> socket.socket:
    """Return a connection, made as soon as the server's port accepts one."""
    while True:
        assert server.running, server.log
        try:
            return socket.create_connection((HOST, server.port))
        except ConnectionRefusedError:
            continue


@contextmanager
def launched(*args: str, config: str = "") -> Iterator[RefjsServer]:
    """Yield a server that has been launched but may not be ready."""
    [port] = free_ports(1)
    server = RefjsServer(*args, config=config, port=port)
    server.launch()
    try:
        yield server
    finally:
        server.close()


@pytest.mark.req("CFG-CLI-008")
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_sigint_or_sigterm_during_startup_exits_zero(number: signal.Signals) -> None:
    """INT and TERM stop a server with exit code 0 as soon as its port is open, long before it is ready."""
    with launched() as server, connect(server):
        assert server.stop(number) == 0
        assert "Traceback" not in server.log


@pytest.mark.req("CFG-CLI-008")
def test_sighup_during_startup_is_handled_once_ready() -> None:
    """A HUP that arrives during startup is handled when the server is ready."""
    with launched() as server, connect(server):
        server.send_signal(signal.SIGHUP)
        assert server.wait_for_log("Failed to reload server configuration")
        assert server.stop() == 0


@pytest.mark.req("CFG-CLI-015")
def test_the_port_for_clients_opens_last() -> None:
    """A client that has connected finds every other listener open, and receives INFO."""
    others = free_ports(4)
    monitor, websocket, leafnodes, cluster = others
    config = f"""
        server_name: lone
        http: {monitor}
        websocket {{ port: {websocket}, no_tls: true }}
        leafnodes {{ port: {leafnodes} }}
        cluster {{ name: C, port: {cluster}, routes: ["nats://127.0.0.1:{cluster}"] }}
    """
    with launched(config=config) as server, connect(server) as client:
        for port in others:
            socket.create_connection((HOST, port)).close()
        assert client.recv(5) == b"INFO "
