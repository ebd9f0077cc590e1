"""Formats errors from outbound connection attempts to match nats-server's log."""

from __future__ import annotations

import os
import socket
import ssl

from refjs.server.layers.tls import failure_text
from refjs.types.quoting import go_quote


def why_not_reached(host: str, where: str, error: Exception) -> str:
    """Return the log text for a failed attempt to connect to ``host`` at the address ``where``."""
    if isinstance(error, socket.gaierror):
        return f"lookup for host {go_quote(host)}: no such host"
    if isinstance(error, OverflowError):
        return f"dial tcp: address {where.rpartition(':')[2]}: invalid port"
    if isinstance(error, ssl.SSLError):
        return failure_text(error)
    if isinstance(error, OSError) and error.errno:
        return f"dial tcp {where}: connect: {os.strerror(error.errno).lower()}"
    return str(error) or "i/o timeout"
