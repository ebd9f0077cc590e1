"""``InProcessServer``, which runs a server inside the test's process."""

from __future__ import annotations

import logging
import socket

import pytest

from refjs.testing import SECOND, InProcessServer


def test_advancing_the_clock_sends_no_pings_to_closed_clients(caplog: pytest.LogCaptureFixture) -> None:
    """A client that disconnected before the clock advances gets no pings, which would make asyncio log warnings."""
    with InProcessServer() as server, caplog.at_level(logging.WARNING, "asyncio"):
        for _ in range(5):
            with socket.create_connection(("127.0.0.1", server.port)) as client:
                client.sendall(b"CONNECT {}\r\nPING\r\n")  # The responses are never read.
            server.advance(3600 * SECOND)
    assert caplog.messages == []
