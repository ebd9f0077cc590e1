"""The first INFO of a clustered server, and the order of the steps of a shutdown."""

import asyncio
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

import pytest

from refjs.configuration.options import ClusterConfig, ServerOptions
from refjs.server.links import routes
from refjs.server.listen import bound_port
from refjs.server.log.logs import Log
from refjs.server.machine.files import FileDisk
from refjs.server.server import Server
from refjs.testing.cluster import free_ports
from tests.support.serving import Serving

HOST: Final = "127.0.0.1"
_PATIENCE_SECONDS: Final = 60


@asynccontextmanager
async def _member(name: str, home: Path, route_port: int, *others: int) -> AsyncIterator[Server]:
    urls = tuple(f"nats://{HOST}:{port}" for port in others)
    cluster = ClusterConfig(name="C", host=HOST, port=route_port, routes=urls)
    log = Log(str(home / name))
    server = Server(ServerOptions(host=HOST, port=-1, name=name, cluster=cluster), log)
    try:
        await asyncio.wait_for(server.start(), _PATIENCE_SECONDS)
        yield server
    finally:
        await server.close()
        log.close()


@pytest.mark.req("PRO-INF-009")
def test_first_info_lists_all_cluster_urls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A server is ready as soon as each route has connected, failed or led back to itself, and not earlier."""
    monkeypatch.setattr(routes, "_FIRST_ATTEMPTS_SECONDS", 2 * _PATIENCE_SECONDS)
    first, second, third, unused = free_ports(4)

    async def run() -> None:
        async with AsyncExitStack() as stack:
            servers = [
                await stack.enter_async_context(_member("a", tmp_path, first)),
                await stack.enter_async_context(_member("b", tmp_path, second, first)),
                await stack.enter_async_context(_member("c", tmp_path, third, first, second, third, unused)),
            ]
            # The client connects without yielding to the event loop, as if it had been waiting in the backlog.
            reader, writer = await asyncio.open_connection(sock=socket.create_connection((HOST, servers[2].port)))
            info = json.loads((await reader.readline()).removeprefix(b"INFO "))
            writer.close()
            assert sorted(info.get("connect_urls", [])) == sorted(f"{HOST}:{each.port}" for each in servers)

    asyncio.run(run())


@pytest.mark.req("PRO-INF-009")
def test_a_silent_route_does_not_block_the_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A server becomes ready while its first attempt to reach a silent peer is still in progress."""
    monkeypatch.setattr(routes, "_FIRST_ATTEMPTS_SECONDS", 0.01)
    monkeypatch.setattr("refjs.server.links.route_remote._STEP_SECONDS", 2 * _PATIENCE_SECONDS)

    async def run(silent: int) -> None:
        async with _member("a", tmp_path, -1, silent):
            assert "Listening for client connections" in (tmp_path / "a").read_text()

    with socket.create_server((HOST, 0)) as listener:
        asyncio.run(run(bound_port(listener)))


@pytest.mark.req("CFG-CLI-016")
def test_the_store_is_closed_before_the_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client is still connected while the store is fsynced and unlocked, and is disconnected afterwards."""
    close, connected = FileDisk.close, list[bool]()

    def observe(disk: FileDisk) -> None:
        close(disk)
        connected.append(bool(serving.server.event_loop.connection_ids()))

    monkeypatch.setattr(FileDisk, "close", observe)
    with Serving(ServerOptions(jetstream=True)) as serving:
        client = serving.dial()
        assert client.recv(5) == b"INFO "
    with client, client.makefile("rb") as rest:
        assert rest.read().endswith(b"\r\n")
    assert connected == [True]


@pytest.mark.req("CFG-CLI-016")
def test_the_process_exits_without_finalizing_the_interpreter() -> None:
    """After its last log line, the process exits with code 0 instead of freeing its objects."""
    program = "import atexit; atexit.register(print, 'finalized'); from refjs.cli.main import main; main()"
    command = [sys.executable, "-c", program, "serve", "-a", HOST, "-p", "-1"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=environment) as server:
        assert server.stdout is not None
        assert any(b"Server is ready" in line for line in server.stdout)
        server.send_signal(signal.SIGTERM)
        assert server.stdout.read().endswith(b"Server Exiting..\n")
    assert server.returncode == 0
