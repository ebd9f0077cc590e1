"""Server startup: the order in which ports open, and the effect of signals during startup."""

import asyncio
import errno
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from refjs.configuration.options import MonitorConfig, ServerOptions
from refjs.core.engine.options import BrokerOptions
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.files import FileDisk
from refjs.server.machine.loop import run_loop
from refjs.server.server import Server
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
    """INT and TERM stop a server with exit code 0 even before it is ready."""
    with launched() as server:
        assert server.wait_for_log("Starting nats-server")
        assert server.stop(number) == 0
        assert "Traceback" not in server.log


@pytest.mark.req("CFG-CLI-008")
def test_sighup_during_startup_is_handled_once_ready() -> None:
    """A HUP that arrives during startup is handled when the server is ready."""
    with launched() as server:
        assert server.wait_for_log("Starting nats-server")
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


@pytest.mark.req("CFG-CLI-015")
def test_ports_stay_closed_while_the_store_is_loaded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A script that waits for a port finds it closed whenever the starting server lists the files of its store."""
    ports, attempts, list_files = free_ports(2), list[int](), FileDisk.list

    def try_ports_and_list(disk: FileDisk, prefix: str) -> list[str]:
        for port in ports:
            with socket.socket() as probe:
                attempts.append(probe.connect_ex((HOST, port)))
        return list_files(disk, prefix)

    async def start_and_close() -> set[int]:
        options = ServerOptions(
            HOST, ports[0], jetstream=True, store_dir=str(tmp_path), monitor=MonitorConfig(port=ports[1])
        )
        server = Server(options, Log())
        await server.start()
        during_start = set(attempts)
        await server.close()
        return during_start

    monkeypatch.setattr(FileDisk, "list", try_ports_and_list)
    assert asyncio.run(start_and_close()) == {errno.ECONNREFUSED}


@pytest.mark.req("CFG-CLI-005")
def test_port_that_is_taken_during_the_start_stops_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of two servers that have bound one port, the slower one gets an error instead of a traceback."""
    [port], options_for_core = free_ports(1), Server._build_broker_options

    async def start(stack: ExitStack) -> None:
        def take_port(*arguments: Any) -> BrokerOptions:  # noqa: ANN401 - passed on unchanged
            stack.enter_context(socket.create_server((HOST, port)))
            return options_for_core(*arguments)

        monkeypatch.setattr(Server, "_build_broker_options", take_port)
        server = Server(ServerOptions(HOST, port), Log())
        with pytest.raises(StartError, match="address already in use"):
            await server.start()
        await server.close()

    with ExitStack() as stack:
        run_loop(start(stack))
