"""A page in a headless browser gets the same results from both servers over WebSocket."""

import re
import socket
from pathlib import Path
from typing import Final

import pytest

from refjs.core.wire import client as wire
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.support.browser import browser
from tests.support.toolchains import build_page, chromium

pytestmark = [pytest.mark.interop, pytest.mark.peer]

_WEBSOCKET_PORT: Final = re.compile(r"Listening for websocket clients on wss?://\S*:(\d+)")
_TIMEOUT_SECONDS: Final = 60


def _visit(server: ServerProcess, page: Path, home: Path) -> list[str]:
    """Return the lines that the page reports."""
    port = _WEBSOCKET_PORT.search(server.log)
    assert port is not None, server.log
    with socket.create_connection((server.host, server.port), timeout=_TIMEOUT_SECONDS) as listener:
        stream = listener.makefile("rb")
        stream.readline()
        listener.sendall(wire.connect(b'{"verbose":false}') + wire.sub(b"report", b"1") + b"PING\r\n")
        assert stream.readline() == b"PONG\r\n"
        with browser(home) as visitor:
            visitor.visit(f"{page.as_uri()}?server=ws://127.0.0.1:{port[1]}")
            # A server sends its first PING after two seconds, which a browser on a busy machine can take to start.
            size = int(next(line for line in stream if line != b"PING\r\n").split()[-1])
            return stream.read(size).decode().splitlines()


@pytest.mark.req("CFG-WS-001", "CFG-WS-003")
@pytest.mark.parametrize("compression", ["true", "false"])
def test_browser_client_gets_the_same_results_from_both_servers(compression: str, tmp_path: Path) -> None:
    """With either server, a page publishes, subscribes, sends requests and stores messages over WebSocket."""
    chromium()
    page = build_page()
    config = f"websocket {{ port: -1, no_tls: true, compression: {compression} }}"
    with RealServer(config=config) as server:
        expected = _visit(server, page, tmp_path / "real")
    with RefjsServer(config=config) as server:
        seen = _visit(server, page, tmp_path / "ours")
    assert expected[-1] == "done"
    assert seen == expected
