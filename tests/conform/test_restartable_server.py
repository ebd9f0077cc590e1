"""The server process that traces restart."""

import socket
import sys
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.comparisons import make_restarter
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
    """Return an address on which nothing listens."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        port = listener.getsockname()[1]
    return f"nats://127.0.0.1:{port}"


def test_server_comes_back_after_clean_restart_and_after_kill(url: str, tmp_path: Path) -> None:
    """A stopped server can shut down cleanly, and a killed one cannot. In both cases a new process sends INFO."""
    program, log = tmp_path / "server.py", tmp_path / "log"
    program.write_text(SERVER)
    with OwnedServer(f"{sys.executable} {program} {url.rpartition(':')[2]} {log}", url) as server:
        for kill in (False, True):
            make_restarter(server)(Restart(at=0, kill=kill))
    words = [line.split() for line in log.read_text().splitlines()]
    assert [word for word, _ in words] == ["started", "ended", "started", "started", "ended"]
    assert len({process for _, process in words}) == 3


@pytest.mark.parametrize("command", ["/no/such/server", f"{sys.executable} -c pass"])
def test_start_command_that_fails_is_named_in_the_error(url: str, command: str) -> None:
    """The error names a command that cannot be run or that exits."""
    with pytest.raises(TargetError, match=command.partition(" ")[0]), OwnedServer(command, url):
        pass


def test_restart_is_refused_if_another_process_holds_the_port() -> None:
    """The suite never restarts a server that it did not start."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = OwnedServer("nats-server", f"nats://127.0.0.1:{listener.getsockname()[1]}")
        with pytest.raises(TargetError, match="already"):
            make_restarter(server)(Restart(at=0))
