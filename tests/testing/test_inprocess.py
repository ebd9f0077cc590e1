"""``InProcessServer``, which runs a server inside the test's process."""

import logging
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from refjs.configuration.options import MonitorConfig
from refjs.control import ControlError, connect
from refjs.server.listen import StartError
from refjs.server.settings.top import read_config
from refjs.testing import SECOND, InProcessServer, RefjsServer, ServerOptions
from tests.control.helpers import Shop, coroutine

LOCAL = ServerOptions(host="127.0.0.1", port=-1, jetstream=True)


def test_advancing_the_clock_sends_no_pings_to_closed_clients(caplog: pytest.LogCaptureFixture) -> None:
    """A client that disconnected before the clock advances gets no pings, which would make asyncio log warnings."""
    with InProcessServer() as server, caplog.at_level(logging.WARNING, "asyncio"):
        for _ in range(5):
            with socket.create_connection(("127.0.0.1", server.port)) as client:
                client.sendall(b"CONNECT {}\r\nPING\r\n")  # The responses are never read.
            server.advance(3600 * SECOND)
    assert caplog.messages == []


@coroutine
async def test_blocking_advance_in_a_coroutine_expires_messages() -> None:
    """The client cannot answer a ping meanwhile, and keeps its connection."""
    with InProcessServer() as server:
        shop = await Shop.open(server.control.aio, max_age=3600)
        await shop.order()
        server.advance("59m")
        assert await shop.count() == 1
        server.advance("1d")
        assert await shop.count() == 0
        await shop.nc.close()


@pytest.mark.long
@coroutine
async def test_store_directory_survives_a_kill_and_opens_in_refjs_serve(tmp_path: Path) -> None:
    """The operations that need a disk in memory are refused, and leave the store alone."""
    with InProcessServer(replace(LOCAL, store_dir=str(tmp_path))) as server:
        await (await Shop.open(server.control.aio)).order()
        server.control.kill(duration="1s")
        server.advance("1s")
        for operation in ("reset", "power_failure"):
            with pytest.raises(ControlError, match=f"{operation} needs a disk in memory"):
                server.control.call(operation)
        assert await (await Shop.at(server.url)).order() == 2
    with RefjsServer("-sd", str(tmp_path)) as process:
        assert await (await Shop.at(process.url)).count() == 2


@coroutine
async def test_encrypted_store_opens_only_with_its_key(tmp_path: Path) -> None:
    """A failed start releases the store."""

    def make_server(key: str) -> InProcessServer:
        (path := tmp_path / "conf").write_text(
            f'listen: "127.0.0.1:-1", jetstream {{store_dir: "{tmp_path}", key: {key}}}'
        )
        return InProcessServer(read_config(str(path)))

    with make_server("right") as server:
        await (await Shop.open(server.control.aio)).order()
    with pytest.raises(StartError, match="Can't start JetStream"), make_server("wrong"):
        pass
    with make_server("right") as server:
        assert await (await Shop.at(server.url)).count() == 1


def test_clients_cannot_send_control_requests() -> None:
    """The options may open the ports to other machines."""
    with InProcessServer(replace(LOCAL, monitor=MonitorConfig(host="127.0.0.1", port=-1))) as server:
        for url in (server.url, server.control.http_url):
            with pytest.raises(ControlError, match="the token is missing or wrong"):
                connect(url, token="")
