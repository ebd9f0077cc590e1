"""Reloads a real server, and talks to it."""

import re
import signal
import socket
import time
from pathlib import Path

from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.released_server import followed

Kind = type[RefjsServer] | type[RealServer]
DONE = re.compile(r"Reloaded server configuration|Failed to reload server configuration")
ENDED = "Reloaded server configuration (sha256:"


def lines(server: ServerProcess) -> list[str]:
    """Return the log lines without process IDs, timestamps and server-specific values."""
    return [re.sub(r"^\[\d+\] (\S+ \S+ )?(?=\[)", "", line) for line in server.log.splitlines()]


def reload(server: ServerProcess, path: Path, text: str) -> list[str]:
    """Write a new configuration, signal the server, and return its log lines about the reload."""
    before = len(lines(server))
    path.write_text(text)
    server.send_signal(signal.SIGHUP)
    while not any(DONE.search(line) for line in lines(server)[before:]):
        assert server.running, server.log
        time.sleep(0.002)
    reported = [line for line in lines(server)[before:] if "hangup" not in line]
    if not followed().shows_connect_line:
        reported = [line for line in reported if "max_connect_line" not in line]
    return [line.replace(str(path), "FILE") for line in reported if "eload" in line]


def exchange(server: ServerProcess, connect: bytes) -> bytes:
    """Connect, send ``connect`` and PING, and return everything up to the PONG or the end of the connection."""
    with socket.create_connection((server.host, server.port), timeout=30) as client:
        client.sendall(connect + b"PING\r\n")
        said = b""
        while not said.endswith(b"PONG\r\n"):
            try:
                chunk = client.recv(65_536)
            except ConnectionResetError:  # the server closed the socket with input still unread
                break
            if not chunk:
                break
            said += chunk
    return said
