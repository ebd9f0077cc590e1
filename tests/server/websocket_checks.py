"""Checks what a WebSocket client is told."""

import json
from typing import Any

from websockets.exceptions import ConnectionClosedError
from websockets.sync.client import ClientConnection

TIMEOUT_SECONDS = 30.0


def heard(connection: ClientConnection, end: bytes) -> bytes:
    """Return the data received up to ``end``, across any number of WebSocket messages."""
    data = b""
    while not data.endswith(end):
        more = connection.recv(TIMEOUT_SECONDS)
        assert isinstance(more, bytes)
        data += more
    return data


def info(connection: ClientConnection) -> dict[str, Any]:
    said = json.loads(heard(connection, b"\r\n").removeprefix(b"INFO "))
    assert isinstance(said, dict)
    return said


def is_let_in(connection: ClientConnection, **options: object) -> bool:
    """Return whether a CONNECT with these options is accepted."""
    info(connection)
    connection.send(b"CONNECT %b\r\nPING\r\n" % json.dumps({"verbose": False, **options}).encode())
    try:
        return heard(connection, b"\r\n") == b"PONG\r\n"
    except ConnectionClosedError:
        return False
