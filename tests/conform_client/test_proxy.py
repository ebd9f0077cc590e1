"""The fault proxy of the client suite releases its connections when it closes."""

import asyncio
import socket
from contextlib import suppress
from urllib.parse import urlsplit

import pytest

from refjs.conform.client.record import Transcript
from refjs.conform.client.servers import HOST, Server
from refjs.conform.client.watcher import WatchingProxy


@pytest.mark.parametrize("iterations", range(15))
def test_client_that_connects_while_the_proxy_closes_is_disconnected(iterations: int) -> None:
    """The proxy closes ``iterations`` event loop iterations after the connect, which covers each stage of accepting."""
    errors: list[Exception] = []

    async def connect_and_close(server: Server) -> None:
        proxy = WatchingProxy(server, Transcript(), errors.append)
        with socket.create_connection((HOST, urlsplit(await proxy.start_listening()).port)) as client:
            client.settimeout(0)
            for _ in range(iterations):
                await asyncio.sleep(0)
            await proxy.close()
            assert proxy.links == []
            with suppress(ConnectionResetError):
                assert await asyncio.wait_for(asyncio.get_running_loop().sock_recv(client, 1), 5) == b""

    with socket.create_server((HOST, 0)) as upstream:
        url = f"nats://{HOST}:{upstream.getsockname()[1]}"
        asyncio.run(connect_and_close(Server(url, 1, "pull", asyncio.sleep)))

    assert errors == []
