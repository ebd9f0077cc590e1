"""The server that traces restart."""

from __future__ import annotations

import socket
import sys
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.hunting.comparisons import restarter
from refjs.conform.link import TargetError
from refjs.conform.owned import OwnedServer
from refjs.conform.traces.trace import Restart

SERVER: Final = """
import os, signal, socket, sys

def note(word):
    with open(sys.argv[2], "a") as log:
        print(word, os.getpid(), file=log)

def end(*_):
    note("ended")
    sys.exit()

signal.signal(signal.SIGTERM, end)
with socket.create_server(("127.0.0.1", int(sys.argv[1]))) as listener:
    note("started")
    while True:
        with listener.accept()[0] as client:
            client.sendall(b"INFO {}\\r\\n")
"""


@pytest.fixture
def url() -> str:
    """Return an address on which nobody listens."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        port = listener.getsockname()[1]
    return f"nats://127.0.0.1:{port}"


def test_it_is_there_again_after_each_restart(url: str, tmp_path: Path) -> None:
    """A server that is told to end can prepare for it, one that is killed cannot; after both another one greets."""
    program, log = tmp_path / "server.py", tmp_path / "log"
    program.write_text(SERVER)
    with OwnedServer(f"{sys.executable} {program} {url.rpartition(':')[2]} {log}", url) as server:
        for kill in (False, True):
            restarter(server)(Restart(at=0, kill=kill))
    words = [line.split() for line in log.read_text().splitlines()]
    assert [word for word, _ in words] == ["started", "ended", "started", "started", "ended"]
    assert len({process for _, process in words}) == 3


@pytest.mark.parametrize("command", ["/no/such/server", f"{sys.executable} -c pass"])
def test_what_does_not_serve_is_refused(url: str, command: str) -> None:
    """A command that cannot be run, or ends, is told by name."""
    with pytest.raises(TargetError, match=command.partition(" ")[0]), OwnedServer(command, url):
        pass


def test_a_port_that_is_taken_is_refused() -> None:
    """Nobody else's server is restarted."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = OwnedServer("nats-server", f"nats://127.0.0.1:{listener.getsockname()[1]}")
        with pytest.raises(TargetError, match="already"):
            restarter(server)(Restart(at=0))
