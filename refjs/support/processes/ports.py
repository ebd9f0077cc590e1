"""Finds free TCP ports for servers that must keep their address across restarts."""

import secrets
import socket
from collections import deque
from typing import Final

_PORTS: Final = range(15_000, 32_000)
_recent: Final[deque[int]] = deque(maxlen=2_000)
"""The ports that were tried last. A server that is down for a while must get its ports back."""


def find_free_port() -> int:
    """Return a free port on 127.0.0.1.

    The port is below the ephemeral range, so that the operating system cannot assign it to an outgoing connection.
    """
    with reserve_port() as reservation:
        return int(reservation.getsockname()[1])


def reserve_port() -> socket.socket:
    """Reserve a free TCP port by binding a UDP socket to it. Other refjs processes skip the port while it is bound."""
    while True:
        port = _PORTS[secrets.randbelow(len(_PORTS))]
        if port in _recent:
            continue
        _recent.append(port)
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            reservation.close()
        else:
            return reservation


def free_ports(count: int) -> list[int]:
    """Return ``count`` TCP ports that are currently free."""
    return [find_free_port() for _ in range(count)]
