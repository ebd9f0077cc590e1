"""A server that runs out of file descriptors keeps serving its clients and storing data, and accepts others later."""

import os
import socket
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import final

import pytest

import refjs
from refjs.testing.peer import ServerProcess

pytestmark = pytest.mark.needs("prlimit")

OPEN_FILES = 280
TIMEOUT_SECONDS = 30.0
STREAM = b'{"name":"S%d","subjects":["s%d.*"],"storage":"file"}'


@final
class Confined(ServerProcess):
    """A refjs server with a low limit on open files."""

    def program(self) -> list[str]:
        return ["prlimit", f"--nofile={OPEN_FILES}:{OPEN_FILES}", sys.executable, "-m", "refjs", "serve"]

    def environment(self) -> dict[str, str]:
        return {**os.environ, "PYTHONPATH": str(Path(refjs.__file__).resolve().parent.parent)}


def line(connection: socket.socket) -> bytes:
    data = b""
    while not data.endswith(b"\r\n") and (more := connection.recv(1)):
        data += more
    return data


def busy_seconds(server: ServerProcess) -> float:
    """Return the CPU time that the process has used so far."""
    fields = Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def dial(server: ServerProcess) -> socket.socket:
    return socket.create_connection((server.host, server.port), TIMEOUT_SECONDS)


def store(connection: socket.socket, number: int) -> None:
    """Create a stream and store a message in it."""
    body = STREAM % (number, number)
    connection.sendall(b"PUB $JS.API.STREAM.CREATE.S%d i.1 %d\r\n%b\r\n" % (number, len(body), body))
    assert line(connection).startswith(b"MSG i.1")
    assert b'"error"' not in line(connection)
    connection.sendall(b"PUB s%d.a i.2 1\r\nx\r\n" % number)
    assert line(connection).startswith(b"MSG i.2")
    assert b'"seq":1' in line(connection)


def test_server_survives_running_out_of_file_descriptors() -> None:
    """Excess connections are closed. Existing clients and their streams keep working, without a busy loop."""
    with Confined() as server, dial(server) as healthy:
        line(healthy)
        healthy.sendall(b'CONNECT {"verbose":false}\r\nSUB i.* 1\r\n')
        with ExitStack() as crowd:
            greetings = [line(crowd.enter_context(dial(server))) for _ in range(OPEN_FILES)]
            assert greetings[0]
            assert not greetings[-1]
            for number in range(20):
                store(healthy, number)
            before = busy_seconds(server)
            time.sleep(0.2)
            assert busy_seconds(server) - before < 0.15
            assert "[ERR] Temporary Client Accept Error(accept tcp: too many open files)" in server.log
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            with dial(server) as late:
                if line(late):
                    break
            assert time.monotonic() < deadline
        assert server.stop() == 0
